// The sequential model of the store, which keeps every version of every key in a map. It supports undo, so that the
// checker can backtrack.
import type {
  Change,
  Compare,
  Keys,
  KeyValue,
  Refusal,
  Request,
  Result,
  RevisionChanges,
  TxnRequest,
  TxnStep,
  TxnStepResult,
} from "./operation.ts";
import { includesKey } from "./operation.ts";
import { readRange } from "./range-model.ts";

/** One version of a key; no value means that the key was deleted. */
interface Version {
  readonly revision: number;
  readonly keyValue: KeyValue | undefined;
}

/** The result and effect of a request. */
export interface Answer {
  readonly result: Result;
  /** Undefined if no revision was created. */
  readonly changes: RevisionChanges | undefined;
  /** Whether keys, leases or the compact revision changed. */
  readonly isChanged: boolean;
}

/** Thrown to reject a request. Not an Error: a search throws millions, and stack traces would dominate its time. */
class Refused {
  readonly reason: Refusal;

  constructor(reason: Refusal) {
    this.reason = reason;
  }
}

/** The selected branch of a transaction and its nested transactions, resolved before any write. */
interface Path {
  readonly succeeded: boolean;
  readonly steps: readonly TxnStep[];
  readonly inner: ReadonlyMap<TxnStep, Path>;
}

type PutStep = Extract<TxnStep, { kind: "put" }>;

/** Flattens the steps of nested transactions. */
function allSteps({ steps, inner }: Path): readonly TxnStep[] {
  return steps.flatMap((step) => (step.kind === "txn" ? allSteps(inner.get(step) as Path) : [step]));
}

const noValue = { value: "", createRevision: 0, version: 0, lease: 0n } as const;

export class StoreModel {
  /** An empty store is at revision 1. */
  #revision: number;
  #compactRevision = -1;
  /** The two halves of a running hash of all key changes. */
  #digestHigh = 0;
  #digestLow = 0;
  /** A hash of the set of leases. */
  #leaseDigest = 0;
  readonly #versions = new Map<string, Version[]>();
  /** Keys that ever existed, in byte order. */
  readonly #keys: string[] = [];
  readonly #leases = new Set<bigint>();
  #undo: (() => void)[] = [];
  #changes: Change[] = [];

  constructor(revision = 1) {
    this.#revision = revision;
  }

