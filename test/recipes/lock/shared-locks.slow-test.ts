// Tests of Semaphore, ReadWriteLock and acquireLocks.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  acquireLocks,
  DoubleBarrier,
  type HeldLock,
  type Lockable,
  Mutex,
  OwnershipLostError,
  openSession,
  ReadWriteLock,
  Semaphore,
} from "../../../recipes/index.ts";
import {
  AbortError,
  bytesCodec,
  type Client,
  compare,
  InvalidArgumentError,
  op,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled, keysBelow } from "../support.ts";

/** Begins to wait, and returns once its key is in the queue. */
async function begin(client: Client, lock: Lockable, prefix: string): Promise<{ readonly lock: Promise<HeldLock> }> {
  const { length } = await keysBelow(client, prefix);
  const waiting = lock.acquire();
  waiting.catch(() => undefined);
  await waitFor("it is in the queue", async () => (await keysBelow(client, prefix)).length > length);
  return { lock: waiting };
}

eachTarget((world) => {
  test("one session has at most permits keys, and all local waiters are served", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}exports`;
    const semaphore = new Semaphore(client, name, { permits: 3 });
    await (await semaphore.acquire()).release();
    const order: number[] = [];
    let inside = 0;
    const all = Array.from({ length: 60 }, (_, index) =>
      semaphore.runExclusive(async () => {
        order.push(index);
        inside += 1;
        assert(inside <= 3);
        const { holders, waiters } = await semaphore.inspect();
        assert(holders.length + waiters.length <= 3);
        inside -= 1;
      }),
    );
    assert.equal(await semaphore.tryAcquire(), undefined);
    await Promise.all(all);
    assert.deepEqual(
      order.toSorted((a, b) => a - b),
      all.map((_, index) => index),
    );
    assert.deepEqual(await keysBelow(client, `${name}/holders/`), []);
    await (await semaphore.tryAcquire())?.release();
  });

  test("a different permit count is rejected while the semaphore is in use", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}exports`;
    const held = await new Semaphore(client, name, { permits: 2 }).acquire();
    const error = await rejection(new Semaphore(client, name, { permits: 3 }).acquire());
    assert(error instanceof QuorateError && error.code === "CONFLICT");
    assert.match(error.message, /has 2 permits, not 3: .*previousPermits: 2/);
    await assert.rejects(new Semaphore(client, name, { permits: 1 }).tryAcquire(), /has 2 permits, not 1/);
    assert.throws(() => new Semaphore(client, name, { permits: 0 }), InvalidArgumentError);
    await held.release();
    await (await new Semaphore(client, name, { permits: 3 }).acquire()).release();
  });

  test("inspect applies the limit of each contender while the limit changes", async () => {
    const [client, name] = [await world.connect(), `${world.prefix()}exports`];
    const old = new Semaphore(client, name, { permits: 2 });
    await Promise.all([old.acquire(), old.acquire()]);
    const { holders, waiters } = await new Semaphore(client, name, { permits: 1, previousPermits: 2 }).inspect();
    assert.deepEqual([holders.length, waiters.length], [2, 0]);
  });

  // Each contender's key holds the limit. A leased key for it would expire with one of several holders.
  test("a semaphore leaves no key after a release or a crash, nor does a double barrier after a release", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    await new Semaphore(client, `${prefix}released`, { permits: 2 }).runExclusive(() => undefined);
    const session = await openSession(client, { ttl: "60s" });
    await new Semaphore(client, `${prefix}crashed`, { permits: 2, session }).acquire();
    await client.lease.revoke(session.id);
    const barrier = new DoubleBarrier(client, `${prefix}round`, { count: 2 });
    for (const handle of await Promise.all([barrier.enter(), barrier.enter()])) await handle.release();
    assert.deepEqual(await keysBelow(client, prefix), []);
  });

  test("a holder without a limit of its own takes a permit, and data under the name does not", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}exports`;
    await using session = await openSession(client, { ttl: "60s" });
    await client.kv.put(`${name}/permits`, Uint8Array.of(0, 0, 0, 1), { codec: bytesCodec });
    await client.kv.put(`${name}/holders/other`, "", { leaseId: session.id });
    assert.equal(await new Semaphore(client, name, { permits: 1 }).tryAcquire(), undefined);
    await new Semaphore(client, name, { permits: 2 }).runExclusive(() => undefined);
    assert.deepEqual(await keysBelow(client, `${name}/`), [`${name}/permits`, `${name}/holders/other`]);
  });

  test("a guarded transaction can have 128 puts, and more than 128 locks are rejected at once", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const mutexes = (length: number) =>
      Array.from({ length }, (_, index) => new Mutex(client, `${prefix}locks/${index}`));
    const puts = (length: number) =>
      client.txn().then(...Array.from({ length }, (_, index) => op.put(`${prefix}data/${index}`, "")));
    await using held = await acquireLocks(mutexes(65));
    assert.equal((await held.commit(puts(128))).responses.length, 128);
    assert.equal((await held.locks[0]!.commit(puts(128))).responses.length, 128);
    await assert.rejects(held.commit(puts(129)), /too many operations.* 128 entries .*--max-txn-ops/);
    await assert.rejects(acquireLocks(mutexes(129)), /at most 128, .*--max-txn-ops/);
  });

  test("the else branch of a guarded transaction runs for a holder, and never writes for a former one", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const key = `${prefix}data`;
    const failing = client
      .txn()
      .if(compare(`${prefix}absent`).exists())
      .then(op.put(key, "then"));
    await using lock = await new Mutex(client, `${prefix}lock`).acquire();
    assert.equal((await lock.commit(failing.else(op.put(key, "else")))).succeeded, false);
    const read = await lock.commit(failing.else(op.get(key)));
    assert(!read.succeeded);
    assert.deepEqual(
      read.responses.map((kv) => kv?.value),
      ["else"],
    );
    // The commit is sent before the holder can learn of the deletion.
    const deleting = client.txn().then(op.delete(lock.key), op.delete(key));
    const late = failing.else(op.put(key, "late"));
    const [, outcome] = await Promise.allSettled([deleting.commit(), lock.commit(late)]);
    assert(outcome.status === "fulfilled" || outcome.reason instanceof OwnershipLostError);
    assert.equal(await client.kv.get(key), undefined);
  });

  test("a permit ends with its session, and the next in line gets it", async () => {
    const [mine, other] = [await world.connect(), await world.connect()];
    const name = `${world.prefix()}exports`;
    const session = await openSession(mine, { ttl: "60s" });
    const permit = await new Semaphore(mine, name, { permits: 1, session }).acquire();
    const { lock: waiting } = await begin(other, new Semaphore(other, name, { permits: 1 }), `${name}/holders/`);
    await other.lease.revoke(session.id);
    const next = await waiting;
    await waitFor("the loss is known", () => permit.signal.aborted);
    assert(permit.lost instanceof OwnershipLostError);
    assert.match(permit.lost.message, /^permit of semaphore .*exports \(token \d+\) was lost/);
    await assert.rejects(permit.commit(mine.txn().then(op.put(`${name}-x`, "late"))), OwnershipLostError);
    await next.release();
  });

  test("a canceled semaphore acquisition leaves no key", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}exports`;
    const semaphore = new Semaphore(client, name, { permits: 1 });
    const held = await semaphore.acquire();
    assert((await rejection(semaphore.acquire({ timeout: 100 }))) instanceof TimeoutError);
    const giveUp = new AbortController();
    const waiting = semaphore.acquire({ signal: giveUp.signal });
    giveUp.abort();
    assert((await rejection(waiting)) instanceof AbortError);
    assert.deepEqual(await keysBelow(client, `${name}/holders/`), [held.key]);
    await held.release();
  });

  test("a lost response does not create a second semaphore key", async () => {
    await using faulty = await connectWithFaults(world);
    const direct = await world.connect();
    const name = `${world.prefix()}exports`;
    const semaphore = new Semaphore(faulty.client, name, { permits: 3, session: { ttl: "60s" } });
    await (await semaphore.acquire()).release();
    faulty.faults.holdResponse("KV/Txn").drop();
    const permit = await semaphore.acquire({ timeout: "30s" });
    assert.deepEqual(await keysBelow(direct, `${name}/holders/`), [permit.key]);
    await permit.release();
  });

  test("a writer that gives up lets the readers behind it in", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}catalogue`;
    const lock = new ReadWriteLock(client, name);
    const reader = await lock.read.acquire();
    const giveUp = new AbortController();
    const writing = lock.write.acquire({ signal: giveUp.signal });
    writing.catch(() => undefined);
    await waitFor("it waits", async () => (await keysBelow(client, `${name}/`)).length === 2);
    const { lock: second } = await begin(client, lock.read, `${name}/`);
    giveUp.abort();
    await (await second).release();
    await reader.release();
  });

  test("acquireLocks takes all locks in a global order, or none", async () => {
    const [mine, other] = [await world.connect(), await world.connect()];
    const prefix = world.prefix();
    const names = ["a", "b", "c"];
    let inside = 0;
    const work = async (client: Client, order: readonly string[]) => {
      await using held = await acquireLocks(order.map((name) => new Mutex(client, prefix + name)));
      inside += 1;
      assert.equal(inside, 1);
      assert.deepEqual(
        held.locks.map(({ name }) => name),
        [...order].sort().map((name) => prefix + name),
      );
      await held.commit(client.txn().then(op.put(`${prefix}x`, "1")));
      inside -= 1;
    };
    await Promise.all([
      work(mine, names),
      work(other, ["c", "b", "a"]),
      work(mine, ["b", "c"]),
      work(other, ["c", "a"]),
    ]);
    // One lock is unavailable, so none stays held.
    const taken = await new Mutex(other, `${prefix}b`).acquire();
    const locks = ["a", "b"].map((name) => new Mutex(mine, prefix + name));
    assert((await rejection(acquireLocks(locks, { timeout: 200 }))) instanceof TimeoutError);
    assert.deepEqual(await keysBelow(mine, `${prefix}a/`), []);
    // On a slow machine the timeout elapses before the first lock is held, so also give up at the second one.
    const giveUp = new AbortController();
    const canceled = rejection(acquireLocks(locks, { signal: giveUp.signal }));
    await waitFor("it waits for the second lock", async () => (await keysBelow(mine, `${prefix}b/`)).length === 2);
    giveUp.abort();
    assert((await canceled) instanceof AbortError);
    assert.deepEqual(await keysBelow(mine, `${prefix}a/`), []);
    await taken.release();
    await assert.rejects(acquireLocks([new Mutex(mine, `${prefix}a`), new Mutex(mine, `${prefix}a`)]), /listed twice/);
    await assert.rejects(acquireLocks([]), QuorateError);
  });

  test("losing one of several locks loses the set and rejects its writes", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const held = await acquireLocks(["a", "b"].map((name) => new Mutex(client, prefix + name)));
    const late = client.txn().then(op.put(`${prefix}x`, "late"));
    await client.kv.delete(held.locks[1]!.key);
    const error = await rejection(held.commit(late));
    assert(error instanceof OwnershipLostError && error.subject === `${prefix}b`);
    assert(held.signal.aborted);
    assert.equal(await client.kv.get(`${prefix}x`), undefined);
    await held.release();
    assert.equal(held.state, "lost");
    assert.deepEqual(await keysBelow(client, `${prefix}a/`), []);
  });
});

// Every waiter sees every release. A lock in front of the semaphore would avoid that, but is a second queue to lose.
simulate("a semaphore admits up to permits holders in FIFO order", async (world) => {
  const client = await world.connect();
  const name = "exports";
  const by = async () => {
    const session = await openSession(client, { ttl: "60s" });
    return new Semaphore(client, name, { permits: 2, label: "export", session });
  };
  const semaphore = await by();
  const holders = `${name}/holders/`;
  const waiting: Promise<HeldLock>[] = [];
  for (let i = 0; i < 5; i++) waiting.push((await begin(client, await by(), holders)).lock);
  const [first, second, ...others] = waiting as [Promise<HeldLock>, Promise<HeldLock>, ...Promise<HeldLock>[]];
  const [a, b] = await Promise.all([first, second]);
  await sleep(50);
  for (const other of others) assert(!(await isSettled(other)));
  const seen = await semaphore.inspect();
  assert.deepEqual([seen.holders.length, seen.waiters.length], [2, 3]);
  assert.deepEqual(new Set(seen.holders.map(({ key }) => key)), new Set([a.key, b.key]));
  assert.equal(seen.waiters[0]?.info?.label, "export");
  assert.equal(await semaphore.tryAcquire(), undefined);
  // Whichever of the holders leaves first, the longest waiter comes in.
  await b.release();
  const c = await others[0]!;
  await sleep(50);
  assert(!(await isSettled(others[1]!)));
  await Promise.all([a.release(), c.release()]);
  const last = await Promise.all(others.slice(1));
  assert.equal(await semaphore.tryAcquire(), undefined);
  await last[0]?.release();
  const free = await semaphore.tryAcquire();
  assert.notEqual(free, undefined);
  await Promise.all([free?.release(), last[1]?.release()]);
  assert.deepEqual(await keysBelow(client, holders), []);
});

simulate("readers hold together, a writer alone; a reader waits for a writer that came before it", async (world) => {
  const client = await world.connect();
  const name = "catalogue";
  const lock = new ReadWriteLock(client, name);
  const prefix = `${name}/`;
  const readers = await Promise.all([lock.read.acquire(), lock.read.acquire()]);
  const { lock: writing } = await begin(client, lock.write, prefix);
  const { lock: reading } = await begin(client, lock.read, prefix);
  const { lock: later } = await begin(client, new ReadWriteLock(await world.connect(), name).write, prefix);
  const seen = await lock.inspect();
  assert.deepEqual([seen.readers.length, seen.writer], [2, undefined]);
  assert.deepEqual(
    seen.waiters.map(({ mode }) => mode),
    ["write", "read", "write"],
  );
  assert.equal(await lock.read.tryAcquire(), undefined);
  await readers[0].release();
  await sleep(50);
  assert(!(await isSettled(writing)));
  await readers[1].release();
  const writer = await writing;
  assert.equal((await lock.inspect()).writer?.key, writer.key);
  await sleep(50);
  assert(!(await isSettled(reading)));
  await writer.commit(client.txn().then(op.put(`${name}-price`, "12")));
  await writer.release();
  const reader = await reading;
  assert(!(await isSettled(later)));
  await reader.release();
  await (await later).release();
  assert.deepEqual(await keysBelow(client, prefix), []);
});

// The transaction that joins also reads the other keys, so the later caller sees the conflict.
simulate("of two concurrent callers with different limits, only one holds the semaphore", async (world) => {
  const client = await world.connect();
  const outcomes = await Promise.allSettled(
    [2, 3].map((permits) => new Semaphore(client, "exports", { permits }).acquire()),
  );
  assert.deepEqual(outcomes.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
});

simulate("a timeout before the caller has joined the queue names the cluster as its cause", async (world) => {
  const { client, faults } = await world.start();
  const held = faults.holdRequest("Lease/LeaseGrant");
  await assert.rejects(
    new Mutex(client, "report").acquire({ timeout: 500 }),
    /lock report: no response from the cluster/,
  );
  await held.release();
});
