// Removes compacted rows from the store in small batches, to keep request latency low.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { waitAtMost } from "../../../../lib/time/time-limit.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { ReplicaError } from "../errors.ts";
import { clearRatio } from "./quota-alarm.ts";

/** Rows scanned per step. */
const stepRows = 250;
/** Time and step limits of one batch, and the delay between batches, which is shorter while a client is waiting. */
const workMs = 3;
const maxSteps = 8;
const pauseMs = 10;
const awaitedDelayMs = 1;
/** Delay while all remaining rows are pinned by reads. */
const pinnedDelayMs = 100;
/** How long a pin whose holder makes progress may block a compaction that is urgent. */
const maxPinnedMs = 3000;
const maxStuckMs = 3000;
/** The fill ratio from which stalled reads lose their pins. Below it, the history that they keep does no harm. */
const minUnpinRatio = 1 / 2;

interface PhysicalCompactorOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Called after rows were removed. */
  readonly onWrites: () => void;
  /** Called on a storage failure. The process must exit. */
  readonly onFailed: (error: unknown) => void;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
  /** Returns the store's size as a fraction of the size that it should stay below. */
  readonly fillRatio: () => number;
}

export class PhysicalCompactor {
  readonly #options: PhysicalCompactorOptions;
  #waiting: { readonly revision: number; resolve(): void; reject(error: unknown): void }[] = [];
  #reportedRevision: number;
  #beganMs: number | undefined;
  /** Since when pins have kept an urgent compaction at which revision. */
  #blocked: { readonly revision: number; readonly sinceMs: number } | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: PhysicalCompactorOptions) {
    this.#options = options;
    this.#reportedRevision = options.mvcc.position.sweptRevision;
  }

  /** Schedules a batch, unless one is already scheduled. */
  start(): void {
    this.#startIn(this.#waiting.length > 0 ? awaitedDelayMs : pauseMs);
  }

  #startIn(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#options.clock.setTimer(delayMs, () => this.#step());
  }

  #step(): void {
    const { mvcc, clock, logger, isPaused, onWrites, onFailed } = this.#options;
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (isPaused()) {
      this.start();
      return;
    }
    let isDone = false;
    this.#beganMs ??= clock.nowMs();
    const endMs = clock.nowMs() + workMs;
    try {
      for (let steps = 0; !isDone && steps < maxSteps && clock.nowMs() < endMs; steps++) isDone = mvcc.sweep(stepRows);
    } catch (error) {
      onFailed(error);
      return;
    }
    onWrites();
    const swept = mvcc.position.sweptRevision;
    const ready = this.#waiting.filter(({ revision }) => revision <= swept);
    this.#waiting = this.#waiting.filter(({ revision }) => revision > swept);
    for (const waiter of ready) waiter.resolve();
    if (isDone && swept > this.#reportedRevision && swept >= mvcc.compactRevision) {
      const took = `${Math.round(clock.nowMs() - this.#beganMs)}ms`;
      logger.log("info", "finished scheduled compaction", { "compact-revision": swept, took });
      this.#reportedRevision = swept;
    }
    if (isDone) this.#beganMs = undefined;
    if (!isDone) this.start();
    else if (swept < mvcc.compactRevision) this.#onPinned(swept);
  }

  /** Takes pins away from their holders if the space is needed, so that no reader can make the store exceed its quota. */
  #onPinned(revision: number): void {
    const { mvcc, clock, fillRatio } = this.#options;
    const isUrgent = this.#waiting.length > 0 || fillRatio() >= clearRatio;
    if (!isUrgent) this.#blocked = undefined;
    else if (this.#blocked?.revision !== revision) this.#blocked = { revision, sinceMs: clock.nowMs() };
    const isForced = this.#blocked !== undefined && clock.nowMs() - this.#blocked.sinceMs >= maxPinnedMs;
    if (isUrgent || fillRatio() >= minUnpinRatio) mvcc.requestUnpin(isForced);
    this.#startIn(pinnedDelayMs);
  }

  /** Resolves once all rows compacted up to `revision` have been removed. */
  async waitFor(revision: number): Promise<void> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (this.#options.mvcc.position.sweptRevision >= revision) return;
    await new Promise<void>((resolve, reject) => {
      this.#waiting.push({ revision, resolve, reject });
      this.start();
    });
  }

  /** Like {@link waitFor}, but also resolves if there is no progress for a while, because the store is paused. */
  async waitWhileProgressing(revision: number): Promise<void> {
    const { mvcc, clock, isPaused } = this.#options;
    const progress = (): string => `${mvcc.position.sweptRevision}.${mvcc.position.sweptSub}`;
    const swept = this.waitFor(revision).then(() => true);
    for (;;) {
      const before = progress();
      if ((await waitAtMost(clock, swept, maxStuckMs)) || (progress() === before && isPaused())) return;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const waiter of this.#waiting) waiter.reject(new ReplicaError("stopped"));
    this.#waiting = [];
  }
}