  get revision(): number {
    return this.#revision;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  /** Identical for states produced by the same sequence of changes. */
  get digest(): string {
    return `${this.#digestHigh}/${this.#digestLow}/${this.#leaseDigest}/${this.#compactRevision}`;
  }

  hasLease(id: bigint): boolean {
    return this.#leases.has(id);
  }

  /** Returns a savepoint for {@link goBack}. */
  mark(): number {
    return this.#undo.length;
  }

  /** Undoes everything since `mark`. */
  goBack(mark: number): void {
    while (this.#undo.length > mark) (this.#undo.pop() as () => void)();
  }

  /** Discards the undo log. */
  forgetPast(): void {
    this.#undo = [];
  }

  apply(request: Request): Answer {
    const compactBefore = this.#compactRevision;
    const leasesBefore = this.#leases.size;
    let result: Result;
    try {
      result = this.#run(request);
    } catch (error) {
      if (!(error instanceof Refused)) throw error;
      return { result: { kind: "refused", reason: error.reason }, changes: undefined, isChanged: false };
    }
    const changes = this.#commit();
    const isChanged =
      changes !== undefined || compactBefore !== this.#compactRevision || leasesBefore !== this.#leases.size;
    return { result, changes, isChanged };
  }

  /** Evaluates a request without changing the state. */
  preview(request: Request): Answer {
    const mark = this.mark();
    const answer = this.apply(request);
    this.goBack(mark);
    return answer;
  }

  #run(request: Request): Result {
    switch (request.kind) {
      case "lease-grant":
        if (this.#leases.has(request.id)) throw new Refused("lease-exists");
        this.#setLease(request.id, true);
        return { kind: "lease-grant", revision: this.#revision };
      case "lease-revoke":
      case "lease-expiry":
        if (!this.#leases.has(request.id)) throw new Refused("lease-not-found");
        for (const keyValue of this.#live({ kind: "interval", from: "", to: undefined })) {
          if (keyValue.lease === request.id) this.#delete(keyValue);
        }
        this.#setLease(request.id, false);
        return { kind: "lease-revoke", revision: this.#readRevision };
      case "compact":
        if (request.revision <= this.#compactRevision) throw new Refused("compacted");
        if (request.revision > this.#revision) throw new Refused("future-revision");
        this.#setCompactRevision(request.revision);
        return { kind: "compact", revision: this.#revision };
      case "range":
        this.#checkRevision(request.revision ?? 0);
        return this.#runStep(request, undefined);
      case "txn": {
        const path = this.#choosePath(request);
        this.#checkPath(path);
        return this.#runPath(path);
      }
      default:
        if (request.kind === "put") {
          this.#checkLease(request);
          this.#checkKey(request);
        }
        return this.#runStep(request, undefined);
    }
  }

  /** All comparisons, including nested ones, see the state before the first write. */
  #choosePath(txn: TxnRequest): Path {
    const succeeded = txn.compares.every((compare) => this.#holds(compare));
    const steps = succeeded ? txn.success : txn.failure;
    const inner = new Map<TxnStep, Path>();
    for (const step of steps) if (step.kind === "txn") inner.set(step, this.#choosePath(step));
    return { succeeded, steps, inner };
  }

  /** Rejects the transaction at the first invalid put or, if all puts are valid, at the first invalid range. */
  #checkPath(path: Path): void {
    const steps = allSteps(path);
    for (const step of steps) {
      if (step.kind !== "put") continue;
      this.#checkKey(step);
      this.#checkLease(step);
    }
    for (const step of steps) if (step.kind === "range") this.#checkRevision(step.revision ?? 0);
  }

  #runPath(path: Path): Extract<TxnStepResult, { kind: "txn" }> {
    const results = path.steps.map((step) => this.#runStep(step, path));
    return { kind: "txn", revision: this.#readRevision, succeeded: path.succeeded, results };
  }

  #checkRevision(revision: number): void {
    if (revision > this.#revision) throw new Refused("future-revision");
    if (revision > 0 && revision < this.#compactRevision) throw new Refused("compacted");
  }

  #checkLease({ lease }: PutStep): void {
    if (lease !== 0n && !this.#leases.has(lease)) throw new Refused("lease-not-found");
  }

  #checkKey({ key, ignoresValue, ignoresLease }: PutStep): void {
    const needsKey = ignoresValue === true || ignoresLease === true;
    if (needsKey && this.#current(key) === undefined) throw new Refused("key-not-found");
  }

  #runStep(step: TxnStep, path: Path | undefined): TxnStepResult {
    switch (step.kind) {
      case "put":
        return this.#put(step);
      case "delete": {
        const gone = this.#live(step.keys);
        for (const keyValue of gone) this.#delete(keyValue);
        const previous = step.wantsPrevious === true ? gone : [];
        return { kind: "delete", revision: this.#readRevision, deleted: gone.length, previous };
      }
      case "range":
        return { kind: "range", revision: this.#readRevision, ...readRange(step, this.at(step.keys, step.revision)) };
      case "txn":
        return this.#runPath(path?.inner.get(step) as Path);
    }
  }

  #put(step: PutStep): TxnStepResult {
    const before = this.#current(step.key);
    const revision = this.#revision + 1;
    const keyValue = {
      key: step.key,
      value: step.ignoresValue === true ? (before?.value ?? "") : step.value,
      createRevision: before?.createRevision ?? revision,
      modRevision: revision,
      version: (before?.version ?? 0) + 1,
      lease: step.ignoresLease === true ? (before?.lease ?? 0n) : step.lease,
    };
    this.#write(step.key, keyValue);
    this.#changes.push({ kind: "put", keyValue });
    return { kind: "put", revision, previous: step.wantsPrevious === true ? before : undefined };
  }

  #delete(keyValue: KeyValue): void {
    this.#write(keyValue.key, undefined);
    this.#changes.push({
      kind: "delete",
      keyValue: { ...noValue, key: keyValue.key, modRevision: this.#revision + 1 },
    });
  }

  /** The revision that reads see. After its first write, a transaction reads its own revision. */
  get #readRevision(): number {
    return this.#changes.length > 0 ? this.#revision + 1 : this.#revision;
  }

  #commit(): RevisionChanges | undefined {
    if (this.#changes.length === 0) return undefined;
    const changes = this.#changes;
    this.#changes = [];
    const revision = this.#revision;
    this.#revision++;
    for (const { kind, keyValue } of changes) {
      this.#mix(`${kind} ${keyValue.key} ${keyValue.value} ${keyValue.lease} ${keyValue.version}`);
    }
    this.#undo.push(() => {
      this.#revision = revision;
    });
    return { revision: this.#revision, changes };
  }

  #holds(compare: Compare): boolean {
    const found = this.#live(compare.keys);
    if (found.length > 0) return found.every((keyValue) => holdsFor(compare, keyValue));
    // A missing key compares as zero, except that value comparisons always fail.
    return compare.operand.target !== "value" && holdsFor(compare, undefined);
  }

  /** Returns the key-value pairs at a revision, in key order. Default: the current revision. */
  at(keys: Keys, revision?: number): KeyValue[] {
    if (revision === undefined || revision <= 0) return this.#live(keys);
    return this.#keysIn(keys)
      .map((key) => (this.#versions.get(key) ?? []).findLast((version) => version.revision <= revision)?.keyValue)
      .filter((keyValue) => keyValue !== undefined);
  }

  #live(keys: Keys): KeyValue[] {
    return this.#keysIn(keys)
      .map((key) => this.#current(key))
      .filter((keyValue) => keyValue !== undefined);
  }

  #current(key: string): KeyValue | undefined {
    return this.#versions.get(key)?.at(-1)?.keyValue;
  }

  #keysIn(keys: Keys): string[] {
    return keys.kind === "key" ? [keys.key] : this.#keys.filter((key) => includesKey(keys, key));
  }

  #write(key: string, keyValue: KeyValue | undefined): void {
    let versions = this.#versions.get(key);
    if (versions === undefined) {
      // Undo leaves the key in the list; a key without versions is treated as absent.
      versions = [];
      this.#versions.set(key, versions);
      const at = this.#keys.findIndex((other) => other > key);
      this.#keys.splice(at === -1 ? this.#keys.length : at, 0, key);
    }
    const written = versions;
    written.push({ revision: this.#revision + 1, keyValue });
    this.#undo.push(() => written.pop());
  }

  #setLease(id: bigint, exists: boolean): void {
    const flip = (isThere: boolean): void => {
      if (isThere) this.#leases.add(id);
      else this.#leases.delete(id);
      this.#leaseDigest ^= Math.imul(Number(BigInt.asIntN(32, id ^ (id >> 32n))), 0x9e3779b1);
    };
    flip(exists);
    this.#undo.push(() => flip(!exists));
  }

  #setCompactRevision(revision: number): void {
    const before = this.#compactRevision;
    this.#compactRevision = revision;
    this.#undo.push(() => {
      this.#compactRevision = before;
    });
  }

  /** Updates two FNV-1a hashes with different offsets. */
  #mix(text: string): void {
    const high = this.#digestHigh;
    const low = this.#digestLow;
    let a = high ^ 0x811c9dc5;
    let b = low ^ 0x050c5d1f;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      a = Math.imul(a ^ code, 0x01000193);
      b = Math.imul(b ^ code, 0x01000193) ^ (b >>> 15);
    }
    this.#digestHigh = a;
    this.#digestLow = b;
    this.#undo.push(() => {
      this.#digestHigh = high;
      this.#digestLow = low;
    });
  }
}

function holdsFor(compare: Compare, keyValue: KeyValue | undefined): boolean {
  const { operand } = compare;
  let sign: number;
  if (operand.target === "value") sign = order(keyValue?.value ?? "", operand.value);
  else if (operand.target === "lease") sign = order(keyValue?.lease ?? 0n, operand.lease);
  else if (operand.target === "version") sign = order(keyValue?.version ?? 0, operand.number);
  else if (operand.target === "create") sign = order(keyValue?.createRevision ?? 0, operand.number);
  else sign = order(keyValue?.modRevision ?? 0, operand.number);
  switch (compare.result) {
    case "equal":
      return sign === 0;
    case "not-equal":
      return sign !== 0;
    case "greater":
      return sign > 0;
    case "less":
      return sign < 0;
  }
}

function order<T extends string | number | bigint>(a: T, b: T): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
