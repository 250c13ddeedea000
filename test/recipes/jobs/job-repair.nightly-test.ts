// Past slots, retries, and the instances that wait for a restart.

import assert from "node:assert/strict";
import { createRandom } from "../../../lib/seeded-random.ts";
import { Election, JobHandle, type ScheduleOptions, startSchedule, startSingleton } from "../../../recipes/index.ts";
import { describeHolder } from "../../../recipes/ownership/contenders.ts";
import { Client, op } from "../../../sdk/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { searchSeed } from "../../support/seed.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const daily = "0 3 * * *";
const everyTenSeconds = "*/10 * * * * *";
const day = (number: number): Date => new Date(Date.UTC(2001, 0, number, 3));

/** Starts the schedule `report`. Its runs are appended to `runs`. */
async function deploy(
  client: Client,
  pattern: string,
  runs: (readonly [slotMs: number, attempt: number])[],
  body: (slot: Date, attempt: number) => unknown,
  options?: ScheduleOptions,
) {
  const schedule = startSchedule(
    client,
    "report",
    pattern,
    ({ scheduledAt, attempt }) => {
      runs.push([scheduledAt.getTime(), attempt]);
      return body(scheduledAt, attempt);
    },
    options,
  )
    .on("failure", () => undefined)
    .on("warning", () => undefined);
  await waitFor("a record", async () => (await new JobHandle(client, "report").inspect())?.pattern !== undefined);
  return schedule;
}

type Runs = Parameters<typeof deploy>[2];
const daysOf = (runs: Runs): readonly number[] => runs.map(([slotMs]) => new Date(slotMs).getUTCDate());

simulate("generated requests run in order across deploys, never merge, and leave the position alone", async (world) => {
  const random = createRandom(searchSeed());
  const job = new JobHandle(await world.connect(), "report");
  const runs: Runs = [];
  const body = async (slot: Date): Promise<void> => {
    await sleep(300);
    assert(slot.getUTCDate() % 3 > 0);
  };
  let schedule = await deploy(await world.connect(), daily, runs, body, { retry: {} });
  const { nextRunAt } = (await job.inspect())!;
  const expected: number[] = [];
  for (let step = 0; step < 40; step++) {
    const first = 1 + random.below(4);
    const days = Array.from({ length: 1 + random.below(3) }, (_, index) => first + index);
    const [from, to] = [day(first), day(days.at(-1)!)];
    const { requests } = (await job.inspect())!;
    const same = requests.find((other) => other.from?.getTime() === from.getTime() && other.runs === days.length);
    try {
      if (await job.requestRun({ from: new Date(from.getTime() - random.below(3_600_000)), to }))
        expected.push(...days);
      else assert.equal(same?.remainingRuns, days.length);
    } catch (error) {
      assert.match(String(error), new RegExp(`request ${same?.id} for this range has started`));
    }
    await sleep(random.below(600));
    if (random.below(8) > 0) continue;
    const next = await deploy(await world.connect(), daily, runs, body, { retry: {} });
    await schedule.close();
    schedule = next;
  }
  await waitFor("all requests have started", async () => (await job.inspect())?.requests.length === 0);
  await sleep(5000);
  assert.deepEqual(daysOf(runs), expected);
  assert.deepEqual([(await job.inspect())?.nextRunAt, await schedule.lastRun()], [nextRunAt, undefined]);
  await schedule.close();
});

simulate("run returns every result of a long range, and the schedule's own slots go on", async (world) => {
  const job = new JobHandle(await world.connect(), "report");
  const runs: Runs = [];
  const from = day(1);
  await using _job = await deploy(await world.connect(), everyTenSeconds, runs, async (slot) => {
    await sleep(2000);
    assert.notEqual(slot.getTime(), from.getTime());
  });
  let reported = 0;
  const results = await job.run({ from, to: new Date(from.getTime() + 290_000), onResult: () => reported++ });
  assert.deepEqual(
    results.map(({ state }) => state),
    ["failed", ...Array<string>(29).fill("done")],
  );
  const own = runs.map(([slotMs]) => slotMs).filter((slotMs) => slotMs > day(2).getTime());
  assert(own.length >= 6 && reported === 30);
  assert.deepEqual(
    own,
    own.map((_, index) => own[0]! + index * 10_000),
  );
  const [first, second] = await Promise.all([job.run(), job.run({ at: from })]);
  assert.deepEqual([first[0]?.state, second[0]?.state], ["done", "failed"]);
});

