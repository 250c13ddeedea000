// A read that is cut into steps, with commands applied in between. Whoever lets it wait holds its revision, so that
// compaction leaves what it needs.
import { StateReplacedError } from "./errors.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import { type Steps, WorkBudget } from "./work-budget.ts";

export class IncrementalRead<Result> {
  readonly #store: MvccStore;
  readonly #generation: number;
  readonly #oldestRevision: number;
  readonly #budget = new WorkBudget();
  readonly #steps: Steps<Result>;
  /** The same read once more, of the state as it is then. */
  readonly restart: () => IncrementalRead<Result>;
  #release: (() => void) | undefined;

  /** @param oldestRevision What is read is nowhere older than this. */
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

  /** Memory that the response holds so far. */
  get responseBytes(): number {
    return this.#budget.responseBytes;
  }

  /** To be called before anything else is done between two steps, or before the first. Ends with the last step. */
  pin(): void {
    this.#release ??= this.#store.pin(this.#oldestRevision);
  }

  /**
   * Does about `rowsMax` rows of work. Returns the answer once it is complete. One that is given up must be closed.
   * @throws StateReplacedError and what the work itself throws.
   */
  step(rowsMax: number): Result | undefined {
    if (this.#store.generation !== this.#generation) throw new StateReplacedError();
    this.#budget.begin(rowsMax);
    const { done, value } = this.#steps.next();
    if (done !== true) return undefined;
    this.close();
    return value;
  }

  /** Lets go of what compaction could not remove while this was read. Twice is fine. */
  close(): void {
    this.#release?.();
    // What it keeps for the time between two steps ends, too. One that is over does not notice.
    this.#steps.return(undefined as never);
  }
}
