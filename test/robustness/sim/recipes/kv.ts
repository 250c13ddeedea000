// The SDK alone. A write is applied at most once and its outcome is accurate. A watch reports the exact history, or
// resyncs to the correct state, and is never older than its `staleForMs()` admits.
import assert from "node:assert/strict";
import { op, type Watch, type WatchOptions } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, valuesOf, type Workload } from "./app.ts";
import { Outcomes } from "./delivery.ts";

const prefix = "kv/";
const keys = Array.from({ length: 6 }, (_, index) => prefix + index);
/** The documented age of a watch that reports itself as current. */
const maxCurrentAgeMs = 2500;
/** A simulated clock runs at least this fast. */
const minClockRate = 0.95;

/** Checks at random times, and so also in the first timer after a pause. */
async function checkStaleness(cluster: SimCluster, app: App, watch: Watch, lastRevision: () => number): Promise<void> {
  const { truth, note, scheduler, isFaultPhase } = cluster.world;
  const startedAtMs = scheduler.nowMs;
  for (; isFaultPhase(); await app.sleep(500)) {
    const missed = changesOf(cluster, prefix).find(({ revision }) => revision > lastRevision());
    if (missed === undefined) continue;
    const ageMs = scheduler.nowMs - truth.appliedAtMs.get(missed.revision)!;
    const staleForMs = watch.staleForMs();
    // A watch that has never been current counts from its start.
    const reportableMs = staleForMs === 0 ? ageMs : Math.min(ageMs, scheduler.nowMs - startedAtMs);
    assert(
      reportableMs * minClockRate <= Math.max(maxCurrentAgeMs, staleForMs),
      `staleForMs() is ${staleForMs}, but the watch lacks revision ${missed.revision} after ${ageMs} ms`,
    );
    if (ageMs > maxCurrentAgeMs) note("watch reported as stale");
  }
}

export const kv: Workload = (cluster) => {
  const { truth, note, isFaultPhase } = cluster.world;
  const outcomes = new Outcomes();
  const views: { readonly app: App; readonly state: Map<string, string> }[] = [];
  const stateAt = (revision: number) =>
    new Map(keys.flatMap((key) => truth.keyAt(key, revision) ?? []).map(({ key, value }) => [key, value]));

  async function follow(app: App, options: WatchOptions<string>, maxPauseMs: number): Promise<void> {
    const state = new Map<string, string>();
    views.push({ app, state });
    let last = 0;
    const watch = app.client.watch({ prefix }, options);
    checkStaleness(cluster, app, watch, () => last).catch((error) => cluster.fail("a watch hid its staleness", error));
    for await (const { kind, events, isFullState, ...batch } of watch) {
      const revision = Number(batch.revision);
      const revisions = events.map(({ modRevision }) => Number(modRevision));
      assert(revision > last, `${kind} at ${revision} after ${last}`);
      assert.deepEqual(
        revisions,
        revisions.toSorted((a, b) => a - b),
      );
      assert(
        revisions.every((at) => (isFullState || at > last) && at <= revision),
        `events at ${revisions} after ${last}`,
      );
      if (kind === "resync") note("watch resynced");
      if (kind === "delta" && options.overflow !== "latest") {
        const changes = changesOf(cluster, prefix).filter(
          (change) => change.revision > last && change.revision <= revision,
        );
        assert.deepEqual(
          events.map(({ modRevision, type, key }) => `${modRevision} ${type} ${key}`),
          changes.map(({ revision, kind, keyValue }) => `${revision} ${kind} ${keyValue.key}`),
        );
      }
      if (isFullState) state.clear();
      for (const event of events) {
        if (event.type === "put") state.set(event.key, event.kv.value);
        else state.delete(event.key);
      }
      assert.deepEqual(state, stateAt(revision));
      last = revision;
      // A slow reader falls ever further behind, so it must speed up to converge.
      await app.sleep(isFaultPhase() ? maxPauseMs : 0);
    }
  }

  /** Changes up to three keys in one revision, and records its own ID. */
  function write(app: App): Promise<unknown> {
    const id = String(outcomes.told.size);
    const chosen = new Set([app.pick(keys), app.pick(keys), app.pick(keys)]);
    const ops = [...chosen].map((key) => (app.random.below(3) === 0 ? op.delete(key) : op.put(key, id)));
    const txn = app.client.txn().then(op.put("data/kv", id), ...ops);
    return outcomes.record(id, () => txn.commit({ timeout: app.pick([300, 10_000]) }));
  }

  return {
    run(app) {
      const small = { startRevision: 1n, maxBufferedEvents: 4 };
      for (const options of [
        app.pick([{ startRevision: 1n }, { snapshot: true }]),
        app.pick([small, { ...small, overflow: "latest" as const }]),
      ])
        follow(app, options, "maxBufferedEvents" in options ? 1000 : 0).catch((error) =>
          cluster.fail("a watch failed", error),
        );
      // A burst fills the slots of a pipeline, so that faults find calls both sent and queued.
      const burst = async (): Promise<void> => {
        const writes = Array.from({ length: app.pick([1, 1, 4]) }, () => write(app));
        await Promise.allSettled(writes);
        await Promise.all(writes);
      };
      return app.repeat(600, () => app.dwell().then(burst));
    },
    async verify(app) {
      await app.eventually(() => {
        for (const { app, state } of views) if (!app.process.isDead) assert.deepEqual(state, stateAt(truth.revision));
      });
      const applied = valuesOf(cluster, "data/kv");
      outcomes.verify(applied);
      if (applied.some((id) => outcomes.told.get(id) === "unknown")) note("write applied unconfirmed");
      if ([...outcomes.told.values()].includes("notApplied")) note("write not applied");
    },
  };
};
