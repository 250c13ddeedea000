// A read that runs in steps, with commands applied in between. The caller pins its revision before yielding, so that
// compaction does not remove the rows it needs.
import { StateReplacedError } from "./errors.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import { ReadPin } from "./mvcc/pinned-revisions.ts";
import { type Steps, WorkBudget } from "./work-budget.ts";

export class IncrementalRead<Result> {
  readonly #store: MvccStore;
  readonly #generation: number;
  readonly #oldestRevision: number;
  readonly #budget = new WorkBudget();
  readonly #steps: Steps<Result>;
  /** Creates a new read for the same request, against the current state. */
  readonly restart: () => IncrementalRead<Result>;
  #pin: ReadPin | undefined;

  /** @param oldestRevision The oldest revision that `work` reads; this is the revision that gets pinned. */
  constructor(
    store: MvccStore,
    oldestRevision: number,
    work: (budget: WorkBudget) => Steps<Result>,
    restart: () => IncrementalRead<Result>,
  ) {
    this.restart = restart;
    this.#store = store;
    this.#generation = store.generation;
    this.#oldestRevision = oldestRevision;
    this.#steps = work(this.#budget);
  }

  /** Memory used by the response so far. */
  get responseBytes(): number {
    return this.#budget.responseBytes;
  }

  /** Pins the read's revision until it completes, is closed or stalls. Call this before yielding to the event loop. */
  pin(): void {
    this.#pin ??= new ReadPin(this.#store, this.#oldestRevision);
  }

  /**
   * Does about `maxRows` rows of work, and returns the result once it is complete. An abandoned read must be closed.
   * @throws StateReplacedError, or any error of `work`.
   */
  step(maxRows: number, isMemoryScarce = false): Result | undefined {
    if (this.#store.generation !== this.#generation || this.#pin?.isRevoked === true) throw new StateReplacedError();
    if (this.#pin !== undefined) this.#pin.hasProgressed = true;
    this.#budget.begin(maxRows, isMemoryScarce);
    const { done, value } = this.#steps.next();
    if (done !== true) return undefined;
    this.close();
    return value;
  }

  /** Unpins the revision. Idempotent. */
  close(): void {
    this.#pin?.release();
    // Run the generator's `finally` blocks. This is a no-op if it has finished.
    this.#steps.return(undefined as never);
  }
}
