// Every recipe call that waits takes `timeout` and `signal`.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  acquireLocks,
  Barrier,
  Counter,
  DoubleBarrier,
  defaultSession,
  Election,
  Mutex,
  Queue,
  ReadWriteLock,
  Registry,
  runOnce,
  Semaphore,
  SharedValue,
  startSchedule,
  Topic,
  watchShards,
} from "../../recipes/index.ts";
import { systemTiming, WaitDeadline } from "../../recipes/internal/waiting.ts";
import { type CallOptions, type Client, connect, type QuorateError } from "../../sdk/index.ts";
import { rejection } from "../sdk/harness.ts";
import { connectWithFaults } from "../support/faults.ts";
import { simulate } from "../support/simulation.ts";
import { sleep } from "../support/wait.ts";
import { eachTarget, isSettled } from "./support.ts";

type Calls = { readonly [name: string]: (client: Client, options: CallOptions) => Promise<unknown> };

const waitsForCluster: Calls = {
  "Mutex.tryAcquire": (client, options) => new Mutex(client, "n").tryAcquire(options),
  "Mutex.inspect": (client, options) => new Mutex(client, "n").inspect(options),
  "ReadWriteLock.inspect": (client, options) => new ReadWriteLock(client, "n").inspect(options),
  "Semaphore.inspect": (client, options) => new Semaphore(client, "n", { permits: 2 }).inspect(options),
  "Election.inspect": (client, options) => new Election(client, "n").inspect(options),
  "Barrier.hold": (client, options) => new Barrier(client, "n").hold(options),
  "Barrier.release": (client, options) => new Barrier(client, "n").release(options),
  "Barrier.isHeld": (client, options) => new Barrier(client, "n").isHeld(options),
  "Counter.get": (client, options) => new Counter(client, "n").get(options),
  "Counter.add": (client, options) => new Counter(client, "n").add(1, options),
  "SharedValue.get": (client, options) => new SharedValue(client, "n").get(options),
  "SharedValue.set": (client, options) => new SharedValue(client, "n").set("v", options),
  "Registry.resolve": (client, options) => new Registry(client).resolve("n", options),
  "Queue.add": (client, options) => new Queue(client, "n").add("v", options),
  "Queue.addAll": (client, options) => new Queue(client, "n").addAll(["v"], { ...options, delay: "1s" }),
  "Queue.cancel": (client, options) => new Queue(client, "n").cancel("id", options),
  "Queue.inspect": (client, options) => new Queue(client, "n").inspect(options),
  "DeadLetterQueue.list": (client, options) => new Queue(client, "n").deadLetters.list(options),
  "DeadLetterQueue.retry": (client, options) => new Queue(client, "n").deadLetters.retry("id", options),
  "DeadLetterQueue.discard": (client, options) => new Queue(client, "n").deadLetters.discard("id", options),
  "Topic.publish": (client, options) => new Topic(client, "n").publish("v", options),
  "Topic.read": (client, options) => new Topic(client, "n").read(options).ready,
  once: (client, options) => runOnce(client, "n", () => undefined, options),
  defaultSession: (client, options) => defaultSession(client, options),
  watchShards: (client, options) => watchShards(client, "n", options),
  "Schedule.last": async (client, options) => {
    const job = startSchedule(client, "n", "0 3 * * *", () => undefined);
    await job.close();
    return job.lastRun(options);
  },
};

const waitsForOthers: Calls = {
  "Mutex.acquire": (client, options) => new Mutex(client, "n").acquire(options),
  acquireLocks: (client, options) => acquireLocks([new Mutex(client, "n")], options),
  "Election.campaign": (client, options) => new Election(client, "n").campaign("v", options),
  "Queue.take": (client, options) => new Queue(client, "n").take(options),
  "Barrier.wait": (client, options) => new Barrier(client, "n").wait(options),
  "DoubleBarrier.enter": (client, options) => new DoubleBarrier(client, "n", { count: 2 }).enter(options),
};

const unreachable = (): Promise<Client> => connect({ endpoints: "http://127.0.0.1:1", lazy: true });

test("every call honors its timeout and signal while the cluster is unavailable", async () => {
  await using client = await unreachable();
  await Promise.all(
    Object.entries({ ...waitsForCluster, ...waitsForOthers }).map(async ([name, call]) => {
      await assert.rejects(call(client, { timeout: 20 }), { code: "TIMEOUT", outcome: "notApplied" }, name);
      await assert.rejects(call(client, { signal: AbortSignal.timeout(20) }), { name: "AbortError" }, name);
      await assert.rejects(call(client, { signal: AbortSignal.abort() }), { name: "AbortError" }, name);
    }),
  );
});

test("only calls that wait for the cluster time out by default", async (t) => {
  await using client = await unreachable();
  const stop = new AbortController();
  const start = (calls: Calls) =>
    Object.entries(calls).map(([name, call]) => ({ name, error: rejection(call(client, { signal: stop.signal })) }));
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const [limited, unlimited] = [start(waitsForCluster), start(waitsForOthers)];
  await new Promise(setImmediate);
  t.mock.timers.tick(30_000);
  await new Promise(setImmediate);
  t.mock.timers.tick(3000);
  await new Promise(setImmediate);
  for (const { name, error } of unlimited) assert.equal(await isSettled(error), false, name);
  stop.abort();
  t.mock.timers.reset();
  for (const { name, error } of limited) assert.match(String(await error), /timed out after 30000 ms/, name);
  await Promise.all(unlimited.map(({ error }) => error));
});

