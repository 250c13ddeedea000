// Writers of a counter or a shared value that take turns. The tests count requests, in virtual time.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { Counter, defaultSession, SharedValue } from "../../../recipes/index.ts";
import { UnaryInvoker } from "../../../sdk/call/unary-invoker.ts";
import type { Client } from "../../../sdk/index.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";
import { briefMs, startWaiter } from "../ownership/waiting-client.ts";
import { keysBelow } from "../support.ts";

type Add = (client: Client, name: string) => Promise<number>;

const addToCounter: Add = async (client, name) => Number(await new Counter(client, name).add());
const addToValue: Add = async (client, name) =>
  Number((await new SharedValue(client, name).update((current) => String(Number(current ?? 0) + 1))).value);

const startClients = (simulation: Simulation, length: number): Promise<Client[]> =>
  Promise.all(Array.from({ length }, async () => (await startWaiter(simulation)).client));

/** Lets each client add 1 at the same time, and returns the number of requests. */
async function addTogether(clients: readonly Client[], name: string, add: Add): Promise<number> {
  const unary = mock.method(UnaryInvoker.prototype, "unary");
  const sums = await Promise.all(clients.map((client) => add(client, name))).finally(() => unary.mock.restore());
  assert.deepEqual(
    sums.toSorted((a, b) => a - b),
    clients.map((_, index) => index + 1),
  );
  return unary.mock.calls.filter(({ arguments: [method] }) => /\.(KV|Wait)\//.test(method.path)).length;
}

simulate("simultaneous writers need a constant number of requests each, and leave no turn", async (simulation) => {
  const clients = await startClients(simulation, 20);
  for (const add of [addToCounter, addToValue]) {
    const requests = await addTogether(clients, add.name, add);
    assert(requests <= 6.5 * clients.length, `${requests} requests`);
    assert.deepEqual(await keysBelow(clients[0]!, `${add.name}/receipts/turns/`), []);
  }
});

simulate("the key of a writer that never takes its turn blocks nobody, and is deleted", async (simulation) => {
  const clients = await startClients(simulation, 6);
  const [first] = clients as [Client];
  await first.kv.put("sum/receipts/turns/stalled", "", { leaseId: (await defaultSession(first)).id });
  await addTogether(clients, "sum", addToCounter);
  assert.deepEqual(await keysBelow(first, "sum/receipts/turns/"), []);
});

simulate("data under the prefix of the turns is not deleted", async (simulation) => {
  const clients = await startClients(simulation, 6);
  await clients[0]!.kv.put("sum/receipts/turns/data", "");
  await addTogether(clients, "sum", addToCounter);
  assert.deepEqual(await keysBelow(clients[0]!, "sum/receipts/turns/"), ["sum/receipts/turns/data"]);
});

simulate("a writer that ends without a write passes its turn on", async (simulation) => {
  const [client, other] = (await startClients(simulation, 2)) as [Client, Client];
  let calls = 0;
  const failing = new SharedValue(client, "value").update(async () => {
    if (++calls <= 2) return String((await other.kv.put("value", `conflict ${calls}`)).revision);
    assert.equal((await keysBelow(other, "value/receipts/turns/")).length, 1);
    throw new Error("no new value");
  });
  await assert.rejects(failing, /no new value/);
  await sleep(briefMs);
  assert.deepEqual(await keysBelow(other, "value/receipts/turns/"), []);
});
