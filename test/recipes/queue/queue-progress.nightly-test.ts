// Tests that a queue neither stops nor starves silently: postponed, undecodable, suspected and hung items.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { mock } from "node:test";
import { z } from "zod";
import { acquireLocks, Mutex, Queue, type QueueItem, Semaphore, Topic } from "../../../recipes/index.ts";
import { listen } from "../../../recipes/telemetry/listen.ts";
import { type Client, compare, jsonCodec, type QuorateError, stringCodec } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { assertDelivers, crash, emptyCounts } from "./queue-support.ts";

const minuteMs = 60_000;
const named = (prefix: string, length: number): string[] => Array.from({ length }, (_, index) => `${prefix}${index}`);
const oldCodec = jsonCodec(z.enum(["mail"]));
const newCodec = jsonCodec(z.enum(["mail", "sms"]));
const never = (): Promise<never> => new Promise(() => undefined);
/** Decodes asynchronously, like a codec that calls a key service, and never finishes with the value `hangs`. */
const hangingCodec = {
  ...stringCodec,
  decode: async (bytes: Uint8Array): Promise<string> => {
    const value = await stringCodec.decode(bytes);
    return value === "hangs" ? never() : value;
  },
};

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
  const doneAtDelivery: number[] = [];
  let done = 0;
  queue.consume(async (item) => {
    if (item.value !== "limited") return void done++;
    attempts.push(item.attempt);
    doneAtDelivery.push(done);
    await item.release(attempts.length === 1 ? {} : { delay: "30s" });
  });
  await sleep(20_000);
  assert.deepEqual(doneAtDelivery, [0, 5]);
  assert.deepEqual(attempts, [1, 1]);
  await sleep(20_000);
  assert.deepEqual(attempts, [1, 1, 1]);
});

simulate("undecodable items do not accumulate listeners on the signals of a pending take", async (world) => {
  const client = await world.connect();
  await new Queue(client, "jobs", { codec: newCodec }).addAll(Array(20).fill("sms"));
  const added = mock.method(AbortSignal.prototype, "addEventListener");
  try {
    const consumer = new Queue(client, "jobs", { codec: oldCodec }).consume(() => undefined);
    consumer.on("warning", () => undefined);
    await waitFor("all items are postponed", async () => (await new Queue(client, "jobs").inspect()).ready === 0);
    const counts = added.mock.calls.map((call) => getEventListeners(call.this as AbortSignal, "abort").length);
    assert(Math.max(...counts) < 10, `a signal has ${Math.max(...counts)} listeners`);
    await consumer.close();
  } finally {
    added.mock.restore();
  }
});

