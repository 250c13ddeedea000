// Schedules range reads so that large ones do not block the event loop. A read that completes in one step runs
// immediately. Longer reads run incrementally, a few at a time, and the rest are queued, so neither latency nor memory
// grows with the number of concurrent large reads. Clients are served round-robin, and a client's next large read
// starts only after it has received most of its earlier responses.
//
// Responses are charged to the memory budget while they are built. A read whose response grows large moves to a second
// queue, so that small reads never wait for memory or behind reads that do. When memory is short, only the largest read
// continues, which prevents reads from deadlocking on each other's memory. That read waits for pending responses to be
// sent or dropped (`transport/send-quota.ts`), and fails if there are none.
//
// A queued read can lose its pin or its partial response. It then restarts, at the latest revision unless it names one.

import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import { StateError, StateReplacedError } from "../../core/state/errors.ts";
import { KeyValueBlocks, sizeBytesOf } from "../../core/state/mvcc/key-value-blocks.ts";
import type { TxnResult } from "../../core/state/outcome.ts";
import type { RangeResult } from "../../core/state/range-read.ts";
import { StepSize, scarceMemoryShare } from "../../core/state/work-budget.ts";
import { type Caller, FairQueue } from "./fair-queue.ts";

/** Rows in the first step. A read that completes within it is not queued. */
const firstStepRows = 1000;
/**
 * Bounds and target duration of later steps. A write takes about five event loop iterations, and each may run a step.
 */
const stepRowsRange = { min: 32, max: 512 } as const;
const stepMs = 1;
/** Rows read synchronously per event loop iteration. Further reads are queued. */
const maxTurnRows = 4000;
/** Each 1 KiB of values counts as one more row, because values are copied and held in memory together. */
const rowBytes = 1024;
/** Time budget for queued reads per iteration. `longTurnMs` applies once a read needs more than one step. */
const turnMs = 2;
const longTurnMs = 1;
/** Row budget for queued reads per iteration. Sending results takes time even if reading them is cheap. */
const maxWaitingRows = 32_000;
/** Maximum number of reads that run concurrently, for each of the two queues. */
const maxActive = 4;
/** Maximum number of queued reads, per client and in total. Further reads are rejected. */
const maxWaiting = { client: 5_000, all: 100_000 } as const;
/** Maximum queued long reads per client that have already taken their first step. Others are queued unstarted. */
const maxStartedPerClient = 4;
/** An active read may always use this much memory. A read that needs more is large. */
const freeBytes = 1024 * 1024;
/** The fraction of the pool available to active reads other than the largest, and separately to queued reads. */
const sideShare = 1 / 32;
/** Poll interval while all active reads are waiting for memory. */
const memoryPollMs = 5;
/** A read that loses its state more often fails, because compactions come faster than it can finish. */
const maxRestarts = 5;

/** An incremental read: a range, a read-only txn, or the keys of a lease. */
export interface Read<Result> {
  /** Whether the read always completes in one step. */
  readonly isShort?: boolean;
  /** Memory used by the partial response. */
  readonly responseBytes: number;
  /** Reads up to the given number of rows. Returns the result once the read is complete. */
  step(maxRows: number, isMemoryScarce?: boolean): Result | undefined;
  /** Pins the read's revision. Must be called before the read is queued. */
  pin(): void;
  /** Releases the read's resources. Must be called if the read is abandoned. */
  close(): void;
  /** Returns the same read against the current state. Used after a step throws StateReplacedError. */
  restart(): Read<Result>;
}

type ReadResult = RangeResult | TxnResult | KeyValueBlocks;

interface Job {
  read: Read<ReadResult>;
  /** Bytes charged to the pool. */
  heldBytes: number;
  isLarge: boolean;
  /** Whether `read` was closed to free its memory, and must be restarted. */
  isDiscarded: boolean;
  restarts: number;
  readonly caller: Caller;
  readonly resolve: (result: ReadResult) => void;
  readonly reject: (error: unknown) => void;
}

export class RangeReads {
  readonly #clock: Clock;
  /** The running reads, in round-robin order. */
  readonly #active: Job[] = [];
  readonly #waiting = new FairQueue<Job>(maxWaiting, () => this.#schedule());
  readonly #waitingLarge = new FairQueue<Job>(maxWaiting, () => this.#schedule());
  #activeLarge = 0;
  #turnRows = 0;
  readonly #stepSize = new StepSize(stepRowsRange.min, stepRowsRange.max, stepMs);
  #isScheduled = false;

  readonly #pool: MemoryBudget;
  /** Bytes charged for queued reads. */
  #waitingBytes = 0;
  #poll: Timer | undefined;

