// Memory limits of watches: watchers' keys and queued events.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WireWriter } from "../../../../lib/bytes/wire-writer.ts";
import { MemoryBudget } from "../../../../lib/memory-budget.ts";
import { WatchHub } from "../../../../server/core/watch/watch-hub.ts";
import { type WatchLimits, type WatchStream, watchLimitsDefault } from "../../../../server/core/watch/watch-stream.ts";
import { UsageShare } from "../../../../server/services/quota/user-usage.ts";
import { StoreBench } from "../state/store-bench.ts";

class Scene {
  readonly bench = new StoreBench();
  readonly hub: WatchHub;

  constructor(limits: Partial<WatchLimits> = {}, pool?: MemoryBudget) {
    this.hub = new WatchHub(this.bench.machine.mvcc, () => undefined, { ...watchLimitsDefault, ...limits }, pool);
  }

  watch(key: string, stream: WatchStream = this.hub.openStream(() => undefined), startRevision = 0): WatchStream {
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: false, wantsProgress: false };
    const range = { kind: "key", key } as const;
    this.hub.create(stream, { range, startRevision, watchId: 0n, allowsFragments: false, ...wants });
    return stream;
  }

  put(key: string, value: string): void {
    const { events } = this.bench.apply({
      kind: "put",
      key,
      value: Buffer.from(value),
      lease: 0n,
      wantsPrevious: false,
      ignoresValue: false,
      ignoresLease: false,
    });
    if (events !== undefined) this.hub.notify(events);
  }
}

test("watchers on long keys are rejected at the memory limit, and accepted again after others are cancelled", () => {
  const scene = new Scene();
  const stream = scene.hub.openStream(() => undefined);
  const longKey = "k".repeat(1_000_000);
  const answers = Array.from({ length: 1000 }, (_, index) => {
    scene.watch(`${longKey}${index}`, stream);
    return stream.take();
  });
  const rejected = answers.filter((answer) => answer?.kind === "canceled");
  const { watchers } = scene.hub.counts;
  assert(watchers > 50 && watchers < 100, `${watchers} keys of a megabyte are held`);
  assert.equal(rejected.length, 1000 - watchers);
  assert(rejected.every((answer) => answer?.kind === "canceled" && answer.reason === "etcdserver: too many requests"));
  scene.watch("short", stream);
  assert.equal(stream.take()?.kind, "created", "a short key needs little room");
  scene.hub.cancel(stream, 0n);
  assert.equal(stream.take()?.kind, "canceled");
  scene.watch(longKey, stream);
  assert.equal(stream.take()?.kind, "created");
});

test("shared events are charged to a client that has not read them yet", () => {
  const pool = new MemoryBudget(1_000_000);
  const scene = new Scene({}, pool);
  const ignore = (): void => undefined;
  const shares = [0, 1, 2, 3].map(
    () =>
      new UsageShare(
        () => 1_000_000,
        () => 0,
        ignore,
      ),
  );
  const streams = shares.map((share) => scene.watch("k", scene.hub.openStream(ignore, share)));
  scene.watch("k", streams[3]);
  scene.put("k", "v".repeat(10_000));
  const chargedAfterRead = (index: number): number[] => {
    while (streams[index]!.take() !== undefined);
    return shares.flatMap(({ used }, charged) => (used === 0 ? [] : [charged]));
  };
  assert.deepEqual([1, 0, 2, 3].map(chargedAfterRead), [[0], [2], [3], []]);
  assert.equal(pool.usedBytes, 0);
});

test("many stalled clients use bounded memory and miss no events", () => {
  const clients = 20;
  const rounds = 300;
  const value = "v".repeat(10_000);
  const scene = new Scene({ maxAllQueuesBytes: 1_000_000, maxReducedQueueBytes: 50_000 });
  const streams = Array.from({ length: clients }, (_, index) => scene.watch(`key ${index}`));
  let most = 0;
  for (let round = 0; round < rounds; round++) {
    for (let index = 0; index < clients; index++) scene.put(`key ${index}`, value);
    most = Math.max(most, scene.hub.counts.queuedBytes);
  }
  assert(most < 1_000_000 + clients * 70_000, `${most} bytes waited`);
  for (const stream of streams) {
    let events = 0;
    for (let idle = 0; events < rounds && idle < 10; idle++) {
      for (let message = stream.take(); message !== undefined; message = stream.take()) {
        if (message.kind !== "events") continue;
        events += message.events.length;
        idle = 0;
      }
      scene.hub.catchUp();
    }
    assert.equal(events, rounds);
  }
  assert.equal(scene.hub.counts.queuedBytes, 0);
});

test("watchers receive all of a revision that exceeds the memory limit, in several passes", () => {
  const scene = new Scene({ maxRevisionBytes: 500_000 });
  for (let i = 0; i < 2000; i++) scene.put(`k/${i}`, "v");
  const streams = Array.from({ length: 40 }, (_, index) => {
    const stream = scene.hub.openStream(() => undefined);
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: false, wantsProgress: false };
    const range = { kind: "interval", from: "k/", to: `k0${index % 20}` } as const;
    scene.hub.create(stream, { range, startRevision: 0, watchId: 0n, allowsFragments: false, ...wants });
    assert.equal(stream.take()?.kind, "created");
    return stream;
  });
  const range = { kind: "interval", from: "k/", to: "k0" } as const;
  scene.hub.notify(scene.bench.apply({ kind: "delete-range", range, wantsPrevious: false }).events!);
  const received: number[] = [];
  let passes = 0;
  for (let hasMore = true; hasMore;) {
    hasMore = scene.hub.catchUp();
    const messages = streams.flatMap((stream) => stream.take() ?? []);
    if (messages.length > 0) passes++;
    for (const message of messages) received.push(message.kind === "events" ? message.events.length : -1);
  }
  assert.deepEqual(received, Array(40).fill(2000));
  assert(passes > 1);
});

