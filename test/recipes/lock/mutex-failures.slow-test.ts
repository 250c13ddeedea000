// Mutex tests with lost responses, delayed requests and partitions.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  acquireLocks,
  Mutex,
  OwnershipLostError,
  openSession,
  runOnce,
  SessionLostError,
} from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { AbortError, op } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, eachTarget, isSettled, keysBelow } from "../support.ts";

eachTarget((world) => {
  test("a delayed join that was retried leaves no second key", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    const late = delayWrite(faults);
    const lock = await new Mutex(client, name, { session }).acquire({ timeout: "30s" });
    await lock.release();
    assert.deepEqual(await keysBelow(direct, `${name}/`), []);
    const other = await new Mutex(direct, name).acquire();
    // The key of the first request appears behind the new holder and is cleaned up.
    await late.release();
    await waitFor("only the holder is left", async () => (await keysBelow(direct, `${name}/`)).join() === other.key);
    await other.release();
  });

  test("a release whose response is lost counts as released", async () => {
    await using faulty = await connectWithFaults(world);
    const direct = await world.connect();
    const name = `${world.prefix()}lock`;
    const lock = await new Mutex(faulty.client, name).acquire();
    faulty.faults.holdResponse("KV/Txn").drop();
    await lock.release();
    assert.equal(lock.state, "released");
    assert.deepEqual(await keysBelow(direct, `${name}/`), []);
    assert.equal(lock.state, "released");
  });

  test("a partitioned holder's signal aborts before the next acquisition, and its late writes fail", async () => {
    await using cut = await connectThroughProxy(world);
    const other = await world.connect();
    const prefix = world.prefix();
    const lock = await new Mutex(cut.client, `${prefix}lock`, { session: { ttl: "8s" } }).acquire();
    const late = cut.client
      .txn()
      .then(op.put(`${prefix}x`, "late"))
      .if(lock.ifOwner());
    let lostFirst: boolean | undefined;
    lock.signal.addEventListener("abort", () => (lostFirst ??= true));
    const next = new Mutex(other, `${prefix}lock`).acquire().then((held) => {
      lostFirst ??= false;
      return held;
    });
    await waitFor("it waits", async () => (await keysBelow(other, `${prefix}lock/`)).length === 2);
    cut.proxy.blackhole();
    const successor = await next;
    assert.equal(lostFirst, true, "two believed to hold the lock at the same time");
    assert(successor.token > lock.token);
    assert(lock.lost instanceof OwnershipLostError && lock.lost.cause instanceof SessionLostError);
    cut.proxy.heal();
    await cut.client.waitForReady({ timeout: "30s" });
    // Built while held and sent after the loss, so the server must reject it.
    assert(!(await late.commit()).succeeded);
    assert.equal(await other.kv.get(`${prefix}x`), undefined);
    await successor.release();
  });

  test("acquiring under an expired lease marks the session as lost", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    await client.lease.revoke(session.id);
    // No keepalive is due, so the join must detect the expiry.
    const error = await rejection(new Mutex(client, name, { session }).acquire());
    assert(error instanceof SessionLostError && error.reason === "notFound");
    assert.equal(session.lost, error);
  });
});

simulate("after a lost response, acquire() adopts its key instead of creating another", async (world) => {
  const direct = await world.connect();
  const cut = await world.start();
  const name = "lock";
  const session = await openSession(cut.client, { ttl: "60s" });
  cut.faults.holdResponse("KV/Txn").drop();
  const lock = await new Mutex(cut.client, name, { session }).acquire({ timeout: "30s" });
  assert.deepEqual(await keysBelow(direct, `${name}/`), [lock.key]);
  assert.equal((await direct.kv.get(lock.key))?.createRevision, lock.token);
  assert.equal(session.state, "held");
  // The unknown outcome must not affect the next acquisition of the same key.
  await lock.release();
  const again = await new Mutex(cut.client, name, { session }).acquire({ timeout: "30s" });
  assert(again.token > lock.token);
  await sleep(100);
  assert.equal(again.state, "held");
  assert.equal((await direct.kv.get(again.key))?.createRevision, again.token);
  await again.release();
  assert.deepEqual(await keysBelow(direct, `${name}/`), []);
});

