// Mutex tests without faults: layout, ordering, wake-ups and errors.

import assert from "node:assert/strict";
import { hostname } from "node:os";
import { test } from "node:test";
import { type HeldLock, Mutex, OwnershipLostError, openSession, SessionLostError } from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { AbortError, type Client, compare, op, QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { connectThroughProxy, countCalls, eachTarget, isSettled, keysBelow } from "../support.ts";

/** Queues one waiter per client, in order. */
async function queueUp(clients: readonly Client[], name: string): Promise<Promise<HeldLock>[]> {
  const waiting: Promise<HeldLock>[] = [];
  for (const client of clients) {
    const { length } = await keysBelow(client, `${name}/`);
    const lock = new Mutex(client, name).acquire();
    lock.catch(() => undefined);
    waiting.push(lock);
    await waitFor("it is in the queue", async () => (await keysBelow(client, `${name}/`)).length > length);
  }
  return waiting;
}

eachTarget((world) => {
  test("a signal that is first read after the release has aborted with the reason released", async () => {
    const lock = await new Mutex(await world.connect(), `${world.prefix()}lock`).acquire();
    await lock.release();
    assert(lock.signal instanceof AbortSignal && lock.signal.aborted);
    assert.equal(lock.signal.reason.reason, "released");
    assert.equal(lock.signal.reason, lock.lost);
    assert.equal(lock.state, "released");
  });

  const connectMany = (count: number): Promise<Client[]> =>
    Promise.all(Array.from({ length: count }, () => world.connect()));

  test("the key is <name>/<lease ID in hex>, and its create revision is the token", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    const lock = await new Mutex(client, name, { session }).acquire();
    assert.equal(lock.key, `${name}/${formatLeaseId(session.id)}`);
    const kv = await client.kv.get(lock.key);
    assert.deepEqual([kv?.leaseId, kv?.createRevision], [session.id, lock.token]);
    await lock.release();
    assert.equal(lock.state, "released");
    assert.equal(await client.kv.get(lock.key), undefined);
    await lock.release();
    assert.equal(lock.state, "released");
  });

  test("waiters acquire in FIFO order with increasing tokens", async () => {
    const clients = await connectMany(5);
    const name = `${world.prefix()}lock`;
    const waiting = await queueUp(clients, name);
    const order = await keysBelow(clients[0]!, `${name}/`);
    let last = 0n;
    for (const [index, promise] of waiting.entries()) {
      const lock = await promise;
      assert.equal(lock.key, order[index]);
      assert(lock.token > last);
      last = lock.token;
      for (const later of waiting.slice(index + 1)) assert(!(await isSettled(later)));
      await lock.release();
    }
  });

  test("a waiter watches its immediate predecessor and nothing else", async () => {
    const clients = await connectMany(4);
    const name = `${world.prefix()}lock`;
    const waiting = await queueUp(clients, name);
    const keys = await keysBelow(clients[0]!, `${name}/`);
    for (const [index, client] of clients.entries()) {
      // The holder watches its own key to detect deletion.
      await waitFor("it watches", () => client.inspect().watches.length === 1);
      assert.equal(client.inspect().watches[0]?.keys, keys[Math.max(0, index - 1)]);
    }
    for (const lock of waiting) await (await lock).release();
  });

  test("a waiter that leaves the middle of the queue wakes only its successor", async () => {
    const clients = await connectMany(6);
    const name = `${world.prefix()}lock`;
    const giveUp = new AbortController();
    const waiting = await queueUp(clients.slice(0, 2), name);
    const middle = new Mutex(clients[2]!, name).acquire({ signal: giveUp.signal });
    middle.catch(() => undefined);
    await waitFor("it is in the queue", async () => (await keysBelow(clients[0]!, `${name}/`)).length === 3);
    for (const client of clients.slice(3)) waiting.push(...(await queueUp([client], name)));
    await waitFor("all watch", () => clients.every((client) => client.inspect().watches.length === 1));
    const before = clients.map((client) =>
      client
        .inspect()
        .watches.map(({ keys }) => keys)
        .join(),
    );
    giveUp.abort();
    assert((await rejection(middle)) instanceof AbortError);
    const predecessor = (await keysBelow(clients[0]!, `${name}/`))[1];
    await waitFor("its successor waits for its predecessor", () => {
      const [watch] = clients[3]!.inspect().watches;
      return watch?.keys === predecessor;
    });
    const after = clients.map((client) =>
      client
        .inspect()
        .watches.map(({ keys }) => keys)
        .join(),
    );
    const woken = clients.filter((_, index) => before[index] !== after[index]);
    assert.deepEqual(
      woken.map((client) => clients.indexOf(client)),
      [2, 3],
    );
    for (const lock of waiting) await (await lock).release();
  });

  test("a waiter whose key was recreated does not acquire the lock", async () => {
    const [holder, waiter] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    const held = await new Mutex(holder!, name).acquire();
    const session = await openSession(waiter!, { ttl: "60s" });
    const waiting = new Mutex(waiter!, name, { session }).acquire();
    waiting.catch(() => undefined);
    const key = `${name}/${formatLeaseId(session.id)}`;
    await waitFor("it waits", async () => (await holder!.kv.get(key)) !== undefined);
    // Recreate the key under the same lease, which changes its position.
    await holder!.kv.delete(key);
    await holder!.kv.put(key, "", { leaseId: session.id });
    await held.release();
    const error = await rejection(waiting);
    assert(error instanceof QuorateError && error.code === "REMOVED", String(error));
    assert(await holder!.kv.get(key), "what it did not make it does not delete");
  });

  test("a waiter whose key was deleted does not acquire the lock", async () => {
    const [holder, waiter] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    const held = await new Mutex(holder!, name).acquire();
    const waiting = new Mutex(waiter!, name).acquire();
    waiting.catch(() => undefined);
    await waitFor("it waits", async () => (await keysBelow(holder!, `${name}/`)).length === 2);
    await holder!.kv.delete((await keysBelow(holder!, `${name}/`))[1]!);
    await held.release();
    assert(((await rejection(waiting)) as QuorateError).code === "REMOVED");
  });

  test("waiters whose lease was revoked report a lost session, not a deleted key", async () => {
    const [holder, waiter] = await connectMany(2);
    const prefix = world.prefix();
    const names = [`${prefix}a`, `${prefix}b`];
    for (const name of names) await new Mutex(holder!, name).acquire();
    // No keepalive reveals the revoke during the test.
    const session = await openSession(waiter!, { ttl: "60s" });
    const errors = names.map((name) => rejection(new Mutex(waiter!, name, { session }).acquire()));
    await waitFor("both wait", async () => (await keysBelow(holder!, prefix)).length === 4);
    await holder!.lease.revoke(session.id);
    // One delete wakes both waiters, so that their checks of the lease overlap.
    await holder!.kv.delete({ prefix });
    for (const error of await Promise.all(errors)) assert.equal((error as QuorateError).code, "SESSION_LOST");
  });

  test("a lease revoked just after the predecessor's release never yields a lasting lock", async () => {
    const [holder, waiter] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    for (let round = 0; round < 10; round++) {
      const held = await new Mutex(holder!, name).acquire();
      const session = await openSession(waiter!, { ttl: "60s" });
      const waiting = new Mutex(waiter!, name, { session }).acquire();
      waiting.catch(() => undefined);
      await waitFor("it waits", async () => (await keysBelow(holder!, `${name}/`)).length === 2);
      await Promise.all([holder!.lease.revoke(session.id), held.release()]);
      const outcome = await waiting.catch((error: unknown) => error as Error);
      if (outcome instanceof Error) assert(outcome instanceof QuorateError, String(outcome));
      else {
        // The release won the race, so the lock was held briefly. It must be lost now.
        await waitFor("it is lost", () => outcome.signal.aborted);
        assert(outcome.lost instanceof OwnershipLostError);
      }
      assert.deepEqual(await keysBelow(holder!, `${name}/`), []);
    }
  });

  test("two acquisitions of one process exclude each other, in order, though they share a session", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const seen: number[] = [];
    let inside = 0;
    let last = 0n;
    await Promise.all(
      Array.from({ length: 10 }, (_, index) =>
        new Mutex(client, name).runExclusive(async ({ token }) => {
          assert.equal(++inside, 1);
          assert(token > last);
          last = token;
          seen.push(index);
          await sleep(1);
          inside -= 1;
        }),
      ),
    );
    assert.deepEqual(seen, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  });

  test("a key that another program made under the same lease is not shared", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    const key = `${name}/${formatLeaseId(session.id)}`;
    await client.kv.put(key, "", { leaseId: session.id });
    const error = await rejection(new Mutex(client, name, { session }).acquire());
    assert(error instanceof QuorateError && error.code === "CONFLICT");
    assert(await client.kv.get(key), "and not taken away");
    assert.equal(
      ((await rejection(new Mutex(client, name, { session }).tryAcquire())) as QuorateError).code,
      "CONFLICT",
    );
  });

  test("nested names have independent queues", async () => {
    const [one, other] = await connectMany(2);
    const name = `${world.prefix()}orders`;
    const nested: HeldLock[] = [];
    // More keys than one read returns.
    for (let index = 0; index < 20; index++) nested.push(await new Mutex(one!, `${name}/${index}`).acquire());
    const outer = await new Mutex(other!, name).acquire({ timeout: "30s" });
    const queued = new Mutex(one!, name).acquire();
    await waitFor("it waits", async () => (await new Mutex(one!, name).inspect()).waiters.length === 1);
    assert.equal(await new Mutex(await world.connect(), name).tryAcquire(), undefined);
    await outer.release();
    await (await queued).release();
    const free = await new Mutex(other!, name).tryAcquire();
    assert(free !== undefined);
    await Promise.all([free, ...nested].map((lock) => lock.release()));
  });

  test("tryAcquire takes a free lock, and leaves no key if it is held", async () => {
    const [one, other] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    const held = await new Mutex(one!, name).tryAcquire();
    assert(held !== undefined);
    const { revision } = await one!.kv.list(name);
    assert.equal(await new Mutex(other!, name).tryAcquire(), undefined);
    assert.equal(await new Mutex(one!, name).tryAcquire(), undefined);
    assert.deepEqual(await keysBelow(one!, `${name}/`), [held.key]);
    const changed = await one!.kv.list({ prefix: `${name}/` }, { modRevision: { min: revision + 1n } });
    assert.equal(changed.items.length, 0);
    await held.release();
    await (await new Mutex(other!, name).tryAcquire())?.release();
  });

  test("a timeout rejects with TimeoutError and leaves no key", async () => {
    const [one, other] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    const held = await new Mutex(one!, name).acquire();
    const error = await rejection(new Mutex(other!, name).acquire({ timeout: 50 }));
    assert(error instanceof TimeoutError && error.code === "TIMEOUT" && error.outcome === "notApplied");
    assert.deepEqual(await keysBelow(one!, `${name}/`), [held.key]);
    // Also for those who wait inside this process.
    assert((await rejection(new Mutex(one!, name).acquire({ timeout: 50 }))) instanceof TimeoutError);
    await held.release();
    await (await new Mutex(one!, name).acquire({ timeout: "30s" })).release();
  });

  test("deleting the key loses the lock but not the session", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    const lock = await new Mutex(client, name, { session }).acquire();
    await client.kv.delete(lock.key);
    await waitFor("it is lost", () => lock.signal.aborted);
    assert(lock.lost instanceof OwnershipLostError && lock.lost.reason === "deleted");
    assert.deepEqual([lock.state, lock.remainingMs(), session.state], ["lost", 0, "held"]);
    await lock.release();
    assert(lock.state === "lost" && lock.lost === lock.signal.reason);
    // The session is as good as before: the next acquisition works.
    await (await new Mutex(client, name, { session }).acquire()).release();
  });

  test("losing the session aborts each of its locks once, with the cause", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const session = await openSession(client, { ttl: "60s" });
    const locks = await Promise.all([1, 2, 3].map((n) => new Mutex(client, `${prefix}${n}`, { session }).acquire()));
    let told = 0;
    for (const lock of locks) lock.signal.addEventListener("abort", () => told++);
    await session.close();
    assert(locks.every(({ state }) => state === "lost"));
    assert.equal(told, 3);
    for (const lock of locks) {
      assert(lock.lost?.reason === "session" && lock.lost.cause instanceof SessionLostError);
      assert.equal(lock.signal.reason, lock.lost);
      await lock.release();
      assert(lock.state === "lost" && lock.lost === lock.signal.reason);
    }
    // A lost session cannot be used again.
    assert((await rejection(new Mutex(client, `${prefix}1`, { session }).acquire())) instanceof SessionLostError);
  });

  test("an external lease revoke immediately ends the session and its locks", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    // No keepalive is due, so the deleted keys must reveal the loss.
    const session = await openSession(client, { ttl: "5m" });
    const locks = await Promise.all([1, 2, 3].map((n) => new Mutex(client, `${prefix}${n}`, { session }).acquire()));
    await client.lease.revoke(session.id);
    await waitFor("all are lost", () => locks.every(({ state }) => state === "lost"));
    await waitFor("the session is lost", () => session.state === "lost");
    assert.equal(session.lost?.reason, "notFound");
  });

  test("the server rejects guarded writes once the lock is lost", async () => {
    const client = await world.connect();
    const other = await world.connect();
    const prefix = world.prefix();
    const lock = await new Mutex(client, `${prefix}lock`).acquire();
    const write = (value: string) => client.txn().then(op.put(`${prefix}x`, value), op.get(`${prefix}x`));
    const first = await lock.commit(write("1"));
    assert(first.succeeded && first.responses[1]?.value === "1");
    // A failed condition of the transaction does not mean that the lock is lost.
    const second = await lock.commit(
      client
        .txn()
        .if(compare(`${prefix}x`).value("==", "7"))
        .then(op.put(`${prefix}x`, "8"))
        .else(op.get(`${prefix}x`)),
    );
    assert(!second.succeeded && second.responses[0]?.value === "1");
    assert((await write("2").if(lock.ifOwner()).commit()).succeeded);
    // Both are prepared while the lock is held and sent when it is not any more.
    const late = write("3").if(lock.ifOwner());
    await other.kv.delete(lock.key);
    assert(!(await late.commit()).succeeded);
    const error = await rejection(lock.commit(write("4")));
    assert(error instanceof OwnershipLostError && error.reason === "deleted" && error.outcome === "notApplied");
    assert(lock.signal.aborted);
    await assert.rejects(lock.commit(write("5")), OwnershipLostError);
    assert.equal((await client.kv.get(`${prefix}x`))?.value, "2");
  });

  test("release() deletes only the key with the lock's create revision", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const session = await openSession(client, { ttl: "60s" });
    const lock = await new Mutex(client, name, { session }).acquire();
    // Gone and back in one step, so that only its create revision tells it from the old one.
    await client.kv.delete(lock.key);
    await client.kv.put(lock.key, "another's", { leaseId: session.id });
    await lock.release();
    assert(lock.state === "lost" && lock.lost?.reason === "deleted");
    assert.equal((await client.kv.get(lock.key))?.value, "another's");
  });

  test("runExclusive distinguishes a failed body, a lost lock, and both", async (t) => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    const mutex = new Mutex(client, name);
    assert.equal(await mutex.runExclusive(() => 7), 7);
    const ownError = new Error("work failed");
    const failing = mutex.runExclusive(() => Promise.reject(ownError));
    assert.equal(await rejection(failing), ownError);

    const remove = (lock: HeldLock): Promise<unknown> => client.kv.delete(lock.key);
    const untilLost = (lock: HeldLock): Promise<unknown> => waitFor("it is lost", () => lock.signal.aborted);
    const unnoticed = mutex.runExclusive(async (lock) => {
      await remove(lock);
      return "done";
    });
    assert((await rejection(unnoticed)) instanceof OwnershipLostError, "work that outlived its lock is not a success");
    const heeded = mutex.runExclusive(async (lock) => {
      await remove(lock);
      await untilLost(lock);
      lock.signal.throwIfAborted();
    });
    assert((await rejection(heeded)) instanceof OwnershipLostError);
    const warnings: Error[] = [];
    const onWarning = (warning: Error): void => void warnings.push(warning);
    process.on("warning", onWarning);
    t.after(() => process.off("warning", onWarning));
    const both = await rejection(
      mutex.runExclusive(async (lock) => {
        await remove(lock);
        await untilLost(lock);
        throw ownError;
      }),
    );
    assert(both instanceof OwnershipLostError);
    await waitFor("the error of the body is reported", () => warnings.some(({ cause }) => cause === ownError));
    assert.deepEqual(await keysBelow(client, `${name}/`), []);
  });

  test("inspect() lists the holder and the waiters", async () => {
    const [one, other] = await connectMany(2);
    const name = `${world.prefix()}lock`;
    const held = await new Mutex(one!, name, { label: "the first" }).acquire();
    const waiting = new Mutex(other!, name, { label: "the second" }).acquire();
    await waitFor("it waits", async () => (await new Mutex(one!, name).inspect()).waiters.length === 1);
    const foreign = await one!.lease.grant({ ttl: "60s" });
    await one!.kv.put(`${name}/${formatLeaseId(foreign.id)}`, "", { leaseId: foreign.id });
    const { holder, waiters } = await new Mutex(other!, name).inspect();
    assert.deepEqual([holder?.key, holder?.token, holder?.leaseId], [held.key, held.token, held.session.id]);
    assert.deepEqual(
      [holder?.info?.host, holder?.info?.pid, holder?.info?.label],
      [hostname(), process.pid, "the first"],
    );
    assert(holder!.info!.requestedAt.getTime() > 0);
    assert.deepEqual(
      waiters.map(({ info }) => info?.label),
      ["the second", undefined],
    );
    await held.release();
    await (await waiting).release();
    await one!.lease.revoke(foreign.id);
    assert.equal((await new Mutex(one!, name).inspect()).holder, undefined);
  });

  test("a free lock is taken in one round trip and released in another", async () => {
    await using proxied = await connectThroughProxy(world);
    const mutex = new Mutex(proxied.client, `${world.prefix()}lock`);
    await (await mutex.acquire()).release();
    assert.equal(await countCalls(proxied.proxy.endpoint, async () => (await mutex.acquire()).release()), 2);
    assert.equal(await countCalls(proxied.proxy.endpoint, async () => (await mutex.tryAcquire())?.release()), 2);
  });
});

