// Verifies every row of the store once per period, at a rate that adapts to the store's size. This finds corruption in
// rows that are never read while other members still have intact copies.
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import { nextTurn } from "../../../../lib/time/timers.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { scrub } from "../../state/scrub.ts";
import { StepSize, WorkBudget } from "../../state/work-budget.ts";
import type { TableDump } from "../../storage/backend.ts";
import { ReplicaError } from "../errors.ts";
import { isCorruption } from "./corruption-handler.ts";

export interface ScrubberOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  /** Duration of one full pass, in milliseconds; 0 disables periodic scrubbing. */
  readonly periodMs: number;
  readonly signal: AbortSignal;
  /** Returns the bytes in use in the store's file. */
  readonly storeBytes: () => number;
  /** Opens a view of all tables. */
  readonly openDump: () => Promise<TableDump>;
  /** Whether the store must not be accessed now. Polled. */
  readonly isPaused: () => boolean;
  readonly onCorruption: (error: Error) => void;
  /** Called after a pass that found no corruption. */
  readonly onDone: () => void;
  readonly onFailed: (error: unknown) => void;
}

const tickMs = 250;
/** A large command pauses the scrub only for a moment. */
const pausedPollMs = 20;
/** Delay of the first pass, so that it does not compete with startup. */
const startDelayMs = 60_000;
/** Minimum size of a row, used to estimate an upper bound for the row count. */
const minRowBytes = 40;
const minTickRows = 32;
const stepRows = { min: 4, max: 256 } as const;
const stepMs = 1;

export class Scrubber {
  readonly #options: ScrubberOptions;

  constructor(options: ScrubberOptions) {
    this.#options = options;
  }

  start(): void {
    if (this.#options.periodMs > 0) void this.#repeat();
  }

  async #repeat(): Promise<void> {
    const { clock, periodMs, signal, storeBytes } = this.#options;
    await sleepUnref(clock, Math.min(startDelayMs, periodMs), signal);
    while (!signal.aborted) {
      const startedMs = clock.nowMs();
      await this.run(() => Math.max(minTickRows, ((storeBytes() / minRowBytes) * tickMs) / periodMs));
      await sleepUnref(clock, Math.max(tickMs, periodMs - (clock.nowMs() - startedMs)), signal);
    }
  }

  /**
   * Runs one pass, and resolves with whether it was completed and found no corruption. Never rejects.
   * @param rowsPerTick Limits the rate. Default: the pass only yields to the event loop.
   */
  async run(rowsPerTick = () => Number.POSITIVE_INFINITY): Promise<boolean> {
    const { onCorruption, onDone, onFailed } = this.#options;
    try {
      await this.#countRows();
      while (!(await this.#checkRows(rowsPerTick)));
      onDone();
      return true;
    } catch (error) {
      if (isCorruption(error)) onCorruption(error);
      else if (!(error instanceof ReplicaError)) onFailed(error);
      return false;
    }
  }

  /** A dump fails unless each table has the number of rows that LMDB has recorded, which a stale page changes. */
  async #countRows(): Promise<void> {
    await this.#waitUntilAccessible();
    const dump = await this.#options.openDump();
    try {
      for await (const _ of dump.chunks()) if (this.#options.signal.aborted) return;
    } finally {
      await dump.close();
    }
  }

  /** Returns false if a snapshot has replaced the state meanwhile. */
  async #checkRows(rowsPerTick: () => number): Promise<boolean> {
    const { mvcc, clock, signal, isPaused } = this.#options;
    const { generation } = mvcc;
    const budget = new WorkBudget();
    const stepSize = new StepSize(stepRows.min, stepRows.max, stepMs);
    const steps = scrub(mvcc, budget);
    for (let tickRows = 0; ;) {
      // Nothing may be awaited between this check and the step.
      while (signal.aborted || isPaused()) await this.#waitUntilAccessible();
      if (mvcc.generation !== generation) return false;
      const fromMs = clock.nowMs();
      tickRows += stepSize.rows;
      budget.begin(stepSize.rows);
      if (steps.next().done === true) return true;
      stepSize.note(clock.nowMs() - fromMs);
      if (tickRows < rowsPerTick()) await nextTurn(clock);
      else {
        tickRows = 0;
        await sleepUnref(clock, tickMs, signal);
      }
    }
  }

  /** @throws ReplicaError `stopped` */
  async #waitUntilAccessible(): Promise<void> {
    const { clock, signal, isPaused } = this.#options;
    while (!signal.aborted && isPaused()) await sleepUnref(clock, pausedPollMs, signal);
    if (signal.aborted) throw new ReplicaError("stopped");
  }
}
