// Mutexes, elections, read-write locks, semaphores and `acquireLocks`. Holders never wait for their signal, so only
// guards and fencing protect the data.

import assert from "node:assert/strict";
import {
  acquireLocks,
  Election,
  type HeldLock,
  Mutex,
  openSession,
  ReadWriteLock,
  Semaphore,
} from "../../../../recipes/index.ts";
import { minEmptyJoins } from "../../../../recipes/ownership/queue-entry.ts";
import { op, type SessionOptions } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, isOutage, type Workload } from "./app.ts";

type Owned = Pick<HeldLock, "name" | "key" | "token" | "signal" | "session" | "ifOwner" | "commit" | "release">;
type Wait = { readonly timeout?: number };

type Contender = Pick<App, "client" | "host" | "pick"> & {
  readonly options: { readonly session: SessionOptions };
  /** The name that all kinds use. Default: each has its own. */
  readonly name: string | undefined;
};

const mutex = ({ client, options }: Contender, name: string) => new Mutex(client, `locks/${name}`, options);
const bothMutexes = (app: Contender) =>
  (app.pick([true, false]) ? ["x", "y"] : ["y", "x"]).map((name) => mutex(app, name));
const readWrite = ({ client, options, name = "rw" }: Contender) => new ReadWriteLock(client, `locks/${name}`, options);
const semaphore = ({ client, options, name = "s" }: Contender) =>
  new Semaphore(client, `locks/${name}`, { ...options, permits: 2 });
const election = ({ client, options, name = "leader" }: Contender) => new Election(client, `locks/${name}`, options);

/** How each kind is acquired, and its holder's share of the lock. The shares of concurrent holders add up to at most 1. */
const kinds: Record<string, readonly [share: number, acquire: (app: Contender, wait: Wait) => Promise<Owned>]> = {
  mutex: [1, (app, wait) => mutex(app, app.name ?? app.pick(["x", "y"])).acquire(wait)],
  election: [1, (app, wait) => election(app).campaign(app.host, wait)],
  read: [1 / 64, (app, wait) => readWrite(app).read.acquire(wait)],
  write: [1, (app, wait) => readWrite(app).write.acquire(wait)],
  semaphore: [1 / 2, (app, wait) => semaphore(app).acquire(wait)],
};

interface Holder {
  readonly name: string;
  readonly key: string;
  readonly token: number;
  /** That of its key when it acquired the lock, or 0 if the key was already gone. Consecutive holders may share a key. */
  readonly createRevision: number;
  readonly share: number;
}

/** From the acquisition to the last time at which the holder found its signal not aborted, in simulation time. */
type Belief = Holder & { readonly fromMs: number; untilMs: number };

/** Why two holders, in the order in which they held the lock, break the order of fencing tokens. */
const isOutOfOrder = (earlier: Holder, later: Holder): boolean =>
  earlier.name === later.name && sumOfShares([earlier, later]) > 1 && later.token < earlier.token;

export const locks: Workload = (cluster) => locksWith(cluster, {});

/**
 * The same with crash detection. A paused process sees a reset too late, so its beliefs do not count after
 * both. Guarded writes always count. The TTL outlasts every fault, so that an early revoke stands out.
 */
export const disconnects: Workload = (cluster) => locksWith(cluster, { ttl: "20s", revokeOnDisconnect: true });

/** The same with brief holds and timeouts, so that most waits end, fail or are canceled during a waiting read. */
export const handoffs: Workload = (cluster) => {
  const { run, verify } = locksWith(cluster, {}, { pauseMs: 300, holdMs: 60, timeoutMs: 80, callers: 1 });
  const loseResponses = (app: App) =>
    app.repeat(8000, async () => app.faults.holdResponse(app.pick(["Wait/Txn", "Wait/Turn"])).drop());
  return { run: (app) => Promise.all([run(app), loseResponses(app)]), verify };
};

/** The same with bursts of callers in each session, whose holds are brief enough to pass a lock on inside the process. */
export const crowds: Workload = (cluster) =>
  locksWith(cluster, {}, { pauseMs: 2000, holdMs: 3, timeoutMs: 80, callers: 8 });

/** The same with all kinds under one name, as in a deploy that changes the kind of a lock. */
export const mixedKinds: Workload = (cluster) => locksWith(cluster, {}, { ...defaultPace, holdMs: 100 }, "mixed");

/** The longest pause between acquisitions, the longest hold, the shortest timeout, and the calls that start together. */
const defaultPace = { pauseMs: 800, holdMs: 300, timeoutMs: 300, callers: 1 };