simulate("a withdrawn request starts no further run, and its waiter is told", async (world) => {
  const client = await world.connect();
  const job = new JobHandle(client, "report");
  const runs: Runs = [];
  const schedule = await deploy(await world.connect(), daily, runs, () => sleep(5000));
  const waiting = assert.rejects(job.run({ from: day(1), to: day(5) }), {
    code: "CONFLICT",
    message: /1 of 5 results/,
  });
  await waitFor("the first run", () => runs.length === 1);
  assert.deepEqual(
    [await job.requestRun(), await job.requestRun({ at: day(9) }), await job.requestRun({ at: day(9) })],
    [true, true, false],
  );
  const [range, further, single] = (await job.inspect())!.requests;
  assert.deepEqual([range?.next, range?.remainingRuns, further?.from, single?.from], [day(2), 4, undefined, day(9)]);
  assert.deepEqual(
    [await job.withdraw(range!.id), await job.withdraw(range!.id), await job.withdraw(further!.id)],
    [true, false, true],
  );
  await waiting;
  await assert.rejects(job.run({ at: day(10), timeout: "1s" }), { code: "TIMEOUT" });
  await schedule.close();
  assert.deepEqual([daysOf(runs), (await job.inspect())?.request?.from], [[1, 9], day(10)]);
  await job.delete();
  assert.equal(await client.kv.count({ prefix: "report" }), 0);
});

simulate("a crash fails one slot of a range, and the next leader runs the rest", async (world) => {
  const client = await world.connect();
  const job = new JobHandle(client, "report");
  const runs: Runs = [];
  await using _job = await deploy(await world.connect(), daily, runs, () => sleep(3000), { retryInterrupted: true });
  const running = job.run({ from: day(1), to: day(3) });
  await waitFor("the second run", () => runs.length === 2);
  await client.lease.revoke((await job.inspect())!.leader!.leaseId);
  assert.deepEqual(
    (await running).map(({ scheduledAt, error }) => [scheduledAt, error?.code]),
    [
      [day(1), undefined],
      [day(2), "RUN_INTERRUPTED"],
      [day(3), undefined],
    ],
  );
  assert.deepEqual(daysOf(runs), [1, 2, 3]);
});

simulate("requests that cannot be served are rejected, and store nothing", async (world) => {
  const [client, older] = [await world.connect(), await world.connect()];
  const job = new JobHandle(client, "report");
  await using _job = await deploy(await world.connect(), daily, [], () => sleep(9000));
  const now = client.clock.wallMs();
  for (const [selection, message] of [
    [{ at: new Date(day(1).getTime() + 1) }, /no slot at .* the next one is 2001-01-02T03:00/],
    [{ from: day(1), to: day(1001) }, /more than 1000 slots/],
    [{ from: new Date(now), to: new Date(now + 86_400_000) }, /in the future/],
    [{ from: day(2), to: day(1) }, /from is later than to/],
    [{ from: day(1) }, /both from and to/],
    [{ at: day(1), from: day(1), to: day(2) }, /either at/],
    [{ at: new Date(Number.NaN) }, /invalid at/],
  ] as const)
    await assert.rejects(job.requestRun(selection), { code: "INVALID_ARGUMENT", message });
  assert.equal((await job.pastSlots({ from: day(1), to: day(1000) })).length, 1000);
  const details = { schedule: { pattern: `${daily} UTC`, ordinal: 0 }, controls: 1 };
  const campaign = new Election(older, "report").campaign(describeHolder(older, undefined, details));
  await waitFor("both instances", async () => (await job.inspect())?.instances.length === 2);
  for (const call of [() => job.requestRun({ at: day(1) }), () => job.run()])
    await assert.rejects(call, { code: "FAILED_PRECONDITION", message: /would ignore it/ });
  assert.equal(await client.kv.count({ prefix: "report//job/control/" }), 0);
  assert.equal(await job.requestRun(), true);
  await Promise.all([older.close(), assert.rejects(campaign)]);

  await waitFor("one instance", async () => (await job.inspect())?.instances.length === 1);
  for (let number = 1; number <= 97; number++) await job.requestRun({ at: day(number) });
  await Promise.allSettled([1, 2, 3, 4, 5, 6, 7, 8].map((number) => job.requestRun({ at: day(100 + number) })));
  assert.equal((await job.inspect())?.requests.length, 100);
  await assert.rejects(job.requestRun({ at: day(200) }), { message: /100 requests are waiting/ });
});

