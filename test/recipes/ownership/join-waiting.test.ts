// The waiting read that a contender sends together with its join (`Turn` in proto/internal/quoratepb/wait.proto).

import assert from "node:assert/strict";
import { mock } from "node:test";
import { Mutex } from "../../../recipes/index.ts";
import { tryAcquireLocalLock } from "../../../recipes/ownership/session-keys.ts";
import { Connection } from "../../../sdk/connection/connection.ts";
import { type Client, type ClientOptions, compare, op } from "../../../sdk/index.ts";
import { maxWaitMs } from "../../../server/services/concurrency/deletion-waits.ts";
import { leaderOf } from "../../robustness/sim/world.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";
import { isSettled, keysBelow } from "../support.ts";
import { briefMs, startWaiter } from "./waiting-client.ts";

const acquire = (client: Client) => new Mutex(client, "lock").acquire();

/** Starts a client whose last acquisition has waited in a short queue. The lock is free afterwards. */
async function startContender(simulation: Simulation, options: Partial<ClientOptions> = {}) {
  const started = await startWaiter(simulation, options);
  const owner = await simulation.connect(options);
  const held = await acquire(owner);
  const waiting = acquire(started.client);
  await sleep(briefMs);
  await held.release();
  const last = await waiting;
  await last.release();
  await sleep(briefMs);
  return { ...started, owner, last };
}

/** Returns the names of the waiting reads that are sent during `work`. */
async function waitingReadsOf(work: () => Promise<unknown>): Promise<readonly string[]> {
  const unary = mock.method(Connection.prototype, "unary");
  try {
    await work();
    return unary.mock.calls.flatMap(({ arguments: [path] }) => path.split("/quoratepb.Wait/").slice(1));
  } finally {
    unary.mock.restore();
  }
}

/** Lets `client` wait briefly behind `owner`. It must get the lock after the release, and no sooner. */
async function handOff(owner: Client, client: Client): Promise<void> {
  const held = await acquire(owner);
  const waiting = acquire(client);
  await sleep(briefMs);
  assert(!(await isSettled(waiting)));
  await held.release();
  await sleep(briefMs);
  assert(await isSettled(waiting));
  await (await waiting).release();
}

simulate("a contender waits before its join has returned", async (simulation) => {
  const { owner, client, faults } = await startContender(simulation);
  const held = await acquire(owner);
  const join = faults.holdResponse("KV/Txn");
  const turn = faults.holdResponse("Wait/Turn");
  const answered = turn.reached;
  const reads = await waitingReadsOf(async () => {
    const waiting = acquire(client);
    await sleep(briefMs);
    assert(!(await isSettled(answered)));
    await held.release();
    await sleep(briefMs);
    assert(await isSettled(answered));
    await Promise.all([turn.release(), join.release()]);
    assert((await waiting).token > held.token);
  });
  assert.deepEqual(reads, ["Turn"]);
});

simulate("a contender that waits longer than its first read continues with a watch", async (simulation) => {
  const { owner, client } = await startContender(simulation);
  const held = await acquire(owner);
  const waiting = acquire(client);
  await sleep(maxWaitMs + briefMs);
  assert.equal(client.inspect().watches.length, 1);
  assert(!(await isSettled(waiting)));
  await held.release();
  await waiting;
});

simulate("the join returns before the wait ends, so a batch and a caller that gives up can act", async (simulation) => {
  const { owner, client, last } = await startContender(simulation);
  const held = await acquire(owner);
  const caller = new AbortController();
  const calls = [0, 1].map(() => new Mutex(client, "lock").acquire({ signal: caller.signal }));
  const rejected = calls.map((call) => assert.rejects(call, { name: "AbortError", outcome: "notApplied" }));
  await sleep(briefMs);
  assert.equal((await owner.kv.get(last.key))?.version, 2n, "the batch has reserved a token");
  caller.abort();
  await sleep(briefMs);
  assert.deepEqual(await keysBelow(owner, "lock/"), [held.key]);
  assert.equal(leaderOf(simulation.world)!.core!.hub.counts.watchers, 1, "only the holder watches");
  await Promise.all(rejected);
});

simulate("a read that shows the session's earlier key decides nothing", async (simulation) => {
  const { owner, client, last } = await startContender(simulation);
  await owner.kv.put(last.key, "", { leaseId: last.session.id });
  const next = acquire(owner);
  await sleep(briefMs);
  // The state that a write with an unknown outcome leaves behind.
  const earlier = tryAcquireLocalLock(last.session, last.key)!;
  earlier.hasUnknownWrite = true;
  earlier.leave();
  const waiting = acquire(client);
  const held = await next;
  await sleep(briefMs);
  assert(!(await isSettled(waiting)));
  await held.release();
  await waiting;
});

simulate("a contender does not wait for the deletion of data under the name", async (simulation) => {
  const { owner, client } = await startContender(simulation);
  const held = await acquire(owner);
  await owner.kv.put("lock/data", "");
  const waiting = acquire(client);
  await sleep(briefMs);
  await held.release();
  await sleep(briefMs);
  assert(await isSettled(waiting));
});

simulate("a member without the method gets the join and then a waiting read", async (simulation) => {
  const { owner, client } = await startContender(simulation);
  assert.deepEqual(await waitingReadsOf(() => handOff(owner, client)), ["Turn"]);
  const { canWait } = Connection.prototype;
  const older = mock.method(Connection.prototype, "canWait", function (this: Connection, path: string) {
    return !path.endsWith("/Turn") && canWait.call(this, path);
  });
  const reads = await waitingReadsOf(() => handOff(owner, client)).finally(() => older.mock.restore());
  assert.deepEqual(reads, ["Txn"]);
});

simulate("a session stops sending the read once its locks are free", async (simulation) => {
  const { client } = await startContender(simulation);
  const lockFiveTimes = async (): Promise<void> => {
    for (let count = 0; count < 5; count++) await new Mutex(client, "lock").runExclusive(() => undefined);
  };
  assert.notDeepEqual(await waitingReadsOf(lockFiveTimes), []);
  assert.deepEqual(await waitingReadsOf(lockFiveTimes), []);
});

simulate("a txn of another form is rejected as the read of a join", async (simulation) => {
  const { client } = await startWaiter(simulation);
  const exists = client.txn().if(compare("key").exists());
  for (const txn of [
    exists.then(op.get("key")),
    exists.then(op.get("key"), op.put("key", "")),
    exists.then(op.put("key", ""), op.get("key")),
    exists.then(op.get("key"), op.get("key")).else(op.delete("key")),
    client.txn().if(compare("key").createRevision(">", 1n)).then(op.get("key"), op.get("key")),
  ]) {
    await assert.rejects(txn.commitWaiting({}, { isTurn: true }), /failed to start a waiting read/);
  }
});