function locksWith(
  cluster: SimCluster,
  session: SessionOptions,
  pace = defaultPace,
  name?: string,
): ReturnType<Workload> {
  const { scheduler, note, truth } = cluster.world;
  const wasReset = (app: App): boolean => app.wasReset || app.faults.drops > 0;
  const mayLoseEarly = (app: App): boolean => session.revokeOnDisconnect === true && app.wasPaused && wasReset(app);
  const beliefs: Belief[] = [];

  /** Reads a count and writes it back under the lock. An exclusive holder increments it. */
  async function hold(app: App, kind: string, share: number, owned: readonly Owned[], guards: Pick<Owned, "commit">) {
    const { client } = app;
    const holders = owned.map(({ name, key, token }) => ({
      name,
      key,
      token: Number(token),
      createRevision: truth.keyAt(key, truth.revision)?.createRevision ?? 0,
      share,
    }));
    const own = holders.map((holder) => ({ ...holder, fromMs: scheduler.nowMs, untilMs: -1 }));
    const observe = (): void => {
      for (const [at, belief] of own.entries())
        if (!owned[at]?.signal.aborted && !mayLoseEarly(app)) belief.untilMs = scheduler.nowMs;
    };
    beliefs.push(...own);
    observe();
    let txn = client.txn().then();
    for (const holder of holders) {
      const { count = 0 } = JSON.parse((await client.kv.get(`data/${holder.name}`))?.value ?? "{}");
      txn = txn.then(
        op.put(`data/${holder.name}`, JSON.stringify({ ...holder, count: count + Math.floor(share) })),
      ) as never;
    }
    // A transaction that is guarded early reaches the server even if the holder learns of its loss in between.
    const early =
      app.random.below(2) === 0 ? owned.reduce((guarded, lock) => guarded.if(lock.ifOwner()), txn) : undefined;
    // These locks are never free for long enough that a session would expect an empty queue by itself.
    if (pace !== defaultPace && app.random.below(2) === 0) owned[0]!.session.emptyJoins = minEmptyJoins;
    await app.dwell(pace.holdMs);
    observe();
    if (owned.some(({ signal }) => signal.aborted)) note("lock lost while held");
    const { succeeded } = await (early?.commit() ?? guards.commit(txn)).finally(observe);
    note(succeeded ? `wrote under: ${kind}` : "late write fenced off");
  }

  async function use(app: App, kind: string, wait: Wait): Promise<void> {
    const [share, acquire] = kinds[kind] ?? [];
    const options = { session: { ...app.options.session, ...session } };
    const contender: Contender = { client: app.client, host: app.host, pick: app.pick.bind(app), options, name };
    if (share === undefined || acquire === undefined) {
      const all = await acquireLocks(bothMutexes(contender), wait);
      return hold(app, kind, 1, all.locks, all).finally(() => all.release());
    }
    const owned = await acquire(contender, wait);
    return hold(app, kind, share, [owned], owned).finally(() => owned.release());
  }

  /** A session that runs out of time is lost by its deadline first, so `notFound` means that a member has revoked it. */
  async function watchOwnSession(app: App): Promise<void> {
    const own = await app.retry(() => openSession(app.client, session));
    own.once("close", (error) => {
      if (error?.reason !== "notFound") return;
      if (mayLoseEarly(app)) note("session ended by a reset");
      else cluster.fail(`a member ended the session of ${app.host} before its client did`);
    });
  }

  // One family per run, so that its holders contend.
  const families = [["mutex", "several locks"], ["election"], ["read", "write"], ["semaphore"]];
  let family: readonly string[] | undefined;
  return {
    run(app) {
      const chosen = (family ??= name === undefined ? app.pick(families) : Object.keys(kinds));
      const call = () => use(app, app.pick(chosen), app.pick([{}, { timeout: 5000 }, { timeout: pace.timeoutMs }]));
      const step = async (): Promise<void> => {
        for (const result of await Promise.allSettled(Array.from({ length: pace.callers }, call)))
          if (result.status === "rejected" && !isOutage(result.reason)) throw result.reason;
      };
      const witness = session.revokeOnDisconnect === true && watchOwnSession(app);
      return Promise.all([app.repeat(pace.pauseMs, step), app.repeat(pace.pauseMs, step), witness]);
    },
    async verify(app) {
      // The hosts keep their sessions, so a key that one of them left behind would block this forever.
      const left = () =>
        cluster.world.truth.live().filter(({ key, lease }) => key.startsWith("locks/") && lease !== 0n);
      await app.eventually(() => assert.deepEqual(left(), []));
      verifyBeliefs(beliefs);
      verifyWrites(cluster);
    },
  };
}

/** Only holders of one kind can share a lock, and each kind that does has a share of its own. */
const sumOfShares = (holders: readonly Holder[]): number =>
  holders.reduce((sum, { share }) => sum + (share === holders[0]!.share ? share : 1), 0);

function verifyBeliefs(beliefs: readonly Belief[]): void {
  const held = beliefs.filter(({ untilMs }) => untilMs >= 0);
  for (const [at, belief] of held.entries()) {
    const earlier = held.slice(0, at).filter(({ name }) => name === belief.name);
    const inside = [...earlier.filter(({ untilMs }) => untilMs > belief.fromMs), belief];
    assert(sumOfShares(inside) <= 1, `too many believe that they hold a lock: ${JSON.stringify(inside)}`);
    assert(!earlier.some((other) => isOutOfOrder(other, belief)), `token ${belief.token} was granted out of order`);
    assert(!earlier.some(({ token }) => token === belief.token), `token ${belief.token} was granted twice`);
  }
}

/** Checks the guarded writes in the order of their revisions, which does not depend on any clock. */
function verifyWrites(cluster: SimCluster): void {
  const writes: (Holder & { readonly count: number })[] = [];
  for (const { keyValue, revision } of changesOf(cluster, "data/locks/")) {
    const write: (typeof writes)[number] = JSON.parse(keyValue.value);
    const isQueued = ({ key, createRevision }: Holder) =>
      cluster.world.truth.keyAt(key, revision)?.createRevision === createRevision;
    const earlier = writes.filter(({ name }) => name === write.name);
    const at = `at revision ${revision}: ${keyValue.value}`;
    assert(isQueued(write), `a former holder wrote ${at}`);
    // The holders that share a key take turns, which the tokens and the count show.
    const others = earlier.filter((other) => other.key !== write.key && isQueued(other));
    assert(sumOfShares([...others, write]) <= 1, `too many holders ${at}`);
    assert(!earlier.some((other) => isOutOfOrder(other, write)), `a fencing token decreased ${at}`);
    assert.equal(write.count, (earlier.at(-1)?.count ?? 0) + Math.floor(write.share), `an update was lost ${at}`);
    writes.push(write);
  }
}