simulate("a timeout of 0 acquires free locks and permits, also before the session is open", async (world) => {
  const [client, other] = [await world.connect(), await world.connect()];
  const locksOf = (owner: Client) => [
    new Mutex(owner, "a"),
    new Mutex(owner, "b"),
    new Semaphore(owner, "c", { permits: 1 }),
  ];
  const held = await acquireLocks(locksOf(client), { timeout: 0 });
  await held.locks[0]!.release();
  await assert.rejects(acquireLocks(locksOf(other), { timeout: 0 }), { code: "TIMEOUT", message: /after 0 ms/ });
  await held.release();
  for (const lock of locksOf(await world.connect())) await lock.acquire({ timeout: "0s" });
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
  await sleep(3 * minuteMs);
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

const skipping = { from: "oldest", onInvalid: () => undefined } as const;

simulate("a named topic reader leaves a message that it skips to its successor", async (world) => {
  const client = await world.connect();
  const updated = new Topic(client, "events", { codec: newCodec });
  for (const value of ["mail", "sms", "mail", "mail"] as const) await updated.publish(value);
  const readOld = async (name: string, runMs: number): Promise<void> => {
    await using reader = new Topic(client, "events", { codec: oldCodec }).read({ name, ...skipping });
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

simulate("a named topic reader that restarts often gets past a message that nobody can decode", async (world) => {
  const publisher = await world.connect();
  const wallMs = publisher.clock.wallMs.bind(publisher.clock);
  mock.method(publisher.clock, "wallMs", () => wallMs() - 30 * minuteMs + 10_000);
  const updated = new Topic(publisher, "events", { codec: newCodec });
  const positions: bigint[] = [];
  for (const value of ["sms", "mail", "mail", "mail"] as const) positions.push(await updated.publish(value));
  const topic = new Topic(await world.connect(), "events", { codec: oldCodec });
  /** Acknowledges one message, and returns its position. */
  const runBatch = async (): Promise<bigint | undefined> => {
    await using reader = topic.read({ name: "batch", ...skipping });
    const { value } = await reader.next();
    await reader.next();
    return value?.position;
  };
  assert.deepEqual([await runBatch(), await runBatch()], [positions[1], positions[1]]);
  await sleep(10_000);
  assert.deepEqual([await runBatch(), await runBatch()], [positions[1], positions[2]]);
});

// Running a suspect alone would stop the queue for as long as it runs.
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

simulate("retryAll requeues each dead letter once, in batches, although they fail again meanwhile", async (world) => {
  const { client, faults } = await world.start();
  const queue = new Queue(await world.connect(), "jobs", { retry: { maxAttempts: 1 } });
  await queue.addAll(named("custom", 30), { id: (value) => value });
  await queue.addAll(named("generated", 32));
  const attempts: number[] = [];
  queue.consume((item) => item.fail(attempts.push(item.attempt)), { concurrency: 16 });
  await waitFor("all items are dead letters", async () => (await queue.inspect()).deadLetters === 62);

  const progress: string[] = [];
  faults.holdResponse("KV/Txn").drop();
  const retried = await new Queue(client, "jobs").deadLetters.retryAll({
    onProgress: ({ retried, total }) => progress.push(`${retried}/${total}`),
  });
  assert.deepEqual([retried, progress.at(-1)], [62, "62/62"]);
  assert(progress.length === 3, String(progress));
  await sleep(5000);
  assert.deepEqual(attempts, Array(124).fill(1));
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, deadLetters: 62 });
  assert.equal((await queue.add("again", { id: "custom0" })).isDuplicate, true);

  const stop = new AbortController();
  await assert.rejects(queue.deadLetters.retryAll({ signal: stop.signal, onProgress: () => stop.abort() }), {
    code: "ABORTED",
    outcome: "unknown",
    message: /\d+ of 62 were requeued/,
  });
});

simulate("retryAll leaves an item that becomes a dead letter during the call", async (world) => {
  const { client, faults } = await world.start();
  const queue = new Queue(await world.connect(), "jobs", { retry: { maxAttempts: 1 } });
  await queue.addAll(["before", "during"]);
  await (await queue.take()).fail("no");
  // This selects the layout, so the next Range request lists the dead letters.
  await new Queue(client, "jobs").inspect();
  const listing = faults.holdRequest("KV/Range");
  const retrying = new Queue(client, "jobs").deadLetters.retryAll();
  await listing.reached;
  await (await queue.take()).fail("no");
  await listing.release();
  assert.equal(await retrying, 1);
  await assertDelivers(queue, ["before"]);
});

simulate("runTimeout aborts a handler, and its item is retried only after it has returned", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { retry: { maxAttempts: 2, backoff: 0 } });
  await queue.add("hangs");
  const events: string[] = [];
  const handle = async ({ attempt, signal }: QueueItem): Promise<void> => {
    events.push(`start ${attempt}`);
    await once(signal, "abort");
    await sleep(3000);
    events.push(`${signal.reason.name} ${attempt}`);
  };
  queue.consume(handle, { runTimeout: "2s", concurrency: 2 });
  await sleep(15_000);
  assert.deepEqual(events, ["start 1", "TimeoutError 1", "start 2", "TimeoutError 2"]);
  assert.match((await queue.deadLetters.list())[0]?.reason ?? "", /exceeded its runTimeout of 2000 ms/);
  assert.throws(() => queue.consume(handle, { runTimeout: 0 }), /invalid runTimeout/);
});

simulate("an item that is released after every timeout becomes a dead letter", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { retry: { maxAttempts: 2, backoff: 0 } });
  await queue.add("hangs");
  const attempts: number[] = [];
  const handle = async (item: QueueItem): Promise<void> => {
    attempts.push(item.attempt);
    await once(item.signal, "abort");
    await item.release();
  };
  queue.consume(handle, { runTimeout: "2s" });
  await sleep(15_000);
  assert.deepEqual(attempts, [1, 2]);
  assert.match((await queue.deadLetters.list())[0]?.reason ?? "", /exceeded its runTimeout/);
});

