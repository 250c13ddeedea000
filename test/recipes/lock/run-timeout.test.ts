// The time limit of a callback under a lock.

import assert from "node:assert/strict";
import { once } from "node:events";
import { type HeldLock, Mutex, OwnershipLostError, runWithLocks } from "../../../recipes/index.ts";
import { op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

const timedOut = { code: "TIMEOUT", outcome: "unknown", message: /exceeded its runTimeout/ };

simulate("runTimeout aborts the signal, and fails the call whatever the callback does then", async (world) => {
  const client = await world.connect();
  const [a, b] = [new Mutex(client, "a"), new Mutex(client, "b")];
  const options = { runTimeout: "2s" } as const;
  assert.equal(await a.runExclusive(() => sleep(1900).then(() => "in time"), options), "in time");
  await assert.rejects(
    a.runExclusive(() => assert.fail("own"), options),
    /own/,
  );
  const returns = async (lock: HeldLock) => {
    await once(lock.signal, "abort");
    // The lock is still held, so the callback can record how far it got.
    await lock.commit(client.txn().then(op.put("progress", "half")));
  };
  await assert.rejects(a.runExclusive(returns, options), timedOut);
  await assert.rejects(
    a.runExclusive(({ signal }) => once(signal, "abort").then(() => signal.throwIfAborted()), options),
    timedOut,
  );
  await assert.rejects(
    runWithLocks([a, b], ({ signal }) => once(signal, "abort"), options),
    timedOut,
  );
  assert.deepEqual([(await client.kv.keys({ prefix: "" })).map(({ key }) => key), world.warnings], [["progress"], []]);
  await assert.rejects(
    a.runExclusive(() => undefined, { runTimeout: 0 }),
    /invalid runTimeout/,
  );
});

simulate("a callback that ignores its signal loses the lock after 30 s, and cannot commit", async (world) => {
  const client = await world.connect();
  const held = Promise.withResolvers<HeldLock>();
  const hang = (lock: HeldLock) => new Promise(() => held.resolve(lock));
  const hung = assert.rejects(new Mutex(client, "a").runExclusive(hang, { runTimeout: "2s" }), timedOut);
  const lock = await held.promise;
  const other = new Mutex(await world.connect(), "a");
  await sleep(31_000);
  assert.equal(await other.tryAcquire(), undefined);
  await using _next = await other.acquire({ timeout: "2s" });
  await hung;
  await assert.rejects(lock.commit(client.txn().then(op.put("late", ""))), OwnershipLostError);
  assert.match(world.warnings.join(), /callback of lock a is still running .* may overlap with the next holder/);
  await sleep(120_000);
  assert.equal(world.warnings.length, 1);
});
