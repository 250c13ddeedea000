// Which tasks get calls, which members get tasks, and members that share an address, in virtual time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred } from "../../../lib/async/abort.ts";
import { type ShardContext, type Shards, startShards, watchShards } from "../../../recipes/index.ts";
import { StandAside } from "../../../recipes/shards/stand-aside.ts";
import type { Client } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { serveShard, sharesOf } from "../support.ts";

/** What can end the wait of a call for a task that is loading, and the result of the call. */
const endings = {
  "the task is ready": true,
  "the task throws": false,
  "the task returns": false,
  "the member closes": false,
  "the shard is removed": false,
  "the owner key is deleted": false,
  "the session is lost": false,
  "the timeout elapses": false,
  "the caller aborts": "ABORTED",
};

for (const [ending, expected] of Object.entries(endings)) {
  simulate(`a call waits for a loading task until ${ending}`, async ({ start, warnings }) => {
    const { client, proxy } = await start();
    const loaded = createDeferred<string | undefined>();
    const member = startShards<string>(client, "s", { shards: ["x"] }, async ({ serveUntilAborted }) => {
      const state = await loaded.promise;
      if (state !== undefined) await serveUntilAborted(state);
    });
    await waitFor("the task", () => member.running.length === 1);
    const caller = new AbortController();
    const states: string[] = [];
    let result: unknown;
    member
      .runLocal("x", (state) => states.push(state), { signal: caller.signal })
      .then(
        (wasCalled) => (result = wasCalled),
        ({ code }) => (result = code),
      );
    await sleep(5000);
    assert.equal(result, undefined);
    const actions: Record<keyof typeof endings, () => unknown> = {
      "the task is ready": () => loaded.resolve("state"),
      "the task throws": () => loaded.reject(new Error("broken")),
      "the task returns": () => loaded.resolve(undefined),
      "the member closes": () => void member.close(),
      "the shard is removed": () => member.remove("x"),
      "the owner key is deleted": () => client.kv.delete("s//shards/owners/x"),
      "the session is lost": () => proxy.blackhole(),
      "the timeout elapses": () => sleep(20_000),
      "the caller aborts": () => caller.abort(),
    };
    await actions[ending as keyof typeof endings]();
    await sleep(15_000);
    assert.equal(result, expected);
    // A call that has ended must not run once the task is ready.
    loaded.resolve("late");
    await sleep(1000);
    assert.deepEqual(states, expected === true ? ["state"] : []);
    assert.equal(/must call serveUntilAborted/.test(String(warnings)), ending === "the timeout elapses");
  });
}

simulate("a ready task takes a call at once, but not one that is aborted or invalid", async ({ connect }) => {
  const member = startShards(await connect(), "s", { shards: 1 }, serveShard);
  await waitFor("the task", () => member.running.length === 1);
  assert.equal(await member.runLocal("0", () => undefined, { timeout: 0 }), true);
  await assert.rejects(
    member.runLocal("0", () => assert.fail(), { signal: AbortSignal.abort() }),
    { code: "ABORTED" },
  );
  await assert.rejects(
    member.runLocal("0", () => assert.fail(), { timeout: -1 }),
    { code: "INVALID_ARGUMENT" },
  );
  await member.runLocal("0", (_, shard) => assert.rejects(serveShard(shard), { code: "FAILED_PRECONDITION" }));
});

type Task = (shard: ShardContext) => unknown;

const failAfter =
  (ms: number): Task =>
  async () => {
    await sleep(ms);
    throw new Error("broken");
  };

const join = (client: Client, shards: number, task: Task): Shards =>
  startShards(client, "s", { shards }, task).on("failure", () => undefined);

const periodsOf = (warnings: readonly string[]): number[] =>
  warnings.flatMap((text) => /stands aside for (\d+) s/.exec(text)?.slice(1) ?? []).map(Number);

