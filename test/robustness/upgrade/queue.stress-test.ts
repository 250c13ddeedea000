// A rolling deploy of queue clients: producers and consumers of version 0.1 and of this version share one queue.
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Queue } from "../../../recipes/index.ts";
import { emptyCounts } from "../../recipes/queue-support.ts";
import { eachTarget } from "../../recipes/support.ts";
import { waitFor } from "../../support/wait.ts";
import { buildCommit, lastFormat1Commit } from "./old-build.ts";

const oldUrl = new URL("../../recipes/everything.js", pathToFileURL(buildCommit(lastFormat1Commit)));
const old = (await import(oldUrl.href)) as typeof import("../../../recipes/everything.ts");

eachTarget((world) => {
  for (const keyLayout of [undefined, "prefix"] as const) {
    test(`old and new clients acknowledge every item once with keyLayout ${keyLayout}`, async () => {
      const name = `${world.prefix()}mails`;
      await using oldClient = await old.connect({ endpoints: world.server.endpoint, connectTimeout: "60s" });
      const session = await old.openSession(oldClient, { ttl: "600s" });
      await using crashing = new old.Queue(oldClient, name, { session });
      await using fragile = new old.Queue(oldClient, name, { attemptsMax: 1 } as never);
      await using oldQueue = new old.Queue(oldClient, name, { retryDelay: 1 });
      const expected = ["dead", "in flight"];
      await oldQueue.addAll(expected);
      await (await fragile.take()).fail("no");
      // While it is open, it may be the first to requeue the crashed item, and would dead-letter it.
      await fragile.close();
      await crashing.take();

      const client = await world.connect();
      await using newQueue = new Queue(client, name, { keyLayout, retryDelay: 1 });
      const acknowledged: string[] = [];
      const consumers = [oldQueue, newQueue].map((queue) =>
        queue.consume(
          async (item) => {
            if (item.attempt === 1) return item.fail("not yet");
            await item.done();
            acknowledged.push(item.value);
          },
          { concurrency: 3 },
        ),
      );
      for (let round = 0; round < 10; round++) {
        const record = (kind: string): string => expected[expected.push(`${kind} ${round}`) - 1]!;
        await Promise.all([
          oldQueue.add(record("old")),
          newQueue.add(record("new")),
          oldQueue.add(record("old delayed"), { delay: 5 }),
          newQueue.add(record("new delayed"), { delay: 5 }),
          newQueue.add(record("custom"), { id: `a-${round}`, delay: round % 2 }),
        ]);
      }
      await client.lease.revoke(session.id);
      const [letter] = await newQueue.deadLetters.list();
      assert.equal(await newQueue.deadLetters.retry(letter!.id), true);
      await waitFor("all items are acknowledged", () => acknowledged.length >= expected.length, 120_000);
      for (const consumer of consumers) await consumer.close();
      assert.deepEqual(acknowledged.sort(), expected.sort());
      assert.deepEqual(await newQueue.inspect(), emptyCounts);
    });
  }
});
