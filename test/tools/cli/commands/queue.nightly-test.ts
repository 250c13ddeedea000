// Tests `queue retry`.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess } from "../run-program.ts";

for (const target of targets()) {
  test(`${target.name}: queue retry requeues dead letters of any size, and rejects an unknown queue`, async () => {
    await using server = await target.start();
    await using client = await connect({ endpoints: server.endpoint });
    const queue = new Queue(client, "jobs", { retry: { maxAttempts: 1 } });
    await queue.addAll(["a", "b", "x".repeat(2 ** 20), "y".repeat(2 ** 20)]);
    const consumer = queue.consume((item) => item.fail("no"));
    await waitFor("all items are dead letters", async () => (await queue.inspect()).deadLetters === 4);
    await consumer.close();
    const retry = (name: string) =>
      runInProcess(["queue", "retry", name, `--endpoints=${server.endpoint}`, "--write-out=json"]);

    assert.deepEqual(JSON.parse((await retry("jobs")).stdout.toString()), { queue: "jobs", retried: 4 });
    assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 4, claimed: 0, deadLetters: 0 });
    // An emptied queue would be deleted.
    await queue.add("later", { delay: "1h" });
    for (let count = 0; count < 4; count++) {
      const item = await queue.take();
      assert.equal(item.attempt, 1);
      await item.done();
    }
    const repeated = await retry("jobs");
    assert.equal(repeated.status, 0);
    assert.deepEqual(JSON.parse(repeated.stdout.toString()), { queue: "jobs", retried: 0 });

    const { status, stderr } = await retry("jbos");
    assert.equal(status, 1);
    assert.match(stderr, /queue jbos: it does not exist/);
    assert.equal(await client.kv.count({ prefix: "jbos" }), 0);
  });
}
