// A worker that ships orders. Any number can run; one of them is elected to report the number of shipped orders.
import { setTimeout } from "node:timers/promises";
import { gracefulShutdown, Queue, singleton } from "quorate/recipes";
import { connect, json, op } from "quorate/sdk";
import { order } from "./order.ts";
import { loadSettings } from "./settings.ts";

const client = await connect(process.env["SHOP_ENDPOINT"] ?? "http://127.0.0.1:2379");
const settings = await loadSettings(client);

const orders = new Queue(client, "shop/orders", { codec: json(order) });
const shipping = orders.consume(async (item) => {
  const { number, article } = item.value;
  // Ship and acknowledge in one transaction, so that no order is shipped twice after a crash.
  await item.done(client.txn().then(op.put(`shop/shipped/${number}`, article)));
  console.log(`order ${number} shipped by process ${process.pid}`);
});

const reporting = singleton(client, "shop/jobs/report", async ({ signal, leadership }) => {
  console.log(`process ${process.pid} is the reporter`);
  while (!signal.aborted) {
    const count = await client.kv.count({ prefix: "shop/shipped/" });
    await leadership.commit(client.txn().then(op.put("shop/report", JSON.stringify({ shipped: count }))));
    await setTimeout(settings.current.reportEveryMs, undefined, { signal });
  }
});

client.ref(); // nothing else keeps the process alive
gracefulShutdown({ drainDelay: 0, servers: [() => shipping.close(), () => reporting.close()], resources: [client] });
