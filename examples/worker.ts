// A worker that ships orders. Any number can run.
import { connectService, jsonCodec, op, Queue } from "quorate-client";
import { order } from "./order.ts";

const { client } = await connectService({ exitOn: ["SIGTERM", "SIGINT"] });
const orders = new Queue(client, "queues/orders", { codec: jsonCodec(order) });
orders.consume(async (item) => {
  const { number, article } = item.value;
  // Ship and acknowledge in one transaction, so that no order is shipped twice after a crash.
  await item.done(client.txn().then(op.put(`shipped/${number}`, article)));
  console.log(`order ${number} shipped by process ${process.pid}`);
});

client.ref(); // nothing else keeps the process alive
