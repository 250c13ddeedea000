// Passes bad values to every argument and option of the lock recipes. The call that receives one must reject it with
// `INVALID_ARGUMENT`, before it has any effect.
import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import * as api from "../../../recipes/everything.ts";
import { eachTarget } from "../support.ts";

type Values = readonly unknown[];
/** A valid value, and the invalid ones. */
type Parameter = readonly [unknown, Values];
type Signature = readonly [(...args: never[]) => unknown, ...Parameter[]];

const noop = (): void => undefined;
const junk = [null, Number.NaN, -1, 1n, Symbol("junk"), [], Promise.resolve(), new AbortController()];
const strings = [...junk, true, {}, noop];
const durations = [...strings, "", "5", "-1s", "soon"];
const counts = [...strings, 0, 1.5, "2", 2 ** 31, Infinity];
const objects = (fields: Record<string, Values>, valid = {}): Values => [
  ...junk,
  "5s",
  noop,
  { ...valid, unknown: 1 },
  ...Object.entries(fields).flatMap(([field, values]) => values.map((value) => ({ ...valid, [field]: value }))),
];
const options = (fields: Record<string, Values>): Parameter => [{}, objects(fields)];

const callFields = { timeout: durations, signal: [...strings, "signal"] };
const sessionFields = {
  ttl: [...durations, 15, "0s", "1s", "999999999d"],
  margin: [...durations, "1h"],
  revokeOnDisconnect: objects({ grace: [...durations, 0, "1h"] }),
};
const lockFields = { session: objects(sessionFields), label: strings };
const singletonFields = { ...lockFields, restartDelay: durations };
const runTimeout = [...durations, 0];
const scheduleFields = {
  ...singletonFields,
  runTimeout,
  gracePeriod: durations,
  timeZone: [...strings, "", "Mars/Olympus"],
  missed: [...strings, "some"],
  retry: objects({ maxAttempts: [0, 1.5, "2"], backoff: durations }),
  retryInterrupted: [...junk, "false"],
};
const shardsFields = {
  shards: [...counts.filter((bad) => !Array.isArray(bad)), 10_001, [""], [1], ["\ud800"], ["x".repeat(257)]],
  session: lockFields.session,
  address: [...strings, "", "http://host", ":80"],
  rebalanceDelay: durations,
  restartDelay: durations,
  startsPerSecond: [...strings, 0, 1.5, "2"],
  fetch: objects({ attemptTimeout: [0, "soon"], retry: [{ budget: 1 }], strategy: ["weighted"] }),
};
const call = options(callFields);
const name: Parameter = ["name", [...strings, undefined, "", "\ud800"]];
const value: Parameter = ["value", [...strings, undefined, "\ud800"]];
const body: Parameter = [noop, [...junk, undefined, {}, "body"]];

const construct =
  (type: new (...args: never[]) => unknown) =>
  (...args: never[]) =>
    new type(...args);

/** Returns the calls that were not rejected as invalid. */
async function sweep(signatures: Record<string, Signature>): Promise<string[]> {
  const faults: string[] = [];
  for (const [subject, [run, ...parameters]] of Object.entries(signatures)) {
    for (const [position, [, values]] of parameters.entries()) {
      for (const bad of values) {
        const args = parameters.map(([valid], index) => (index === position ? bad : valid));
        const label = `${subject}, argument ${position}: ${inspect(bad, { breakLength: Infinity })}`;
        try {
          const result = (await run(...(args as never[]))) as Partial<AsyncDisposable> | undefined;
          faults.push(`${label} is accepted`);
          await result?.[Symbol.asyncDispose]?.();
        } catch (error) {
          if (!(error instanceof api.InvalidArgumentError)) faults.push(`${label} causes ${error}`);
        }
      }
    }
  }
  return faults;
}