// With many slow failures, some task is always running.
for (const [shards, failsAfterMs] of [
  [3, 0],
  [12, 0],
  [12, 10_000],
  [150, 10_000],
] as const) {
  simulate(`a member whose tasks all fail after ${failsAfterMs} ms stands aside from ${shards} shards`, async (sim) => {
    let task = failAfter(failsAfterMs);
    const broken = join(await sim.connect(), shards, (shard) => task(shard));
    const others = [join(await sim.connect(), shards, serveShard), join(await sim.connect(), shards, serveShard)];
    const isAside = (): boolean => others[0]!.running.length + others[1]!.running.length === shards;
    for (const periods of [[60], [60, 120]]) {
      await waitFor("the takeover", () => periodsOf(sim.warnings).length >= periods.length && isAside(), 60_000);
      assert.deepEqual(periodsOf(sim.warnings), periods);
      await sleep(periods.at(-1)! * 1000 - 15_000);
      assert(isAside());
      if (periods.length === 2) task = serveShard;
      await waitFor("the next try", () => !isAside(), 20_000);
    }
    await sleep(10_000);
    assert.equal(sharesOf(broken, ...others), String(Array(3).fill(shards / 3)));
    // A minute of work resets the period.
    await sleep(61_000);
    task = failAfter(0);
    for (const id of broken.running) await (await sim.connect()).kv.delete(`s//shards/owners/${id}`);
    await waitFor("the third period", () => periodsOf(sim.warnings).length === 3, 60_000);
    assert.deepEqual(periodsOf(sim.warnings), [60, 120, 60]);
  });
}

test("the period of standing aside doubles up to 15 minutes", () => {
  let nowMs = 0;
  let untilMs = 0;
  const isDue = (atMs: number): boolean => (untilMs = atMs) <= nowMs;
  const standAside = new StandAside({
    name: "s",
    maxRebalanceDelayMs: 0,
    nowMs: () => nowMs,
    isDue,
    warn: () => undefined,
  });
  for (const minutes of [1, 2, 4, 8, 15, 15]) {
    assert(standAside.update([{ failures: 3, slowestFailureMs: 0, startMs: undefined }], 1, true).isAside);
    assert.equal(untilMs - nowMs, minutes * 60_000);
    nowMs = untilMs;
  }
});

for (const size of [2, 3, 5]) {
  simulate(`of ${size} members whose tasks all fail at the same moments, one never stands aside`, async (sim) => {
    const observer = await watchShards(await sim.connect(), "s");
    let mostAside = 0;
    observer.on("change", () => {
      mostAside = Math.max(mostAside, [...observer.keys.members.values()].filter(({ isBlocked }) => isBlocked).length);
    });
    let outage = createDeferred<void>();
    const task: Task = (shard) => Promise.race([serveShard(shard), outage.promise]);
    const members: Shards[] = [];
    while (members.length < size) members.push(join(await sim.connect(), size, task));
    await sleep(8000);
    for (let round = 0; round < 9; round++) {
      const current = outage;
      outage = createDeferred();
      current.reject(new Error("broken"));
      await sleep(5000);
    }
    assert(mostAside < size);
    assert(periodsOf(sim.warnings).length <= size, "the members take turns");
    assert.equal(observer.keys.owners.size, size);
  });
}

simulate("a member stops standing aside when it becomes the last", async ({ connect }) => {
  let task = failAfter(0);
  const member = join(await connect(), 4, (shard) => task(shard));
  const other = join(await connect(), 4, serveShard);
  await waitFor("the takeover", () => other.running.length === 4);
  task = serveShard;
  await other.close();
  await waitFor("the tasks", () => member.running.length === 4, 1000);
  const third = join(await connect(), 4, serveShard);
  await sleep(10_000);
  assert.equal(sharesOf(member, third), "2,2");
});

