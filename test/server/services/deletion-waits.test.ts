// The limits of waiting reads. test/recipes/ownership/waiting-read.test.ts tests them through the SDK.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { DeletionWaits, maxWaitMs, maxWaits } from "../../../server/services/concurrency/deletion-waits.ts";
import { WaiterCleanup, WaitingCalls } from "../../../server/services/concurrency/waiting-calls.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import type { ConnectionAccount } from "../../../server/transport/connection-account.ts";
import { maxStepsPerTurn } from "../../../server/transport/pacer.ts";
import { microtasks, VirtualClock } from "../../support/virtual-clock.ts";
import { StoreBench } from "../core/state/store-bench.ts";

const connection = { peer: "client", isTls: false, clientCertificate: undefined };

class Scene {
  readonly clock = new VirtualClock();
  readonly #bench = new StoreBench();
  readonly hub = new WatchHub(this.#bench.machine.mvcc, () => undefined);
  readonly waitingCalls = new WaitingCalls(
    new WaiterCleanup({ replica: undefined as never, clock: this.clock, logger: silentLogger }),
    0,
  );
  readonly #waits = new DeletionWaits(this);
  pending = 0;

  /** Starts `count` waits for the key `lock`. */
  async wait(count: number, overrides: Partial<CallContext> = {}): Promise<void> {
    for (let index = 0; index < count; index++) {
      const { signal } = new AbortController();
      const context = { metadata: new Map(), connection, peer: connection.peer, signal, ...overrides };
      this.pending++;
      void this.#waits.wait("lock", context).then(() => this.pending--);
    }
    await this.clock.settle();
  }

  put(key: string): void {
    const flags = { wantsPrevious: false, ignoresValue: false, ignoresLease: false };
    this.hub.notify(this.#bench.apply({ kind: "put", key, value: Buffer.alloc(0), lease: 0n, ...flags }).events!);
  }

  delete(key: string): void {
    const range = { kind: "key", key } as const;
    this.hub.notify(this.#bench.apply({ kind: "delete-range", range, wantsPrevious: false }).events!);
  }

  async assertIdle(): Promise<void> {
    await this.clock.settle();
    assert.equal(this.pending, 0);
    assert.deepEqual(this.hub.counts, { streams: 0, watchers: 0, slowWatchers: 0, queuedBytes: 0 });
    assert.equal(this.clock.nextDueMs, undefined);
  }
}

test("a wait ignores other changes, and ends at its time limit", async () => {
  const scene = new Scene();
  await scene.wait(1);
  scene.put("lock");
  scene.put("other");
  scene.delete("other");
  await scene.clock.advance(maxWaitMs - 1);
  assert.equal(scene.pending, 1);
  await scene.clock.advance(1);
  await scene.assertIdle();
});

test("a deletion resumes a limited number of waits per event loop iteration", async () => {
  const scene = new Scene();
  scene.put("lock");
  await scene.wait(100);
  scene.delete("lock");
  await microtasks();
  assert.equal(scene.pending, 100 - maxStepsPerTurn);
  await scene.assertIdle();
});

test("a cancellation and a graceful shutdown end waits at once", async () => {
  const scene = new Scene();
  const call = new AbortController();
  await scene.wait(1, { signal: call.signal });
  call.abort();
  await scene.assertIdle();
  await scene.wait(1);
  await scene.waitingCalls.stop(1000);
  await scene.wait(1);
  await scene.assertIdle();
});

test("a user gets at most half of the waits that the others leave", async () => {
  const scene = new Scene();
  for (let round = 0; round < 2; round++) {
    await scene.wait(maxWaits, { user: "staging" });
    assert.equal(scene.pending, maxWaits / 2);
    await scene.wait(maxWaits, { user: "production" });
    assert.equal(scene.pending, maxWaits / 2 + maxWaits / 4);
    await scene.clock.advance(maxWaitMs);
    await scene.assertIdle();
  }
});

test("a wait is charged to its user's watchers, and takes no memory that is short", async () => {
  const scene = new Scene();
  let usedBytes = 0;
  const watchers = {
    admit: () => usedBytes === 0,
    take: (bytes: number) => (usedBytes += bytes),
    release: (bytes: number) => (usedBytes -= bytes),
  };
  const streams = { isUnderPressure: false };
  const account = { shareOf: () => streams, shareOfCaller: () => watchers } as unknown as ConnectionAccount;
  const context = { connection: { ...connection, account } };
  await scene.wait(2, context);
  assert.equal(scene.pending, 1);
  await scene.clock.advance(maxWaitMs);
  assert.equal(usedBytes, 0);
  await scene.wait(1, { requestBytes: 1024 });
  streams.isUnderPressure = true;
  await scene.wait(1, context);
  await scene.assertIdle();
});
