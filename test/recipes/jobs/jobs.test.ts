// Tests of singleton, once and schedule.

import assert from "node:assert/strict";
import { once as nextEvent } from "node:events";
import { test } from "node:test";
import {
  OwnershipLostError,
  openSession,
  runOnce,
  type ScheduleContext,
  type ScheduleOptions,
  type SingletonContext,
  startSchedule,
  startSingleton,
} from "../../../recipes/index.ts";
import { parseCron } from "../../../recipes/jobs/slot-cursor.ts";
import { type Client, compare, op, QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, untilAborted } from "../support.ts";

eachTarget((world) => {
  test("a singleton closes without a failure if its client closes during the campaign", async (t) => {
    const client = await world.connect();
    const txn = client.txn.bind(client);
    t.mock.method(client, "txn", () => {
      void client.close();
      return txn();
    });
    const failures: unknown[] = [];
    const job = startSingleton(client, `${world.prefix()}cleanup`, untilAborted);
    job.on("failure", (error) => failures.push(error));
    await waitFor("the singleton is closed", () => job.state === "closed");
    assert.deepEqual(failures, []);
  });

  test("once: one caller runs the task while the others wait", async () => {
    const clients = [await world.connect(), await world.connect(), await world.connect()];
    const name = `${world.prefix()}migration`;
    let times = 0;
    const work = async (): Promise<void> => {
      await sleep(20);
      times += 1;
    };
    const results = await Promise.all(
      clients.map(async (client) => {
        const wasHere = await runOnce(client, name, work);
        assert.equal(times, 1);
        return wasHere;
      }),
    );
    assert.equal(results.filter((wasHere) => wasHere).length, 1);
    assert.equal(await runOnce(clients[0]!, name, work), false);
    assert.equal(times, 1);
  });

  test("once: a failed task is retried, and done() commits atomically with the marker", async (t) => {
    await using faulty = await connectWithFaults(world);
    const { client } = faulty;
    const prefix = world.prefix();
    const name = `${prefix}migration`;
    await assert.rejects(
      runOnce(client, name, () => Promise.reject(new Error("no disk"))),
      /no disk/,
    );
    const counter = `${prefix}written`;
    await client.kv.put(counter, "0");
    const wasHere = await runOnce(client, name, async ({ done }) => {
      // Drop the response: the transaction must not be applied twice.
      faulty.faults.holdResponse("KV/Txn").drop();
      await done(client.txn().then(op.put(counter, "1")));
    });
    assert.equal(wasHere, true);
    assert.equal((await client.kv.get(counter))?.version, 2n);
    // Hide the deletion from the lock's watch, so that only the server can reject the transaction.
    const watch = client.watch.bind(client);
    t.mock.method(client, "watch", (_: unknown, options: never) => watch(`${prefix}unrelated`, options));
    const lost = runOnce(client, `${name}2`, async ({ lock, done }) => {
      await client.kv.delete(lock.key);
      await done(client.txn().then(op.put(counter, "2")));
    });
    assert((await rejection(lost)) instanceof OwnershipLostError);
    assert.equal((await client.kv.get(counter))?.value, "1");
    assert.equal(await client.kv.get(`${name}2`), undefined);
  });

  test("once: a waiting caller can time out", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}migration`;
    let end!: () => void;
    const ended = new Promise<void>((resolve) => {
      end = resolve;
    });
    const working = runOnce(client, name, () => ended);
    await waitFor("it has begun", async () => (await client.kv.keys({ prefix: `${name}/` })).length > 0);
    const error = await rejection(runOnce(client, name, () => undefined, { timeout: 50 }));
    assert(error instanceof TimeoutError);
    end();
    assert.equal(await working, true);
  });

  test("slots from before a change of pattern or time zone are not run", async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const slot = new Date(Date.now() - 2 * 86_400_000);
    slot.setUTCMinutes(0, 0, 0);
    const run = { slot, outcome: "done", startedAt: slot, by: "old 1" };
    // A daily slot that is hours away from the present and from the last run.
    const pattern = `30 ${(slot.getUTCHours() + 12) % 24} * * *`;
    const records = {
      pattern: { ...run, pattern: `0 ${slot.getUTCHours()} * * * UTC`, since: slot },
      "time-zone": { ...run, pattern: `${pattern} Asia/Tokyo`, since: slot },
    };
    for (const [name, record] of Object.entries(records)) {
      await client.kv.put(prefix + name, JSON.stringify(record));
      let runs = 0;
      await using job = startSchedule(client, prefix + name, pattern, () => runs++, { missed: "all" });
      await waitFor("the leader's first write", async () => (await client.kv.get(prefix + name))!.version > 1n);
      await job.close();
      assert.equal(runs, 0, name);
      assert.deepEqual((await job.lastRun())?.scheduledAt, slot, name);
    }
  });

  test("a first slot that passes while no instance is running counts as missed", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}job`;
    const slot = new Date((Math.floor(Date.now() / 1000) + 3600) * 1000);
    const pattern = `${slot.getUTCSeconds()} ${slot.getUTCMinutes()} ${slot.getUTCHours()} * * *`;
    await using first = startSchedule(client, name, pattern, () => assert.fail("no slot is due"));
    await waitFor("the record", async () => (await client.kv.get(name)) !== undefined);
    await first.close();
    assert.equal(await first.lastRun(), undefined);
    // Move the first deploy one day into the past.
    const record = JSON.parse((await client.kv.get(name))!.value);
    await client.kv.put(name, JSON.stringify({ ...record, since: new Date(Date.parse(record.since) - 86_400_000) }));
    await using second = startSchedule(client, name, pattern, () => undefined);
    const [run] = await nextEvent(second, "run");
    assert.equal(run.scheduledAt.getTime(), slot.getTime() - 86_400_000);
  });

  test("close() lets a run finish within the grace period and starts no further slot", async () => {
    const client = await world.connect();
    const signals: AbortSignal[] = [];
    let finish!: () => void;
    const body = ({ signal }: SingletonContext): Promise<void> => {
      signals.push(signal);
      return new Promise((resolve) => (finish = resolve));
    };
    const job = startSchedule(client, `${world.prefix()}job`, "* * * * * *", body, {
      gracePeriod: "5m",
      missed: "all",
    });
    await waitFor("a run", () => signals.length > 0);
    await assert.rejects(job.close({ timeout: 1100 }), /timed out after 1100 ms waiting for job .* to stop/);
    assert.equal(signals[0]!.aborted, false);
    finish();
    await job.close();
    assert.equal(signals.length, 1);
    assert.equal((await job.lastRun())?.state, "done");
  });

  for (const reaction of ["throws", "returns"]) {
    test(`a run that ${reaction} at the end of the grace period is retried by the next instance`, async () => {
      const client = await world.connect();
      const name = `${world.prefix()}job`;
      const options = { gracePeriod: 10, retryInterrupted: true, missed: "none" } as const;
      const slots: Date[] = [];
      const body = async (context: ScheduleContext): Promise<void> => {
        slots.push(context.scheduledAt);
        await untilAborted(context);
        if (reaction === "throws") context.signal.throwIfAborted();
      };
      const first = startSchedule(client, name, "* * * * * *", body, options);
      const failures: unknown[] = [];
      first.on("failure", (error) => failures.push(error));
      await waitFor("a run", () => slots.length > 0);
      await first.close();
      assert.equal((await first.lastRun())?.state, "interrupted");
      assert.deepEqual(failures, []);
      await using second = startSchedule(client, name, "* * * * * *", () => undefined, options);
      const [run] = await nextEvent(second, "run");
      assert.deepEqual([run.scheduledAt, run.state], [slots[0], "done"]);
    });
  }

  test("a slot is abandoned after its third crash", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}job`;
    const slot = new Date(Date.now() - 1000);
    await client.kv.put(name, JSON.stringify({ slot, outcome: "running", startedAt: slot, by: "old 1" }));
    let runs = 0;
    const body = async ({ leadership, signal }: ScheduleContext): Promise<void> => {
      runs += 1;
      await client.kv.delete(leadership.key);
      if (!signal.aborted) await untilAborted({ signal });
    };
    await using job = startSchedule(client, name, "0 0 29 2 *", body, { retryInterrupted: true, restartDelay: 1 });
    const [error] = await nextEvent(job, "failure");
    assert.match(String(error), /crashed or lost leadership 3 times/);
    assert.equal(runs, 2);
    assert.equal((await job.lastRun())?.state, "failed");
  });

  test("a failed run is reported and recorded, and an invalid pattern is rejected", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}tick`;
    let runs = 0;
    const body = (): void => {
      runs += 1;
      if (runs === 1) throw new Error("no paper");
    };
    const job = startSchedule(client, name, "* * * * * *", body);
    const failures: unknown[] = [];
    job.on("failure", (error) => failures.push(error));
    await waitFor("it has failed", () => failures.length === 1);
    await waitFor("it has run again", () => runs > 1);
    await job.close();
    assert.throws(
      () => startSchedule(client, name, "61 * * * *", body),
      (error) => {
        assert(error instanceof QuorateError);
        return /invalid cron pattern.* got "61 \* \* \* \*" in UTC/.test(error.message);
      },
    );
    assert.throws(() => startSchedule(client, name, "0 3 * * *", body, { timeZone: "Mars/Base" }), QuorateError);
  });

  test("once: done() rejects writes in else()", async () => {
    const client = await world.connect();
    const key = `${world.prefix()}data`;
    const txn = client.txn().if(compare(key).exists()).else(op.put(key, "else"));
    const running = runOnce(client, `${world.prefix()}migration`, ({ done }) => done(txn));
    await assert.rejects(running, /does not accept writes in else/);
    assert.equal(await client.kv.get(key), undefined);
  });

  test("once: a second done() is rejected", async () => {
    const client = await world.connect();
    const name = `${world.prefix()}migration`;
    const put = (value: string) => client.txn().then(op.put(`${name}-data`, value));
    await runOnce(client, name, async ({ done }) => {
      await done(put("1"));
      const error = await rejection(done(put("2")));
      assert(error instanceof QuorateError && error.code === "FAILED_PRECONDITION", String(error));
    });
    assert.equal((await client.kv.get(`${name}-data`))?.value, "1");
  });
});