for (const pastFailures of [0, 3, 5]) {
  simulate(`a shard that fails stays beside one that runs after ${pastFailures} failures`, async (sim) => {
    const starts = new Map<string, number>();
    const broken = createDeferred<void>();
    const task: Task = (shard) => {
      starts.set(shard.id, (starts.get(shard.id) ?? 0) + 1);
      if (shard.id === "0") return Promise.race([serveShard(shard), broken.promise]);
      return starts.get(shard.id)! > pastFailures ? serveShard(shard) : failAfter(0)(shard);
    };
    // The other member joins last, when the counts of failures are high but the tasks run.
    const member = join(await sim.connect(), 6, task);
    await waitFor("the recovery", () => member.running.length === 6 && starts.get("1")! > pastFailures, 60_000);
    const other = join(await sim.connect(), 6, task);
    await sleep(8000);
    const owner = member.keys.owners.get("0")!.member;
    broken.reject(new Error("broken"));
    await sleep(120_000);
    assert.deepEqual([member.keys.owners.get("0")!.member, periodsOf(sim.warnings)], [owner, []]);
    assert.equal(member.running.length + other.running.length, 5);
    assert(member.keys.owners.get("0")!.failures > 3);
  });
}

for (const failing of [["0"], ["0", "1"]]) {
  simulate(`a new member does not stand aside because the failing shards ${failing} reach it first`, async (sim) => {
    const task: Task = (shard) => (failing.includes(shard.id) ? failAfter(0)(shard) : serveShard(shard));
    const first = join(await sim.connect(), 6, task);
    await sleep(20_000);
    const second = join(await sim.connect(), 6, task);
    await sleep(20_000);
    assert.deepEqual([periodsOf(sim.warnings), sharesOf(first, second)], [[], `3,${3 - failing.length}`]);
  });
}

for (const [failsAfterMs, intervalMs] of [
  [0, 500],
  [5000, 5000],
] as const) {
  simulate(
    `a member whose tasks fail after ${failsAfterMs} ms stands aside although shards keep being added`,
    async (sim) => {
      const start = async (task: Task) =>
        startShards(await sim.connect(), "s", { shards: [] }, task).on("failure", () => undefined);
      const [, healthy] = [await start(failAfter(failsAfterMs)), await start(serveShard)];
      for (let id = 0; periodsOf(sim.warnings).length === 0; id++) {
        assert(id * intervalMs < 130_000);
        await healthy.add(String(id));
        await sleep(intervalMs);
      }
      await waitFor("the takeover", () => healthy.running.length === healthy.ids.length, 40_000);
    },
  );
}

simulate("a member stands aside although a stuck task keeps a part of its share elsewhere", async (sim) => {
  let stuck: string | undefined;
  const healthy = join(await sim.connect(), 12, async (shard) => {
    await serveShard(shard);
    if ((stuck ??= shard.id) === shard.id) await new Promise(() => undefined);
  });
  await waitFor("the tasks", () => healthy.running.length === 12);
  join(await sim.connect(), 12, failAfter(0));
  await waitFor("the move", () => healthy.running.length === 7);
  await waitFor("the takeover", () => healthy.running.length === 12, 120_000);
});

for (const startsAtMs of [30_000, 58_000, 61_000, 64_000]) {
  simulate(`a member does not stay aside for a broken one after its own outage at ${startsAtMs} ms`, async (sim) => {
    let outage = createDeferred<void>();
    let isDown = false;
    const task: Task = (shard) => (isDown ? failAfter(0)(shard) : Promise.race([serveShard(shard), outage.promise]));
    const member = join(await sim.connect(), 12, task);
    join(await sim.connect(), 12, failAfter(0));
    await waitFor("the first period", () => periodsOf(sim.warnings).length === 1);
    await sleep(startsAtMs);
    isDown = true;
    outage.reject(new Error("broken"));
    await sleep(15_000);
    [isDown, outage] = [false, createDeferred()];
    await waitFor("the recovery", () => member.running.length === 12, 30_000);
  });
}

