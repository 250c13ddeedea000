// A revision too large to read at once must reach every synced watcher completely, even if it is compacted immediately.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Event } from "../../../../proto/gen/mvccpb/kv.ts";
import type { EventBatch } from "../../../../server/core/state/mvcc/events.ts";
import type { WatchMessage } from "../../../../server/core/watch/watch-stream.ts";
import { mutate } from "../../../robustness/mutation/mutate.ts";

type Machine = typeof import("../../../../server/core/state/state-machine.ts");
type Backend = typeof import("../../../../server/core/storage/buffered-backend.ts");
type Store = typeof import("../../../../server/core/storage/memory-store.ts");
type Hub = typeof import("../../../../server/core/watch/watch-hub.ts");
type Stream = typeof import("../../../../server/core/watch/watch-stream.ts");

const keys = 250;

/** Creates a state machine with tiny limits, a hub and one stream. */
async function setUp(build: URL) {
  const load = <Module>(path: string): Promise<Module> => import(new URL(`server/${path}`, build).href);
  const { StateMachine } = await load<Machine>("core/state/state-machine.ts");
  const { BufferedBackend } = await load<Backend>("core/storage/buffered-backend.ts");
  const { MemoryStore } = await load<Store>("core/storage/memory-store.ts");
  const { WatchHub } = await load<Hub>("core/watch/watch-hub.ts");
  const { watchLimitsDefault } = await load<Stream>("core/watch/watch-stream.ts");

  const options = { incrementalDeleteThreshold: 10, stepRows: 10, turnSteps: 16, maxEventsKept: 20 };
  const machine = new StateMachine(new BufferedBackend(new MemoryStore()), options);
  const { mvcc } = machine;
  let index = 0;
  /** While set, batches are collected here instead of reaching the hub, as they are during an incremental delete. */
  let delayed: EventBatch[] | undefined;
  const apply = (command: Parameters<typeof machine.apply>[2]) => {
    const { events } = machine.apply(++index, 1, command);
    if (events === undefined) return;
    if (delayed === undefined) hub.notify(events);
    else delayed.push(events);
  };
  /** Returns a function that delivers the delayed batches. */
  const delayNotifications = (): (() => void) => {
    const batches: EventBatch[] = [];
    delayed = batches;
    return () => {
      delayed = undefined;
      for (const batch of batches) hub.notify(batch);
    };
  };
  const hub = new WatchHub(mvcc, () => undefined, { ...watchLimitsDefault, maxCatchUpRevisions: 60 });
  const put = (key: string) =>
    apply({
      kind: "put",
      key,
      value: Buffer.from("v"),
      lease: 0n,
      wantsPrevious: false,
      ignoresValue: false,
      ignoresLease: false,
    });
  for (let i = 0; i < keys; i++) put(`k/${i}`);
  const stream = hub.openStream(() => undefined);
  const watch = (watchId: bigint, from: string, to: string, wantsPrevious: boolean, startRevision = 0) =>
    hub.create(stream, {
      range: { kind: "interval", from, to },
      startRevision,
      watchId,
      wantsPuts: true,
      wantsDeletes: true,
      wantsPrevious,
      allowsFragments: false,
      wantsProgress: false,
    });
  const compact = (revision: number) => {
    apply({ kind: "compact", revision, isPhysical: false });
    mvcc.sweep(100_000);
  };
  /** Returns the events sent to each watcher since the last call. */
  const takeReceived = (): ReadonlyMap<bigint, readonly Event[]> => {
    const received = new Map<bigint, Event[]>();
    for (let message: WatchMessage | undefined = stream.take(); message !== undefined; message = stream.take()) {
      assert.notEqual(message.kind, "canceled");
      if (message.kind !== "events") continue;
      const events = message.events.map((bytes) => Event.decode(bytes));
      const newest = Number(events.at(-1)?.kv?.modRevision);
      assert(newest <= message.revision, `event of revision ${newest} under a header of revision ${message.revision}`);
      received.set(message.watchId, [...(received.get(message.watchId) ?? []), ...events]);
    }
    return received;
  };
  const deleteAll = () => {
    apply({ kind: "delete-range", range: { kind: "interval", from: "k/", to: "k0" }, wantsPrevious: false });
    return mvcc.currentRevision;
  };
  return { mvcc, hub, put, watch, compact, takeReceived, deleteAll, delayNotifications };
}

async function hearWideDeletion(build: URL): Promise<void> {
  const { mvcc, hub, put, watch, compact, takeReceived, deleteAll } = await setUp(build);
  watch(1n, "k/", "k0", true);
  watch(2n, "k/24", "k/25", false);
  watch(3n, "other", "others", false);

  const deletion = deleteAll();
  put("other");
  put("k/again");
  compact(mvcc.currentRevision);
  let turns = 0;
  while (hub.catchUp()) turns++;
  assert(turns > 0);
  assert.equal(mvcc.sweep(100_000), true);
  assert.equal(mvcc.position.sweptRevision, mvcc.currentRevision, "what was kept for them goes when they have it");

  const received = takeReceived();
  const [all = [], some = [], others = []] = [1n, 2n, 3n].map((id) => received.get(id));
  assert.equal(all.length, keys + 1);
  assert(
    all.slice(0, keys).every(({ kv, prevKv }) => kv?.modRevision === BigInt(deletion) && prevKv?.value.length === 1),
  );
  assert.equal(some.length, 11);
  assert.equal(others.length, 1);
}

test("watchers receive a complete incremental delete, even if it is compacted immediately", async () => {
  await hearWideDeletion(mutate([]));
  await assert.rejects(hearWideDeletion(mutate(["watch/displaced-cancelled"])));
});

test("a large revision is delivered completely if it is compacted during its replay", async () => {
  const { mvcc, hub, watch, compact, takeReceived, deleteAll } = await setUp(mutate([]));
  const deletion = deleteAll();
  compact(deletion - 1);
  watch(1n, "k/", "k0", true, deletion);
  assert.equal(hub.catchUp(), true);
  assert.equal(hub.catchUp(), true);
  compact(deletion);
  while (hub.catchUp());
  const { length } = (takeReceived().get(1n) ?? []).filter(({ prevKv }) => prevKv?.value.length === 1);
  assert.equal(length, keys);
  mvcc.sweep(100_000);
  assert.equal(mvcc.position.sweptRevision, deletion);
});

test("cancelling a watcher during the replay of a large revision unpins it", async () => {
  const { mvcc, hub, watch, compact, deleteAll } = await setUp(mutate([]));
  const deletion = deleteAll();
  watch(1n, "k/", "k0", true, deletion);
  assert.equal(hub.catchUp(), true);
  assert.equal(hub.catchUp(), true);
  hub.cancelUnsynced("gone");
  compact(deletion);
  assert.equal(mvcc.position.sweptRevision, deletion);
});

test("a watcher that catches up never gets an event newer than its header", async () => {
  const { mvcc, hub, put, watch, takeReceived, delayNotifications } = await setUp(mutate([]));
  watch(1n, "k/", "k0", false, mvcc.currentRevision);
  const deliver = delayNotifications();
  put("k/new");
  while (hub.catchUp());
  assert.equal(takeReceived().get(1n)?.length, 1);
  deliver();
  assert.equal(takeReceived().get(1n)?.length, 1);
});