simulate("a release wakes one waiter, however many there are", async (world) => {
  const clients = await Promise.all(Array.from({ length: 6 }, () => world.connect()));
  const name = "lock";
  const [first, second, ...rest] = await queueUp(clients, name);
  const holder = await first!;
  const watches = (): string =>
    clients
      .map((client) =>
        client
          .inspect()
          .watches.map(({ keys }) => keys)
          .join(),
      )
      .join();
  await waitFor("all watch", () => clients.every((client) => client.inspect().watches.length === 1));
  const before = watches();
  await holder.release();
  const next = await second!;
  await sleep(50);
  assert.notEqual(watches(), before);
  for (const [index, client] of clients.slice(2).entries()) {
    assert.equal(client.inspect().watches.length, 1);
    assert(before.includes(client.inspect().watches[0]!.keys), `waiter ${index} was woken`);
    assert(!(await isSettled(rest[index]!)));
  }
  await next.release();
  for (const lock of rest) await (await lock).release();
});

simulate("aborting rejects with the reason and leaves no key", async (world) => {
  const [one, other] = [await world.connect(), await world.connect()];
  const name = "lock";
  const held = await new Mutex(one, name).acquire();
  for (let round = 0; round < 20; round++) {
    const why = new Error(`round ${round}`);
    const giveUp = new AbortController();
    const waiting = new Mutex(other, name).acquire({ signal: giveUp.signal });
    waiting.catch(() => undefined);
    // At every stage: before anything was sent, while the key is made, while waiting.
    await sleep(round);
    giveUp.abort(why);
    const error = await rejection(waiting);
    assert(error instanceof AbortError && error.cause === why, String(error));
    assert.deepEqual(await keysBelow(one, `${name}/`), [held.key]);
  }
  assert((await rejection(new Mutex(other, name).acquire({ signal: AbortSignal.abort() }))) instanceof AbortError);
  await held.release();
});