simulate("a shard that fails slowly does not evict the tasks that have recovered beside it", async (sim) => {
  let outage = createDeferred<void>();
  let isDown = false;
  const task: Task = (shard) => {
    if (shard.id === "0") return failAfter(40_000)(shard);
    return isDown ? failAfter(0)(shard) : Promise.race([serveShard(shard), outage.promise]);
  };
  const member = join(await sim.connect(), 8, task);
  await waitFor("the tasks", () => member.running.length === 8);
  join(await sim.connect(), 8, serveShard);
  // The outage ends while shard 0 runs for the third time.
  await waitFor("two failures", () => member.keys.owners.get("0")?.failures === 2, 100_000);
  isDown = true;
  outage.reject(new Error("broken"));
  await sleep(4000);
  [isDown, outage] = [false, createDeferred()];
  await sleep(150_000);
  assert.deepEqual([periodsOf(sim.warnings), member.ownerOf("0")?.isLocal], [[], true]);
});

for (const [size, shards] of [
  [2, 1],
  [3, 2],
  [5, 3],
] as const) {
  simulate(`${shards} shards that fail everywhere do not keep moving among ${size} members`, async (sim) => {
    let starts = 0;
    for (let i = 0; i < size; i++) join(await sim.connect(), shards, (shard) => ++starts && failAfter(0)(shard));
    await sleep(120_000);
    starts = 0;
    await sleep(120_000);
    assert(starts <= 30 * shards, `${starts} starts`);
  });
}

for (const runsForMs of [10_000, 120_000]) {
  simulate(`a member does not stand aside when a shard moves that recovered ${runsForMs} ms ago`, async (sim) => {
    let starts = 0;
    const task: Task = (shard) => (++starts <= 4 ? failAfter(0)(shard) : serveShard(shard).then(() => sleep(1000)));
    const member = join(await sim.connect(), 1, task);
    await waitFor("the recovery", () => starts === 5);
    await sleep(runsForMs);
    while (member.running.length > 0) {
      join(await sim.connect(), 1, serveShard);
      await sleep(8000);
    }
    assert.deepEqual(periodsOf(sim.warnings), []);
  });
}

simulate("a shard that is replaced by another moves no running task", async ({ connect }) => {
  let starts = 0;
  const members: Shards[] = [];
  const ids = Array.from({ length: 50 }, (_, id) => String(id));
  while (members.length < 5) {
    members.push(startShards(await connect(), "s", { shards: ids }, (shard) => ++starts && serveShard(shard)));
  }
  await sleep(20_000);
  starts = 0;
  for (const id of ids) {
    await members[0]!.remove(id);
    await sleep(300);
    await members[0]!.add(`new-${id}`);
    await sleep(300);
  }
  assert.equal(starts, 50);
});

for (const older of ["lives", "was killed", "was paused", "has left"]) {
  simulate(`two members with one address are reported only if the older one lives: it ${older}`, async (sim) => {
    const options = { shards: 4, address: "10.0.0.1:80" };
    const { client, process, stall } = await sim.start();
    const first = startShards(client, "s", options, serveShard);
    await first.waitForJoin();
    if (older === "was killed") process.kill();
    const second = startShards(await sim.connect(), "s", options, serveShard);
    await second.waitForJoin();
    await sleep(older === "was paused" ? 1000 : 14_000);
    const reports = () => sim.warnings.filter((text) => /same address, 10\.0\.0\.1:80.*exclusive/.test(text)).length;
    assert.equal(reports(), 0);
    if (older === "has left") await first.close();
    if (older === "was paused") await stall(20_000);
    await sleep(older === "was paused" ? 1000 : 120_000);
    assert.equal(reports(), older === "lives" ? 1 : 0);
    if (older === "lives") assert.equal(sharesOf(first, second), "2,2");
  });
}

simulate("a call that waits for the first member finds the shards of its list", async ({ connect }) => {
  const observer = await watchShards(await connect(), "s");
  const waiting = observer.waitForOwner("b");
  const member = startShards(await connect(), "s", { shards: ["a", "b"] }, serveShard);
  await Promise.all([waiting, member.waitForOwner("a")]);
});