simulate("a delayed join leaves no key behind after its caller gave up", async (world) => {
  const { client, faults, proxy } = await world.start();
  const direct = await world.connect();
  const session = await openSession(client, { ttl: "60s" });
  const giveUp = new AbortController();
  const held = faults.holdRequest("KV/Txn");
  const joining = rejection(new Mutex(client, "lock", { session }).acquire({ signal: giveUp.signal }));
  await held.reached;
  proxy.blackhole("toServer");
  giveUp.abort();
  const error = await joining;
  assert(error instanceof AbortError && error.outcome === "unknown", String(error));
  assert.equal(error.cause, giveUp.signal.reason);
  proxy.heal();
  await sleep(5000);
  await held.release();
  // The late key is deleted while the session stays alive.
  await waitFor("nothing is left", async () => (await keysBelow(direct, "lock/")).length === 0);
  assert.equal(direct.revision, 3n, "the key was created and deleted");
  assert.equal(session.state, "held");
  // And the name can be locked, by this session as by others.
  const lock = await new Mutex(client, "lock", { session }).acquire({ timeout: "30s" });
  await sleep(100);
  assert.equal(lock.state, "held");
});

simulate("an orphan key is deleted as soon as it appears", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const name = "lock";
  const session = await openSession(cut.client, { ttl: "60s" });
  cut.faults.holdResponse("KV/Txn").drop();
  await (await new Mutex(cut.client, name, { session }).acquire({ timeout: "30s" })).release();
  // Simulate a delayed request that creates the key after the release.
  const key = `${name}/${formatLeaseId(session.id)}`;
  const ghost = await direct.kv.put(key, "late", { leaseId: session.id });
  await waitFor("it is swept", async () => (await direct.kv.get(key)) === undefined);
  // A key under another lease is not deleted.
  const other = await direct.lease.grant({ ttl: "60s" });
  await direct.kv.put(key, "not ours", { leaseId: other.id });
  await sleep(200);
  assert.equal((await direct.kv.get(key))?.value, "not ours");
  assert(ghost.revision > 0n);
  await direct.lease.revoke(other.id);
});

simulate(
  "an unconfirmed release is reported, retried in the background and blocks other acquisitions",
  async (world) => {
    const cut = await world.start();
    const direct = await world.connect();
    const name = "lock";
    const session = await openSession(cut.client, { ttl: "60s" });
    const lock = await new Mutex(cut.client, name, { session }).acquire();
    cut.proxy.blackhole();
    const releasing = lock.release();
    assert(lock.signal.aborted, "the signal of the lock aborts first");
    await assert.rejects(releasing, { name: "IndeterminateError", outcome: "unknown" });
    const next = new Mutex(cut.client, name, { session }).acquire();
    next.catch(() => undefined);
    await sleep(50);
    assert(!(await isSettled(next)));
    cut.proxy.heal();
    const again = await next;
    assert(again.token > lock.token);
    assert.deepEqual(await keysBelow(direct, `${name}/`), [again.key]);
    await again.release();
  },
);

simulate("a waiter survives a brief disconnect but loses its session in a long partition", async (world) => {
  const cut = await world.start();
  const other = await world.connect();
  const name = "lock";
  const holder = await new Mutex(other, name).acquire();
  const session = await openSession(cut.client, { ttl: "12s" });
  const waiting = new Mutex(cut.client, name, { session }).acquire();
  waiting.catch(() => undefined);
  await waitFor("it waits", async () => (await keysBelow(other, `${name}/`)).length === 2);
  cut.proxy.refuse();
  await holder.release();
  await sleep(300);
  assert(!(await isSettled(waiting)));
  cut.proxy.heal();
  const lock = await waiting;
  const second = new Mutex(await world.connect(), name).acquire();
  await waitFor("another waits", async () => (await keysBelow(other, `${name}/`)).length === 2);
  cut.proxy.blackhole();
  await waitFor("the lock is lost", () => lock.signal.aborted);
  const third = await rejection(new Mutex(cut.client, name, { session }).acquire());
  assert(third instanceof SessionLostError);
  await (await second).release();
});

