// Tests of Barrier and DoubleBarrier, including crashed participants.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Barrier, type BarrierHandle, DoubleBarrier, openSession } from "../../../recipes/index.ts";
import { QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled, keysBelow } from "../support.ts";

eachTarget((world) => {
  test("Barrier blocks all waiters until it is released", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}import`;
    const barrier = new Barrier(client, name);
    await barrier.wait();
    assert.equal(await barrier.isHeld(), false);
    await barrier.release();
    assert.equal(await barrier.isHeld(), false);
    assert.equal(await barrier.hold(), true);
    assert.equal(await barrier.hold(), false);
    const other = await world.connect();
    const waiting = [barrier.wait(), new Barrier(other, name).wait()];
    await waitFor("both wait", () => [client, other].every((each) => each.inspect().watches.length > 0));
    for (const one of waiting) assert(!(await isSettled(one)));
    assert((await rejection(barrier.wait({ timeout: 50 }))) instanceof TimeoutError);
    await barrier.release();
    assert.equal(await barrier.isHeld(), false);
    // Waiters pass even if the barrier is held again immediately.
    await barrier.hold();
    await Promise.all(waiting);
    assert.equal(await barrier.isHeld(), true);
    // Any client can open it.
    await client.kv.delete(name);
    await barrier.wait();
  });

  test("a barrier with a session is released when the session ends; one without stays held", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const session = await openSession(client, { ttl: "60s" });
    await new Barrier(client, `${prefix}a`).hold({ session });
    await new Barrier(client, `${prefix}b`).hold();
    const waiting = new Barrier(client, `${prefix}a`).wait();
    await session.close();
    await waiting;
    assert.equal(await new Barrier(client, `${prefix}b`).isHeld(), true);
  });

  test("hold reports a revoked lease as a lost session", async () => {
    const [client, other] = [await world.connect(), await world.connect()];
    const session = await openSession(client, { ttl: "60s" });
    await other.lease.revoke(session.id);
    await assert.rejects(new Barrier(client, `${world.prefix()}import`).hold({ session }), { code: "SESSION_LOST" });
    assert.equal(session.state, "lost");
  });

  test("hold reports a lost session if the lease is revoked after a lost response", async () => {
    await using faulty = await connectWithFaults(world);
    const other = await world.connect();
    const session = await openSession(faulty.client, { ttl: "10m" });
    const barrier = new Barrier(faulty.client, `${world.prefix()}import`);
    const response = faulty.faults.holdResponse("KV/Txn");
    const holding = barrier.hold({ session, timeout: "30s" });
    await response.reached;
    await other.lease.revoke(session.id);
    response.drop();
    await assert.rejects(holding, { code: "SESSION_LOST" });
    assert.equal(session.state, "lost");
    assert.equal(await barrier.isHeld(), false);
  });

  test("hold returns true after a lost response", async () => {
    await using faulty = await connectWithFaults(world);
    const barrier = new Barrier(faulty.client, `${world.prefix()}import`);
    faulty.faults.holdResponse("KV/Txn").drop();
    assert.equal(await barrier.hold({ timeout: "30s" }), true);
    assert.equal(await barrier.hold(), false);
    faulty.faults.holdResponse("KV/Txn").drop();
    await barrier.release({ timeout: "30s" });
    assert.equal(await barrier.isHeld(), false);
    assert.equal(await barrier.isHeld(), false);
  });

  test("DoubleBarrier enters and leaves together over several rounds", async () => {
    const clients = [await world.connect(), await world.connect(), await world.connect()];
    const name = `${world.prefix()}round`;
    const inside = new Set<number>();
    const rounds = 5;
    let begun = 0;
    await Promise.all(
      clients.map(async (client, index) => {
        const barrier = new DoubleBarrier(client, name, { count: clients.length });
        for (let round = 0; round < rounds; round++) {
          begun += 1;
          const place = await barrier.enter({ timeout: "60s" });
          // No participant enters before all have arrived, or starts the next round before all have left.
          assert.equal(begun, (round + 1) * clients.length);
          inside.add(index);
          if (index === 0) await sleep(10);
          await place.leave({ timeout: "60s" });
        }
      }),
    );
    assert.equal(inside.size, clients.length);
    assert.deepEqual(await keysBelow(clients[0]!, `${name}/`), []);
  });

  test("hold() reports an unknown outcome if it is canceled without a response", async () => {
    await using faulty = await connectWithFaults(world);
    const barrier = new Barrier(faulty.client, `${world.prefix()}import`);
    const giveUp = new AbortController();
    void faulty.faults.holdResponse("KV/Txn").reached.then(() => giveUp.abort());
    await assert.rejects(barrier.hold({ signal: giveUp.signal }), { name: "AbortError", outcome: "unknown" });
    await barrier.release();
    await barrier.wait();
  });
});

// Compaction affects every client of a server, so these tests run one at a time.
eachTarget(
  (world) => {
    for (const [round, count, isOpened, error] of [
      ["is full", 1, false, { code: "CONFLICT", message: /already has \d+ participants/ }],
      ["has opened", 1, true, { code: "FAILED_PRECONDITION", message: /history was compacted/ }],
      ["has a free place", 2, false, undefined],
    ] as const) {
      test(`a compaction right after arrival admits no extra party when the round ${round}`, async (t) => {
        const [client, other] = [await world.connect(), await world.connect()];
        const name = `${world.prefix()}round`;
        const { id: leaseId } = await other.lease.grant({ ttl: "60s" });
        await other.kv.put(`${name}/waiters/earlier`, "", { leaseId });
        const prototype = Object.getPrototypeOf(client.txn());
        const { commit } = prototype;
        const mocked = t.mock.method(prototype, "commit", async function (this: unknown, options: unknown) {
          const result = await commit.call(this, options);
          if ((await keysBelow(other, `${name}/waiters/`)).length < 2) return result;
          mocked.mock.restore();
          const { revision } = await other.kv.put(isOpened ? `${name}/ready` : `${name}-other`, "");
          await other.kv.compact(revision);
          return result;
        });
        const entering = new DoubleBarrier(client, name, { count }).enter().then((place) => place.release());
        await (error === undefined ? entering : assert.rejects(entering, error));
      });
    }
  },
  { isAlone: true },
);

simulate("an extra participant is rejected, and a crashed one counts as having left", async (world) => {
  const client = await world.connect();
  const name = "round";
  const barrier = new DoubleBarrier(client, name, { count: 2 });
  const session = await openSession(client, { ttl: "60s" });
  const mortal = new DoubleBarrier(client, name, { count: 2, session });
  const [survivor, victim] = (await Promise.all([barrier.enter(), mortal.enter()])) as [BarrierHandle, BarrierHandle];
  const leaving = survivor.leave({ timeout: "60s" });
  await sleep(50);
  assert(!(await isSettled(leaving)));
  await session.close();
  await leaving;
  assert(victim.signal.aborted);
  // The ready key of an older round does not admit a new participant.
  await client.kv.put(`${name}/ready`, "");
  assert((await rejection(barrier.enter({ timeout: 100 }))) instanceof TimeoutError);
  // A full round writes a new ready key.
  const { revision } = await client.kv.put(`${name}3/ready`, "");
  const pair = new DoubleBarrier(client, `${name}3`, { count: 2 });
  const handles = await Promise.all([pair.enter(), pair.enter()]);
  assert((await client.kv.get(`${name}3/ready`))!.modRevision > revision);
  await Promise.all(handles.map((handle) => handle.leave()));
  const one = new DoubleBarrier(client, `${name}2`, { count: 1 });
  await client.kv.put(`${name}2/ready`, "");
  const place = await one.enter();
  await place.leave();
});

simulate("a participant that crashes before the round starts is not counted", async (world) => {
  const client = await world.connect();
  const name = "round";
  const session = await openSession(client, { ttl: "60s" });
  const lost = new DoubleBarrier(client, name, { count: 3, session }).enter();
  lost.catch(() => undefined);
  const barrier = new DoubleBarrier(client, name, { count: 3 });
  const first = barrier.enter();
  await waitFor("two have come", async () => (await keysBelow(client, `${name}/waiters/`)).length === 2);
  await session.close();
  assert((await rejection(lost)) instanceof QuorateError);
  const second = barrier.enter();
  await waitFor("two are there again", async () => (await keysBelow(client, `${name}/waiters/`)).length === 2);
  await sleep(50);
  assert(!(await isSettled(first)));
  const places = await Promise.all([first, second, barrier.enter()]);
  await Promise.all(places.map((place) => place.leave()));
});

simulate("a delayed request of hold() does not hold the barrier again after its release", async (world) => {
  const { client, faults } = await world.start();
  const barrier = new Barrier(client, "import");
  const late = delayWrite(faults);
  assert.equal(await barrier.hold(), true);
  await sleep(1000);
  await barrier.release();
  assert.equal(await barrier.isHeld(), false);
  await late.release();
  await barrier.wait({ timeout: "10s" });
});