simulate("a singleton runs on one instance at a time and fails over on close, error or session loss", async (world) => {
  const name = "cleanup";
  const clients = [await world.connect(), await world.connect(), await world.connect()];
  const running: string[] = [];
  let most = 0;
  const failing = new Set<string>();
  const start = async (client: Client, id: string) => {
    const session = await openSession(client, { ttl: "60s" });
    const body = async (context: SingletonContext): Promise<void> => {
      running.push(id);
      most = Math.max(most, running.length);
      try {
        if (failing.delete(id)) throw new Error("bad luck");
        await untilAborted(context);
      } finally {
        running.splice(running.indexOf(id), 1);
      }
    };
    return { id, session, job: startSingleton(client, name, body, { session, restartDelay: 50 }) };
  };
  const jobs = await Promise.all(clients.map((client, index) => start(client, `instance ${index}`)));
  await waitFor("all campaign", async () => (await clients[0]!.kv.count({ prefix: `${name}/` })) === jobs.length);
  const current = async () => {
    await waitFor("one of them runs", () => running.length > 0);
    assert.equal(running.length, 1);
    return jobs.find(({ id }) => id === running[0])!;
  };
  const first = await current();
  assert.equal(first.job.state, "running");
  await first.job.close();
  assert.equal(first.job.state, "closed");
  const second = await current();
  assert.notEqual(second, first);
  assert.equal(most, 1);
  // Revoke its session externally. It notices later, and another instance takes over.
  const waiting = jobs.find((job) => job !== first && job !== second)!;
  failing.add(waiting.id);
  const failures: unknown[] = [];
  waiting.job.on("failure", (error) => failures.push(error));
  await clients[0]!.lease.revoke(second.session.id);
  await waitFor("the next one has failed", () => failures.length === 1);
  assert.match(String(failures[0]), /bad luck/);
  await waitFor("the one that lost its session has stopped", () => !running.includes(second.id));
  // Its fixed session is lost, so only the failed instance remains, and it restarts.
  assert.equal(await current(), waiting);
  await Promise.all(jobs.map(({ job }) => job.close()));
  assert.deepEqual(running, []);
});