  /** @param pool The memory pool for large responses, both while they are built and while they are sent. */
  constructor(clock: Clock, pool = new MemoryBudget(Number.MAX_SAFE_INTEGER)) {
    this.#pool = pool;
    this.#clock = clock;
  }

  /**
   * Runs a read. Returns the result synchronously if it completes in one step. Otherwise the read may have restarted at
   * a later revision, so the caller must authorize it again.
   *
   * @throws ReplicaError `too-many-requests` if the queue is full, or `no-memory` if the response does not fit.
   * @throws StateError if the read fails, or the signal's reason if the caller aborts.
   */
  run<Result extends ReadResult>(read: Read<Result>, caller: Caller): Result | Promise<Result> {
    const isShort = read.isShort === true;
    if (this.#turnRows < maxTurnRows && this.#mayBegin(caller, isShort)) {
      const result = read.step(firstStepRows);
      this.#turnRows += result === undefined ? firstStepRows : rowsOf(result);
      if (result !== undefined) {
        if (this.#turnRows > firstStepRows) this.#schedule();
        return result;
      }
    }
    if (this.#waiting.isFullFor(caller) || (!isShort && this.#waitingLarge.isFullFor(caller))) {
      read.close();
      throw new ReplicaError("too-many-requests");
    }
    read.pin();
    return new Promise<Result>((resolve, reject) => {
      // The cast is safe, because a job is resolved only with the result of its own read.
      const state = { heldBytes: 0, isLarge: false, isDiscarded: false, restarts: 0 };
      const job = { read, ...state, caller, resolve: resolve as Job["resolve"], reject };
      this.#charge(job, read.responseBytes);
      this.#waitingBytes += job.heldBytes;
      this.#waiting.push(caller, job, isShort);
      this.#schedule();
    });
  }

  /** Returns whether a read may take its first step ahead of the queued reads. */
  #mayBegin(caller: Caller, isShort: boolean): boolean {
    if (caller.sendQuota?.isSaturated === true) return false;
    // Queued reads may wait a long time for a slot, and must not block reads that need none.
    const mayOvertake = isShort && this.#active.length - this.#activeLarge === maxActive;
    if (this.#waiting.hasReady && !mayOvertake) return false;
    if (isShort) return true;
    if (caller.sendQuota?.isPoolFull === true) return false;
    return this.#waiting.longOf(caller) < maxStartedPerClient && this.#waitingBytes < this.#pool.maxBytes * sideShare;
  }

  /** Updates the number of bytes that a job has charged to the pool. */
  #charge(job: Job, responseBytes: number): void {
    // Calls that do not come from the gRPC transport copy the response into one buffer.
    const bytes = "respond" in job.caller ? responseBytes : 2 * responseBytes;
    const addedBytes = bytes - job.heldBytes;
    job.heldBytes = bytes;
    if (addedBytes >= 0) this.#pool.reserve(addedBytes);
    else this.#pool.release(-addedBytes);
  }