for (const missed of ["latest", "all"] as const) {
  simulate(`a slot of a pause runs once, whether by request or by itself: ${missed}`, async (world) => {
    const job = new JobHandle(await world.connect(), "report");
    const runs: Runs = [];
    await using _job = await deploy(await world.connect(), everyTenSeconds, runs, () => undefined, { missed });
    await waitFor("a run", () => runs.length === 1);
    await job.pause();
    await sleep(32_000);
    const running = job.run({ from: new Date(runs[0]![0] + 1), to: new Date(runs[0]![0] + 30_000) });
    if (missed === "all") await assert.rejects(running, { message: /still to be run .* resume the job/ });
    else await running;
    await job.resume();
    await sleep(10_000);
    assert.deepEqual(
      runs.map(([slotMs]) => slotMs - runs[0]![0]),
      [0, 10_000, 20_000, 30_000, 40_000],
    );
  });
}

simulate("a failed slot is retried with backoff only if that is enabled", async (world) => {
  for (const [retry, expected] of [
    [undefined, [0]],
    [{ maxAttempts: 3, backoff: "2s" }, [0, 2, 6]],
    [{}, [0, 1, 3, 7, 15]],
  ] as const) {
    const client = await world.connect();
    const runs: Runs = [];
    const delays: number[] = [];
    const fail = (slot: Date): never =>
      assert.fail(`${delays.push(Math.round((client.clock.wallMs() - slot.getTime()) / 1000))}`);
    const schedule = await deploy(client, "*/30 * * * * *", runs, fail, retry && { retry });
    await waitFor("a run", () => runs.length > 0, 40_000);
    await sleep(28_000);
    await schedule.close();
    assert.deepEqual([delays, runs], [expected, expected.map((_, index) => [runs[0]![0], index + 1])]);
    await new JobHandle(client, "report").delete();
  }
});

simulate("a retry survives a deploy and a pause, and holds back later slots", async (world) => {
  const job = new JobHandle(await world.connect(), "report");
  const runs: Runs = [];
  const options = { retry: { backoff: "25s" } } as const;
  const broken = await deploy(await world.connect(), everyTenSeconds, runs, () => assert.fail(), options);
  await waitFor("a pending retry", async () => (await job.inspect())?.retry !== undefined);
  const { scheduledAt, attempt } = (await job.inspect())!.retry!;
  await broken.close();
  await using _fixed = await deploy(await world.connect(), everyTenSeconds, runs, () => undefined, options);
  await sleep(15_000);
  await job.pause();
  await assert.rejects(job.requestRun({ at: scheduledAt }), { message: /still to be retried/ });
  await sleep(20_000);
  assert.deepEqual([attempt, runs.length], [2, 1]);
  await job.resume();
  await sleep(8000);
  assert.deepEqual(
    runs.map(([slotMs, number]) => [slotMs - scheduledAt.getTime(), number]),
    [
      [0, 1],
      [0, 2],
      [40_000, 1],
    ],
  );
  const { results, retry } = (await job.inspect())!;
  assert.deepEqual([retry, results.map((result) => result.attempt)], [undefined, [undefined, 2, undefined]]);
});

simulate("a run that times out is retried, and a deploy without retry drops a pending one", async (world) => {
  const job = new JobHandle(await world.connect(), "report");
  const runs: Runs = [];
  const first = await deploy(await world.connect(), "*/30 * * * * *", runs, () => sleep(1500), {
    retry: { backoff: "3s" },
    runTimeout: "1s",
  });
  await waitFor("the third attempt is pending", async () => (await job.inspect())?.retry?.attempt === 3, 60_000);
  await first.close();
  await using _second = await deploy(await world.connect(), "*/30 * * * * *", runs, () => undefined);
  await sleep(15_000);
  assert.deepEqual([runs.map(([, attempt]) => attempt), (await job.inspect())?.retry], [[1, 2], undefined]);
});

