// Short uses of each recipe. The number of cases grows with the square of the subject's requests, so each has few.

import { createDeferred } from "../../../../lib/async/abort.ts";
import {
  acquireLocks,
  Election,
  type HeldLock,
  type HeldLocks,
  type Leadership,
  type Lockable,
  Mutex,
  ReadWriteLock,
  runOnce,
  runWithLocks,
  Semaphore,
} from "../../../../recipes/index.ts";
import { type Client, op } from "../../../../sdk/index.ts";
import type { Actor } from "./actor.ts";
import { Call, type Context, lockPrefix } from "./call.ts";
import { shardScenarios } from "./shards.ts";

export type Scenario = (context: Context) => Promise<unknown>;

/** A kind of lock, and its holder's share. */
type Kind = readonly [create: (client: Client, name: string) => Lockable, share: number];
type Work = (lock: HeldLock, call: Call) => unknown;

export const lockName = `${lockPrefix}x`;
export const kinds = {
  mutex: [(client, name) => new Mutex(client, name), 1],
  read: [(client, name) => new ReadWriteLock(client, name).read, 1 / 8],
  write: [(client, name) => new ReadWriteLock(client, name).write, 1],
  permit: [(client, name) => new Semaphore(client, name, { permits: 2 }), 1 / 2],
} satisfies Record<string, Kind>;
const { mutex, read, write, permit } = kinds;

/** A call with this timeout gives up before it would repeat a lost request. The other calls outlast that. */
const shortTimeout = { timeoutMs: 1000 };
const commit: Work = (lock, call) => call.commit(lock);
const commitUnawaited: Work = (lock, call) => void call.commit(lock);

const acquire = (context: Context, [create, share]: Kind, work?: Work): Promise<void> =>
  new Call(context, context.subject, { ...shortTimeout, share }).use(
    (options) => create(context.subject.client, lockName).acquire(options),
    work,
  );

const tryAcquire = (context: Context, [create, share]: Kind): Promise<void> =>
  new Call(context, context.subject, { share }).use((options) =>
    create(context.subject.client, lockName).tryAcquire(options),
  );

const run = (context: Context, actor: Actor, [create, share]: Kind, work?: Work): Promise<void> =>
  new Call(context, actor, { share }).run(
    (body, options) => create(actor.client, lockName).runExclusive(body, options),
    work,
  );

/** The subject works while the rival waits behind it. */
async function runAheadOfRival(context: Context, own: Kind, other: Kind, work?: Work): Promise<void> {
  let rival: Promise<void> | undefined;
  await run(context, context.subject, own, async (lock, call) => {
    rival = run(context, context.rival, other);
    await context.stage.sleep(3);
    await work?.(lock, call);
  });
  await rival;
}

/** Starts `calls` once the rival holds the lock, which it keeps for `holdMs`, or until they have ended. */
async function behindRival(context: Context, kind: Kind, holdMs: number, calls: () => Promise<unknown>): Promise<void> {
  const held = createDeferred<void>();
  const ended = held.promise.then(calls);
  await run(context, context.rival, kind, () => {
    held.resolve();
    return Promise.race([ended, context.stage.sleep(holdMs)]);
  });
  await ended;
}

/**
 * The subject waits long enough to need a watch. The rival has held the lock before, and asks for it again at once. Its
 * key is therefore deleted both before the wait and during it, and then exists again behind that of the subject.
 */
async function betweenRivals(context: Context, own: Kind, other: Kind): Promise<void> {
  let subject: Promise<void> | undefined;
  await run(context, context.rival, other);
  await run(context, context.rival, other, () => {
    subject = run(context, context.subject, own);
    return context.stage.sleep(500);
  });
  await run(context, context.rival, other);
  await subject;
}

/** Observers must see the value that the leader reports. */
function checkValue({ stage }: Context, { key, value, signal }: Leadership): void {
  const stored = stage.truth.keyAt(key, stage.truth.revision)?.value;
  const isTrue = signal.aborted || stored === undefined || stored === value;
  stage.check(isTrue, "rule 3: a leader's value is not the stored one", `${value} is stored as ${stored}`);
}

async function proclaim(context: Context, leadership: Leadership, call: Call): Promise<void> {
  if (await call.write((value) => leadership.proclaim(value, { timeout: 1000 }))) checkValue(context, leadership);
}

