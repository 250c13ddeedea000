// The auto-compaction schedule, on a fake clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { ReplicaError } from "../../../../server/core/replica/errors.ts";
import {
  type AutoCompaction,
  AutoCompactor,
  type CompactorState,
} from "../../../../server/core/replica/maintenance/auto-compactor.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** A store that makes ten revisions a minute. */
class Scene {
  readonly clock = new VirtualClock();
  /** The minute and revision of each compaction. */
  readonly compactions: (readonly [minute: number, revision: number])[] = [];
  compactor: AutoCompactor;
  saved: CompactorState | undefined;
  clientCompactions = 0;
  readonly gauges = new Map<string, number>();
  readonly #settings: AutoCompaction;
  isLeader = true;
  isRefusing = false;
  compactRevision = -1;

  constructor(settings: AutoCompaction) {
    this.#settings = settings;
    this.compactor = this.#start();
  }

  /** Replaces the compactor as a crash does, without the final save. */
  restart(): void {
    void this.compactor.close();
    this.compactor = this.#start();
  }

  #start(): AutoCompactor {
    const compactor: AutoCompactor = new AutoCompactor({
      settings: this.#settings,
      metrics: { ...noMetrics, gauge: (name) => ({ set: (value) => this.gauges.set(name, value) }) },
      clientCompactions: () => this.clientCompactions,
      saved: this.saved,
      save: async (state) => {
        if (this.compactor === compactor) this.saved = structuredClone(state);
      },
      clock: this.clock,
      logger: silentLogger,
      isLeader: () => this.isLeader,
      currentRevision: () => revisionAt(this.minute),
      compactRevision: () => this.compactRevision,
      compact: async (revision) => {
        if (this.isRefusing) throw new ReplicaError("timed-out");
        this.compactions.push([this.minute, revision]);
        this.compactRevision = revision;
      },
    });
    return compactor;
  }

  get minute(): number {
    return Math.round(this.clock.nowMs() / minuteMs);
  }
}

const revisionAt = (minute: number): number => 10 + 10 * minute;

test("periodic: first compacts after one retention period, to the revision of that age", async () => {
  const scene = new Scene({ mode: "periodic", retentionMs: 30 * minuteMs });
  await scene.clock.advance(100 * minuteMs);
  const expected = [30, 60, 90].map((minute) => [minute, revisionAt(minute - 30)]);
  assert.deepEqual(scene.compactions, expected);
});

test("periodic: a retention of several hours compacts hourly", async () => {
  const scene = new Scene({ mode: "periodic", retentionMs: 3 * hourMs });
  await scene.clock.advance(5 * hourMs);
  const expected = [180, 240, 300].map((minute) => [minute, revisionAt(minute - 180)]);
  assert.deepEqual(scene.compactions, expected);
});

test("revision: compacts every five minutes and retains the configured count", async () => {
  const scene = new Scene({ mode: "revision", retentionRevisions: 100 });
  await scene.clock.advance(22 * minuteMs);
  // At minute 5 there are not enough revisions yet.
  const expected = [10, 15, 20].map((minute) => [minute, revisionAt(minute) - 100]);
  assert.deepEqual(scene.compactions, expected);
});

test("only the leader compacts, and a new leader continues the schedule", async () => {
  const scene = new Scene({ mode: "periodic", retentionMs: 30 * minuteMs });
  scene.isLeader = false;
  await scene.clock.advance(61 * minuteMs);
  assert.deepEqual(scene.compactions, []);
  scene.isLeader = true;
  await scene.clock.advance(3 * minuteMs);
  assert.deepEqual(scene.compactions, [[63, revisionAt(33)]]);
});

test("a failed compaction is retried, and a completed one is not repeated", async () => {
  const scene = new Scene({ mode: "periodic", retentionMs: 30 * minuteMs });
  scene.isRefusing = true;
  await scene.clock.advance(31 * minuteMs);
  scene.isRefusing = false;
  await scene.clock.advance(3 * minuteMs);
  assert.deepEqual(scene.compactions, [[33, revisionAt(3)]]);
  scene.compactRevision = revisionAt(40);
  await scene.clock.advance(35 * minuteMs);
  assert.equal(scene.compactions.length, 1);
  await scene.clock.advance(6 * minuteMs);
  assert.deepEqual(scene.compactions.at(-1), [72, revisionAt(42)]);
});

test("an empty store is not compacted, and a closed compactor does nothing", async () => {
  const empty = new Scene({ mode: "revision", retentionRevisions: 1_000_000 });
  await empty.clock.advance(2 * hourMs);
  assert.deepEqual(empty.compactions, []);
  const closed = new Scene({ mode: "periodic", retentionMs: 10 * minuteMs });
  await closed.clock.advance(5 * minuteMs);
  await closed.compactor.close();
  await closed.compactor.close();
  await closed.clock.advance(hourMs);
  assert.deepEqual(closed.compactions, []);
  assert.equal(closed.clock.nextDueMs, undefined);
});

for (const mode of ["adaptive", "periodic"] as const) {
  test(`${mode}: a member that restarts more often than it samples still compacts, and never too early`, async () => {
    const scene = new Scene({ mode, retentionMs: 30 * minuteMs });
    for (let minute = 0; minute < 40; minute += 2) {
      await scene.clock.advance(2 * minuteMs);
      scene.restart();
    }
    await scene.clock.settle();
    const expected = [30, 32, 34, 36, 38, 40].map((minute) => [minute, revisionAt(minute - 30)]);
    assert.deepEqual(scene.compactions, expected);
  });
}

test("a jump of the wall clock discards no history", async () => {
  const scene = new Scene({ mode: "adaptive", retentionMs: 3 * hourMs });
  await scene.clock.advance(hourMs);
  scene.clock.wallMs = () => 1_900_000_000_000 + scene.clock.nowMs();
  await scene.clock.advance(hourMs);
  assert.deepEqual(scene.compactions, []);
});

test("adaptive: retention is suspended while an external compactor is active, even across a restart", async () => {
  const scene = new Scene({ mode: "adaptive", retentionMs: 24 * hourMs });
  const isActive = () => scene.gauges.get("quorate_external_compactor_active");
  // A nightly job that retains more history than the member would.
  for (let night = 0; night < 3; night++) {
    scene.clientCompactions++;
    await scene.clock.advance(hourMs);
    if (night === 1) scene.compactions.length = 0;
    scene.restart();
    await scene.clock.advance(23 * hourMs);
  }
  assert.deepEqual([scene.compactions, isActive()], [[], 1]);
  await scene.clock.advance(50 * hourMs);
  assert.equal(isActive(), 0);
  assert.notDeepEqual(scene.compactions, []);
});

test("adaptive: a manual compaction, even a repeated one, does not suspend retention", async () => {
  const scene = new Scene({ mode: "adaptive", retentionMs: 30 * minuteMs });
  await scene.clock.advance(28 * minuteMs);
  scene.clientCompactions += 3;
  await scene.clock.advance(32 * minuteMs);
  assert.deepEqual(
    scene.compactions.map(([minute]) => minute),
    [30, 60],
  );
});
