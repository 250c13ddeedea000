// Shared values and counters with many writers. The tests count attempts, in virtual time.
import assert from "node:assert/strict";
import { mock } from "node:test";
import { Counter, SharedValue } from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const increment = (current: string | undefined): string => String(Number(current ?? 0) + 1);

/** Each function returns a writer that adds 1 and returns the sum. */
const writers: Record<string, (client: Client) => () => Promise<number>> = {
  "shared value"(client) {
    const value = new SharedValue(client, "sum");
    return async () => Number((await value.update(increment)).value);
  },
  counter(client) {
    const counter = new Counter(client, "sum");
    return async () => Number(await counter.add());
  },
};

for (const [kind, writerOf] of Object.entries(writers)) {
  simulate(`100 simultaneous writers of a ${kind} need few attempts each`, async ({ connect }) => {
    const clients = await Promise.all(range(100).map(() => connect()));
    const txns = clients.map((client) => mock.method(client, "txn"));
    const sums = await Promise.all(clients.map((client) => writerOf(client)()));
    assert.deepEqual(
      sums.toSorted((a, b) => a - b),
      range(100).map((index) => index + 1),
    );
    const attempts = txns.reduce((sum, txn) => sum + txn.mock.callCount(), 0);
    assert(attempts >= 100 && attempts < 1200, `${attempts} attempts`);
  });

  for (const size of [2, 12]) {
    simulate(`each of ${size} busy writers of a ${kind} gets turns`, async ({ connect }) => {
      const writes = 360;
      const keepWriting = async (client: Client): Promise<number> => {
        const write = writerOf(client);
        let turns = 0;
        while ((await write()) <= writes) turns++;
        return turns;
      };
      const clients = await Promise.all(range(size).map(() => connect()));
      const turns = await Promise.all(clients.map(keepWriting));
      assert(Math.min(...turns) >= writes / size / 10, `turns: ${turns}`);
    });
  }
}

simulate("concurrent updates of one object need one write each", async ({ connect }) => {
  const client = await connect();
  const value = new SharedValue(client, "sum");
  await value.set("1");
  const txn = mock.method(client, "txn");
  await Promise.all(range(30).map(() => value.update(increment)));
  assert.equal(txn.mock.callCount(), 30);
  assert.equal((await value.get()).value, "31");
});

simulate("an update never gets a value that was gone before the call", async ({ start, connect }) => {
  const { client, faults } = await start();
  const other = await connect();
  const value = new SharedValue(client, "value");
  const held = faults.holdResponse("KV/Txn");
  const setting = value.set("deleted");
  await held.reached;
  await other.kv.delete("value");
  const seen: (string | undefined)[] = [];
  await value.update(async (current) => {
    seen.push(current);
    await Promise.all([held.release(), setting]);
    return "new";
  });
  assert.deepEqual(seen, [undefined]);
});
