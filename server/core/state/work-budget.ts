// Cooperative scheduling of large operations. Code that scans, sorts or writes many rows charges its work to a
// WorkBudget and yields when the budget is exhausted. Small operations finish within their first step.

/** An incremental operation: a generator that yields between steps and returns its result. */
export type Steps<Result> = Generator<undefined, Result, undefined>;

/** Copying this many bytes is charged as one row. */
const rowBytes = 1024;

/** Memory counts as scarce once responses hold this fraction of their limit. */
export const scarceMemoryShare = 1 / 8;

export class WorkBudget {
  #rowsLeft = 0;
  #responseBytes = 0;
  #maxResponseBytes = Number.POSITIVE_INFINITY;
  #isResponseDropped = false;
  #isMemoryScarce = false;

  /** Starts counting a command's response. With a limit of 0, no key-values are collected for it. */
  beginResponse(maxBytes: number): void {
    this.#responseBytes = 0;
    this.#maxResponseBytes = maxBytes;
    this.#isResponseDropped = false;
  }

  /** Memory used by the response so far. */
  get responseBytes(): number {
    return this.#responseBytes;
  }

  /** Stops counting the response, which now belongs to the caller. Returns whether it is complete. */
  endResponse(): boolean {
    this.#responseBytes = 0;
    return !this.#isResponseDropped;
  }

  /** Counts memory that is held until the response is sent. Negative for memory that was released. */
  retain(bytes: number): void {
    this.#responseBytes += bytes;
  }

  /** Whether more may be added to the response. The caller must omit its part otherwise, and the response is dropped. */
  mayRespond(): boolean {
    this.#isResponseDropped ||= this.#responseBytes >= this.#maxResponseBytes;
    return !this.#isResponseDropped;
  }

  /** Whether other kinds of load may need the response's memory afterwards, to stay within the member's budget. */
  get isMemoryScarce(): boolean {
    return this.#isMemoryScarce || this.#responseBytes > this.#maxResponseBytes * scarceMemoryShare;
  }

  /**
   * Starts a step with a budget of `maxRows` rows.
   * @param isMemoryScarce For a read, whose limit only the caller knows.
   */
  begin(maxRows: number, isMemoryScarce = false): void {
    this.#isMemoryScarce = isMemoryScarce;
    this.#rowsLeft = maxRows;
  }

  /** The remaining budget in rows, rounded up to an integer of at least 1. */
  get rowsLeft(): number {
    return Math.max(1, Math.ceil(this.#rowsLeft));
  }

  /** Charges work to the budget. Returns true if it is exhausted, in which case the caller should `yield`. */
  spend(rows: number, bytes = 0): boolean {
    this.#rowsLeft -= rows + bytes / rowBytes;
    return this.#rowsLeft <= 0;
  }
}

/**
 * Adapts the rows per step to a target duration, starting at the minimum. A fixed size would not work, because
 * unoptimized code and page faults make rows many times slower than usual.
 */
export class StepSize {
  readonly #min: number;
  readonly #max: number;
  readonly #stepMs: number;
  #rows: number;

  /** @param stepMs The target duration. A slower step halves the size, and a much faster one doubles it. */
  constructor(min: number, max: number, stepMs: number) {
    this.#min = Math.min(min, max);
    this.#max = max;
    this.#stepMs = stepMs;
    this.#rows = this.#min;
  }

  /** The budget of the next step, in rows. */
  get rows(): number {
    return this.#rows;
  }

  /** Adjusts the size, given the duration of the last step. */
  note(tookMs: number): void {
    if (tookMs > this.#stepMs) this.#rows = Math.max(this.#min, this.#rows >> 1);
    else if (tookMs < this.#stepMs / 2) this.#rows = Math.min(this.#max, this.#rows * 2);
  }
}
