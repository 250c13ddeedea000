// Searches for a linearization with the Wing-Gong algorithm, using Lowe's just-in-time linearization and memoization.
// Each step takes an operation that was invoked before the earliest pending return and whose result matches the model.
//
// Two rules limit branching. An operation without effect is taken as soon as it matches, which never excludes a later
// choice. A revision in a response fixes the operation's position, which usually leaves one candidate; the timing and
// the result are still verified there.
import type { Entry } from "./entry.ts";
import type { Change, RevisionChanges } from "./operation.ts";
import { isSameResult } from "./same-result.ts";
import { StoreModel } from "./store-model.ts";

export interface SearchOptions {
  readonly ignoresRevisions: boolean;
  /** The watch history. An operation with unknown outcome is tried only if it matches the revision's changes. */
  readonly changes: ReadonlyMap<number, RevisionChanges> | undefined;
  /** Every revision up to here must be explained by some operation. */
  readonly explainedTo: number;
  /**
   * Tries lease operations and compactions with unknown outcome at every position. Otherwise they are tried only if
   * they unblock a pending operation, or as a last resort.
   */
  readonly isExhaustive: boolean;
  /** The maximum number of search steps. */
  readonly triesMax: number;
}

/** The deepest state that the search reached. */
export interface DeadEnd {
  /** The linearized prefix. */
  readonly taken: readonly Entry[];
  readonly revision: number;
  /** The candidates for the next step, each with the result that the model expected. */
  readonly blocked: readonly { readonly entry: Entry; readonly wouldAnswer: StoreModelAnswer }[];
}

type StoreModelAnswer = ReturnType<StoreModel["preview"]>;

export type SearchVerdict =
  | { readonly kind: "legal"; readonly order: readonly Entry[] }
  | { readonly kind: "illegal"; readonly deadEnd: DeadEnd }
  | { readonly kind: "undecided" };

/** A choice point for backtracking. */
interface Fork {
  readonly mark: number;
  readonly takenCount: number;
  readonly firstReturn: number;
  readonly firstUnplaced: number;
  readonly ways: Entry[];
}

export class Search {
  readonly #entries: readonly Entry[];
  readonly #options: SearchOptions;
  readonly #model = new StoreModel();
  readonly #isTaken: Uint8Array;
  readonly #taken: Entry[] = [];
  /** Completed entries in return order. Those before `#firstReturn` are linearized. */
  readonly #byReturn: readonly Entry[];
  #firstReturn = 0;
  /** Completed entries without a revision, in invocation order. Those before `#firstUnplaced` are linearized. */
  readonly #unplaced: readonly Entry[];
  #firstUnplaced = 0;
  /** Entries by the revision in their response. */
  readonly #byRevision = new Map<number, Entry[]>();
  readonly #untakenAt = new Map<number, number>();
  readonly #unknown: readonly Entry[];
  /** Entries with unknown outcome that may change leases or the compact revision. */
  readonly #silent: readonly Entry[];
  #outstanding = 0;
  /** A hash of the set of linearized entries. */
  #setHash = 0;
  readonly #forks: Fork[] = [];
  readonly #tried = new Set<string>();
  #deadEnd: DeadEnd | undefined;

  constructor(entries: readonly Entry[], options: SearchOptions) {
    this.#entries = entries;
    this.#options = options;
    this.#isTaken = new Uint8Array(entries.length);
    const returned = entries.filter(({ isCertain }) => isCertain);
    this.#byReturn = [...returned].sort((a, b) => a.returnedAt - b.returnedAt);
    this.#unplaced = returned.filter(({ revision }) => revision === undefined);
    this.#unknown = entries.filter(({ isCertain }) => !isCertain);
    this.#silent = this.#unknown.filter(({ request: { kind } }) => kind === "compact" || kind.startsWith("lease-"));
    this.#outstanding = returned.length;
    for (const entry of returned) {
      if (entry.revision === undefined) continue;
      const others = this.#byRevision.get(entry.revision);
      if (others === undefined) this.#byRevision.set(entry.revision, [entry]);
      else others.push(entry);
      this.#untakenAt.set(entry.revision, (this.#untakenAt.get(entry.revision) ?? 0) + 1);
    }
  }

