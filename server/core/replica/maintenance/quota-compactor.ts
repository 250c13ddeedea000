// Compacts history before its retention has passed when the store approaches its quota, so that history alone never
// raises NOSPACE. Every member watches its own store, because sizes and quotas differ. See "Storage quota" in DESIGN.md.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import type { Backend } from "../../storage/backend.ts";
import { ReplicaError } from "../errors.ts";
import { clearRatio } from "./quota-alarm.ts";

export interface QuotaCompactorOptions {
  readonly mvcc: Pick<MvccStore, "currentRevision" | "compactRevision" | "position">;
  readonly backend: Pick<Backend, "rowCount">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Infinite if there is no quota. */
  readonly quotaBytes: number;
  /** Returns the size that the store should stay below, which is at most the quota. */
  readonly capacityBytes: () => number;
  /** Returns the size that counts toward the quota. */
  readonly storeBytes: () => number;
  /** Whether this member's NOSPACE alarm is raised. */
  readonly hasAlarm: () => boolean;
  /** Proposes a compaction. Also resolves if another member's compaction came first. */
  readonly compact: (revision: number) => Promise<unknown>;
  /** Resolves once compacted rows no longer count toward the store's size, or their removal has been paused for too long. */
  readonly waitForFreedSpace: () => Promise<void>;
  readonly raiseAlarm: () => Promise<unknown>;
  readonly onFailed: (error: unknown) => void;
}

/** Receives undefined when a delayed write may proceed, and otherwise the error to reject it with. */
type DelayedWrite = (error: ReplicaError | undefined) => void;

/** The fraction of the capacity below which nothing is compacted early. */
const minTriggerRatio = 2 / 3;
/** The store must grow by this fraction of the capacity between two compactions, unless it reaches the quota. */
const minGrowthRatio = 0.02;
/** Consecutive full compactions before the alarm is raised. One during which the store was refilled resets the count. */
const maxFullCompactions = 5;
/** Peers with the same quota stop writing near it. A store above this multiple of it has peers that do not. */
const maxRefillRatio = 1.5;
/** Long enough for a busy member to compact a large store. A client with a shorter deadline gives up by itself. */
const maxDelayMs = 30_000;

export class QuotaCompactor {
  readonly #options: QuotaCompactorOptions;
  /** The smallest size since the last round: an upper bound of the live data. */
  #floorBytes = 0;
  /** The revision at the start of the last round. */
  #lastRoundRevision = 0;
  /** The compact revision whose effect the store's size is known to include. */
  #measuredRevision = 0;
  #isRunning = false;
  #isDelaying = false;
  readonly #delayed: DelayedWrite[] = [];
  #delayTimer: Timer | undefined;
  #isClosed = false;

  constructor(options: QuotaCompactorOptions) {
    this.#options = options;
  }