simulate("a singleton is an instance throughout its restarts, and none once it is closed or dead", async (world) => {
  const [client, worker] = [await world.connect(), await world.start()];
  const job = new JobHandle(client, "poll");
  const body = (): Promise<never> => sleep(200).then(() => assert.fail());
  const start = (owner: Client) =>
    startSingleton(owner, "poll", body, { restartDelay: 300 }).on("failure", () => undefined);
  const singleton = start(client);
  await waitFor("the task", () => singleton.state === "running");
  const seen = new Set<string>();
  for (let sample = 0; sample < 500; sample++) {
    const { instances, leader } = (await job.inspect())!;
    seen.add(`${instances.map(({ isRestarting }) => isRestarting)} ${leader !== undefined}`);
    await sleep(3);
  }
  assert.deepEqual([...seen].sort(), ["false true", "true false"]);
  await assert.rejects(job.delete(), { message: /still runs it/ });
  await singleton.close();
  assert.deepEqual((await job.inspect())?.instances, []);

  start(worker.client);
  await waitFor("a restart", async () => (await job.inspect())?.instances[0]?.isRestarting === true);
  await worker.stall(60_000);
  assert.deepEqual((await job.inspect())?.instances, []);
  await waitFor("its return", async () => (await job.inspect())?.instances.length === 1);
  await worker.client.close();
});

simulate("a request does not merge with one that has other slots left to run", async (world) => {
  const job = new JobHandle(await world.connect(), "report");
  const runs: Runs = [];
  const range = { from: day(1), to: day(2) };
  const refusal = { code: "FAILED_PRECONDITION", message: /for this range has started, or is for an earlier pattern/ };
  const first = await deploy(await world.connect(), "0 3,15 * * *", runs, () => sleep(5000));
  await job.requestRun(range);
  await waitFor("the first run", () => runs.length === 1);
  for (const call of [() => job.requestRun(range), () => job.run(range)]) await assert.rejects(call, refusal);
  await waitFor("the last run", () => runs.length === 3, 20_000);
  await job.requestRun({ at: day(9) });
  assert.deepEqual([await job.requestRun(range), await job.requestRun(range)], [true, false]);
  await first.close();
  await using _second = await deploy(await world.connect(), "0 3,16 * * *", runs, () => sleep(5000));
  await waitFor("the run before the range", () => runs.length === 4);
  await assert.rejects(job.requestRun(range), refusal);
});

simulate("requests that one import has written are withdrawn and awaited one by one", async (world) => {
  const client = await world.connect();
  const job = new JobHandle(client, "report");
  const runs: Runs = [];
  await using _job = await deploy(await world.connect(), daily, runs, () => sleep(5000));
  for (const number of [1, 2, 3, 4, 5]) await job.requestRun({ at: day(number) });
  await waitFor("the first run", () => runs.length === 1);
  const slots = { prefix: "report//job/control/slots/" };
  const { items } = await client.kv.list(slots);
  await client.kv.delete(slots);
  await client
    .txn()
    .then(...items.map(({ key, value }) => op.put(key, value)))
    .commit();
  const ids = (await job.inspect())!.requests.map(({ id }) => id);
  assert.deepEqual([await job.withdraw(ids[1]!), await job.withdraw(ids[1]!)], [true, false]);
  const results = await job.run({ at: day(4) });
  assert.deepEqual(
    results.map(({ scheduledAt }) => scheduledAt),
    [day(4)],
  );
  await job.run();
  assert.deepEqual(daysOf(runs).slice(0, -1), [1, 2, 4, 5]);
});

testEachStore("the schedule's own slots go on although each requested run ends its leader's term", async (store) => {
  await using client = new Client({ endpoints: [store.endpoint] });
  const runs: Runs = [];
  const isPast = (slotMs: number): boolean => slotMs < day(2).getTime();
  const body = (slot: Date): Promise<void> => sleep(isPast(slot.getTime()) ? 1200 : 0);
  await using _job = await deploy(client, "* * * * * *", runs, body, { runTimeout: 1100 });
  await new JobHandle(client, "report").run({ from: day(1), to: new Date(day(1).getTime() + 3000) });
  const order = runs.map(([slotMs]) => (isPast(slotMs) ? "past" : "own")).join();
  assert.doesNotMatch(order, /past,past/);
});
