// How large work is cut into steps. Whoever walks, sorts or changes much tells the budget what it did, and gives its turn
// back where the step is used up. What is small never notices: it ends within its first step.

/** Work that gives its turn back from time to time, and comes to a result. */
export type Steps<Result> = Generator<undefined, Result, undefined>;

/** Values weigh as rows of this size: copying large ones takes time, too. */
const rowBytes = 1024;

export class WorkBudget {
  #rowsLeft = 0;
  #responseBytes = 0;
  #maxResponseBytes = Number.POSITIVE_INFINITY;
  #isResponseDropped = false;

  /** Starts counting a command's response. With a limit of 0, no key-values are collected for it. */
  beginResponse(maxBytes: number): void {
    this.#responseBytes = 0;
    this.#maxResponseBytes = maxBytes;
    this.#isResponseDropped = false;
  }

  /** Memory that the response holds so far. */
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

  /** Begins a step of about `rowsMax` rows. */
  begin(rowsMax: number): void {
    this.#rowsLeft = rowsMax;
  }

  /** Rows that the step has room for, at least one. A whole number: rows are counted by it. */
  get rowsLeft(): number {
    return Math.max(1, Math.ceil(this.#rowsLeft));
  }

  /** Notes work, and says whether the step is used up: then is the time to `yield`. */
  spend(rows: number, bytes = 0): boolean {
    this.#rowsLeft -= rows + bytes / rowBytes;
    return this.#rowsLeft <= 0;
  }
}

/**
 * How much to do in one step, so that it takes about as long as it should: code that ran seldom and rows that must be
 * fetched are many times slower than usual. Begins small.
 */
export class StepSize {
  readonly #min: number;
  readonly #max: number;
  readonly #stepMs: number;
  #rows: number;

  /** @param stepMs What a step may take before the next ones get smaller. */
  constructor(min: number, max: number, stepMs: number) {
    this.#min = Math.min(min, max);
    this.#max = max;
    this.#stepMs = stepMs;
    this.#rows = this.#min;
  }

  /** Rows of the next step. */
  get rows(): number {
    return this.#rows;
  }

  /** Notes what a step of that size took. */
  note(tookMs: number): void {
    if (tookMs > this.#stepMs) this.#rows = Math.max(this.#min, this.#rows >> 1);
    else if (tookMs < this.#stepMs / 2) this.#rows = Math.min(this.#max, this.#rows * 2);
  }
}