test("previous values that cannot fit are read once and not copied", (t) => {
  const scene = new Scene({ maxRevisionBytes: 20_000_000 });
  for (let i = 0; i < 30; i++) scene.put(`k/${i}`, "v".repeat(1_000_000));
  const range = { kind: "interval", from: "k/", to: "k0" } as const;
  const streams = Array.from({ length: 10 }, () => {
    const stream = scene.hub.openStream(() => undefined);
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: true, wantsProgress: false };
    scene.hub.create(stream, { range, startRevision: 0, watchId: 0n, allowsFragments: false, ...wants });
    assert.equal(stream.take()?.kind, "created");
    return stream;
  });
  const { events } = scene.bench.apply({ kind: "delete-range", range, wantsPrevious: false });
  const encoded = t.mock.method(WireWriter.prototype, "finish");
  const read = t.mock.method(scene.bench.machine.mvcc, "previousKeyValueOf");
  scene.hub.notify(events!);
  assert.equal(encoded.mock.callCount(), 2);
  assert(read.mock.callCount() <= 30);
  for (const stream of streams) {
    const message = stream.take();
    assert.match(message?.kind === "canceled" ? message.reason : "", /memory budget/);
  }
});

test("large events wait while the shared pool is full, and are delivered once it drains", () => {
  const pool = new MemoryBudget(1_000_000);
  const scene = new Scene({}, pool);
  const streams = Array.from({ length: 10 }, (_, index) => scene.watch(`key ${index}`));
  for (const stream of streams) assert.equal(stream.take()?.kind, "created");
  for (let index = 0; index < 10; index++) scene.put(`key ${index}`, "v".repeat(400_000));
  const received = new Set<WatchStream>();
  for (let round = 0; round < 20; round++) {
    assert(pool.usedBytes < 1_500_000, `${pool.usedBytes} bytes were queued`);
    for (const stream of streams) if (stream.take()?.kind === "events") received.add(stream);
    scene.hub.catchUp();
  }
  assert.equal(received.size, 10);
  assert.equal(pool.usedBytes, 0);
});

test("an event queued for many clients is counted once", () => {
  const scene = new Scene();
  const streams = Array.from({ length: 100 }, () => scene.watch("shared"));
  scene.put("shared", "v".repeat(100_000));
  assert(scene.hub.counts.queuedBytes < 101_000);
  for (const stream of streams.slice(1)) scene.hub.closeStream(stream);
  assert(scene.hub.counts.queuedBytes > 100_000, "one still waits for it");
  scene.hub.closeStream(streams[0] as WatchStream);
  assert.equal(scene.hub.counts.queuedBytes, 0);
});

test("watchers on long keys of equal length receive only their own events", () => {
  const scene = new Scene();
  const prefix = "k".repeat(200_000);
  const stream = scene.hub.openStream(() => undefined);
  for (let i = 0; i < 200; i++) scene.watch(`${prefix}${1000 + i}`, stream);
  assert.equal(scene.hub.counts.watchers, 200);
  scene.put(`${prefix}1042`, "v");
  const events = [];
  for (let message = stream.take(); message !== undefined; message = stream.take())
    if (message.kind === "events") events.push(message);
  assert.equal(events.length, 1);
  scene.hub.closeStream(stream);
  assert.equal(scene.hub.counts.watchers, 0);
});

test("a client can create a few watchers after another has reached the limit", () => {
  const scene = new Scene({ maxWatchersBytes: 100_000 });
  const greedy = scene.hub.openStream(() => undefined);
  for (let i = 0; i < 2000; i++) scene.watch("key", greedy);
  assert(greedy.watchers.size < 1000);
  assert.equal(scene.watch("key").take()?.kind, "created");
});

test("a watcher of one key skips the replay only if it has missed no change and no compaction", () => {
  for (const compactRevision of [1, 2, 3, 4, 5]) {
    for (const startRevision of [1, 2, 3, 4, 5]) {
      const scene = new Scene();
      for (const key of ["other", "key", "other", "other"]) scene.put(key, "value");
      scene.bench.compact(compactRevision);
      scene.watch("key", undefined, startRevision);
      assert.equal(scene.hub.counts.slowWatchers, Number(startRevision <= 3 || startRevision < compactRevision));
    }
  }
});

test("stalled replays leave half of the pool to new revisions, and continue when it is free", () => {
  const valueBytes = 100_000;
  const pool = new MemoryBudget(20 * valueBytes);
  const scene = new Scene({}, pool);
  const keys = Array.from({ length: 30 }, (_, index) => `old ${index}`);
  for (const key of keys) scene.put(key, "v".repeat(valueBytes));
  const replays = keys.map((key) => scene.watch(key, undefined, 1));
  while (scene.hub.catchUp());
  assert(pool.usedBytes < 11 * valueBytes, `the replays hold ${pool.usedBytes} bytes`);
  const synced = scene.watch("new");
  scene.put("new", "v".repeat(valueBytes));
  assert.deepEqual([synced.take()?.kind, synced.take()?.kind], ["created", "events"]);
  const served = new Set<WatchStream>();
  for (const _ of keys) {
    for (const stream of replays) if (stream.take()?.kind === "events") served.add(stream);
    while (scene.hub.catchUp());
  }
  assert.equal(served.size, keys.length);
});
