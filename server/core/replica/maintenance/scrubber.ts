// Verifies every row of the store once per period, at a rate that adapts to the store's size. This finds corruption in
// rows that are never read while other members still have intact copies.
import type { Clock, Timer } from "../../../lib/clock.ts";
import { CorruptRecordError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { scrub } from "../../state/scrub.ts";
import { StepSize, type Steps, WorkBudget } from "../../state/work-budget.ts";

export interface ScrubberOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  /** Duration of one full pass, in milliseconds; 0 disables scrubbing. */
  readonly periodMs: number;
  /** Returns the bytes in use in the store's file. */
  readonly storeBytes: () => number;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
  readonly onCorruption: (error: CorruptRecordError) => void;
  /** Called after a pass that found no corruption. */
  readonly onDone: () => void;
}

const tickMs = 250;
/** Delay of the first pass, so that it does not compete with startup. */
const startDelayMs = 60_000;
/** Minimum size of a row, used to estimate an upper bound for the row count. */
const minRowBytes = 40;
const minTickRows = 32;
const stepRows = { min: 4, max: 256 } as const;
const stepMs = 1;

export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #stepSize = new StepSize(stepRows.min, stepRows.max, stepMs);
  readonly #budget = new WorkBudget();
  #steps: Steps<void> | undefined;
  #generation = 0;
  #startedMs = 0;
  /** Rows left to verify in the current tick. */
  #tickRows = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  start(): void {
    const { periodMs } = this.#options;
    if (periodMs > 0) this.#wait(Math.min(startDelayMs, periodMs));
  }

  #wait(delayMs: number): void {
    if (this.#isClosed) return;
    this.#timer = this.#options.clock.setTimer(delayMs, () => {
      const { storeBytes, periodMs } = this.#options;
      this.#tickRows = Math.max(minTickRows, ((storeBytes() / minRowBytes) * tickMs) / periodMs);
      this.#step();
    });
  }

  #step(): void {
    const { mvcc, clock, isPaused, onCorruption, periodMs } = this.#options;
    if (this.#isClosed) return;
    if (isPaused()) {
      this.#wait(tickMs);
      return;
    }
    // Restart the pass if a snapshot has replaced the state.
    if (this.#generation !== mvcc.generation) this.#steps = undefined;
    if (this.#steps === undefined) {
      this.#steps = scrub(mvcc, this.#budget);
      this.#generation = mvcc.generation;
      this.#startedMs = clock.nowMs();
    }
    const { rows } = this.#stepSize;
    const fromMs = clock.nowMs();
    this.#budget.begin(rows);
    let isDone = false;
    try {
      isDone = this.#steps.next().done === true;
    } catch (error) {
      this.#steps = undefined;
      if (!(error instanceof CorruptRecordError)) throw error;
      onCorruption(error);
      this.#wait(periodMs);
      return;
    }
    const nowMs = clock.nowMs();
    this.#stepSize.note(nowMs - fromMs);
    this.#tickRows -= rows;
    if (isDone) {
      this.#steps = undefined;
      this.#options.onDone();
      this.#wait(Math.max(tickMs, periodMs - (nowMs - this.#startedMs)));
    } else if (this.#tickRows > 0) clock.nextTurn(() => this.#step());
    else this.#wait(tickMs);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}