eachTarget((world) => {
  test("invalid arguments are rejected before the first request", async () => {
    // Every request of a closed client fails with `CLOSED`.
    const closed = await world.connect({ electionTimeout: "1s" });
    await closed.close();
    const client: Parameter = [closed, [...strings, undefined]];
    const mutex = new api.Mutex(closed, "mutex");
    const both = new api.ReadWriteLock(closed, "both");
    const semaphore = new api.Semaphore(closed, "semaphore", { permits: 2 });
    const election = new api.Election(closed, "election");
    const limits = objects(
      { ...lockFields, permits: counts.filter((bad) => bad !== noop), previousPermits: counts },
      { permits: 1 },
    );
    const sets = [...strings, undefined, mutex, [both], [mutex, mutex], ...strings.map((bad) => [mutex, bad])];
    const pattern: Parameter = [
      "* * * * *",
      [...name[1], "* *", "0 0 0 1 1 * 2020", "2020-01-01T00:00:00", new Date()],
    ];
    const connect = (session: never) => api.connect({ endpoints: world.server.endpoint, lazy: true, session });
    const signatures: Record<string, Signature> = {
      connect: [connect, options(sessionFields)],
      Mutex: [construct(api.Mutex), client, name, options(lockFields)],
      ReadWriteLock: [construct(api.ReadWriteLock), client, name, options(lockFields)],
      Semaphore: [construct(api.Semaphore), client, name, [{ permits: 1 }, [...limits, undefined, {}]]],
      Election: [construct(api.Election), client, name, options({ session: lockFields.session })],
      campaign: [election.campaign.bind(election), value, call],
      lead: [election.lead.bind(election), value, body, call],
      observe: [election.observe.bind(election), options({ signal: callFields.signal })],
      acquireLocks: [api.acquireLocks, [[mutex], sets], call],
      runWithLocks: [api.runWithLocks, [[mutex], sets], body, call],
      openSession: [api.openSession, client, options({ ...sessionFields, ...callFields })],
      defaultSession: [api.defaultSession, client, call],
      runOnce: [api.runOnce, client, name, body, options({ ...lockFields, ...callFields, runTimeout })],
      startSingleton: [api.startSingleton, client, name, body, options(singletonFields)],
      startShards: [
        api.startShards,
        client,
        name,
        [{ shards: 1 }, [...objects(shardsFields, { shards: 1 }), undefined, {}]],
        body,
      ],
      watchShards: [api.watchShards, client, name, options({ fetch: shardsFields.fetch, ...callFields })],
      startSchedule: [api.startSchedule, client, name, pattern, body, options(scheduleFields)],
    };
    for (const [kind, lock] of Object.entries({ mutex, semaphore, read: both.read, write: both.write })) {
      signatures[`${kind}.acquire`] = [lock.acquire.bind(lock), call];
      signatures[`${kind}.tryAcquire`] = [lock.tryAcquire.bind(lock), call];
      signatures[`${kind}.runExclusive`] = [lock.runExclusive.bind(lock), body, call];
    }
    for (const recipe of [mutex, both, semaphore, election]) {
      signatures[`${recipe.name}.inspect`] = [recipe.inspect.bind(recipe), call];
    }
    assert.deepEqual(await sweep(signatures), []);
  });

  test("a call with invalid arguments ends nothing", async () => {
    await using client = await world.connect({ namespace: world.prefix() });
    const session = await api.openSession(client);
    const lock = await new api.Mutex(client, "lock").acquire();
    const set = await api.acquireLocks([new api.Mutex(client, "set")]);
    const leadership = await new api.Election(client, "election").campaign("");
    await using schedule = api.startSchedule(client, "schedule", "0 0 1 1 *", noop);
    await using singleton = api.startSingleton(client, "singleton", noop);
    const txn: Parameter = [client.txn(), [...strings, undefined, api.op.put("key", "")]];
    const faults = await sweep({
      commit: [lock.commit.bind(lock), txn, call],
      "set.commit": [set.commit.bind(set), txn, call],
      proclaim: [leadership.proclaim.bind(leadership), value, call],
      lastRun: [schedule.lastRun.bind(schedule), call],
      release: [lock.release.bind(lock), call],
      "set.release": [set.release.bind(set), call],
      resign: [leadership.resign.bind(leadership), call],
      "session.close": [session.close.bind(session), call],
      "schedule.close": [schedule.close.bind(schedule), call],
      "singleton.close": [singleton.close.bind(singleton), call],
    });
    await api.runOnce(client, "once", async ({ done }) => faults.push(...(await sweep({ done: [done, txn] }))));
    assert.deepEqual(faults, []);
    for (const { signal } of [session, lock, set, leadership]) assert.equal(signal.aborted, false);
    for (const { state } of [schedule, singleton]) assert.notEqual(state, "closed");
  });
});

test("a schedule is rejected exactly if no day of the calendar matches it", async () => {
  const client = await api.connect({ endpoints: "127.0.0.1:1", lazy: true });
  await client.close();
  // Dates and weekdays repeat after 28 years.
  const calendar = Array.from({ length: 28 * 366 }, (_, index) => new Date(Date.UTC(2030, 0, 1 + index)));
  const isMonday = (date: Date, nth: number) => date.getUTCDay() === 1 && Math.ceil(date.getUTCDate() / 7) === nth;
  // A weekday is an alternative to the day of the month, unless it has a plus sign.
  const weekdays: Record<string, (date: Date, isDay: boolean) => boolean> = {
    "*": (_, isDay) => isDay,
    "1": (date, isDay) => isDay || date.getUTCDay() === 1,
    "+1": (date, isDay) => isDay && date.getUTCDay() === 1,
    "+1#5": (date, isDay) => isDay && isMonday(date, 5),
  };
  const wrong: string[] = [];
  for (const months of [...Array.from({ length: 12 }, (_, index) => [index + 1]), [2, 3], [2, 4, 6, 9, 11]]) {
    const dates = calendar.filter((date) => months.includes(date.getUTCMonth() + 1));
    for (const days of [[28], [29], [30], [31], [30, 31]]) {
      for (const [weekday, matches] of Object.entries(weekdays)) {
        const pattern = `0 0 ${days} ${months} ${weekday}`;
        const start = (given: string) => api.startSchedule(client, "schedule", given, noop);
        const isAccepted = (await sweep({ start: [start, ["", [pattern]]] })).length > 0;
        if (isAccepted !== dates.some((date) => matches(date, days.includes(date.getUTCDate())))) wrong.push(pattern);
      }
    }
  }
  assert.deepEqual(wrong, []);
});

test("connect rejects options in a second argument", async () => {
  const connecting = Reflect.apply(api.connect, undefined, ["http://127.0.0.1:1", { namespace: "a/" }]);
  await assert.rejects(connecting, { code: "INVALID_ARGUMENT" });
});
