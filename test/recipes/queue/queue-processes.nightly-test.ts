// Tests of queue workers in real processes that crash or shut down.
import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Queue } from "../../../recipes/index.ts";
import { launchNode } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget } from "../support.ts";
import { emptyCounts } from "./queue-support.ts";

const program = fileURLToPath(new URL("queue-worker.ts", import.meta.url));

eachTarget((world) => {
  test("an item that kills its worker is the only dead letter at concurrency 4", async () => {
    const client = await world.connect();
    const queue = new Queue(client, `${world.prefix()}mails`);
    await queue.addAll(["a", "kill", "b", "c"]);
    const isIdle = async (): Promise<boolean> => {
      const { ready, delayed, claimed } = await queue.inspect();
      return ready + delayed + claimed === 0;
    };
    let crashes = 0;
    while (!(await isIdle())) {
      await using worker = launchNode([program, world.server.endpoint, queue.name]);
      await waitFor("the worker crashes or finishes", async () => !worker.isRunning || isIdle(), 120_000, 50);
      if (worker.isRunning) break;
      assert.deepEqual(await worker.closed, [null, "SIGKILL"], worker.output);
      crashes += 1;
      // Do not wait for the session to expire.
      await client.lease.revoke(BigInt(/session (\d+)/.exec(worker.stdout)![1]!));
      // Requeue the items now, so that the next worker can take all of them at once. A new `Queue` requeues before its
      // first read, whereas one that is already watching does so after a random delay, and only for a pending `take`.
      const sweeper = new Queue(client, queue.name);
      await sweeper.take({ timeout: 0 }).then(
        (item) => item.release({ delay: 0 }),
        (error) => assert.equal(error.code, "TIMEOUT"),
      );
      assert.equal((await queue.inspect()).claimed, 0);
    }
    const letters = await queue.deadLetters.list();
    assert.deepEqual(
      letters.map(({ value, failures }) => [value, failures]),
      [["kill", 5]],
    );
    assert.equal(crashes, 5);
  });

  test("a shutdown releases an item that outlasts the grace period, and reports it with exit code 1", async () => {
    const queue = new Queue(await world.connect(), `${world.prefix()}mails`);
    await queue.add("hang");
    await using worker = launchNode([program, world.server.endpoint, queue.name, "1"]);
    await worker.waitForOutput("hang 1", 120_000);
    worker.signal("SIGTERM");
    assert.deepEqual(await worker.closed, [1, null], worker.output);
    assert.match(worker.stderr, /failed to stop the consumer of queue .*: its work in flight was interrupted/);
    assert.deepEqual(await queue.inspect(), { ...emptyCounts, ready: 1 });
    assert.equal((await queue.take()).attempt, 1);
  });
});
