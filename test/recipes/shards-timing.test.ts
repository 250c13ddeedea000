// The rules of shards that depend on time, in virtual time, and a model of the assignment.
import assert from "node:assert/strict";
import { test } from "node:test";
import { assign } from "../../recipes/experimental/shards/assignment.ts";
import type { Entry } from "../../recipes/experimental/shards/layout.ts";
import {
  defaultSession,
  type ShardContext,
  type Shards,
  type ShardsOptions,
  startShards,
  watchShards,
} from "../../recipes/index.ts";
import { type Client, op } from "../../sdk/index.ts";
import { createDeferred } from "../../sdk/internal/abort.ts";
import { fc } from "../support/fast-check.ts";
import { simulate } from "../support/simulation.ts";
import { sleep, waitFor } from "../support/wait.ts";
import { sharesOf, untilAborted } from "./support.ts";

test("from any state, the assignments reach even shares with the fewest moves, and no two claims collide", () => {
  const owners = fc.array(fc.integer({ min: -1, max: 5 }), { maxLength: 40, size: "max" });
  const property = fc.property(
    fc.integer({ min: 1, max: 6 }),
    owners,
    fc.infiniteStream(fc.nat()),
    (size, drawn, picks) => {
      const names = Array.from({ length: size }, (_, index) => `m${index}`);
      const entry = (member: string, createRevision = 0n) => ({ member, createRevision }) as Entry;
      const state = {
        ids: new Set(drawn.map((_, id) => String(id))),
        members: new Map(names.map((name, index) => [name, entry(name, BigInt(index))])),
        owners: new Map(drawn.flatMap((at, id) => (names[at] ? [[String(id), entry(names[at])] as const] : []))),
      };
      const ownedBy = (name: string) => [...state.owners].filter(([, { member }]) => member === name).map(([id]) => id);
      const base = Math.floor(drawn.length / size);
      const excesses = names.map((name) => ownedBy(name).length - base).filter((excess) => excess > 0);
      const fewest = excesses.reduce((sum, excess) => sum + excess, 0) - Math.min(excesses.length, drawn.length % size);
      let moves = 0;
      for (;;) {
        const plans = names.map((name) => ({ name, ...assign(state, name) }));
        const claims = plans.flatMap((plan) => plan.claims);
        assert.deepEqual(claims.toSorted(), [...state.ids].filter((id) => !state.owners.has(id)).sort());
        const busy = plans.filter(({ name, quota, claims }) => claims.length > 0 || ownedBy(name).length > quota);
        if (busy.length === 0) break;
        const {
          name,
          claims: [claim],
        } = busy[picks.next().value % busy.length]!;
        if (claim !== undefined) state.owners.set(claim, entry(name));
        else moves += Number(state.owners.delete(ownedBy(name)[0]!));
        assert(moves <= fewest);
      }
      assert(names.every((name) => [base, base + 1].includes(ownedBy(name).length)));
    },
  );
  fc.assert(property, { numRuns: 1000 });
});

/** Members whose tasks record their start times. */
function fleet(options: ShardsOptions) {
  const startsMs: number[] = [];
  const join = (client: Client): Shards =>
    startShards(client, "s", options, (shard) => startsMs.push(client.clock.nowMs()) && untilAborted(shard));
  return { startsMs, join };
}

simulate(
  "shards are claimed at once, but their starts are paced, and the unstarted ones move at once",
  async ({ connect }) => {
    const { startsMs, join } = fleet({ shards: 60, startsPerSecond: 10 });
    const first = join(await connect());
    await waitFor("the claims", () => first.keys.owners.size === 60);
    assert(startsMs.length < 20);
    const second = join(await connect());
    await waitFor("the shares", () => sharesOf(first, second) === "30,30");
    assert.equal(startsMs.length, 60);
  },
);

simulate("a rolling deploy moves each shard once", async ({ connect }) => {
  const { startsMs, join } = fleet({ shards: 30 });
  const members = [join(await connect()), join(await connect()), join(await connect())];
  await waitFor("the shares", () => sharesOf(...members) === "10,10,10");
  startsMs.length = 0;
  for (const old of [...members]) {
    members.push(join(await connect()));
    await sleep(3000);
    await old.close();
    await sleep(7000);
  }
  assert.equal(sharesOf(...members), "0,0,0,10,10,10");
  assert.equal(startsMs.length, 30);
});