  /** Decides from the available memory whether an active job can take another step. */
  #nextAction(job: Job): "step" | "wait" | "fail" {
    if (!job.isLarge || job.caller.signal.aborted) return "step";
    const activeBytes = this.#active.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    const largestBytes = Math.max(...this.#active.map(({ isLarge, heldBytes }) => (isLarge ? heldBytes : 0)));
    const hasMemory = this.#pool.spareBytes > 0;
    if (job.heldBytes < largestBytes) {
      return hasMemory && activeBytes - largestBytes < this.#pool.maxBytes * sideShare ? "step" : "wait";
    }
    if (hasMemory) return "step";
    return this.#pool.usedBytes > activeBytes + this.#waitingBytes ? "wait" : "fail";
  }

  /** Polls for memory, because the components that release it do not notify this scheduler. */
  #pause(): void {
    if (this.#needsTurn) this.#schedule();
    this.#poll ??= this.#clock.setTimer(memoryPollMs, () => {
      this.#poll = undefined;
      this.#schedule();
    });
  }

  get #needsTurn(): boolean {
    return this.#waiting.needsTurn || this.#waitingLarge.needsTurn;
  }

  /**
   * Whether a read waits for memory that slow clients should give up. A client whose own response was dropped has no such
   * claim, or two slow clients would keep displacing each other.
   */
  get #isStarved(): boolean {
    if (this.#activeLarge === 0 || this.#pool.spareBytes > 0) return false;
    const hasClaim = ({ isLarge, caller }: Job): boolean => isLarge && caller.sendQuota?.isSlow !== true;
    return this.#waitingLarge.hasReady || this.#active.some(hasClaim);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.nextTurn(() => {
      this.#isScheduled = false;
      this.#turnRows = 0;
      this.#run();
      this.#pool.isAwaited = this.#isStarved;
    });
  }

  #run(): void {
    const startMs = this.#clock.nowMs();
    let endMs = startMs + turnMs;
    this.#waiting.beginTurn();
    this.#waitingLarge.beginTurn();
    do {
      this.#admit();
      const job = this.#active.find((active) => this.#nextAction(active) !== "wait");
      if (job === undefined) {
        if (this.#active.length > 0) this.#pause();
        else if (this.#needsTurn) this.#schedule();
        return;
      }
      const resultRows = this.#nextAction(job) === "step" ? this.#step(job) : this.#rejectNoMemory(job);
      this.#active.splice(this.#active.indexOf(job), 1);
      this.#charge(job, resultRows === undefined ? job.read.responseBytes : 0);
      if (resultRows === undefined) {
        if (job.isLarge || job.heldBytes < freeBytes) this.#active.push(job);
        else this.#requeueAsLarge(job);
        endMs = startMs + longTurnMs;
      } else {
        if (job.isLarge) this.#activeLarge--;
        (job.isLarge ? this.#waitingLarge : this.#waiting).done(job.caller, resultRows);
        // The transport charges the response only after the promise callbacks run. Until then the pool appears empty.
        if (job.read.responseBytes >= freeBytes) break;
      }
    } while (this.#turnRows < maxWaitingRows && this.#clock.nowMs() < endMs);
    this.#schedule();
  }

  #admit(): void {
    while (this.#active.length - this.#activeLarge < maxActive && this.#activate(this.#waiting.shift()));
    while (this.#activeLarge < maxActive && this.#activate(this.#waitingLarge.shift())) this.#activeLarge++;
  }

  #activate(job: Job | undefined): boolean {
    if (job === undefined) return false;
    this.#waitingBytes -= job.heldBytes;
    this.#active.push(job);
    return true;
  }

  #requeueAsLarge(job: Job): void {
    this.#waiting.done(job.caller, 0);
    job.isLarge = true;
    this.#waitingBytes += job.heldBytes;
    this.#waitingLarge.push(job.caller, job, false);
    this.#admit();
    if (this.#active.includes(job) || this.#waitingBytes <= this.#pool.maxBytes * sideShare) return;
    job.read.close();
    job.isDiscarded = true;
    this.#waitingBytes -= job.heldBytes;
    this.#charge(job, 0);
  }

  #rejectNoMemory({ read, reject }: Job): number {
    read.close();
    reject(new ReplicaError("no-memory"));
    return 0;
  }

  /** Runs one step. Returns the number of result rows if the job has finished, or undefined if it has not. */
  #step(job: Job): number | undefined {
    const { read, caller, resolve, reject } = job;
    const { signal } = caller;
    if (signal.aborted) {
      read.close();
      // Reuse the abort reason. Thousands of calls may be cancelled at once, and creating an error for each is
      // expensive.
      reject(signal.reason);
      return 0;
    }
    if (job.isDiscarded) return this.#restart(job);
    const startMs = this.#clock.nowMs();
    try {
      const { rows } = this.#stepSize;
      const result = read.step(rows, this.#pool.usedBytes > this.#pool.maxBytes * scarceMemoryShare);
      this.#turnRows += result === undefined ? rows : rowsOf(result);
      if (result === undefined) {
        this.#stepSize.note(this.#clock.nowMs() - startMs);
        return undefined;
      }
      resolve(result);
      return rowsOf(result);
    } catch (error) {
      read.close();
      if (error instanceof StateReplacedError) return this.#restart(job);
      reject(error);
      return 0;
    }
  }

  /** Restarts a read transparently after it has lost its state. */
  #restart(job: Job): number | undefined {
    job.isDiscarded = false;
    try {
      if (++job.restarts > maxRestarts) throw new StateError("compacted");
      job.read = job.read.restart();
      job.read.pin();
      return undefined;
    } catch (error) {
      job.reject(error);
      return 0;
    }
  }
}

function rowsOf(result: ReadResult): number {
  if ("keyValues" in result) return rowsOfRange(result);
  if (result instanceof KeyValueBlocks) return 1 + result.length + result.sizeBytes / rowBytes;
  return result.results.reduce((rows, part) => rows + (part.kind === "range" ? rowsOfRange(part) : 1), 1);
}

function rowsOfRange({ keyValues }: RangeResult): number {
  return 1 + keyValues.length + sizeBytesOf(keyValues) / rowBytes;
}
