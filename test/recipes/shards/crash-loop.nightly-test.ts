// A member that crashes soon after each start must not take the shards of a healthy one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ShardContext, type Shards, startShards } from "../../../recipes/index.ts";
import { assign } from "../../../recipes/shards/assignment.ts";
import type { Entry } from "../../../recipes/shards/layout.ts";
import { fc } from "../../support/fast-check.ts";
import { type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { serveShard, sharesOf } from "../support.ts";

const shards = 12;
const join = async ({ connect }: Simulation): Promise<Shards> =>
  startShards(await connect(), "s", { shards }, serveShard);

/** Restarts a member whenever it has crashed, until `signal` aborts. Without a lifetime, its first task kills it. */
async function crashRepeatedly(
  { start }: Simulation,
  lifetimeMs: number | undefined,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    const { client, process } = await start();
    const task = (shard: ShardContext): Promise<void> => {
      if (lifetimeMs === undefined) process.kill();
      return serveShard(shard);
    };
    startShards(client, "s", { shards }, task);
    if (lifetimeMs === undefined) await waitFor("the crash", () => process.isDead || signal.aborted, 200_000, 100);
    else await sleep(lifetimeMs);
    process.kill();
  }
}

// How long each start lasts, how much earlier the healthy member starts, and whether the other has had its share until then.
for (const [lifetimeMs, headStartMs, hadShare] of [
  [1000, 1000, true],
  [2000, 0, false],
  [3000, 130_000, true],
  [5000, 6000, true],
  [6000, 0, false],
  [9000, 20_000, false],
  [undefined, 20_000, false],
] as const) {
  const crashes = lifetimeMs === undefined ? "at its first task" : `every ${lifetimeMs} ms`;
  simulate(`a healthy member serves 80% of the shard time beside one that crashes ${crashes}`, async (simulation) => {
    const healthy = await join(simulation);
    const earlier = hadShare ? await simulation.start() : undefined;
    const sibling = earlier && startShards(earlier.client, "s", { shards }, serveShard);
    await sleep(headStartMs);
    if (sibling !== undefined) await waitFor("even shares", () => sharesOf(healthy, sibling) === "6,6");
    earlier?.process.kill();
    const repaired = new AbortController();
    const crashing = crashRepeatedly(simulation, lifetimeMs, repaired.signal);
    let served = 0;
    // This one gets a new chance every minute, and each costs its share for a TTL, so 100 s would hardly contain a cycle.
    const samples = lifetimeMs === undefined ? 1000 : 400;
    for (let sample = 0; sample < samples; sample++) {
      await sleep(250);
      served += healthy.running.length / shards / samples;
    }
    assert(served >= 0.8, `it served ${served}`);
    repaired.abort();
    await crashing;
    const replacements = [await join(simulation), await join(simulation)];
    await sleep(3000);
    await healthy.close();
    await waitFor("all shards", () => replacements[0]!.running.length + replacements[1]!.running.length === shards);
    await waitFor("even shares", () => sharesOf(...replacements) === "6,6", 70_000, 100);
  });
}

simulate("members that leave soon after their start put nobody on probation", async (simulation) => {
  const first = await join(simulation);
  await sleep(35_000);
  for (let round = 0; round < 3; round++) {
    const visitor = await join(simulation);
    await visitor.waitForJoin();
    await visitor.close();
  }
  const second = await join(simulation);
  await waitFor("even shares", () => sharesOf(first, second) === "6,6", 7000);
});

simulate("a young member leaves a full store at once", async (simulation) => {
  const member = await join(simulation);
  await waitFor("the tasks", () => member.running.length === shards);
  const client = await simulation.connect();
  await client.maintenance.raiseAlarm({ memberId: 1n, alarm: "NOSPACE" });
  await member.close({ timeout: "1s" });
  assert.deepEqual([await client.kv.count({ prefix: "s//shards/" }), simulation.warnings], [1, []]);
});

test("with any uptimes, each free shard has one claim, and beside an earlier SDK nobody is on probation", async () => {
  const member = fc.record({
    uptimeSeconds: fc.constantFrom(0, 10, 20, 60, undefined),
    minUptimeSeconds: fc.constantFrom(0, 20, 60),
    isBlocked: fc.boolean(),
    rank: fc.string(),
  });
  const owners = fc.array(fc.integer({ min: -1, max: 4 }), { maxLength: 30, size: "max" });
  const property = fc.property(fc.array(member, { minLength: 1, maxLength: 5 }), owners, (entries, owners) => {
    const state = {
      ids: new Set(owners.map((_, id) => String(id))),
      members: new Map(entries.map((entry, index) => [`m${index}`, entry as Entry])),
      owners: new Map(owners.flatMap((at, id) => (at < 0 ? [] : [[String(id), { member: `m${at}` } as Entry]]))),
    };
    const names = [...state.members.keys()];
    const plans = names.map((name) => assign(state, name));
    const free = [...state.ids].filter((id) => !state.owners.has(id));
    assert.deepEqual(plans.flatMap(({ claims }) => claims).sort(), free.sort());
    if (entries.every(({ uptimeSeconds }) => uptimeSeconds !== undefined)) return;
    const members = new Map([...state.members].map(([name, entry]) => [name, { ...entry, minUptimeSeconds: 0 }]));
    assert.deepEqual(
      plans,
      names.map((name) => assign({ ...state, members }, name)),
    );
  });
  await fc.assert(property, { numRuns: 1000 });
});
