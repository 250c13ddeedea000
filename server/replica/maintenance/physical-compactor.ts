// Removes compacted rows from the store in small batches, to keep request latency low.
import type { Clock, Timer } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { ReplicaError } from "../errors.ts";

/** Rows scanned per step. */
const stepRows = 250;
/** Time and step limits of one batch, and the delay between batches, which is shorter while a client is waiting. */
const workMs = 3;
const stepsMax = 8;
const pauseMs = 10;
const waitedPauseMs = 1;
/** Delay while all remaining rows are pinned by reads. */
const heldPauseMs = 100;

export class PhysicalCompactor {
  readonly #mvcc: MvccStore;
  readonly #clock: Clock;
  readonly #onWrites: () => void;
  readonly #onFailed: (error: unknown) => void;
  readonly #isPaused: () => boolean;
  #waiting: { readonly revision: number; resolve(): void; reject(error: unknown): void }[] = [];
  readonly #onSwept: (revision: number, tookMs: number) => void;
  #reportedRevision: number;
  #beganMs: number | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /**
   * @param onWrites Called after rows were removed.
   * @param onFailed Called on a storage failure. The process must exit.
   * @param isPaused Whether the store must not be accessed now. Polled.
   * @param onSwept Called when all rows compacted up to `revision` have been removed, with the elapsed time.
   */
  constructor(
    mvcc: MvccStore,
    clock: Clock,
    onWrites: () => void,
    onFailed: (error: unknown) => void,
    isPaused: () => boolean,
    onSwept: (revision: number, tookMs: number) => void,
  ) {
    this.#onSwept = onSwept;
    this.#reportedRevision = mvcc.position.sweptRevision;
    this.#isPaused = isPaused;
    this.#mvcc = mvcc;
    this.#clock = clock;
    this.#onWrites = onWrites;
    this.#onFailed = onFailed;
  }

  /** Schedules a batch, unless one is already scheduled. */
  start(): void {
    this.#startIn(this.#waiting.length > 0 ? waitedPauseMs : pauseMs);
  }

  #startIn(delayMs: number): void {
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = this.#clock.setTimer(delayMs, () => this.#step());
  }

  #step(): void {
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (this.#isPaused()) {
      this.start();
      return;
    }
    let isDone = false;
    this.#beganMs ??= this.#clock.nowMs();
    const endMs = this.#clock.nowMs() + workMs;
    try {
      for (let steps = 0; !isDone && steps < stepsMax && this.#clock.nowMs() < endMs; steps++)
        isDone = this.#mvcc.sweep(stepRows);
    } catch (error) {
      this.#onFailed(error);
      return;
    }
    this.#onWrites();
    const swept = this.#mvcc.position.sweptRevision;
    const ready = this.#waiting.filter(({ revision }) => revision <= swept);
    this.#waiting = this.#waiting.filter(({ revision }) => revision > swept);
    for (const waiter of ready) waiter.resolve();
    if (isDone && swept > this.#reportedRevision && swept >= this.#mvcc.compactRevision) {
      this.#onSwept(swept, this.#clock.nowMs() - this.#beganMs);
      this.#reportedRevision = swept;
    }
    if (isDone) this.#beganMs = undefined;
    if (!isDone) this.start();
    else if (swept < this.#mvcc.compactRevision) this.#startIn(heldPauseMs);
  }

  /** Resolves once all rows compacted up to `revision` have been removed. */
  async waitFor(revision: number): Promise<void> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    if (this.#mvcc.position.sweptRevision >= revision) return;
    const deferred = createDeferred<void>();
    this.#waiting.push({ revision, resolve: () => deferred.resolve(), reject: deferred.reject });
    this.start();
    await deferred.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const waiter of this.#waiting) waiter.reject(new ReplicaError("stopped"));
    this.#waiting = [];
  }
}