eachTarget((world) => {
  test("a proclamation that times out behind another one is never written", async () => {
    await using faulty = await connectWithFaults(world);
    const election = new Election(faulty.client, `${world.prefix()}election`, { session: { ttl: "120s" } });
    await using leadership = await election.campaign("a");
    const held = faulty.faults.holdResponse("KV/Txn");
    const first = leadership.proclaim("b");
    await assert.rejects(leadership.proclaim("c", { timeout: 1 }), { code: "TIMEOUT" });
    await held.release();
    await first;
    assert.equal((await election.inspect()).leader?.value, "b");
  });

  test("previousPermits changes the limit of a semaphore while it is in use", async () => {
    const name = `${world.prefix()}semaphore`;
    const old = new Semaphore(await world.connect(), name, { permits: 1 });
    const client = await world.connect();
    await using first = await old.acquire();
    await assert.rejects(new Semaphore(client, name, { permits: 2 }).acquire(), /pass previousPermits: 1/);
    const resized = new Semaphore(client, name, { permits: 2, previousPermits: 1 });
    await using second = await resized.acquire();
    assert.equal(await resized.tryAcquire(), undefined);
    await first.release();
    assert.equal(await old.tryAcquire(), undefined);
    await second.release();
    await (await old.acquire()).release();
  });
});

test("a call with an aborted signal leaves no timer that keeps the process alive", () => {
  const timers = (): number => process.getActiveResourcesInfo().filter((type) => type === "Timeout").length;
  const before = timers();
  new WaitDeadline(systemTiming, "nothing", { signal: AbortSignal.abort(), timeout: "30s" }).dispose();
  assert.equal(timers(), before);
});

simulate(
  "an addition that times out in a batch neither affects the others nor misreports its outcome",
  async (world) => {
    const proxied = await world.start();
    const counter = new Counter(proxied.client, "counter");
    const direct = new Counter(await world.connect(), counter.name);
    await counter.add(1);
    const held = proxied.faults.holdResponse("KV/Txn");
    const sent = rejection(counter.add(10, { timeout: 200 }));
    // A writer sometimes pauses before its next batch, which would then include the following additions.
    await held.reached;
    assert.equal(await direct.get(), 11n);
    const pending = rejection(counter.add(100, { timeout: 1 }));
    const unlimited = counter.add(1000, { timeout: Number.POSITIVE_INFINITY });
    const errors = (await Promise.all([pending, sent])) as QuorateError[];
    assert.deepEqual(
      errors.map(({ code, outcome }) => `${code} ${outcome}`),
      ["TIMEOUT notApplied", "TIMEOUT unknown"],
    );
    await held.release();
    assert.equal(await unlimited, 1011n);
  },
);

const waitsOnlyIfBlocked: Calls = {
  runOnce: waitsForCluster["once"]!,
  "Election.campaign": async (client, options) => (await new Election(client, "n").campaign("v", options)).release(),
  "Barrier.wait": (client, options) => new Barrier(client, "barrier").wait(options),
};

for (const [name, call] of Object.entries(waitsOnlyIfBlocked)) {
  simulate(`${name} with timeout 0 fails only if it would have to wait for another process`, async (world) => {
    const [client, other] = [await world.connect(), await world.connect()];
    const lock = await new Mutex(other, "n").acquire();
    const barrier = new Barrier(other, "barrier");
    await barrier.hold();
    await assert.rejects(call(client, { timeout: 0 }), /timed out after 0 ms/);
    await lock.release();
    await barrier.release();
    await call(client, { timeout: 0 });
    await call(client, { timeout: 0 });
  });
}

simulate("the phases of runOnce share one timeout", async (world) => {
  const { client, faults } = await world.start();
  await using _lock = await new Mutex(await world.connect(), "n").acquire();
  const held = faults.holdResponse("KV/Range");
  const error = rejection(runOnce(client, "n", () => undefined, { timeout: "3s" }));
  await sleep(2000);
  await held.release();
  await sleep(2000);
  assert(await isSettled(error));
  assert.equal(((await error) as QuorateError).code, "TIMEOUT");
});

simulate("the phases of leaving a double barrier share one timeout", async (world) => {
  const { client, faults } = await world.start();
  const enter = (one: Client) => new DoubleBarrier(one, "n", { count: 2 }).enter();
  const [handle] = await Promise.all([enter(client), enter(await world.connect())]);
  const held = faults.holdResponse("KV/Txn");
  const error = rejection(handle.leave({ timeout: "3s" }));
  await sleep(2000);
  await held.release();
  await sleep(2000);
  assert(await isSettled(error));
  assert.equal(((await error) as QuorateError).code, "TIMEOUT");
});