// Keeping the claim forever would turn one missing `signal` into a stopped worker.
simulate("a handler that ignores its signal is reported before the consumer moves on", async (world) => {
  const queue = new Queue(await world.connect(), "jobs");
  await queue.addAll(["hangs", "next"]);
  const events: string[] = [];
  const items: QueueItem[] = [];
  const consumer = queue.consume(
    async (item) => {
      events.push(`${item.value} ${item.attempt}`);
      if (items.push(item) === 1) await new Promise(() => undefined);
    },
    { runTimeout: "2s" },
  );
  const record = (error: unknown) => events.push((error as QuorateError).code);
  consumer.on("warning", record).on("failure", record);
  await sleep(40_000);
  assert.deepEqual(events, ["hangs 1", "RUN_OVERDUE", "TIMEOUT", "next 1", "hangs 2"]);
  await assert.rejects(items[0]!.done(), /already settled/);
});

simulate("without any option, hung callbacks and items that wait for long are reported", async (world) => {
  const client = await world.connect();
  const hung = new Queue(client, "hung");
  await hung.addAll(["hangs", "waits"]);
  hung.consume(() => new Promise(() => undefined));
  // A delay is not a wait, and neither is a backlog that moves.
  const healthy = new Queue(client, "healthy");
  await healthy.add("later", { delay: "1h" });
  await healthy.addAll(["a", "b"]);
  healthy.consume(() => sleep(minuteMs));
  const starved = new Queue(client, "starved");
  await starved.add("low", { priority: 200 });
  await starved.addAll(["a", "b"]);
  starved.consume(() => sleep(minuteMs));
  await new Queue(client, "overdue").add("due", { delay: 1 });
  const paused = new Queue(client, "paused");
  await paused.add("a");
  await paused.pause();
  paused.consume(() => undefined);
  const taken = new Queue(client, "taken");
  await taken.addAll(["done", "forgotten"]);
  await (await taken.take()).done();
  await taken.take();
  const topic = new Topic(client, "topic");
  const [stopped, closed] = [topic.read(), new Topic(client, "closed").read()];
  await Promise.all([stopped.ready, closed.ready]);
  await Promise.all([topic.publish("a"), new Topic(client, "closed").publish("a")]);
  await Promise.all([stopped.next(), closed.next()]);
  await closed.close();
  const codec = new Queue(client, "codec", { codec: hangingCodec });
  await codec.add("hangs");
  codec.consume(() => undefined);
  await new Queue(client, "orphaned").add("a");
  await crash(client, "orphaned", 1);
  const decoded = new Topic(client, "decoded", { codec: hangingCodec });
  await decoded.publish("hangs");
  const missed = new Topic(client, "missed", { retention: "10s" });
  await missed.read({ name: "away" }).ready;
  await missed.publish("expires");
  await sleep(20_000);
  const readers = [decoded.read({ name: "stuck", from: "oldest" }), missed.read({ name: "away", onMissed: never })];
  const results = Promise.all(readers.map((reader) => reader.next()));
  const waiter = await world.connect();
  for (const name of ["mutex", "standby"]) await new Mutex(client, name).acquire();
  await new Semaphore(client, "semaphore", { permits: 1 }).acquire();
  const waits = Promise.allSettled([
    acquireLocks([new Mutex(waiter, "mutex")]),
    new Semaphore(waiter, "semaphore", { permits: 1 }).runExclusive(() => undefined),
    acquireLocks([new Mutex(waiter, "standby")], { timeout: "1h" }),
  ]);
  const events = new Set<string>();
  const stop = listen({ job: ({ name, event }) => events.add(`${name} ${event}`) });
  for (let minute = 0; minute < 8; minute++) {
    for (const name of ["healthy", "starved", "unattended"]) await new Queue(client, name).add("more");
    for (const name of ["orphaned", "overdue"]) await new Queue(client, name).add("later", { delay: "1h" });
    await sleep(minuteMs + 1000);
  }
  stop();
  const waiting = ["hung", "orphaned", "overdue", "starved", "unattended"];
  const slow = ["hung", "taken", "topic", "codec", "decoded", "missed"];
  assert.deepEqual(
    [...events].sort(),
    [...slow.map((name) => `${name} slow`), ...waiting.map((name) => `${name} waiting`)].sort(),
  );
  const warned = world.warnings.flatMap((text) => /an item of queue (\w+) has waited/.exec(text)?.[1] ?? []);
  assert.deepEqual([...new Set(warned)].sort(), waiting);
  assert(world.warnings.some((text) => /of queue hung is still running after 300 s/.test(text)));
  const blocked = world.warnings.flatMap((text) => /still waiting for \w+ (\w+) after 300 s/.exec(text)?.[1] ?? []);
  assert.deepEqual(blocked.sort(), ["mutex", "semaphore"]);
  await waiter.close();
  await waits;

  // Closing ends a hung `next()`, and does not acknowledge its message.
  for (const reader of readers) await reader.close();
  assert((await results).every(({ done }) => done));
  const { value } = await new Topic(client, "decoded").read({ name: "stuck" }).next({ timeout: "1s" });
  assert.equal(value?.value, "hangs");
});