simulate("a task that throws keeps its shard, and restarts with backoff and a new token", async (simulation) => {
  const client = await simulation.connect();
  const runs: { readonly atMs: number; readonly token: bigint }[] = [];
  const failing = startShards(client, "s", { shards: 1 }, ({ token }) => {
    runs.push({ atMs: client.clock.nowMs(), token });
    throw new Error("broken");
  });
  await waitFor("the first run", () => runs.length > 0);
  const { startsMs, join } = fleet({ shards: 1 });
  join(await simulation.connect());
  await waitFor("six runs", () => runs.length === 6, 60_000);
  for (const [index, { atMs, token }] of runs.slice(1).entries()) {
    assert(atMs - runs[index]!.atMs >= 500 * 2 ** index && token > runs[index]!.token);
  }
  await waitFor("the record", () => failing.keys.owners.get("0")?.failures === 6);
  assert.deepEqual(startsMs, []);
  assert.deepEqual(simulation.warnings, ["QuorateJobWarning: the task of shard s/0 failed; restarting: broken"]);
});

simulate("a task that ignores its signal keeps its shard and is reported, and the others move", async (simulation) => {
  const hang = createDeferred<void>();
  let hung: string | undefined;
  const first = startShards(await simulation.connect(), "s", { shards: 6 }, async (shard) => {
    await untilAborted(shard);
    if ((hung ??= shard.id) === shard.id) await hang.promise;
  });
  await waitFor("the tasks", () => first.running.length === 6);
  const second = fleet({ shards: 6 }).join(await simulation.connect());
  await sleep(40_000);
  assert.equal(sharesOf(first, second), "4,2");
  assert.equal(await first.runLocal(hung!, () => assert.fail()), false);
  assert.match(String(simulation.warnings), new RegExp(`shard s/${hung} is still running after \\d+ s`));
  assert.deepEqual(
    [...second.keys.members.values()].flatMap(({ stuck }) => stuck),
    [hung],
  );
  await assert.rejects(first.close({ timeout: "5s" }), { code: "TIMEOUT" });
  assert.equal(sharesOf(first, second), "1,5");
  hang.resolve();
  await first.close();
  await waitFor("the last move", () => sharesOf(first, second) === "0,6");
});

simulate("an outage stops all tasks, and a shard starts again only after its previous task", async ({ start }) => {
  const { client, proxy } = await start();
  const hang = createDeferred<void>();
  const runs: ShardContext[] = [];
  const member = startShards(client, "s", { shards: 2 }, async (shard) => {
    runs.push(shard);
    await untilAborted(shard);
    if (shard.id === "0") await hang.promise;
  });
  await waitFor("the tasks", () => runs.length === 2);
  proxy.blackhole();
  await sleep(20_000);
  assert.deepEqual(
    runs.map(({ signal }) => signal.reason.reason),
    ["session", "session"],
  );
  proxy.heal();
  await waitFor("the new claims", () => runs.length === 3 && member.ownerOf("0")?.isLocal === true);
  await sleep(5000);
  assert.equal(String(runs.map(({ id }) => id)), "0,1,1");
  hang.resolve();
  await waitFor("the restart", () => runs.length === 4);
});

simulate("frequent restarts starve no shard", async ({ connect }) => {
  const started = new Set<string>();
  startShards(await connect(), "s", { shards: 30, startsPerSecond: 5, restartDelay: 0 }, ({ id }) => started.add(id));
  await waitFor("every shard", () => started.size === 30);
});

simulate("a member that keeps joining and leaving does not prevent a rebalance", async ({ connect }) => {
  const { join } = fleet({ shards: 12 });
  const first = join(await connect());
  await waitFor("the tasks", () => first.running.length === 12);
  const [second, flapping] = [join(await connect()), await connect()];
  for (let round = 0; round < 12; round++) {
    const member = join(flapping);
    await sleep(1000);
    await member.close();
    await sleep(3000);
  }
  assert.equal(sharesOf(first, second), "6,6");
});

simulate("no task is stopped while the store is full", async ({ connect }) => {
  const { startsMs, join } = fleet({ shards: 6 });
  const client = await connect();
  const first = join(client);
  await waitFor("the tasks", () => first.running.length === 6);
  const second = join(await connect());
  await second.waitForJoin();
  const alarm = { memberId: 1n, alarm: "NOSPACE" } as const;
  await client.maintenance.raiseAlarm(alarm);
  await sleep(8000);
  await assert.rejects(client.kv.put("key", ""), { code: "NO_SPACE" });
  assert.equal(sharesOf(first, second), "6,0");
  await client.maintenance.disarmAlarm(alarm);
  await waitFor("the move", () => sharesOf(first, second) === "3,3");
  assert.equal(startsMs.length, 9);
});