simulate("an unconfirmed release after a callback returns its result with a warning", async (world) => {
  const { client, proxy } = await world.start();
  const session = await openSession(client, { ttl: "60s" });
  const result = await new Mutex(client, "lock", { session }).runExclusive(() => {
    proxy.blackhole();
    return 42;
  });
  assert.equal(result, 42);
  assert.match(world.warnings.join(), /QuorateLockWarning: failed to release lock/);
});

simulate("a release of several locks that times out is one TimeoutError", async (world) => {
  const { client, proxy } = await world.start();
  const locks = await acquireLocks([new Mutex(client, "a"), new Mutex(client, "b")]);
  proxy.blackhole();
  await assert.rejects(locks.release({ timeout: 100 }), { code: "TIMEOUT", outcome: "unknown" });
});

simulate("a callback's error is not hidden by an unconfirmed release", async (world) => {
  const { client, proxy } = await world.start();
  const session = await openSession(client, { ttl: "60s" });
  const ownError = new Error("work failed");
  const running = new Mutex(client, "lock", { session }).runExclusive(() => {
    proxy.blackhole();
    throw ownError;
  });
  assert.equal(await rejection(running), ownError);
});

simulate("after a sleep of the machine, only a confirmed release returns the result", async (world) => {
  for (const isReachable of [true, false]) {
    const { client, proxy, process } = await world.start();
    const running = new Mutex(client, "lock").runExclusive((lock) => {
      if (!isReachable) proxy.blackhole();
      process.wallOffsetMs += 60_000;
      return lock.remainingMs();
    });
    if (isReachable) assert.equal(await running, 0);
    else await assert.rejects(running, { code: "LOCK_LOST", outcome: "unknown" });
  }
});

simulate("closing a lost session does not revoke it under a running callback", async (world) => {
  const { client, proxy } = await world.start();
  const session = await openSession(client, { ttl: "60s" });
  const running = new Mutex(client, "lock", { session }).runExclusive(async () => {
    proxy.refuse();
    await sleep(55_000);
  });
  await sleep(46_000);
  assert.equal(session.state, "lost");
  proxy.heal();
  const closing = session.close();
  await sleep(8000);
  assert.equal((await keysBelow(client, "lock/")).length, 1);
  await assert.rejects(running, { code: "LOCK_LOST" });
  await closing;
  assert.deepEqual(await keysBelow(client, "lock/"), []);
});

simulate("runOnce survives a stall of 20 s at any point between two keepalives", async (world) => {
  const instances = [await world.start(), await world.start(), await world.start()];
  for (let delayMs = 0; delayMs <= 20_000; delayMs += 4000) {
    let runs = 0;
    await Promise.all(
      instances.map(({ client, stall }) =>
        runOnce(client, `migration-${delayMs}`, async () => {
          runs++;
          await sleep(delayMs);
          await stall(20_000);
        }),
      ),
    );
    assert.equal(runs, 1);
  }
});

simulate("runOnce has a TTL of at least 60 s unless it is given one", async (world) => {
  const cases = [
    ["10s", undefined, 60_000],
    ["10s", { revokeOnDisconnect: true }, 60_000],
    ["5m", undefined, 300_000],
    ["5m", { ttl: "10s" }, 10_000],
  ] as const;
  for (const [index, [ttl, session, ttlMs]] of cases.entries()) {
    const client = await world.connect({ session: { ttl } });
    assert(await runOnce(client, `task-${index}`, ({ lock }) => assert.equal(lock.session.ttlMs, ttlMs), { session }));
  }
});

simulate("close() in a listener that a callback has added waits for that callback", async (world) => {
  for (const source of ["signal", "session"]) {
    const client = await world.connect();
    let closing: Promise<void> | undefined;
    const close = (): void => void (closing = client.close());
    const running = new Mutex(client, "lock").runExclusive(async ({ signal, session }) => {
      if (source === "signal") signal.addEventListener("abort", close);
      else session.once("close", close);
      await client.lease.revoke(session.id);
      await sleep(8000);
    });
    await sleep(7000);
    assert(closing !== undefined && !(await isSettled(closing)), source);
    await assert.rejects(running, { code: "LOCK_LOST" });
    await closing;
  }
});
