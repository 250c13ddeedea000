// The prices service, on Fastify. GET /prices/ARTICLE returns the current price, which rises with each sale.
import * as grpc from "@grpc/grpc-js";
import { fastify } from "fastify";
import { createClient } from "nice-grpc";
import { loadConfig, releaseSource } from "quorate-client";
import { fastifyQuorate } from "quorate-client/fastify";
import { z } from "zod";
import { stockApi } from "./stock-api.ts";

const basePrice = 100;
const schema = z.object({ discountPercent: z.number().min(0).max(100).default(0) });
const app = fastify({ logger: { level: "warn" } });

await app.register(fastifyQuorate, { name: "prices" });
// The shop starts before its first release, without a discount.
const releases = releaseSource(app.quorate.client, "config/prices", { required: false });
const settings = await loadConfig({ schema, sources: [releases] });
const channel = app.quorate.registry.createGrpcChannel(grpc, "stock", { definition: stockApi });
app.addHook("onClose", async () => {
  channel.close();
  await settings.close();
});

const stock = createClient(stockApi, channel);
app.get<{ Params: { article: string } }>("/prices/:article", async ({ params: { article } }) => {
  const { sold } = await stock.getSold({ article }, { signal: AbortSignal.timeout(5000) });
  // Read on every request, because a release can arrive at any time.
  const { discountPercent } = settings.current;
  return { article, price: ((basePrice + sold) * (100 - discountPercent)) / 100 };
});
await app.listen({ port: 0, host: "127.0.0.1" });
for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => app.close());
