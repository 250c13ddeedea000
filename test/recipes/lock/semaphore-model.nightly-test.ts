// Compares a semaphore with a model in which the oldest keys hold the permits. A waiter reads only part of the queue, so
// the limits lie around its page size, and unrelated keys and the keys of other clients are mixed in.

import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { type HeldLock, openSession, Semaphore } from "../../../recipes/index.ts";
import { op } from "../../../sdk/index.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";

interface Contender {
  /** Resolves when it holds a permit. Undefined for the key of another client. */
  readonly admitted?: Promise<unknown>;
  leave(): Promise<unknown>;
}

eachTarget((world) => {
  for (const permits of [2, 7, 8, 10, 17]) {
    test(`a semaphore of ${permits} admits exactly the oldest contenders`, async () => {
      const random = createRandom(seedFromEnvironment()).fork(`semaphore ${permits}`);
      const [client, name] = [await world.connect(), `${world.prefix()}semaphore`];
      const prefix = `${name}/holders/`;
      const open = () => openSession(client, { ttl: "60s" });
      const session = await open();
      const queue: Contender[] = [];
      const join = async (): Promise<void> => {
        const count = (await keysBelow(client, prefix)).length;
        const giveUp = new AbortController();
        const checkTurn = (lock: HeldLock): HeldLock => {
          assert(queue.indexOf(contender) < permits, "a waiter was admitted early");
          return lock;
        };
        const semaphore = new Semaphore(client, name, { permits, session: await open() });
        const admitted = semaphore.acquire({ signal: giveUp.signal, timeout: "60s" }).then(checkTurn);
        const leave = () => {
          giveUp.abort();
          return admitted.then(
            (lock) => lock.release(),
            (error) => assert.equal(error.code, "ABORTED"),
          );
        };
        const contender: Contender = { admitted, leave };
        queue.push(contender);
        await waitFor("the key exists", async () => (await keysBelow(client, prefix)).length > count);
      };
      /** Creates keys at one revision. */
      const putKeys = async (count: number, suffix: string): Promise<string[]> => {
        const keys = Array.from({ length: count }, () => `${prefix}${random.below(2 ** 31).toString(16)}${suffix}`);
        await client
          .txn()
          .then(...keys.map((key) => op.put(key, "", { leaseId: session.id })))
          .commit();
        return keys;
      };
      const joinAsOthers = async (): Promise<void> => {
        for (const key of await putKeys(1 + random.below(3), "")) queue.push({ leave: () => client.kv.delete(key) });
      };
      const putNested = () => putKeys(1 + random.below(9), "/nested");
      const leave = () => queue.splice(random.below(queue.length), 1)[0]?.leave();
      const runOneOf = async (...actions: (() => unknown)[]): Promise<void> => {
        await actions[random.below(actions.length)]!();
        await Promise.all(queue.slice(0, permits).map(({ admitted }) => admitted));
        await using attempt = await new Semaphore(client, name, { permits, session }).tryAcquire();
        assert.equal(attempt !== undefined, queue.length < permits);
      };
      while (queue.length <= permits) await runOneOf(join);
      while (queue.length < 3 * permits + 8) await runOneOf(join, join, joinAsOthers, joinAsOthers, putNested, leave);
      while (queue.length > 0) await runOneOf(leave, leave, leave, leave, leave, join);
    });
  }

  test("limits that change at run time never conflict, and the largest in use bounds the holders", async () => {
    const random = createRandom(seedFromEnvironment()).fork("variable limits");
    const name = `${world.prefix()}semaphore`;
    const holders = new Set<{ readonly limit: number }>();
    const work = async (): Promise<void> => {
      const client = await world.connect();
      let limit = 1;
      const semaphore = new Semaphore(client, name, { permits: () => limit });
      for (let round = 0; round < 12; round++) {
        const holder = { limit: (limit = 1 + random.below(4)) };
        await semaphore.runExclusive(async () => {
          assert(holders.add(holder).size <= Math.max(...[...holders].map((each) => each.limit)));
          await client.kv.get(name);
          holders.delete(holder);
        });
      }
    };
    await Promise.all(Array.from({ length: 6 }, work));
  });

  test("a limit that changes applies to the next acquisition, but never overrides a fixed one", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}semaphore`];
    let limit = 1;
    const semaphore = new Semaphore(client, name, { permits: () => limit });
    await using _first = await semaphore.acquire();
    assert.equal(await semaphore.tryAcquire(), undefined);
    limit = 2;
    await (await semaphore.acquire()).release();
    await assert.rejects(new Semaphore(client, name, { permits: 2 }).acquire(), { code: "CONFLICT" });
    await using _fixed = await new Semaphore(client, name, { permits: 2, previousPermits: 1 }).acquire();
    limit = 3;
    await assert.rejects(semaphore.acquire(), { code: "CONFLICT" });
    limit = 0;
    await assert.rejects(semaphore.acquire(), { code: "INVALID_ARGUMENT", message: /result of permits/ });
  });

  test("callers with a higher limit are rejected however many of them join at once", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}semaphore`];
    const limits = [2, ...Array.from({ length: 30 }, () => 100)];
    const results = await Promise.allSettled(
      limits.map((permits) => new Semaphore(client, name, { permits }).acquire()),
    );
    assert.equal(new Set(limits.filter((_, index) => results[index]!.status === "fulfilled")).size, 1);
  });
});

simulate("a waiter whose key is deleted after its join gets no permit, with any limit", async (world) => {
  const [{ client, faults }, other] = [await world.start(), await world.connect()];
  for (let permits = 1; permits <= 18; permits++) {
    const name = `semaphore${permits}`;
    const held: HeldLock[] = [];
    while (held.length < permits) held.push(await new Semaphore(other, name, { permits }).acquire());
    const join = faults.holdResponse("KV/Txn");
    const acquiring = assert.rejects(new Semaphore(client, name, { permits }).acquire(), { code: "REMOVED" });
    await join.reached;
    const { waiters } = await new Semaphore(other, name, { permits }).inspect();
    await other.kv.delete(waiters[0]!.key);
    await held[0]!.release();
    await Promise.all([join.release(), acquiring]);
  }
});

simulate("waiters follow a limit that rises and falls, within their timeouts", async (world) => {
  const client = await world.connect();
  let limit = 1;
  const semaphore = new Semaphore(client, "exports", { permits: () => limit });
  const held: HeldLock[] = [];
  const waits = Array.from({ length: 6 }, async () => void held.push(await semaphore.acquire({ timeout: "30s" })));
  const outcomes = Promise.allSettled(waits);
  const startMs = client.clock.nowMs();
  const holdersAfter = async (change: () => unknown): Promise<number> => {
    await change();
    await sleep(2000);
    return held.filter(({ state }) => state === "held").length;
  };
  assert.equal(await holdersAfter(() => undefined), 1);
  assert.equal(await holdersAfter(() => (limit = 4)), 4);
  assert.equal(await holdersAfter(() => (limit = 2)), 4);
  assert.equal(await holdersAfter(() => Promise.all([held[0]!.release(), held[1]!.release()])), 2);
  assert.equal(await holdersAfter(() => held[2]!.release()), 2);
  const failures = (await outcomes).flatMap((outcome) => (outcome.status === "rejected" ? outcome.reason.code : []));
  assert.deepEqual(failures, ["TIMEOUT"]);
  assert.equal(Math.round((client.clock.nowMs() - startMs) / 1000), 30);
  assert.equal(await client.kv.count({ prefix: "exports/" }), 2);
});