simulate("a move pauses when the store becomes full", async ({ connect }) => {
  const { join } = fleet({ shards: 20, startsPerSecond: 2 });
  const client = await connect();
  const first = join(client);
  await waitFor("the tasks", () => first.running.length === 20);
  const second = join(await connect());
  await waitFor("the first moves", () => second.running.length === 3);
  await client.maintenance.raiseAlarm({ memberId: 1n, alarm: "NOSPACE" });
  await sleep(20_000);
  assert(first.running.length + second.running.length >= 19, sharesOf(first, second));
});

simulate("a callback can close the session, and does not hide a failure of its task", async ({ connect }) => {
  const client = await connect();
  const [failing, reported] = [createDeferred<void>(), createDeferred<void>()];
  const member = startShards(client, "s", { shards: 1 }, () => failing.promise).on("failure", () => reported.resolve());
  await waitFor("the task", () => member.running.length === 1);
  await member.runLocal("0", async () => {
    failing.reject(new Error("broken"));
    await reported.promise;
    await (await defaultSession(client)).close();
  });
});

simulate("no task is stopped for a member whose tasks of a lost session still run", async ({ start, connect }) => {
  const { client, proxy } = await start();
  const hang = createDeferred<void>();
  const first = startShards(client, "s", { shards: 4 }, (shard) => hang.promise.then(() => untilAborted(shard)));
  await waitFor("the tasks", () => first.running.length === 4);
  proxy.blackhole();
  const second = fleet({ shards: 4 }).join(await connect());
  await waitFor("the takeover", () => second.running.length === 4);
  proxy.heal();
  await sleep(20_000);
  assert.deepEqual([second.keys.members.size, second.running.length], [2, 4]);
  const third = fleet({ shards: 4 }).join(await connect());
  await waitFor("the move to a healthy member", () => sharesOf(second, third) === "2,2");
  await third.close();
  hang.resolve();
  await waitFor("the move", () => sharesOf(first, second) === "2,2" && second.keys.owners.size === 4);
});

for (const closed of ["member", "session"]) {
  simulate(
    `closing the ${closed} hands each shard over when its task and callbacks have returned`,
    async ({ connect }) => {
      const { join } = fleet({ shards: 4 });
      const client = await connect();
      const first = join(client);
      await waitFor("the tasks", () => first.running.length === 4);
      const second = join(await connect());
      const request = createDeferred<void>();
      const handled = first.runLocal("2", ({ commit }) =>
        request.promise.then(() => commit(client.txn().then(op.put("a", "")))),
      );
      const closing = (closed === "member" ? first : await defaultSession(client)).close();
      await sleep(2000);
      assert.deepEqual(second.running, ["0", "1", "3"]);
      request.resolve();
      assert.equal(await handled, true);
      await closing;
      await waitFor("the last move", () => second.running.includes("2"));
    },
  );
}

simulate(
  "a member adds its IDs again after the store was emptied, but not after their removal",
  async ({ connect }) => {
    const client = await connect();
    const member = fleet({ shards: ["a", "b"] }).join(client);
    await waitFor("the tasks", () => member.running.length === 2);
    for (const id of member.ids) await member.remove(id);
    await sleep(10_000);
    assert.deepEqual(member.ids, []);
    await client.kv.delete({ prefix: "s/" });
    await waitFor("the tasks", () => member.running.length === 2);
  },
);

simulate("no other process replaces a deleted count while tasks run", async ({ start, connect }) => {
  const { client, stall } = await start();
  const member = fleet({ shards: 2 }).join(client);
  await waitFor("the tasks", () => member.running.length === 2);
  const other = await connect();
  const stalled = stall(2000);
  await other.kv.delete("s//shards/count");
  const rivals = [3, ["a"]].map((shards) => fleet({ shards }).join(other));
  await (await watchShards(other, "s")).add("b");
  await stalled;
  for (const rival of rivals) await assert.rejects(rival.waitForJoin(), { code: "CONFLICT" });
  assert.deepEqual(member.running, ["0", "1"]);
});

simulate("a task that returns early is reported, unless it has removed its shard", async ({ connect, warnings }) => {
  const client = await connect();
  const member: Shards = startShards(client, "s", { shards: ["done"] }, ({ id }) => id === "done" && member.remove(id));
  await sleep(5000);
  assert.deepEqual([member.ids, warnings], [[], []]);
  await member.add("early");
  await waitFor("the failures", () => member.keys.owners.get("early")?.failures === 3);
  assert.match(String(warnings), /shard s\/early failed; restarting: it returned before its signal aborted/);
});
