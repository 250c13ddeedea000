// The claim of an item that was read ahead is larger than a plain one, and is combined with others. A cluster that rejects
// such a transaction must only slow the queue down.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../recipes/index.ts";
import { eachTarget } from "../../sdk/harness.ts";
import { waitFor } from "../../support/wait.ts";
import { assertDelivers, emptyCounts } from "./queue-support.ts";

const maxRequestBytes = 8192;

eachTarget(
  (world) => {
    test("a consumer delivers a backlog in order if only small batches are accepted", async () => {
      const queue = new Queue(await world.connect(), `${world.prefix()}jobs`);
      const values = Array.from({ length: 120 }, (_, index) => String(index));
      for (const value of values) await queue.add(value);
      const [seen, warnings]: [string[], unknown[]] = [[], []];
      const consumer = queue.consume(({ value }) => void seen.push(value), { concurrency: 20 });
      consumer.on("warning", (warning) => warnings.push(warning));
      await waitFor("all are delivered", () => seen.length === values.length);
      await consumer.close();
      assert.deepEqual([seen, warnings, await queue.inspect()], [values, [], emptyCounts]);
    });

    test("an item whose plain claim only just fits into a request is not skipped in a backlog", async () => {
      const client = await world.connect();
      // Each condition repeats the name.
      const name = `${world.prefix()}${"n".repeat(200)}`;
      let value = "x".repeat(maxRequestBytes);
      const isAdded = (): Promise<boolean> =>
        new Queue(client, name).add(value).then(
          () => true,
          (error) => (error.code === "INVALID_ARGUMENT" ? false : Promise.reject(error)),
        );
      while (!(await isAdded())) value = value.slice(200);
      const queue = new Queue(client, name);
      for (let count = 1; count < 12; count++) await queue.add(value);
      await assertDelivers(queue, Array(12).fill(value));
    });
  },
  { args: ["--max-txn-ops=48", `--max-request-bytes=${maxRequestBytes}`] },
);
