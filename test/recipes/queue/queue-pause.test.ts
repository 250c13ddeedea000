// Pausing a queue, and failing an item permanently.
import assert from "node:assert/strict";
import { Queue } from "../../../recipes/index.ts";
import { delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

simulate("a pause stops a backlog, outlasts its clients, and ends at once and in order", async (world) => {
  const operator = await world.connect();
  const queue = new Queue(operator, "jobs");
  const values = Array.from({ length: 200 }, (_, index) => String(index));
  await queue.addAll(values);
  const seen: string[] = [];
  const handle = ({ value }: { readonly value: string }): Promise<void> => sleep(seen.push(value) % 3);
  const first = await world.connect();
  new Queue(first, "jobs").consume(handle, { concurrency: 4 });
  await waitFor("the consumer reads ahead", () => seen.length > 40, 10_000, 1);
  assert.equal(await queue.pause({ by: "ann", reason: "outage" }), true);
  const { ready } = await queue.inspect();
  assert(ready > 0);
  assert.equal(await queue.pause({ by: "bob" }), false);
  await sleep(1000);
  await first.close();
  new Queue(await world.connect(), "jobs").consume(handle, { concurrency: 4 });
  await sleep(12_500);
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready });
  const { by, reason, revision } = (await queue.getPause())!;
  assert.deepEqual([by, reason], ["ann", "outage"]);
  assert.equal(await queue.resume({ maxRevision: revision - 1n }), false);
  assert.equal(await queue.resume({ maxRevision: revision }), true);
  await waitFor("the rest is delivered without a poll", () => seen.length === values.length, 2000);
  assert.deepEqual(seen, values);
  assert.equal(await queue.resume(), false);
});

simulate("an empty queue keeps its pause, and is deleted after it", async (world) => {
  const client = await world.connect();
  const queue = new Queue(client, "jobs");
  await assert.rejects(queue.pause({ reason: "x".repeat(201) }), { code: "INVALID_ARGUMENT" });
  await queue.pause();
  await queue.cancel((await queue.add("a")).id);
  await sleep(7000);
  await queue.add("b");
  await assertDelivers(queue, []);
  await queue.resume();
  await assertDelivers(queue, ["b"]);
  await waitFor("no key is left", async () => (await client.kv.count({ prefix: "" })) === 0);
});

simulate("a claim that a pause has overtaken does not strand its item after the pause", async (world) => {
  const queue = new Queue(await world.connect(), "jobs");
  const { client, faults } = await world.start();
  const worker = new Queue(client, "jobs");
  await queue.addAll(["a", "b"]);
  await (await worker.take()).done();
  const claim = faults.holdRequest("KV/Txn");
  const taking = assert.rejects(worker.take({ timeout: "2s" }), { code: "TIMEOUT" });
  await claim.reached;
  await queue.pause();
  claim.drop();
  await taking;
  await queue.resume();
  await claim.release();
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready: 1 });
});

simulate("a pause whose request arrives late does not follow its resume", async (world) => {
  const { client, faults } = await world.start();
  const queue = new Queue(client, "jobs");
  await queue.add("a");
  const late = delayWrite(faults);
  assert.equal(await queue.pause(), true);
  await queue.resume();
  await late.release();
  assert.equal(await queue.getPause(), undefined);
});

simulate("a handler fails an item permanently, and its consumer continues", async (world) => {
  const queue = new Queue(await world.connect(), "jobs");
  await queue.addAll(["bad", "good"]);
  const seen: string[] = [];
  await using _consumer = queue.consume(async (item) => {
    seen.push(item.value);
    if (item.value === "bad") await item.deadLetter(new Error("no such user"));
  });
  await sleep(3000);
  assert.deepEqual(seen, ["bad", "good"]);
  const { items } = await queue.list();
  assert.deepEqual(
    items.map(({ state, failures, reason }) => [state, failures, reason]),
    [["dead", 1, "Error: no such user"]],
  );
});
