// Batching, retries and timeouts of linearizable reads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics } from "../../../../lib/metrics.ts";
import { ReadIndex } from "../../../../server/core/replica/read-index.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

/** A ReadIndex with a fake Raft node. */
class Scene {
  readonly clock = new VirtualClock();
  readonly asked: number[] = [];
  hasLeader = true;
  isSingleMemberLeader = false;
  applied = { index: 10, term: 2 };
  slowCount = 0;
  readonly reads: ReadIndex;

  constructor() {
    this.reads = new ReadIndex({
      node: {
        readIndex: () => {
          if (!this.hasLeader) return { kind: "rejected", reason: "no-leader" };
          this.asked.push(this.asked.length + 1);
          return { kind: "accepted", id: this.asked.length };
        },
      },
      clock: this.clock,
      metrics: {
        ...noMetrics,
        counter: (name) => ({ add: (count) => void (this.slowCount += name.includes("slow") ? count : 0) }),
      },
      timeoutMs: 7000,
      applied: () => this.applied,
      isSingleMemberLeader: () => this.isSingleMemberLeader,
      schedule: () => this.clock.nextTurn(() => this.reads.request()),
    });
  }

  /** Starts a read and returns an accessor for its state. */
  read(): { readonly state: () => string } {
    let state = "waits";
    const barrier = this.reads.barrier();
    if (barrier === undefined) state = "read";
    barrier?.then(
      () => {
        state = "read";
      },
      (error: { code: string }) => {
        state = error.code;
      },
    );
    return { state: () => state };
  }

  confirm(id: number, index: number): void {
    this.reads.onReadStates([{ kind: "confirmed", id, index, term: 2 }]);
  }

  apply(index: number, term = 2): void {
    this.applied = { index, term };
    this.reads.onApplied();
  }
}

test("reads of one turn share a request, and later ones get their own", async () => {
  const scene = new Scene();
  const first = [scene.read(), scene.read(), scene.read()];
  await scene.clock.settle();
  assert.deepEqual(scene.asked, [1]);
  const late = scene.read();
  await scene.clock.settle();
  assert.deepEqual(scene.asked, [1, 2]);
  scene.confirm(1, 10);
  await scene.clock.settle();
  assert.deepEqual(
    [...first, late].map(({ state }) => state()),
    ["read", "read", "read", "waits"],
  );
  scene.confirm(2, 10);
  await scene.clock.settle();
  assert.equal(late.state(), "read");
});

test("a confirmed read waits until its read index is applied", async () => {
  const scene = new Scene();
  const read = scene.read();
  await scene.clock.settle();
  scene.confirm(1, 12);
  scene.apply(11);
  await scene.clock.settle();
  assert.equal(read.state(), "waits");
  scene.apply(12);
  await scene.clock.settle();
  assert.equal(read.state(), "read");
});

test("a response is accepted however slow the link is, until the read times out", async () => {
  const scene = new Scene();
  const [read, late] = [scene.read(), await scene.clock.advance(100).then(() => scene.read())];
  await scene.clock.advance(6000);
  assert.deepEqual(scene.asked, [1, 2]);
  scene.confirm(1, 10);
  await scene.clock.settle();
  assert.deepEqual([read.state(), late.state()], ["read", "waits"], "a response confirms no later read");
  await scene.clock.advance(1500);
  assert.equal(late.state(), "timed-out");
  assert.equal(scene.clock.nextDueMs, undefined);
});

test("a dropped request is retried immediately, batched with newer reads", async () => {
  const scene = new Scene();
  const read = scene.read();
  await scene.clock.settle();
  const joined = scene.read();
  scene.reads.onReadStates([{ kind: "dropped", id: 1 } as never]);
  await scene.clock.settle();
  assert.deepEqual(scene.asked, [1, 2]);
  assert.deepEqual([read.state(), joined.state()], ["waits", "waits"]);
  scene.confirm(2, 10);
  await scene.clock.settle();
  assert.deepEqual([read.state(), joined.state()], ["read", "read"]);
});

test("without a leader, a read waits until its timeout", async () => {
  const scene = new Scene();
  scene.hasLeader = false;
  const [read, other] = [scene.read(), scene.read()];
  await scene.clock.advance(2000);
  assert.deepEqual(scene.asked, []);
  scene.hasLeader = true;
  await scene.clock.advance(500);
  scene.confirm(scene.asked.length, 10);
  await scene.clock.settle();
  assert.deepEqual([read.state(), other.state()], ["read", "read"]);
  scene.hasLeader = false;
  const never = scene.read();
  await scene.clock.advance(6400);
  assert.equal(never.state(), "waits");
  await scene.clock.advance(1200);
  assert.equal(never.state(), "timed-out");
  assert.equal(scene.clock.nextDueMs, undefined, "nothing is left to wake up for");
});

test("a confirmed read times out if its index is never applied", async () => {
  const scene = new Scene();
  const read = scene.read();
  await scene.clock.settle();
  scene.confirm(1, 99);
  await scene.clock.advance(8000);
  assert.equal(read.state(), "timed-out");
});

test("a single member reads immediately, and a closed ReadIndex rejects reads", async () => {
  const scene = new Scene();
  scene.isSingleMemberLeader = true;
  assert.equal(scene.reads.barrier(), undefined);
  scene.isSingleMemberLeader = false;
  const waiting = scene.read();
  scene.reads.close();
  const after = scene.read();
  await scene.clock.settle();
  assert.deepEqual([waiting.state(), after.state()], ["stopped", "stopped"]);
});

test("a read counts as slow once, whether it waits for a leader or for its response", async () => {
  for (const hasLeader of [true, false]) {
    const scene = new Scene();
    scene.hasLeader = hasLeader;
    scene.read();
    await scene.clock.advance(499);
    assert.equal(scene.slowCount, 0);
    await scene.clock.advance(1);
    assert.equal(scene.slowCount, 1);
    scene.hasLeader = true;
    await scene.clock.advance(2000);
    assert.equal(scene.slowCount, 1);
  }
});

test("a confirmed read ends when an entry of a later term is applied, although the log ends before its index", async () => {
  const scene = new Scene();
  const read = scene.read();
  await scene.clock.settle();
  scene.confirm(1, 20);
  scene.apply(11);
  await scene.clock.settle();
  assert.equal(read.state(), "waits");
  scene.apply(12, 3);
  await scene.clock.settle();
  assert.equal(read.state(), "read");
});