  /** Whether the store has reached its quota, and writes must wait for compaction through {@link delay}. */
  get isDelaying(): boolean {
    return this.#isDelaying;
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /** Call after every flush. */
  check(): void {
    const sizeBytes = this.#options.storeBytes();
    this.#floorBytes = Math.min(this.#floorBytes, sizeBytes);
    if (!this.#isRunning && (sizeBytes >= this.#triggerBytes() || this.#isCritical()) && this.#hasHistory())
      this.#start();
  }

  /** Call when a write finds the quota exceeded. Returns false if compaction cannot make the store smaller. */
  reclaim(): boolean {
    if (!this.#isRunning && !this.#canReclaim()) return false;
    this.#isDelaying = true;
    if (!this.#isRunning) this.#start();
    return true;
  }

  /** The transport's memory budget limits the number of delayed writes. */
  delay(write: DelayedWrite): void {
    this.#delayed.push(write);
    this.#delayTimer ??= this.#options.clock.setTimer(maxDelayMs, () => this.#release(stillCompacting()));
  }

  #release(error: ReplicaError | undefined): void {
    this.#delayTimer?.cancel();
    this.#delayTimer = undefined;
    for (const write of this.#delayed.splice(0)) write(error);
  }

  /** Halfway between the live data and the capacity, so that a store with much live data still keeps some history. */
  #triggerBytes(): number {
    const capacityBytes = this.#options.capacityBytes();
    const growthBytes = Math.max((capacityBytes - this.#floorBytes) / 2, capacityBytes * minGrowthRatio);
    return Math.max(capacityBytes * minTriggerRatio, this.#floorBytes + growthBytes);
  }

  /** Whether writes are blocked, and discarding all history is the only way to unblock them. */
  #isCritical(): boolean {
    const { hasAlarm, storeBytes, quotaBytes } = this.#options;
    return (this.#isDelaying || hasAlarm()) && storeBytes() >= quotaBytes * clearRatio;
  }

  /** Removed rows leave the row counts at once, but the store's size only with the next flush. */
  #canReclaim(): boolean {
    return this.#hasHistory() || (!this.#isClosed && this.#options.mvcc.compactRevision > this.#measuredRevision);
  }

  /** Each live key has one event; all other events are superseded versions or tombstones. */
  #hasHistory(): boolean {
    const { backend, mvcc } = this.#options;
    if (this.#isClosed || mvcc.position.sweptRevision >= mvcc.currentRevision) return false;
    return backend.rowCount("events") > backend.rowCount("current") + backend.rowCount("longCurrent");
  }

  #start(): void {
    const { logger, onFailed } = this.#options;
    const end = (error: ReplicaError | undefined): void => {
      this.#isRunning = false;
      this.#isDelaying = false;
      this.#release(error);
    };
    this.#isRunning = true;
    this.#runRound()
      .then(end, (error: unknown) => {
        if (this.#isClosed) return;
        if (!(error instanceof ReplicaError)) throw error;
        // The next flush or write retries.
        logger.log("warn", "failed to compact history early", { error: error.message });
        end(stillCompacting());
      })
      .catch(onFailed);
  }

  /** Resolves with the error for the delayed writes, if the store is full. */
  async #runRound(): Promise<ReplicaError | undefined> {
    const { mvcc, storeBytes, quotaBytes, raiseAlarm } = this.#options;
    const [startBytes, startRevision] = [storeBytes(), mvcc.currentRevision];
    const triggerBytes = Math.min(this.#triggerBytes(), quotaBytes);
    // Choose the target before waiting, so that another member's concurrent compaction is not halved again.
    const halfway = Math.floor((mvcc.compactRevision + startRevision) / 2);
    // Another member may have compacted already.
    await this.#waitForFreedSpace();
    if (storeBytes() >= triggerBytes) {
      // The older half of the revisions may hold few bytes, so compact at least up to where the last round began.
      await this.#compactTo(Math.max(halfway, this.#lastRoundRevision));
    }
    for (let count = 0; count < maxFullCompactions && this.#isCritical() && this.#canReclaim();) {
      const revision = mvcc.currentRevision;
      await this.#compactTo(revision);
      if (storeBytes() < quotaBytes) break;
      // Faster members may already accept writes again. Growth from those does not count as a failed compaction.
      const isRefilled = mvcc.currentRevision > revision && storeBytes() < quotaBytes * maxRefillRatio;
      count = isRefilled ? 0 : count + 1;
    }
    this.#lastRoundRevision = startRevision;
    this.#floorBytes = Math.min(startBytes, storeBytes());
    if (!this.#isDelaying || storeBytes() < quotaBytes) return undefined;
    await raiseAlarm();
    return new ReplicaError("no-space");
  }

  async #compactTo(revision: number): Promise<void> {
    const { mvcc, compact } = this.#options;
    if (revision > mvcc.compactRevision && this.#hasHistory()) await compact(revision);
    await this.#waitForFreedSpace();
  }

  async #waitForFreedSpace(): Promise<void> {
    const { mvcc, waitForFreedSpace } = this.#options;
    const revision = mvcc.compactRevision;
    await waitForFreedSpace();
    this.#measuredRevision = revision;
  }

  close(): void {
    this.#isClosed = true;
    this.#isDelaying = false;
    this.#release(new ReplicaError("stopped"));
  }
}

const stillCompacting = (): ReplicaError =>
  new ReplicaError("too-many-requests", "the store has reached its quota, and compaction has not finished");
