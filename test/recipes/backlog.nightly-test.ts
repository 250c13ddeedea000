// Tests of queues and topics after a long absence. `npm test -- --long` uses backlogs of 100,000.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue, Topic } from "../../recipes/index.ts";
import { iterations } from "../support/iterations.ts";
import { waitFor } from "../support/wait.ts";
import { emptyCounts } from "./queue/queue-support.ts";
import { eachTarget } from "./support.ts";

const numbers = (count: number): readonly string[] => Array.from({ length: count }, (_, index) => String(index));

eachTarget(
  (world) => {
    for (const [delay, short] of [
      [0, 1050],
      [1, 550],
    ] as const) {
      test(`a backlog with delay ${delay} is delivered in order after a compaction, and urgent items overtake it`, async () => {
        const client = await world.connect();
        const queue = new Queue(client, `${world.prefix()}mails`);
        const values = numbers(iterations(short, 100_000));
        const added = await queue.addAll(values, { delay, timeout: "10m" });
        assert.equal(await queue.cancel(added.at(-1)!.id), "canceled");
        await client.kv.compact((await client.kv.put("marker", "")).revision);
        const first = await queue.take();
        await first.done();
        await queue.add("urgent", { priority: 0 });
        const urgent = await queue.take();
        await urgent.done();
        const seen = [first.value];
        const consumer = queue.consume(({ value }) => seen.push(value), { concurrency: 16 });
        await waitFor("all items are delivered", () => seen.length === values.length - 1, 3_000_000);
        await consumer.close();
        assert.equal(urgent.value, "urgent");
        assert.deepEqual(seen, values.slice(0, -1));
        assert.deepEqual(await queue.inspect(), emptyCounts);
      });
    }

    test("a named reader catches up with a backlog after a compaction", async () => {
      const client = await world.connect();
      const topic = new Topic(client, `${world.prefix()}prices`);
      const absent = topic.read({ name: "index" });
      await absent.ready;
      await absent.close();
      const positions: bigint[] = [];
      while (positions.length < iterations(250, 100_000)) {
        positions.push(...(await Promise.all(numbers(50).map((value) => topic.publish(value)))));
      }
      await client.kv.compact((await client.kv.put("marker", "")).revision);
      await using reader = topic.read({ name: "index" });
      positions.sort((a, b) => Number(a - b));
      for (const position of positions) assert.equal((await reader.next({ timeout: "60s" })).value?.position, position);
      const position = await topic.publish("live");
      assert.deepEqual((await reader.next()).value, { position, value: "live" });
    });
  },
  { isAlone: true },
);