// Slots are timestamps, and a started one is not started again. A clock that is an hour ahead therefore suspends the
// schedule for that hour, which the next leader reports.
simulate("a schedule runs each slot once in the cluster", async (world) => {
  const name = "tick";
  const slots: number[] = [];
  const clients = [await world.connect(), await world.connect(), await world.connect()];
  const jobs = clients.map((client) => {
    const body = ({ scheduledAt: slot }: { readonly scheduledAt: Date }): unknown => slots.push(slot.getTime());
    return startSchedule(client, name, "* * * * * *", body, {
      restartDelay: 10,
      missed: "all",
      session: { ttl: "60s" },
    });
  });
  for (let handOvers = 0; handOvers < 2; handOvers++) {
    const { length } = slots;
    await waitFor("it has run twice more", () => slots.length >= length + 2);
    const leader = jobs.find(({ state }) => state === "running");
    await leader?.close();
  }
  await waitFor("the last one runs it", () => jobs.filter(({ state }) => state === "running").length === 1);
  await Promise.all(jobs.map((job) => job.close()));
  // Every second exactly once.
  const expected = slots.map((_, index) => slots[0]! + index * 1000);
  assert.deepEqual(slots, expected);
  const last = await jobs[0]!.lastRun();
  assert.deepEqual([last?.state, last?.scheduledAt.getTime()], ["done", slots.at(-1)]);
});

