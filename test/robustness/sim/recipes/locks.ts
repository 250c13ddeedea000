// Mutexes, elections, read-write locks, semaphores and `acquireLocks`. Holders never wait for their signal, so only
// guards and fencing protect the data.
import assert from "node:assert/strict";
import { acquireLocks, Election, type HeldLock, Mutex, ReadWriteLock, Semaphore } from "../../../../recipes/index.ts";
import { op } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, type Workload } from "./app.ts";

type Owned = Pick<HeldLock, "name" | "key" | "token" | "signal" | "guard" | "commit" | "release">;
type Wait = { readonly timeout?: number };

const mutex = ({ client, options }: App, name: string) => new Mutex(client, `locks/${name}`, options);
const readWrite = ({ client, options }: App) => new ReadWriteLock(client, "locks/rw", options);

/** How each kind is acquired, and its holder's share of the lock. The shares of concurrent holders add up to at most 1. */
const kinds: Record<string, readonly [share: number, acquire: (app: App, wait: Wait) => Promise<Owned>]> = {
  mutex: [1, (app, wait) => mutex(app, app.pick(["x", "y"])).acquire(wait)],
  election: [1, (app, wait) => new Election(app.client, "locks/leader", app.options).campaign(app.host, wait)],
  read: [1 / 64, (app, wait) => readWrite(app).read.acquire(wait)],
  write: [1, (app, wait) => readWrite(app).write.acquire(wait)],
  semaphore: [1 / 2, (app, wait) => new Semaphore(app.client, "locks/s", { ...app.options, permits: 2 }).acquire(wait)],
};

interface Holder {
  readonly name: string;
  readonly key: string;
  readonly token: number;
  readonly share: number;
}

/** Why two holders, in the order in which they held the lock, break the order of fencing tokens. */
const isOutOfOrder = (earlier: Holder, later: Holder): boolean =>
  earlier.name === later.name && earlier.share + later.share > 1 && later.token < earlier.token;

export const locks: Workload = (cluster) => {
  const { scheduler, note } = cluster.world;
  /** From the acquisition to the last time at which the holder found its signal not aborted, in simulation time. */
  const beliefs: (Holder & { readonly fromMs: number; untilMs: number })[] = [];

  /** Reads a count and writes it back under the lock. An exclusive holder increments it. */
  async function hold(app: App, kind: string, share: number, owned: readonly Owned[], guards: Pick<Owned, "commit">) {
    const { client } = app;
    const holders = owned.map(({ name, key, token }) => ({ name, key, token: Number(token), share }));
    const own = holders.map((holder) => ({ ...holder, fromMs: scheduler.nowMs, untilMs: -1 }));
    const observe = (): void => {
      for (const [at, belief] of own.entries()) if (!owned[at]?.signal.aborted) belief.untilMs = scheduler.nowMs;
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
    const early = app.random.below(2) === 0 ? owned.reduce((guarded, lock) => lock.guard(guarded), txn) : undefined;
    await app.dwell();
    observe();
    if (owned.some(({ signal }) => signal.aborted)) note("lock lost while held");
    const { succeeded } = await (early?.commit() ?? guards.commit(txn)).finally(observe);
    note(succeeded ? `wrote under: ${kind}` : "late write fenced off");
  }

  async function use(app: App, kind: string, wait: Wait): Promise<void> {
    const [share, acquire] = kinds[kind] ?? [];
    if (share === undefined || acquire === undefined) {
      const all = await acquireLocks(
        app
          .pick([
            ["x", "y"],
            ["y", "x"],
          ])
          .map((name) => mutex(app, name)),
        wait,
      );
      return hold(app, kind, 1, all.locks, all).finally(() => all.release());
    }
    const owned = await acquire(app, wait);
    return hold(app, kind, share, [owned], owned).finally(() => owned.release());
  }

  // One family per run, so that its holders contend.
  const families = [["mutex", "several locks"], ["election"], ["read", "write"], ["semaphore"]];
  let family: readonly string[] | undefined;
  return {
    run(app) {
      const chosen = (family ??= app.pick(families));
      const step = () => use(app, app.pick(chosen), app.pick([{}, { timeout: 5000 }, { timeout: 300 }]));
      return Promise.all([app.repeat(800, step), app.repeat(800, step)]);
    },
    async verify(app) {
      // The hosts keep their sessions, so a key that one of them left behind would block this forever.
      const left = () =>
        cluster.world.truth.live().filter(({ key, lease }) => key.startsWith("locks/") && lease !== 0n);
      await app.eventually(() => assert.deepEqual(left(), []));
      const held = beliefs.filter(({ untilMs }) => untilMs >= 0);
      for (const [at, belief] of held.entries()) {
        const earlier = held.slice(0, at).filter(({ name }) => name === belief.name);
        const inside = [...earlier.filter(({ untilMs }) => untilMs > belief.fromMs), belief];
        assert(sumOfShares(inside) <= 1, `too many believe that they hold a lock: ${JSON.stringify(inside)}`);
        assert(!earlier.some((other) => isOutOfOrder(other, belief)), `token ${belief.token} was granted out of order`);
      }
      verifyWrites(cluster);
    },
  };
};

const sumOfShares = (holders: readonly Holder[]): number => holders.reduce((sum, { share }) => sum + share, 0);

/** Checks the guarded writes in the order of their revisions, which does not depend on any clock. */
function verifyWrites(cluster: SimCluster): void {
  const writes: (Holder & { readonly count: number })[] = [];
  for (const { keyValue, revision } of changesOf(cluster, "data/locks/")) {
    const write: (typeof writes)[number] = JSON.parse(keyValue.value);
    const isQueued = ({ key, token }: Holder) => cluster.world.truth.keyAt(key, revision)?.createRevision === token;
    const earlier = writes.filter(({ name }) => name === write.name);
    const at = `at revision ${revision}: ${keyValue.value}`;
    assert(isQueued(write), `a former holder wrote ${at}`);
    assert(sumOfShares([...earlier.filter(isQueued), write]) <= 1, `too many holders ${at}`);
    assert(!earlier.some((other) => isOutOfOrder(other, write)), `a fencing token decreased ${at}`);
    assert.equal(write.count, (earlier.at(-1)?.count ?? 0) + Math.floor(write.share), `an update was lost ${at}`);
    writes.push(write);
  }
}
