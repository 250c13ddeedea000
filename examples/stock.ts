// The stock service, on Express and gRPC. POST /sold/ARTICLE records a sale; GET /sold/ARTICLE and the gRPC method
// GetSold return the number of sales.
import express from "express";
import { createServer } from "nice-grpc";
import { Counter, connectService } from "quorate-client";
import { stockApi } from "./stock-api.ts";

const soldOf = (article: string): Counter => new Counter(quorate.client, `counters/sold/${article}`);
const getSold = async ({ article }: { article: string }) => ({ sold: Number(await soldOf(article).get()) });

const app = express();
app.get("/sold/:article", async (request, response) => response.json(await getSold(request.params)));
app.post("/sold/:article", async (request, response) => {
  response.json({ sold: Number(await soldOf(request.params.article).add()) });
});

const grpcServer = createServer();
grpcServer.add(stockApi, { getSold });
const grpcPort = await grpcServer.listen("127.0.0.1:0");

const quorate = await connectService({ name: "stock", metadata: { ports: { grpc: grpcPort } } });
for (const signal of ["SIGTERM", "SIGINT"]) {
  process.on(signal, async () => {
    await quorate.drain();
    await grpcServer.shutdown();
    await quorate.close();
  });
}
await quorate.serve(app.listen(0, "127.0.0.1"));