simulate("runTimeout also limits a consumer's codec", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { codec: hangingCodec, decodeTimeout: "5s" });
  await queue.addAll(["hangs", "next"]);
  const seen: string[] = [];
  queue.consume(({ value }) => seen.push(value), { runTimeout: "2s" });
  await sleep(15_000);
  assert.deepEqual(seen, ["next"]);
  assert.match(world.warnings[0] ?? "", /failed to decode item .* exceeded its runTimeout/);
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, deadLetters: 1 });
  await assert.rejects(queue.deadLetters.list({ timeout: "1s" }), { code: "TIMEOUT" });
});

simulate("a codec that hangs does not outlast take() or close(), and its item is released", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { codec: hangingCodec });
  await queue.addAll(["hangs", "next"]);
  await assert.rejects(queue.take({ timeout: "1s" }), { code: "TIMEOUT" });
  const next = await queue.take({ timeout: 0 });
  assert.equal(next.value, "next");
  await next.done();
  const consumer = queue.consume(() => undefined);
  await waitFor("the item is claimed again", async () => (await queue.inspect()).claimed === 1);
  await consumer.close();
  await sleep(500);
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, delayed: 1 });
});

simulate("an item is failed if a settlement that its handler has not awaited is rejected", async (world) => {
  const client = await world.connect();
  const queue = new Queue(client, "jobs", { retry: { maxAttempts: 1 } });
  await queue.addAll(["throws", "returns"]);
  const conflicting = client.txn().if(compare("absent").version(">", 0n));
  queue.consume(async (item) => {
    if (item.value === "throws") await Promise.all([item.done(conflicting), Promise.reject(new Error("no mail"))]);
    else item.done(conflicting).catch(() => undefined);
  });
  await sleep(2000);
  assert.deepEqual(await queue.inspect(), { ...emptyCounts, deadLetters: 2 });
});