  run(): SearchVerdict {
    for (let tries = 0; tries < this.#options.triesMax; tries++) {
      this.#takeWhatChangesNothing();
      if (this.#outstanding === 0 && this.#model.revision >= this.#options.explainedTo) {
        return { kind: "legal", order: this.#taken };
      }
      const ways = this.#ways();
      if (ways.length > 1) {
        const key = `${this.#model.digest} ${this.#setHash} ${this.#taken.length}`;
        if (this.#tried.has(key)) ways.length = 0;
        else this.#tried.add(key);
      } else if (ways.length === 0) this.#noteDeadEnd();
      if (ways.length > 1) this.#fork(ways);
      const way = ways.length > 0 ? ways.shift() : this.#goBack();
      if (way === undefined) return { kind: "illegal", deadEnd: this.#deadEnd as DeadEnd };
      this.#take(way);
      if (this.#forks.length === 0) this.#model.forgetPast();
    }
    return { kind: "undecided" };
  }

  /** The earliest pending return time. Entries invoked after it cannot be linearized yet. */
  get #bound(): number {
    while (this.#firstReturn < this.#byReturn.length && this.#isTaken[this.#byReturn[this.#firstReturn]!.at] === 1)
      this.#firstReturn++;
    return this.#byReturn[this.#firstReturn]?.returnedAt ?? Number.POSITIVE_INFINITY;
  }

  #isOpen(entry: Entry): boolean {
    return this.#isTaken[entry.at] === 0 && entry.invokedAt <= this.#bound;
  }

  /** Returns the eligible entries that have no revision. */
  #openUnplaced(): Entry[] {
    while (this.#isTaken[this.#unplaced[this.#firstUnplaced]?.at ?? -1] === 1) this.#firstUnplaced++;
    const open: Entry[] = [];
    for (let at = this.#firstUnplaced; at < this.#unplaced.length; at++) {
      const entry = this.#unplaced[at] as Entry;
      if (entry.invokedAt > this.#bound) break;
      if (this.#isTaken[entry.at] === 0) open.push(entry);
    }
    return open;
  }

  #openAt(revision: number): Entry[] {
    return (this.#byRevision.get(revision) ?? []).filter((entry) => this.#isOpen(entry));
  }

  #takeWhatChangesNothing(): void {
    for (let hasTaken = true; hasTaken;) {
      hasTaken = false;
      for (const entry of [...this.#openAt(this.#model.revision), ...this.#openUnplaced()]) {
        if (entry.effect === "revision" || entry.effect === "silent") continue;
        const answer = this.#model.preview(entry.request);
        if (answer.isChanged || !this.#fits(entry, answer)) continue;
        this.#record(entry);
        hasTaken = true;
      }
    }
  }

  #fits(entry: Entry, answer: StoreModelAnswer): boolean {
    if (entry.told !== undefined && !isSameResult(entry.told, answer.result, this.#options)) return false;
    if (entry.isCertain) return true;
    return answer.isChanged && (answer.changes === undefined || this.#agreesWithWatchers(answer.changes));
  }

  #agreesWithWatchers(made: RevisionChanges): boolean {
    const seen = this.#options.changes?.get(made.revision);
    if (this.#options.changes === undefined) return true;
    if (seen === undefined || seen.changes.length !== made.changes.length) return false;
    return seen.changes.every((change, at) => isSameChange(change, made.changes[at] as Change));
  }

  /** Returns the eligible entries that change the state, most likely first. */
  #ways(): Entry[] {
    const { revision } = this.#model;
    const here = [...this.#openAt(revision), ...this.#openUnplaced()];
    const ways = here.filter((entry) => this.#changes(entry));
    // All entries that reported the current revision must be linearized before the next revision is created.
    if ((this.#untakenAt.get(revision) ?? 0) === 0) {
      ways.push(...this.#openAt(revision + 1).filter((entry) => this.#changes(entry)));
      if (!this.#isClaimed(revision + 1)) ways.push(...this.#unknownMakers(revision + 1));
    }
    ways.push(...this.#unknownSilent([...here, ...this.#openAt(revision + 1)], ways.length === 0));
    return ways;
  }

  /** Whether a response attributes this revision to its operation, which excludes all others. */
  #isClaimed(revision: number): boolean {
    const told = this.#byRevision.get(revision) ?? [];
    return told.some((entry) => entry.effect === "revision" && this.#isTaken[entry.at] === 0);
  }

  #changes(entry: Entry): boolean {
    if (entry.effect === "none") return false;
    const answer = this.#model.preview(entry.request);
    return answer.isChanged && this.#fits(entry, answer);
  }

  /**
   * Returns the operations with unknown outcome that could have created a revision, most constrained first. Equal
   * requests are interchangeable, so only one of them is returned.
   */
  #unknownMakers(revision: number): Entry[] {
    const seen = this.#options.changes?.get(revision);
    const makers = new Map<string, Entry>();
    for (const entry of this.#unknown) {
      if (!this.#isOpen(entry) || makers.has(entry.text) || !couldMake(entry, seen)) continue;
      const answer = this.#model.preview(entry.request);
      if (answer.changes !== undefined && this.#fits(entry, answer)) makers.set(entry.text, entry);
    }
    return [...makers.values()].sort((a, b) => a.breadth - b.breadth);
  }

  /**
   * Returns the silent operations with unknown outcome that would unblock a pending one. As a last resort, returns
   * those that share a lease with a pending one.
   */
  #unknownSilent(waiting: readonly Entry[], isLastResort: boolean): Entry[] {
    const { isExhaustive } = this.#options;
    const unfit = waiting.filter((entry) => entry.leases.size > 0 || canBeCompacted(entry));
    const leases = new Set(unfit.flatMap((entry) => [...entry.leases]));
    const hasCompacted = unfit.some(canBeCompacted);
    const seen = this.#options.changes?.get(this.#model.revision + 1);
    if (isLastResort) for (const { keyValue } of seen?.changes ?? []) leases.add(keyValue.lease);
    return this.#silent.filter((entry) => {
      const isNamed = entry.request.kind === "compact" ? hasCompacted : [...entry.leases].some((id) => leases.has(id));
      return (
        (isExhaustive || isNamed) && this.#isOpen(entry) && this.#helps(entry, unfit, isExhaustive || isLastResort)
      );
    });
  }

  /** Whether an operation has a silent effect and, where required, unblocks a pending operation. */
  #helps(entry: Entry, waiting: readonly Entry[], isEnough: boolean): boolean {
    const mark = this.#model.mark();
    const answer = this.#model.apply(entry.request);
    const helps =
      answer.isChanged &&
      answer.changes === undefined &&
      (isEnough || waiting.some((other) => this.#fits(other, this.#model.preview(other.request))));
    this.#model.goBack(mark);
    return helps;
  }

  #take(entry: Entry): void {
    this.#model.apply(entry.request);
    this.#record(entry);
  }

  #record(entry: Entry): void {
    this.#isTaken[entry.at] = 1;
    this.#taken.push(entry);
    this.#setHash ^= scramble(entry.at);
    this.#count(entry, -1);
  }

  #count(entry: Entry, by: number): void {
    if (!entry.isCertain) return;
    this.#outstanding += by;
    if (entry.revision !== undefined)
      this.#untakenAt.set(entry.revision, (this.#untakenAt.get(entry.revision) ?? 0) + by);
  }

  #fork(ways: Entry[]): void {
    this.#forks.push({
      mark: this.#model.mark(),
      takenCount: this.#taken.length,
      firstReturn: this.#firstReturn,
      firstUnplaced: this.#firstUnplaced,
      ways,
    });
  }

  /** Backtracks to the last choice point with an untried candidate, and returns that candidate. */
  #goBack(): Entry | undefined {
    for (;;) {
      const fork = this.#forks.at(-1);
      if (fork === undefined) return undefined;
      this.#model.goBack(fork.mark);
      while (this.#taken.length > fork.takenCount) {
        const entry = this.#taken.pop() as Entry;
        this.#isTaken[entry.at] = 0;
        this.#setHash ^= scramble(entry.at);
        this.#count(entry, 1);
      }
      this.#firstReturn = fork.firstReturn;
      this.#firstUnplaced = fork.firstUnplaced;
      const way = fork.ways.shift();
      if (fork.ways.length === 0) this.#forks.pop();
      if (way !== undefined) return way;
    }
  }

  #noteDeadEnd(): void {
    if (this.#deadEnd !== undefined && this.#deadEnd.taken.length >= this.#taken.length) return;
    const { revision } = this.#model;
    const blocked = this.#entries
      .filter((entry) => entry.isCertain && this.#isOpen(entry))
      .map((entry) => ({ entry, wouldAnswer: this.#model.preview(entry.request) }));
    this.#deadEnd = { taken: [...this.#taken], revision, blocked };
  }
}

/** Whether the entry's result depends on the compact revision. */
function canBeCompacted({ told, request }: Entry): boolean {
  if (told?.kind === "refused") return told.reason === "compacted";
  return request.kind === "compact";
}

/** A cheap filter that runs before the model. */
function couldMake({ request }: Entry, seen: RevisionChanges | undefined): boolean {
  if (request.kind === "range" || request.kind === "compact" || request.kind === "lease-grant") return false;
  if (seen === undefined || request.kind === "txn") return true;
  if (request.kind !== "put") return seen.changes.every(({ kind }) => kind === "delete");
  const change = seen.changes[0];
  return change?.kind === "put" && change.keyValue.key === request.key;
}

function isSameChange(a: Change, b: Change): boolean {
  return (
    a.kind === b.kind &&
    a.keyValue.key === b.keyValue.key &&
    a.keyValue.value === b.keyValue.value &&
    a.keyValue.version === b.keyValue.version &&
    a.keyValue.lease === b.keyValue.lease &&
    a.keyValue.createRevision === b.keyValue.createRevision &&
    a.keyValue.modRevision === b.keyValue.modRevision
  );
}

function scramble(number: number): number {
  let z = Math.imul(number + 1, 0x9e3779b1);
  z = Math.imul(z ^ (z >>> 16), 0x85ebca6b);
  return z ^ (z >>> 13);
}