async function once(context: Context, actor: Actor, onStart?: () => void): Promise<void> {
  const { stage } = context;
  const { client } = actor;
  const completions = (): number => stage.truth.keyAt("data", stage.truth.revision)?.version ?? 0;
  const call = new Call(context, actor);
  let finish: (value: string) => Promise<void>;
  await call.run<HeldLock>(
    async (body, options) => {
      const task: Parameters<typeof runOnce>[2] = ({ lock, done }) => {
        stage.check(completions() === 0, "rule 3: a completed task starts again", call.label);
        finish = (value) => done(client.txn().then(op.put("data", value)));
        return body(lock);
      };
      const hasRun = await runOnce(client, lockName, task, { ...options, session: client.sessionOptions });
      stage.check(completions() === 1, "rule 3: runOnce resolves without exactly one completion", call.label);
      return hasRun;
    },
    async () => {
      onStart?.();
      let finishing: Promise<void> | undefined;
      await call.write((value) => (finishing = finish(value)));
      // A task that hid this error would count as completed.
      await finishing;
    },
  );
}

export const scenarios = {
  async mutex(context) {
    await acquire(context, mutex);
    await runAheadOfRival(context, mutex, mutex, commit);
  },
  async "mutex-try"(context) {
    await tryAcquire(context, mutex);
    await behindRival(context, mutex, 10, () => tryAcquire(context, mutex));
  },
  /** The wait is long enough to need a watch. */
  "mutex-wait": (context) => behindRival(context, mutex, 700, () => acquire(context, mutex)),
  "mutex-rejoin": (context) => betweenRivals(context, mutex, mutex),
  /** The hold is long enough for the holder to watch its key. */
  "mutex-long": (context) => runAheadOfRival(context, mutex, mutex, () => context.stage.sleep(200)),
  "mutex-callers": (context) =>
    Promise.all([
      acquire(context, mutex),
      run(context, context.subject, mutex, commit),
      runAheadOfRival(context, mutex, mutex),
    ]),
  "mutex-unawaited": (context) =>
    Promise.all([undefined, commitUnawaited, undefined].map((work) => run(context, context.subject, mutex, work))),
  async "read-write"(context) {
    await acquire(context, read);
    await runAheadOfRival(context, write, read);
  },
  "read-rejoin": (context) => betweenRivals(context, read, write),
  writers: (context) => Promise.all([acquire(context, write), run(context, context.subject, write)]),
  semaphore: (context) =>
    behindRival(context, permit, 60_000, async () => {
      await runAheadOfRival(context, permit, permit, commit);
    }),
  "semaphore-rejoin": (context) => behindRival(context, permit, 60_000, () => betweenRivals(context, permit, permit)),
  "semaphore-try": (context) => tryAcquire(context, permit),
  async election(context) {
    const election = new Election(context.subject.client, lockName);
    await new Call(context, context.subject, shortTimeout).use((options) => election.campaign("first", options));
    await new Call(context, context.subject).run<Leadership>(
      (body, options) => election.lead("second", body, options),
      (leadership) => checkValue(context, leadership),
    );
  },
  proclaim: (context) =>
    new Call(context, context.subject).run<Leadership>(
      (body, options) => new Election(context.subject.client, lockName).lead("first", body, options),
      async (leadership, call) => {
        await proclaim(context, leadership, call);
        await proclaim(context, leadership, call);
      },
    ),
  "lock-set"(context) {
    const locks = [`${lockPrefix}w`, lockName].map((name) => new Mutex(context.subject.client, name));
    return new Call(context, context.subject, shortTimeout).use(
      (options) => acquireLocks(locks, options),
      (all, call) => call.commit(all),
    );
  },
  "lock-set-callback"(context) {
    const locks = [`${lockPrefix}w`, lockName].map((name) => new Mutex(context.subject.client, name));
    return new Call(context, context.subject).run<HeldLocks>((body, options) => runWithLocks(locks, body, options));
  },
  "read-try": (context) => tryAcquire(context, read),
  async once(context) {
    let rival: Promise<void> | undefined;
    await once(context, context.subject, () => void (rival = once(context, context.rival)));
    await (rival ?? once(context, context.rival));
  },
  ...shardScenarios,
} satisfies Record<string, Scenario>;

export type ScenarioName = keyof typeof scenarios;
export const scenarioNames = Object.keys(scenarios) as ScenarioName[];
