// Schedules range reads so that large ones do not block the event loop. A read that completes in one step runs
// immediately. Longer reads run incrementally, a few at a time, and the rest are queued, so neither latency nor memory
// grows with the number of concurrent large reads. Clients are served round-robin, and a client's next large read
// starts only after it has received most of its earlier responses.
//
// Responses are charged to the memory budget while they are built. When memory is short, only the largest read
// continues, which prevents reads from deadlocking on each other's memory. That read waits for pending responses to be
// sent, and fails if there are none.
import type { Clock, Timer } from "../../lib/clock.ts";
import { MemoryBudget } from "../../lib/memory-budget.ts";
import { ReplicaError } from "../../replica/errors.ts";
import { StateReplacedError } from "../../state/errors.ts";
import { KeyValueBlocks, type KeyValueList, sizeBytesOf } from "../../state/mvcc/key-value-blocks.ts";
import type { TxnResult } from "../../state/outcome.ts";
import type { RangeResult } from "../../state/range-read.ts";
import { StepSize } from "../../state/work-budget.ts";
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
/** Maximum number of reads that run concurrently. */
const maxActive = 4;
/** Maximum number of queued reads, per client and in total. Further reads are rejected. */
const maxWaiting = { client: 5_000, all: 100_000 } as const;
/** Maximum queued long reads per client that have already taken their first step. Others are queued unstarted. */
const maxBegun = 4;
/** An active read may always use this much memory. */
const freeBytes = 1024 * 1024;
/** The fraction of the pool available to active reads other than the largest, and separately to queued reads. */
const sideShare = 1 / 32;
/** Poll interval while all active reads are waiting for memory. */
const memoryPollMs = 5;

/** An incremental read: a range, a read-only txn, or the keys of a lease. */
export interface Read<Result> {
  /** Whether the read always completes in one step. */
  readonly isShort?: boolean;
  /** Memory used by the partial response. */
  readonly responseBytes: number;
  /** Reads up to the given number of rows. Returns the result once the read is complete. */
  step(maxRows: number): Result | undefined;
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
  readonly caller: Caller;
  readonly resolve: (result: ReadResult) => void;
  readonly reject: (error: unknown) => void;
}

export class RangeReads {
  readonly #clock: Clock;
  /** The running reads, in round-robin order. */
  readonly #active: Job[] = [];
  readonly #waiting = new FairQueue<Job>(maxWaiting, () => this.#schedule());
  #turnRows = 0;
  readonly #stepSize = new StepSize(stepRowsRange.min, stepRowsRange.max, stepMs);
  #isScheduled = false;

  readonly #pool: MemoryBudget;
  /** Bytes charged for queued reads. */
  #waitingBytes = 0;
  /** Whether all active reads are waiting for memory. */
  #isPaused = false;
  #poll: Timer | undefined;

  /** @param pool The memory pool for large responses, both while they are built and while they are sent. */
  constructor(clock: Clock, pool = new MemoryBudget(Number.MAX_SAFE_INTEGER)) {
    this.#pool = pool;
    this.#clock = clock;
  }

  /**
   * Runs a read. Returns the result synchronously if it completes in one step.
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
    if (this.#waiting.isFullFor(caller)) {
      read.close();
      throw new ReplicaError("too-many-requests");
    }
    read.pin();
    return new Promise<Result>((resolve, reject) => {
      // The cast is safe, because a job is resolved only with the result of its own read.
      const job = { read, heldBytes: 0, caller, resolve: resolve as Job["resolve"], reject };
      this.#charge(job, read.responseBytes);
      this.#waitingBytes += job.heldBytes;
      this.#waiting.push(caller, job, isShort);
      this.#schedule();
    });
  }

  /** Returns whether a read may take its first step ahead of the queued reads. */
  #mayBegin(caller: Caller, isShort: boolean): boolean {
    if (caller.sendQuota?.isSaturated === true) return false;
    // Queued reads may wait a long time for a slot or for memory, and must not block reads that need neither.
    const mayOvertake = this.#isPaused || (isShort && this.#active.length === maxActive);
    if (this.#waiting.hasReady && !mayOvertake) return false;
    return isShort || (this.#waiting.longOf(caller) < maxBegun && this.#waitingBytes < this.#pool.maxBytes * sideShare);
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
    if (job.heldBytes < freeBytes || job.caller.signal.aborted) return "step";
    const activeBytes = this.#active.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    const largestBytes = Math.max(...this.#active.map(({ heldBytes }) => heldBytes));
    const hasMemory = this.#pool.spareBytes > 0;
    if (job.heldBytes < largestBytes) {
      return hasMemory && activeBytes - largestBytes < this.#pool.maxBytes * sideShare ? "step" : "wait";
    }
    if (hasMemory) return "step";
    return this.#pool.usedBytes > activeBytes + this.#waitingBytes ? "wait" : "fail";
  }

  /** Polls for memory, because the components that release it do not notify this scheduler. */
  #pause(): void {
    this.#isPaused = true;
    if (this.#waiting.needsTurn) this.#schedule();
    this.#poll ??= this.#clock.setTimer(memoryPollMs, () => {
      this.#poll = undefined;
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.nextTurn(() => {
      this.#isScheduled = false;
      this.#turnRows = 0;
      this.#run();
    });
  }

  #run(): void {
    const startMs = this.#clock.nowMs();
    let endMs = startMs + turnMs;
    this.#waiting.beginTurn();
    this.#isPaused = false;
    do {
      this.#admit();
      const job = this.#active.find((active) => this.#nextAction(active) !== "wait");
      if (job === undefined) {
        if (this.#active.length > 0) this.#pause();
        else if (this.#waiting.needsTurn) this.#schedule();
        return;
      }
      const resultRows = this.#nextAction(job) === "step" ? this.#step(job) : this.#rejectNoMemory(job);
      this.#active.splice(this.#active.indexOf(job), 1);
      this.#charge(job, resultRows === undefined ? job.read.responseBytes : 0);
      if (resultRows === undefined) {
        this.#active.push(job);
        endMs = startMs + longTurnMs;
      } else {
        this.#waiting.done(job.caller, resultRows);
        // The transport charges the response only after the promise callbacks run. Until then the pool appears empty.
        if (job.read.responseBytes >= freeBytes) break;
      }
    } while (this.#turnRows < maxWaitingRows && this.#clock.nowMs() < endMs);
    this.#schedule();
  }

  #admit(): void {
    while (this.#active.length < maxActive) {
      const job = this.#waiting.shift();
      if (job === undefined) return;
      this.#waitingBytes -= job.heldBytes;
      this.#active.push(job);
    }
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
    const startMs = this.#clock.nowMs();
    try {
      const { rows } = this.#stepSize;
      const result = read.step(rows);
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

  /** Restarts a read transparently after a snapshot has replaced the state. */
  #restart(job: Job): number | undefined {
    try {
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

function rowsOfRange({ keyValues, isShared }: RangeResult): number {
  return 1 + keyValues.length + (isShared ? sizeOfShared(keyValues) : sizeBytesOf(keyValues)) / rowBytes;
}

/** Caches the size of cached range results, to avoid recomputing it for every response. */
const sharedSizes = new WeakMap<KeyValueList, number>();

function sizeOfShared(keyValues: KeyValueList): number {
  let size = sharedSizes.get(keyValues);
  if (size === undefined) {
    size = sizeBytesOf(keyValues);
    sharedSizes.set(keyValues, size);
  }
  return size;
}
