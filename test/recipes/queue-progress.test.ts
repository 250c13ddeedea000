// Tests that a queue neither stops nor starves silently: postponed, undecodable, suspected and hung items.

import assert from "node:assert/strict";
import { mock } from "node:test";
import { z } from "zod";
import { Queue, Topic } from "../../recipes/index.ts";
import { type Client, jsonCodec } from "../../sdk/index.ts";
import { simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";
import { assertDelivers, crash, emptyCounts } from "./queue-support.ts";

const minuteMs = 60_000;
const named = (prefix: string, length: number): string[] => Array.from({ length }, (_, index) => `${prefix}${index}`);
const oldCodec = jsonCodec(z.enum(["mail"]));
const newCodec = jsonCodec(z.enum(["mail", "sms"]));

/** Advances the monotonic time of one client, which is cheaper than simulating a long period. */
function skipTime({ clock }: Client, ms: number): void {
  const nowMs = clock.nowMs.bind(clock);
  mock.method(clock, "nowMs", () => nowMs() + ms);
}

simulate("a released item does not return before the others, even with a higher priority", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { retry: { maxAttempts: 1 } });
  await queue.add("limited", { priority: 1 });
  await queue.addAll(named("other", 5));
  const attempts: number[] = [];
  let done = 0;
  queue.consume(async (item) => {
    if (item.value !== "limited") return void done++;
    attempts.push(item.attempt);
    await item.release(attempts.length === 1 ? {} : { delay: "30s" });
  });
  await sleep(20_000);
  assert.deepEqual([done, attempts], [5, [1, 1]]);
  await sleep(20_000);
  assert.deepEqual(attempts, [1, 1, 1]);
});

simulate("items that are always due do not starve ready items, and are not starved by them", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { retry: { backoff: 0 } });
  await queue.addAll(["released", "failed", "a"]);
  await (await queue.take()).release();
  await (await queue.take()).fail("again");
  await queue.add("delayed", { delay: 1 });
  await queue.add("b");
  await sleep(100);
  await assertDelivers(queue, ["a", "released", "failed", "delayed", "b"]);
});

simulate("an item that an old worker cannot decode reaches a new worker with all its attempts", async (world) => {
  const retry = { maxAttempts: 1 };
  const updated = new Queue(await world.connect(), "jobs", { codec: newCodec, retry });
  await updated.addAll(["sms", "sms", "mail"]);
  const seen: string[] = [];
  const old = new Queue(await world.connect(), "jobs", { codec: oldCodec, retry }).consume(({ value }) =>
    seen.push(value),
  );
  await sleep(5 * minuteMs);
  assert.deepEqual(seen, ["mail"]);
  assert.match(world.warnings[0] ?? "", /failed to decode item .* of queue jobs/);
  await old.close();
  updated.consume(({ value, attempt }) => seen.push(`${value} ${attempt}`));
  await sleep(minuteMs);
  assert.deepEqual(seen, ["mail", "sms 1", "sms 1"]);
  assert.deepEqual(await updated.inspect(), emptyCounts);
});

simulate("take() dead-letters an item that no worker has decoded within decodeTimeout", async (world) => {
  const client = await world.connect();
  await new Queue(client, "jobs").add("not JSON", { id: "7" });
  const queue = new Queue(client, "jobs", { codec: oldCodec, decodeTimeout: "20s" });
  for (const round of [1, 2]) {
    await assert.rejects(queue.take({ timeout: "19s" }), { code: "TIMEOUT" });
    assert.equal((await queue.inspect()).deadLetters, 0);
    await assert.rejects(queue.take({ timeout: "3s" }), { code: "TIMEOUT" });
    assert.match((await queue.deadLetters.list())[0]?.reason ?? "", /JSON/);
    assert.equal(world.warnings.filter((text) => text.includes("moving it to the dead-letter queue")).length, round);
    assert.equal(await queue.deadLetters.retry("7"), true);
  }
});

simulate("a named topic reader leaves a message that it cannot decode to its successor", async (world) => {
  const client = await world.connect();
  const updated = new Topic(client, "events", { codec: newCodec });
  for (const value of ["mail", "sms", "mail", "mail"] as const) await updated.publish(value);
  const readOld = async (name: string, runMs: number): Promise<void> => {
    await using reader = new Topic(client, "events", { codec: oldCodec }).read({ name, from: "oldest" });
    for (let count = 0; count < 3; count++) assert.equal((await reader.next()).value?.value, "mail");
    skipTime(client, runMs);
  };
  const firstOf = async (name: string) => {
    await using reader = updated.read({ name });
    return (await reader.next()).value?.value;
  };
  await readOld("replaced", minuteMs);
  assert.equal(await firstOf("replaced"), "sms");
  await readOld("not replaced", 31 * minuteMs);
  assert.equal(await firstOf("not replaced"), "mail");
});

simulate("a suspect neither waits for other items nor stops them", async (world) => {
  const client = await world.connect();
  const queue = new Queue(client, "jobs");
  await queue.add("suspect");
  for (let count = 0; count < 2; count++) await crash(client, "jobs", 1);
  await queue.add("slow", { priority: 1 });
  await queue.addAll(named("instant", 20));
  const started: string[] = [];
  queue.consume(
    async ({ value }) => {
      started.push(value);
      if (!value.startsWith("instant")) await sleep(18_000);
    },
    { concurrency: 8 },
  );
  await sleep(3000);
  assert.equal(started.length, 22);
});

simulate("a suspect that crashes beside other items gets three more deliveries", async (world) => {
  const client = await world.connect();
  const retry = { maxAttempts: 1 };
  const queue = new Queue(client, "jobs", { retry });
  await queue.add("suspect");
  await crash(client, "jobs", 1);
  const deadLetters: number[] = [];
  for (let round = 0; round < 3; round++) {
    const { id } = await queue.add("bystander", { priority: 1 });
    await crash(client, "jobs", 2);
    const bystander = await new Queue(client, "jobs", { retry }).take();
    assert.equal(bystander.id, id);
    await bystander.done();
    deadLetters.push((await queue.inspect()).deadLetters);
  }
  assert.deepEqual(deadLetters, [0, 0, 1]);
});
