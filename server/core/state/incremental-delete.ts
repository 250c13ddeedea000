// Incremental deletion of a large range, or of the keys of a large lease. Readers see the delete as atomic and
// immediate, while the rows are removed in steps. Other commands are applied in between. If one of them writes a key
// that the delete has not reached, that key is removed ahead of its turn, but its event is still written in key order.
// The delete's events therefore do not depend on the interleaving, and all members reach the same state.
import { type ByteString, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { OrderedMap } from "../../../lib/collections/ordered-map.ts";
import { type KeyValueState, previousField, removeVersion, writeRows } from "./apply-kv.ts";
import type { Command, DeleteRangeOperation, Operation } from "./command.ts";
import { CorruptRecordError } from "./errors.ts";
import { type KeyRange, rangeIncludes } from "./key-range.ts";
import { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { ApplyOutcome, CommandResult } from "./outcome.ts";
import { disjointWithin } from "./quota/quota-check.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Number of keys loaded per batch. */
const chunkKeys = 128;
/** Memory for keys that a later write made the delete remove early: about 15,000. Beyond it, such writes wait. */
const maxEarlyBytes = 4 * 1024 * 1024;
const earlyOverheadBytes = 256;
/** A txn that may write more keys waits, because they would all be removed in one event loop turn. */
const maxTxnKeys = 256;

/** Returns the next stored versions in key order, or undefined at the end. */
type NextChunk = () => Steps<readonly KeyVersion[] | undefined>;

type RangeTarget = DeleteRangeOperation & { readonly first: readonly KeyVersion[] };

export class IncrementalDelete {
  readonly #state: KeyValueState;
  /** The range being deleted, or the ID of the lease being revoked. */
  readonly #target: RangeTarget | bigint;
  readonly #txn: WriteTxn;
  /** The versions that were removed ahead of their turn and have no event yet. */
  readonly #early = new OrderedMap<KeyVersion>();
  #earlyBytes = 0;

  private constructor(state: KeyValueState, target: RangeTarget | bigint) {
    this.#state = state;
    this.#target = target;
    this.#txn =
      typeof target === "bigint"
        ? state.mvcc.beginDeletion(({ lease }) => lease === target)
        : state.mvcc.beginDeletion(({ key }) => rangeIncludes(target.range, key));
  }

  /** Starts deleting a non-empty range. `first` has its first versions, which the caller has just read. */
  static ofRange(
    state: KeyValueState,
    operation: DeleteRangeOperation,
    first: readonly KeyVersion[],
  ): IncrementalDelete {
    return new IncrementalDelete(state, { ...operation, first });
  }

  /** Starts revoking a lease that has keys. The lease is removed immediately, and its keys incrementally. */
  static ofLease(state: KeyValueState, id: bigint): IncrementalDelete {
    state.leases.remove(id);
    return new IncrementalDelete(state, id);
  }

  /** The memory of the keys that were removed ahead of their turn. */
  get earlyBytes(): number {
    return this.#earlyBytes;
  }

  *steps(budget: WorkBudget): Steps<ApplyOutcome> {
    const target = this.#target;
    const result = yield* typeof target === "bigint" ? this.#revoke(target, budget) : this.#delete(target, budget);
    return { result, events: this.#txn.end() };
  }

  *#delete({ range, wantsPrevious, first }: RangeTarget, budget: WorkBudget): Steps<CommandResult> {
    const previous = new KeyValueBlocks(previousField, budget);
    const { mvcc } = this.#state;
    let rest: KeyRange | undefined = range;
    const nextChunk: NextChunk = function* () {
      const versions = rest === range ? first : rest && (yield* mvcc.storedIn(rest, chunkKeys, budget));
      const last = versions?.at(-1);
      rest = last && range.kind === "interval" ? { ...range, from: `${last.key}\0` } : undefined;
      return versions;
    };
    const deleted = yield* this.#deleteAll(nextChunk, budget, wantsPrevious ? previous : undefined);
    return { kind: "delete-range", revision: this.#txn.revision, deleted, previous };
  }

  *#revoke(id: bigint, budget: WorkBudget): Steps<CommandResult> {
    const { mvcc, leases } = this.#state;
    const keys = yield* leases.keysOf(id, budget);
    const versionOf = (key: ByteString): KeyVersion => {
      const version = this.#early.get(key) ?? mvcc.stored(key);
      // Without this check, a corrupt index row would delete a key that is not attached to the lease.
      if (version?.lease !== id) throw new CorruptRecordError("leaseKeys", key);
      return version;
    };
    let at = 0;
    // biome-ignore lint/correctness/useYield: a chunk of known keys takes one step.
    const nextChunk: NextChunk = function* () {
      const chunk = keys.slice(at, at + chunkKeys);
      at += chunkKeys;
      return chunk.length === 0 ? undefined : chunk.map(versionOf);
    };
    yield* this.#deleteAll(nextChunk, budget, undefined);
    return { kind: "lease-revoke", id, revision: this.#txn.revision };
  }

  /**
   * Merges the stored versions with those that were removed early, and returns the number of deleted keys. A chunk may
   * outlive a step: a version in it changes only after it was removed early, and then `#early` has the same key.
   */
  *#deleteAll(nextChunk: NextChunk, budget: WorkBudget, previous: KeyValueBlocks | undefined): Steps<number> {
    let deleted = 0;
    let chunk = yield* nextChunk();
    for (let at = 0; chunk !== undefined || this.#early.size > 0;) {
      if (at === chunk?.length) {
        chunk = yield* nextChunk();
        at = 0;
        continue;
      }
      const stored = chunk?.[at];
      let version = this.#takeEarlyUpTo(stored?.key);
      if (version === undefined || version.key === stored?.key) at++;
      if (version === undefined && this.#isPending(stored)) {
        version = stored;
        removeVersion(this.#state, this.#txn, version);
      }
      const bytesBefore = previous?.sizeBytes ?? 0;
      if (version !== undefined) {
        if (previous !== undefined && budget.mayRespond()) previous.add(this.#state.mvcc.locateKeyValue(version));
        this.#txn.addDeleteEvent(version);
        deleted++;
      }
      if (budget.spend(writeRows, (previous?.sizeBytes ?? 0) - bytesBefore)) yield;
    }
    return deleted;
  }

  /** Whether a stored version is one that this delete has yet to remove. */
  #isPending(version: KeyVersion | undefined): version is KeyVersion {
    return version !== undefined && this.#state.mvcc.isBeingDeleted(version);
  }

  /** Takes the first version out of `#early`, unless its key is greater than `maxKey`. */
  #takeEarlyUpTo(maxKey: ByteString | undefined): KeyVersion | undefined {
    const key = this.#early.size === 0 ? undefined : this.#early.ceiling("");
    if (key === undefined || (maxKey !== undefined && key > maxKey)) return undefined;
    const version = this.#early.get(key);
    this.#early.delete(key);
    this.#earlyBytes -= key.length + earlyOverheadBytes;
    return version;
  }

  /** Whether a key under `prefix` may have yet to be removed. */
  readonly hasKeysUnder = (prefix: ByteString): boolean => {
    const { mvcc, leases } = this.#state;
    if (typeof this.#target === "bigint")
      return leases.hasRowIn(this.#target, [{ kind: "interval", from: prefix, to: endOfPrefix(prefix) }]);
    const [overlap] = disjointWithin(prefix, [this.#target.range]);
    return overlap !== undefined && mvcc.tryStoredIn({ kind: "interval", ...overlap }, 1)?.length !== 0;
  };

  /**
   * Removes the deleted keys that `command` may write. Readers see no change. Returns false if the command must wait
   * for the end of this delete instead, which delays all later commands too.
   * @param incrementalDeleteThreshold A command that deletes more keys than this would be incremental too, and only one
   *   incremental delete runs at a time.
   */
  prepareFor(command: Command, incrementalDeleteThreshold: number): boolean {
    const keys = this.#keysWrittenBy(command, incrementalDeleteThreshold);
    if (keys === undefined) return false;
    for (const key of keys) {
      const version = this.#state.mvcc.stored(key);
      if (!this.#isPending(version)) continue;
      if (this.#earlyBytes >= maxEarlyBytes) return false;
      removeVersion(this.#state, this.#txn, version);
      this.#early.set(key, version);
      this.#earlyBytes += key.length + earlyOverheadBytes;
    }
    return true;
  }

  /** Whether `command` is of a kind and size that can run during this delete. */
  admits(command: Command, incrementalDeleteThreshold: number): boolean {
    return this.#keysWrittenBy(command, incrementalDeleteThreshold) !== undefined;
  }

  /** Returns the keys that a command may write, or undefined if it cannot run during this delete. */
  #keysWrittenBy(command: Command, maxKeys: number): readonly ByteString[] | undefined {
    const { mvcc, leases } = this.#state;
    switch (command.kind) {
      case "put":
        return [command.key];
      case "delete-range": {
        const { range, wantsPrevious } = command;
        if (range.kind === "key") return [range.key];
        // With `prev_kv`, even a delete of a few keys can become incremental if their values are large.
        if (wantsPrevious) return undefined;
        const versions = mvcc.tryStoredIn(range, maxKeys + 1);
        return versions === undefined || versions.length > maxKeys ? undefined : versions.map(({ key }) => key);
      }
      case "txn": {
        const keys: ByteString[] = [];
        return collectWrittenKeys(command, keys) ? keys : undefined;
      }
      case "lease-revoke":
        // A client's retry of the revoke that is in progress finds no lease.
        return leases.has(command.id) ? leases.tryKeysOf(command.id, maxKeys) : [];
      // The new lease would inherit the keys that are still attached to the revoked one.
      case "lease-grant":
        return command.id === this.#target ? undefined : [];
      // Watchers have not received the delete events yet, and may need history that the compaction would remove.
      case "compact":
        return undefined;
      default:
        return [];
    }
  }
}

/** Adds the keys that an operation may write to `keys`. Returns false unless it is small and uses only single keys. */
function collectWrittenKeys(operation: Operation, keys: ByteString[]): boolean {
  switch (operation.kind) {
    case "empty":
      return true;
    case "put":
      keys.push(operation.key);
      return true;
    case "txn": {
      const { compares, success, failure } = operation;
      return (
        success.length + failure.length <= chunkKeys &&
        compares.every(({ range }) => range.kind === "key") &&
        [...success, ...failure].every((inner) => collectWrittenKeys(inner, keys) && keys.length <= maxTxnKeys)
      );
    }
    default:
      if (operation.range.kind !== "key") return false;
      if (operation.kind === "delete-range") keys.push(operation.range.key);
      return true;
  }
}
