// Locks of different kinds under one name, as during a deploy that changes the kind.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, type HeldLock, Mutex, openSession, ReadWriteLock, Semaphore } from "../../../recipes/index.ts";
import { minEmptyJoins } from "../../../recipes/ownership/queue-entry.ts";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";

const kinds = {
  mutex: (client: Client, name: string, options = {}) => new Mutex(client, name, options),
  read: (client: Client, name: string, options = {}) => new ReadWriteLock(client, name, options).read,
  write: (client: Client, name: string, options = {}) => new ReadWriteLock(client, name, options).write,
  semaphore: (client: Client, name: string, options = {}) => new Semaphore(client, name, { ...options, permits: 50 }),
};
const entries = Object.entries(kinds);
const pairs = entries.flatMap((first) => entries.filter((other) => other !== first).map((other) => [first, other]));

/** The keys of the holders and waiters, as each kind reports them. */
async function inspections(client: Client, name: string) {
  const mutex = await new Mutex(client, name).inspect();
  const readWrite = await new ReadWriteLock(client, name).inspect();
  const semaphore = await new Semaphore(client, name, { permits: 50 }).inspect();
  return [
    [[mutex.holder], mutex.waiters],
    [[...readWrite.readers, readWrite.writer], readWrite.waiters],
    [semaphore.holders, semaphore.waiters],
  ].map((lists) => lists.map((list) => list.flatMap((one) => one?.key ?? [])));
}

eachTarget((world) => {
  test("each kind waits for a holder of each other kind", async () => {
    const [one, other] = [await world.connect(), await world.connect()];
    for (const [first, second] of pairs) {
      const name = `${world.prefix()}${first![0]}-${second![0]}`;
      const held = await first![1](one, name).acquire();
      assert.equal(await second![1](other, name).tryAcquire(), undefined, name);
      // A session that expects an empty queue joins in another way.
      const session = await openSession(other);
      session.emptyJoins = minEmptyJoins;
      const waiting = second![1](other, name, { session }).acquire();
      await waitFor("it has joined", async () => (await keysBelow(one, `${name}/`)).length === 2);
      const seen = await inspections(one, name);
      const { revision } = await one.kv.put(`${name}-before-release`, "");
      assert.equal(await Promise.race([waiting, "waiting"]), "waiting", name);
      await held.release();
      const next = await waiting;
      assert(held.token < next.token && next.token < revision, name);
      assert.deepEqual(seen, Array(3).fill([[held.key], [next.key]]), name);
      await session.close();
    }
  });

  test("the kinds of nested names do not exclude each other", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}outer`;
    for (const part of ["holders", "read", "write", "write-cache", "7", "abc"]) {
      const nested: HeldLock[] = [];
      for (const [, create] of entries) {
        nested.push(await create(client, `${name}/${part}`).acquire());
        for (const [kind, outer] of entries) {
          const lock = await outer(client, name).tryAcquire();
          assert(lock !== undefined, `${kind} waits for ${nested.at(-1)!.key}`);
          await lock.release();
        }
        await nested.at(-1)!.release();
      }
    }
  });
});

for (const [[firstKind, first], [secondKind, second]] of pairs as [(typeof entries)[0], (typeof entries)[0]][]) {
  simulate(`a ${secondKind} lock finds a waiting ${firstKind} lock among many keys`, async (world) => {
    const [client, other] = [await world.connect(), await world.connect()];
    const earlier = await second(client, "lock").acquire();
    const waiting = first(other, "lock").acquire();
    await sleep(100);
    // Newer keys in every range that a contender reads, so that the waiter is on no first page.
    for (const part of ["0", "holders", "read", "write"]) {
      for (let index = 0; index < 10; index++) await new Mutex(client, `lock/${part}/${index}/nested`).acquire();
    }
    const sessions = await Promise.all(Array.from({ length: 20 }, () => openSession(client)));
    let holders = 0;
    const later = sessions.map((session) => second(client, "lock", { session }).runExclusive(() => holders++));
    await sleep(1000);
    await earlier.release();
    const held = await waiting;
    await sleep(1000);
    assert.equal(holders, 0);
    await held.release();
    await Promise.all(later);
    assert.equal(holders, 20);
  });

  simulate(`a ${secondKind} lock whose join has no response waits for a ${firstKind} lock`, async (world) => {
    const { client, faults } = await world.start();
    const held = await first(await world.connect(), "lock").acquire();
    const session = await openSession(client);
    faults.holdResponse("KV/Txn").drop();
    await assert.rejects(second(client, "lock", { session }).acquire({ timeout: "5s" }), { code: "TIMEOUT" });
    assert.deepEqual(await keysBelow(client, "lock/"), [held.key]);
  });
}

simulate("a candidate waits for a lock of its name", async (world) => {
  const [client, other] = [await world.connect(), await world.connect()];
  for (const [, create] of entries) {
    await using _held = await create(client, "lock").acquire();
    await assert.rejects(new Election(other, "lock").campaign("other", { timeout: "1s" }), { code: "TIMEOUT" });
  }
});

simulate("a candidate that waits for a shared or write lock is not reported as the leader", async (world) => {
  const [client, election] = [await world.connect(), new Election(await world.connect(), "lock")];
  for (const create of [kinds.read, kinds.write, kinds.semaphore]) {
    const held = await create(client, "lock").acquire();
    const campaign = election.campaign("waiting");
    await sleep(100);
    await using changes = election.observe();
    const { leader, candidates } = await election.inspect();
    assert.deepEqual([leader, candidates.length, (await changes.next()).value?.leader], [undefined, 1, undefined]);
    await held.release();
    await using _leadership = await campaign;
    assert.equal((await changes.next()).value?.leader?.value, "waiting");
  }
});
