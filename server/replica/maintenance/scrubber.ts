// Has every row of the store looked at within some time, however many there are, at a pace that nobody notices. What
// nobody reads is damaged unseen; found early, there are still others that have it.
import type { Clock, Timer } from "../../lib/clock.ts";
import { CorruptRecordError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { scrub } from "../../state/scrub.ts";
import { StepSize, type Steps, WorkBudget } from "../../state/work-budget.ts";

export interface ScrubberOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  /** Time for all rows, in milliseconds; 0 to leave them alone. */
  readonly periodMs: number;
  /** Bytes on disk that hold rows. */
  readonly storeBytes: () => number;
  /** Whether the store must not be touched now; it is looked at again soon. */
  readonly isPaused: () => boolean;
  readonly onDamaged: (error: CorruptRecordError) => void;
  /** Called when all rows were found to be good. */
  readonly onDone: () => void;
}

const tickMs = 250;
/** A member that has just started has other things to do. */
const startPauseMs = 60_000;
/** A row takes at least this much room, so the store has at most so many. */
const rowBytesMin = 40;
const tickRowsMin = 32;
const stepRows = { min: 4, max: 256 } as const;
const stepMs = 1;

export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #stepSize = new StepSize(stepRows.min, stepRows.max, stepMs);
  readonly #pace = new WorkBudget();
  #steps: Steps<void> | undefined;
  #generation = 0;
  #startedMs = 0;
  /** Rows to look at before the next pause. */
  #tickRows = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  start(): void {
    const { periodMs } = this.#options;
    if (periodMs > 0) this.#wait(Math.min(startPauseMs, periodMs));
  }

  #wait(delayMs: number): void {
    if (this.#isClosed) return;
    this.#timer = this.#options.clock.setTimer(delayMs, () => {
      const { storeBytes, periodMs } = this.#options;
      this.#tickRows = Math.max(tickRowsMin, ((storeBytes() / rowBytesMin) * tickMs) / periodMs);
      this.#step();
    });
  }

  #step(): void {
    const { mvcc, clock, isPaused, onDamaged, periodMs } = this.#options;
    if (this.#isClosed) return;
    if (isPaused()) {
      this.#wait(tickMs);
      return;
    }
    // A snapshot has other rows.
    if (this.#generation !== mvcc.generation) this.#steps = undefined;
    if (this.#steps === undefined) {
      this.#steps = scrub(mvcc, this.#pace);
      this.#generation = mvcc.generation;
      this.#startedMs = clock.nowMs();
    }
    const { rows } = this.#stepSize;
    const fromMs = clock.nowMs();
    this.#pace.begin(rows);
    let isDone = false;
    try {
      isDone = this.#steps.next().done === true;
    } catch (error) {
      this.#steps = undefined;
      if (!(error instanceof CorruptRecordError)) throw error;
      onDamaged(error);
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
