// Lets much be read without holding anyone up. What one step does is done at once; longer reads take turns of the event
// loop, a few of them at a time, one step each, and all others wait: neither time nor memory grows with the number of
// large reads that are asked for together. Clients take turns, so that one that asks for much holds up itself, and the
// next large answer for a client is begun when it has taken most of the ones before.
//
// Responses count against the memory budget while they are built. When it is short, only the largest read continues, so
// that reads never wait for each other's memory. That read waits for responses that are being sent, and fails if there
// are none.
import type { Clock, Timer } from "../../lib/clock.ts";
import { MemoryBudget } from "../../lib/memory-budget.ts";
import { ReplicaError } from "../../replica/errors.ts";
import { StateReplacedError } from "../../state/errors.ts";
import { KeyValueBlocks, type KeyValueList, sizeBytesOf } from "../../state/mvcc/key-value-blocks.ts";
import type { TxnResult } from "../../state/outcome.ts";
import type { RangeResult } from "../../state/range-read.ts";
import { StepSize } from "../../state/work-budget.ts";
import { type Caller, FairQueue } from "./fair-queue.ts";

/** Rows of a first step: what ends within it is answered at once. */
const firstStepRows = 1000;
/** Rows and time of each further step. A write takes some five turns of the event loop, and each may have a step in it. */
const stepRowsRange = { min: 32, max: 512 } as const;
const stepMs = 1;
/** Rows that are read at once in one turn; further reads wait for the next. */
const maxTurnRows = 4000;
/** Values weigh as rows of this size: large ones are copied, and all that is read in a turn is in memory at once. */
const rowBytes = 1024;
/** Time for waiting reads in one turn, and when one of them was not over by its step: then more turns like it follow. */
const turnMs = 2;
const longTurnMs = 1;
/** Rows of their answers, which have to be sent, too: that takes time even where reading them takes none. */
const maxWaitingRows = 32_000;
/** Reads whose rows are held in memory while they take turns. */
const maxActive = 4;
/** Reads that may wait, of one client and of all; more are refused. */
const waitingMax = { client: 5_000, all: 100_000 } as const;
/** Long reads of a client that may wait with what their first step has found. Further ones wait untouched. */
const maxBegun = 4;
/** An active read may always hold this much. */
const freeBytes = 1024 * 1024;
/** Part of the pool for reads other than the largest, and again for reads that wait after their first step. */
const sideShare = 1 / 32;
/** How often reads that wait for memory check it. */
const memoryPollMs = 5;

/** What is read in steps: a range, a txn of ranges, the keys of a lease. */
export interface Read<Result> {
  /** Takes one step, whatever is there. */
  readonly isShort?: boolean;
  /** Memory that the response holds so far. */
  readonly responseBytes: number;
  /** Gives the answer once it is complete. */
  step(rowsMax: number): Result | undefined;
  /** Must be called before it waits. */
  pin(): void;
  /** Must be called for one that is given up. */
  close(): void;
  /** The same read of the state as it is now, after a step has met a StateReplacedError. */
  restart(): Read<Result>;
}

type ReadResult = RangeResult | TxnResult | KeyValueBlocks;

interface Job {
  read: Read<ReadResult>;
  /** Taken from the pool. */
  heldBytes: number;
  readonly caller: Caller;
  readonly resolve: (result: ReadResult) => void;
  readonly reject: (error: unknown) => void;
}

export class RangeReads {
  readonly #clock: Clock;
  /** Those that take turns, the next one first. */
  readonly #active: Job[] = [];
  readonly #waiting = new FairQueue<Job>(waitingMax, () => this.#schedule());
  #turnRows = 0;
  readonly #stepSize = new StepSize(stepRowsRange.min, stepRowsRange.max, stepMs);
  #isScheduled = false;

  readonly #pool: MemoryBudget;
  /** Held by reads that are not active. */
  #waitingBytes = 0;
  /** Every active read waits for memory. */
  #isPaused = false;
  #poll: Timer | undefined;

  /** @param pool Holds large responses, both while they are built and while they are sent. */
  constructor(clock: Clock, pool = new MemoryBudget(Number.MAX_SAFE_INTEGER)) {
    this.#pool = pool;
    this.#clock = clock;
  }

  /**
   * The answer, at once where it takes one step.
   * @param caller Whoever waits; looked at only if it has to wait.
   * @throws ReplicaError `too-many-requests`, `no-memory`, StateError, AbortError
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
      // A job is resolved with what its own read gives.
      const job = { read, heldBytes: 0, caller, resolve: resolve as Job["resolve"], reject };
      this.#charge(job, read.responseBytes);
      this.#waitingBytes += job.heldBytes;
      this.#waiting.push(caller, job, isShort);
      this.#schedule();
    });
  }

  /** Whether a read may take its first step ahead of those that wait. */
  #mayBegin(caller: Caller, isShort: boolean): boolean {
    if (caller.sendQuota?.isSaturated === true) return false;
    // Reads that wait for a slot or for memory can wait long, and must not hold up those that need neither.
    const mayOvertake = this.#isPaused || (isShort && this.#active.length === maxActive);
    if (this.#waiting.hasReady && !mayOvertake) return false;
    return isShort || (this.#waiting.longOf(caller) < maxBegun && this.#waitingBytes < this.#pool.bytesMax * sideShare);
  }

  /** Sets what a job holds of the pool. */
  #charge(job: Job, responseBytes: number): void {
    // Calls that do not come from the gRPC transport copy the response into one buffer.
    const bytes = "respond" in job.caller ? responseBytes : 2 * responseBytes;
    const addedBytes = bytes - job.heldBytes;
    job.heldBytes = bytes;
    if (addedBytes >= 0) this.#pool.reserve(addedBytes);
    else this.#pool.release(-addedBytes);
  }

  /** Whether the memory allows an active job to take another step. */
  #nextAction(job: Job): "step" | "wait" | "fail" {
    if (job.heldBytes < freeBytes || job.caller.signal.aborted) return "step";
    const activeBytes = this.#active.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    const largestBytes = Math.max(...this.#active.map(({ heldBytes }) => heldBytes));
    const hasMemory = this.#pool.spareBytes > 0;
    if (job.heldBytes < largestBytes) {
      return hasMemory && activeBytes - largestBytes < this.#pool.bytesMax * sideShare ? "step" : "wait";
    }
    if (hasMemory) return "step";
    return this.#pool.usedBytes > activeBytes + this.#waitingBytes ? "wait" : "fail";
  }

  /** Looks again after a while, since memory is freed in places that know nothing of reads. */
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
        // The transport counts the response once this turn's promises have settled. Until then the pool looks empty.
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

  /** Returns what its client was given if the job is over. */
  #step(job: Job): number | undefined {
    const { read, caller, resolve, reject } = job;
    const { signal } = caller;
    if (signal.aborted) {
      read.close();
      // What the signal was aborted with: thousands may be gone at once, and an error each costs more than a read.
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

  /** Its client need not know that a snapshot came in between. */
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

/** Answers that are given again and again are not added up each time. */
const sharedSizes = new WeakMap<KeyValueList, number>();

function sizeOfShared(keyValues: KeyValueList): number {
  let size = sharedSizes.get(keyValues);
  if (size === undefined) {
    size = sizeBytesOf(keyValues);
    sharedSizes.set(keyValues, size);
  }
  return size;
}