simulate("missed slots are handled according to the missed option", async (world) => {
  const client = await world.connect();
  const prefix = "test/";
  const dayMs = 86_400_000;
  const today = Math.floor(client.clock.wallMs() / dayMs) * dayMs;
  const record = (outcome: string): string => {
    const slot = new Date(today - 3 * dayMs);
    return JSON.stringify({ slot, outcome, startedAt: slot, by: "old 1", pattern: "0 0 * * * UTC", since: slot });
  };
  const runsOf = async (name: string, outcome: string, options: ScheduleOptions): Promise<readonly number[]> => {
    await client.kv.put(prefix + name, record(outcome));
    const runs: number[] = [];
    await using job = startSchedule(
      client,
      prefix + name,
      "0 0 * * *",
      ({ scheduledAt: slot }) => runs.push(slot.getTime()),
      options,
    );
    await waitFor("it is ready", () => job.state === "running");
    const expected = { all: 3, latest: 1, none: 0 }[options.missed ?? "latest"] + (options.retryInterrupted ? 1 : 0);
    await waitFor("it has run", () => runs.length >= expected);
    await sleep(50);
    return runs.map((slot) => (slot - today) / dayMs);
  };
  assert.deepEqual(await runsOf("a", "done", { missed: "all" }), [-2, -1, 0]);
  assert.deepEqual(await runsOf("b", "done", {}), [0]);
  assert.deepEqual(await runsOf("c", "done", { missed: "none" }), []);
  assert.deepEqual(await runsOf("d", "running", { missed: "none" }), []);
  assert.deepEqual(await runsOf("e", "running", { missed: "none", retryInterrupted: true }), [-3]);
});

for (const missed of ["latest", "none"] as const) {
  simulate(
    `the successor of a crashed run records and emits its failure once, with missed: ${missed}`,
    async (world) => {
      const [crashing, client] = [await world.start(), await world.connect()];
      const slots: Date[] = [];
      const hang = ({ scheduledAt }: ScheduleContext) => new Promise(() => slots.push(scheduledAt));
      const pattern = `${new Date(client.clock.wallMs() + 90_000).getUTCMinutes()} * * * *`;
      startSchedule(crashing.client, "job", pattern, hang);
      while (slots.length === 0) await sleep(10_000);
      crashing.process.pause();
      const failures: unknown[] = [];
      for (let successor = 0; successor < 2; successor++) {
        await using job = startSchedule(client, "job", pattern, () => assert.fail("it was repeated"), { missed });
        job.on("failure", (error, scheduledAt) => failures.push([(error as QuorateError).code, scheduledAt]));
        await sleep(30_000);
        assert.deepEqual([(await job.lastRun())?.state, failures], ["failed", [["RUN_INTERRUPTED", slots[0]]]]);
      }
    },
  );
}

test("a pattern that lists its times runs each of them once on the days when the clocks change", () => {
  const changes = [
    ["Europe/Berlin", "2027-03-28", "2027-10-31"],
    ["America/New_York", "2027-03-14", "2027-11-07"],
    ["Australia/Sydney", "2027-04-04", "2027-10-03"],
  ] as const;
  const runsPerDay = {
    "30 2 * * *": 1,
    "30 2,14 * * *": 2,
    "30 1,13 * * *": 2,
    "15 2-14/6 * * *": 3,
    "30 1,2 * * *": 2,
  };
  for (const [timeZone, ...days] of changes) {
    const dayOf = new Intl.DateTimeFormat("sv", { timeZone }).format;
    for (const day of days) {
      for (const [pattern, count] of Object.entries(runsPerDay)) {
        const before = new Date(Date.parse(day) - 86_400_000);
        const runs = parseCron(pattern, timeZone, before).nextRuns(12, before);
        assert.equal(runs.filter((run) => dayOf(run) === day).length, count, `${pattern} on ${day} in ${timeZone}`);
      }
    }
  }
});

simulate("a delayed write of a schedule's record does not make the next leader repeat a slot", async (world) => {
  const { client, faults } = await world.start();
  const slots: number[] = [];
  const start = () =>
    startSchedule(client, "tick", "* * * * * *", ({ scheduledAt: slot }) => slots.push(slot.getTime()), {
      missed: "all",
    });
  const job = start();
  await nextEvent(job, "run");
  const late = delayWrite(faults);
  for (let run = 0; run < 3; run++) await nextEvent(job, "run");
  await late.release();
  await job.close();
  await nextEvent(start(), "run");
  assert.deepEqual(slots, [...new Set(slots)]);
});

test("a pattern that another scheduler reads differently is refused", () => {
  const parse = (pattern: string) => parseCron(pattern, "UTC", new Date(0));
  for (const pattern of ["30 4 * * ? *", "0 10 ? * MON *", "cron(30 4 * * ? *)", "rate(5 minutes)"])
    assert.throws(() => parse(pattern), /dialect of AWS/, pattern);
  for (const pattern of ["0 30 4 ? * 2", "0 30 4 ? * 2-6 *"])
    assert.throws(() => parse(pattern), /dialect of Quartz/, pattern);
  for (const pattern of ["0 30 4 * * ?", "0 30 4 ? * THU", "0 30 4 ? * THU#1", " 30 4 ? * 4\r\n"])
    assert.equal(parse(pattern).nextRun(new Date(0))?.toISOString(), "1970-01-01T04:30:00.000Z", pattern);
});
