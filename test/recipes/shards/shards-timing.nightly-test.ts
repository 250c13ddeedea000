// The rules of shards that depend on time, in virtual time, and a model of the assignment.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred } from "../../../lib/async/abort.ts";
import {
  defaultSession,
  type ShardContext,
  type Shards,
  type ShardsOptions,
  startShards,
  watchShards,
} from "../../../recipes/index.ts";
import { assign, rankOf } from "../../../recipes/shards/assignment.ts";
import type { Entry } from "../../../recipes/shards/layout.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { fc } from "../../support/fast-check.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { serveShard, sharesOf, untilAborted } from "../support.ts";

/** The keys of one name. */
class Model {
  readonly ids: Set<string>;
  readonly members = new Map<string, Entry>();
  readonly owners = new Map<string, Entry>();

  constructor(count: number) {
    this.ids = new Set(Array.from({ length: count }, (_, id) => String(id)));
  }

  join(member: string, rank: string): void {
    this.members.set(member, { member, rank } as Entry);
  }

  leave(member: string): void {
    for (const id of this.ownedBy(member)) this.owners.delete(id);
    this.members.delete(member);
  }

  ownedBy(member: string): string[] {
    return [...this.owners].filter(([, owner]) => owner.member === member).map(([id]) => id);
  }

  /** The fewest tasks that must be stopped for even shares. */
  get fewestMoves(): number {
    const base = Math.floor(this.ids.size / this.members.size);
    const excesses = [...this.members.keys()].map((name) => this.ownedBy(name).length - base).filter((n) => n > 0);
    return excesses.reduce((sum, n) => sum + n, 0) - Math.min(excesses.length, this.ids.size % this.members.size);
  }

  /** Lets the members act in the order of `picks` until none has anything to do. Returns how many tasks were stopped. */
  settle(picks: Iterator<number>): number {
    // Views may list the members in different orders.
    const reversed = { ...this, members: new Map([...this.members].reverse()) };
    for (let moves = 0; ;) {
      const plans = [...this.members.keys()].map((name, index) => ({
        name,
        ...assign(index % 2 === 0 ? this : reversed, name),
      }));
      const claims = plans.flatMap((plan) => plan.claims);
      assert.deepEqual(claims.toSorted(), [...this.ids].filter((id) => !this.owners.has(id)).sort());
      const busy = plans.filter(({ name, quota, claims }) => claims.length > 0 || this.ownedBy(name).length > quota);
      if (busy.length === 0) return moves;
      const { name, claims: own } = busy[picks.next().value % busy.length]!;
      if (own[0] !== undefined) this.owners.set(own[0], this.members.get(name)!);
      else moves += Number(this.owners.delete(this.ownedBy(name)[0]!));
      assert(moves <= this.ids.size, "the members do not settle");
    }
  }
}

const picks = fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY });

test("from any state, and with equal ranks, the shares become even and every free shard has one claim", async () => {
  const owners = fc.array(fc.integer({ min: -1, max: 5 }), { maxLength: 40, size: "max" });
  const ranks = fc.array(fc.oneof(fc.string(), fc.constant("")), { minLength: 1, maxLength: 6 });
  const property = fc.property(ranks, owners, picks, (ranks, owners, picks) => {
    const model = new Model(owners.length);
    for (const [index, rank] of ranks.entries()) model.join(`m${index}`, rank);
    for (const [id, index] of owners.entries()) {
      if (index >= 0 && index < ranks.length) model.owners.set(String(id), model.members.get(`m${index}`)!);
    }
    model.settle(picks);
    const base = Math.floor(owners.length / ranks.length);
    assert([...model.members.keys()].every((name) => [base, base + 1].includes(model.ownedBy(name).length)));
  });
  await fc.assert(property, { numRuns: 1000 });
});

test("a join, a leave or a replacement stops at most one task more than even shares need", async () => {
  const changes = fc.array(fc.tuple(fc.constantFrom("join", "leave", "replace"), fc.nat()), { maxLength: 12 });
  const property = fc.property(fc.integer({ min: 1, max: 40 }), changes, picks, (count, changes, picks) => {
    const model = new Model(count);
    for (const [index, [kind, drawn]] of [["join", 0] as const, ...changes].entries()) {
      const names = [...model.members.keys()];
      if (kind !== "leave") model.join(`m${index}`, rankOf(String(drawn), `m${index}`));
      if (kind !== "join" && model.members.size > 1) model.leave(names[drawn % names.length]!);
      const { fewestMoves } = model;
      assert(model.settle(picks) <= fewestMoves + 1);
    }
  });
  await fc.assert(property, { numRuns: 300 });
});

simulate("of 300 names with one shard, each of three members gets 70 to 130", async ({ connect }) => {
  const names = Array.from({ length: 300 }, (_, index) => `job-${index}`);
  const processes: Shards[][] = [];
  for (const client of [await connect(), await connect(), await connect()]) {
    processes.push(names.map((name) => startShards(client, name, { shards: 1 }, serveShard)));
    await sleep(8000);
  }
  const shares = processes.map((members) => members.filter(({ running }) => running.length > 0).length);
  assert.equal(shares[0]! + shares[1]! + shares[2]!, 300);
  assert(Math.min(...shares) >= 70 && Math.max(...shares) <= 130, String(shares));
});

/** Members whose tasks record their start times. */
function fleet(options: ShardsOptions) {
  const startsMs: number[] = [];
  const join = (client: Client): Shards =>
    startShards(client, "s", options, (shard) => startsMs.push(client.clock.nowMs()) && serveShard(shard));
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

simulate("a task of the last member that throws restarts with backoff and a new token", async (simulation) => {
  const client = await simulation.connect();
  const runs: { readonly atMs: number; readonly token: bigint }[] = [];
  const failing = startShards(client, "s", { shards: 1 }, ({ token }) => {
    runs.push({ atMs: client.clock.nowMs(), token });
    throw new Error("broken");
  });
  await waitFor("six runs", () => runs.length === 6, 60_000);
  for (const [index, { atMs, token }] of runs.slice(1).entries()) {
    assert(atMs - runs[index]!.atMs >= 500 * 2 ** index && token > runs[index]!.token);
  }
  await waitFor("the record", () => failing.keys.owners.get("0")?.failures === 6);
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
  const member = startShards(client, "s", { shards: 1 }, (shard) => Promise.all([serveShard(shard), failing.promise]));
  member.on("failure", () => reported.resolve());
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
      const handled = first.runLocal("2", (_, { commit }) =>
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
