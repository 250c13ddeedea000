// A replay of old history must not delay watchers that are up to date or nearly so. Work is counted in replay steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Command } from "../../../../server/core/state/command.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { WatchHub } from "../../../../server/core/watch/watch-hub.ts";
import { type WatchStream, watchLimitsDefault } from "../../../../server/core/watch/watch-stream.ts";
import { putOf } from "../state/store-bench.ts";

/** A revision with more events is replayed in chunks. */
const maxEventsKept = 20;
/** The history takes 100 steps to replay. */
const historyRevisions = 1000;

class Scene {
  readonly machine = new StateMachine(new BufferedBackend(new MemoryStore()), {
    incrementalDeleteThreshold: 10,
    stepRows: 10,
    turnSteps: 16,
    maxEventsKept,
  });
  readonly mvcc = this.machine.mvcc;
  readonly hub = new WatchHub(this.mvcc, () => undefined, { ...watchLimitsDefault, maxCatchUpRevisions: 10 });

  constructor() {
    this.fill("old/", historyRevisions);
  }

  apply(command: Command): void {
    const { events } = this.machine.apply(this.machine.appliedIndex + 1, 1, command);
    if (events !== undefined) this.hub.notify(events);
  }

  fill(prefix: string, count: number): void {
    for (let i = 0; i < count; i++) this.apply(putOf(`${prefix}${i}`));
  }

  deleteAll(prefix: string): void {
    this.apply({ kind: "delete-range", range: rangeOf(prefix), wantsPrevious: false });
  }

  watch(prefix: string, startRevision = 0): WatchStream {
    const stream = this.hub.openStream(() => undefined);
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: false, wantsProgress: false };
    this.hub.create(stream, { range: rangeOf(prefix), startRevision, watchId: 0n, allowsFragments: false, ...wants });
    return stream;
  }

  /** Returns the number of steps until `stream` has received `count` events. `disturb` runs before each step. */
  stepsUntil(stream: WatchStream, count: number, disturb: () => unknown): number {
    let events = 0;
    for (let steps = 0; steps < 1000; steps++) {
      for (let message = stream.take(); message !== undefined; message = stream.take()) {
        assert.notEqual(message.kind, "canceled");
        if (message.kind === "events") events += message.events.length;
      }
      assert(events <= count, "duplicate events");
      if (events === count) return steps;
      disturb();
      this.hub.catchUp();
    }
    return assert.fail(`starved after ${events} of ${count} events`);
  }
}

const rangeOf = (prefix: string) => ({ kind: "interval", from: prefix, to: `${prefix.slice(0, -1)}0` }) as const;

test("live watchers receive a large revision while replays of old history keep coming", () => {
  const scene = new Scene();
  scene.fill("wide/", maxEventsKept + 1);
  const live = scene.watch("wide/");
  scene.watch("none/", 1);
  scene.deleteAll("wide/");
  scene.fill("wide/", 1);
  assert(scene.stepsUntil(live, maxEventsKept + 2, () => scene.watch("none/", 1)) <= 6);
});

test("live watchers do not wait for the replay of an old large revision", () => {
  const scene = new Scene();
  scene.deleteAll("old/");
  const replaying = scene.watch("old/", scene.mvcc.currentRevision);
  scene.hub.catchUp();
  scene.fill("wide/", maxEventsKept + 1);
  const live = scene.watch("wide/");
  const resumed = scene.watch("resumed/", scene.mvcc.currentRevision + 2);
  scene.deleteAll("wide/");
  scene.fill("resumed/", 1);
  const justListed = scene.watch("resumed/", scene.mvcc.currentRevision);
  for (const [stream, count] of [
    [live, maxEventsKept + 1],
    [resumed, 1],
    [justListed, 1],
  ] as const) {
    assert(scene.stepsUntil(stream, count, () => undefined) <= 6);
  }
  scene.stepsUntil(replaying, historyRevisions, () => undefined);
});

test("a watcher that starts at a recent revision is not delayed by older replays", () => {
  const scene = new Scene();
  scene.fill("new/", 1);
  const recent = scene.watch("new/", scene.mvcc.currentRevision);
  assert(scene.stepsUntil(recent, 1, () => scene.watch("none/", 1)) <= 3);
});

test("a replay finishes while both older and newer ones keep coming", () => {
  const scene = new Scene();
  const middle = scene.watch("old/", scene.mvcc.currentRevision - 29);
  const disturb = () => [scene.watch("none/", 1), scene.watch("none/", scene.mvcc.currentRevision)];
  scene.stepsUntil(middle, 30, disturb);
});

test("a series of large revisions does not keep the first one pinned", () => {
  const scene = new Scene();
  scene.watch("wide/");
  const displace = (): number => {
    scene.fill("wide/", maxEventsKept + 1);
    scene.deleteAll("wide/");
    return scene.mvcc.currentRevision;
  };
  const first = displace();
  for (let round = 0; round < 10; round++) {
    displace();
    assert(scene.hub.catchUp());
  }
  scene.apply({ kind: "compact", revision: scene.mvcc.currentRevision, isPhysical: false });
  scene.mvcc.sweep(100_000);
  assert(scene.mvcc.position.sweptRevision >= first);
});

test("watchers that are forced to give up their pin are cancelled as compacted", () => {
  const scene = new Scene();
  const live = scene.watch("old/");
  scene.deleteAll("old/");
  scene.fill("other/", 1);
  scene.hub.catchUp();
  scene.apply({ kind: "compact", revision: scene.mvcc.currentRevision, isPhysical: false });
  for (const isForced of [false, true]) {
    scene.mvcc.requestUnpin(isForced);
    scene.mvcc.sweep(100_000);
    assert.equal(scene.mvcc.position.sweptRevision === scene.mvcc.currentRevision, isForced);
  }
  assert.equal(scene.hub.catchUp(), false);
  assert.equal(live.take()?.kind, "created");
  const ending = live.take();
  assert.equal(ending?.kind === "canceled" && ending.compactRevision, scene.mvcc.currentRevision);
});
