// The shop service. POST /orders/ARTICLE places an order; GET /sold/ARTICLE returns the number sold.
import { Counter, Queue, Registry } from "quorate/recipes";
import { connect, json } from "quorate/sdk";
import { order } from "./order.ts";
import { read, serve } from "./service.ts";

const client = await connect(process.env["SHOP_ENDPOINT"] ?? "http://127.0.0.1:2379");
const prices = await new Registry(client).resolve("prices");
const orders = new Queue(client, "shop/orders", { codec: json(order) });
const numbers = new Counter(client, "shop/numbers");
const soldOf = (article: string) => new Counter(client, `shop/sold/${article}`);

await serve(client, "shop", async (route) => {
  const [, action, article] = /^(POST \/orders|GET \/sold)\/(\w+)$/.exec(route) ?? [];
  if (article === undefined) return undefined;
  if (action === "GET /sold") return { sold: Number(await soldOf(article).get()) };
  const { price } = await read<{ price: number }>(prices, `/prices/${article}`);
  const number = Number(await numbers.add());
  // Once queued, the order is durable and a worker will ship it.
  await orders.add({ number, article, price });
  await soldOf(article).add();
  return { number, price };
});
