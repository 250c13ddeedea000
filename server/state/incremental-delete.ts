// Incremental deletion of a large range, or of the keys of a large lease. Readers see the delete as atomic and
// immediate, while the rows are removed in steps. Other commands are applied in between, as long as they do not touch
// the affected keys. The delete's events and their order do not depend on that interleaving, so all members reach the
// same state.
import { type ByteString, endOfPrefix } from "../lib/byte-string.ts";
import { deleteVersion, type KeyValueState, previousField, writeRows } from "./apply-kv.ts";
import type { Command, DeleteRangeOperation, Operation, TxnOperation } from "./command.ts";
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

export class IncrementalDelete {
  readonly #state: KeyValueState;
  readonly #touches: (key: ByteString) => boolean;
  readonly #run: (budget: WorkBudget) => Steps<CommandResult>;
  readonly #txn: WriteTxn;
  /** The range being deleted, or the ID of the lease being revoked. */
  readonly #target: KeyRange | bigint;

  private constructor(
    state: KeyValueState,
    target: KeyRange | bigint,
    txn: WriteTxn,
    touches: (key: ByteString) => boolean,
    run: (budget: WorkBudget) => Steps<CommandResult>,
  ) {
    this.#state = state;
    this.#txn = txn;
    this.#target = target;
    this.#touches = touches;
    this.#run = run;
  }

  /** Starts deleting a non-empty range. */
  static ofRange(state: KeyValueState, { range, wantsPrevious }: DeleteRangeOperation): IncrementalDelete {
    const { mvcc } = state;
    const includes = (key: ByteString): boolean => rangeIncludes(range, key);
    const txn = mvcc.beginDeletion(({ key }) => includes(key), range);
    return new IncrementalDelete(state, range, txn, includes, function* (budget) {
      let deleted = 0;
      const previous = new KeyValueBlocks(previousField, budget);
      for (let rest: KeyRange | undefined = range; rest !== undefined; ) {
        const versions: readonly KeyVersion[] = mvcc.storedIn(rest, chunkKeys);
        for (const version of versions) {
          const bytesBefore = previous.sizeBytes;
          if (wantsPrevious && budget.mayRespond()) previous.add(mvcc.locateKeyValue(version));
          deleteVersion(state, txn, version);
          deleted++;
          if (budget.spend(writeRows, previous.sizeBytes - bytesBefore)) yield;
        }
        const last = versions.at(-1);
        rest = last && range.kind === "interval" ? { ...range, from: `${last.key}\0` } : undefined;
      }
      return { kind: "delete-range", revision: txn.revision, deleted, previous };
    });
  }

  /** Starts revoking a lease that has keys. The lease is removed immediately, and its keys incrementally. */
  static ofLease(state: KeyValueState, id: bigint): IncrementalDelete {
    const { mvcc, leases } = state;
    const isAttached = (version: KeyVersion): boolean => version.lease === id;
    const txn = mvcc.beginDeletion(isAttached, undefined);
    leases.remove(id);
    const touches = (key: ByteString): boolean => {
      const version = mvcc.stored(key);
      return version !== undefined && version.modRevision < txn.revision && isAttached(version);
    };
    return new IncrementalDelete(state, id, txn, touches, function* (budget) {
      for (const key of yield* leases.keysOf(id, budget)) {
        const version = mvcc.stored(key);
        // Without this check, a corrupt index row would delete a key that is not attached to the lease.
        if (version?.lease !== id) throw new CorruptRecordError("leaseKeys", key);
        deleteVersion(state, txn, version);
        if (budget.spend(writeRows)) yield;
      }
      return { kind: "lease-revoke", id, revision: txn.revision };
    });
  }

  *steps(budget: WorkBudget): Steps<ApplyOutcome> {
    const result = yield* this.#run(budget);
    return { result, events: this.#txn.end() };
  }

  /** Whether a key under `prefix` has yet to be removed. */
  readonly hasKeysUnder = (prefix: ByteString): boolean => {
    const { mvcc, leases } = this.#state;
    if (typeof this.#target === "bigint")
      return leases.hasKeyIn(this.#target, [{ kind: "interval", from: prefix, to: endOfPrefix(prefix) }]);
    const [overlap] = disjointWithin(prefix, [this.#target]);
    return overlap !== undefined && mvcc.storedIn({ kind: "interval", ...overlap }, 1).length > 0;
  };

  /**
   * Whether `command` must wait for this delete because it may modify one of the affected keys. Blocking also delays
   * all later commands, so this reads a few rows to avoid false positives.
   * @param incrementalDeleteThreshold A command that deletes more keys than this would be incremental too, and only one
   *   incremental delete runs at a time.
   */
  blocks(command: Command, incrementalDeleteThreshold: number): boolean {
    const { mvcc, leases } = this.#state;
    switch (command.kind) {
      case "put":
        return this.#touches(command.key);
      case "delete-range": {
        const { range, wantsPrevious } = command;
        if (range.kind === "key") return this.#touches(range.key);
        // With `prev_kv`, even a delete of a few keys can become incremental if their values are large.
        if (wantsPrevious) return true;
        const versions = mvcc.storedIn(range, incrementalDeleteThreshold + 1);
        return versions.length > incrementalDeleteThreshold || versions.some(({ key }) => this.#touches(key));
      }
      case "txn":
        return !isSingleKeyTxn(command, this.#touches);
      case "lease-revoke": {
        // This includes a client's retry of the revoke that is in progress.
        if (!leases.has(command.id)) return false;
        const keys = leases.fewKeysOf(command.id, incrementalDeleteThreshold);
        return keys === undefined || keys.some(this.#touches);
      }
      // The new lease would inherit the keys that are still attached to the revoked one.
      case "lease-grant":
        return command.id === this.#target;
      // Watchers have not received the delete events yet, and may need history that the compaction would remove.
      case "compact":
        return true;
      default:
        return false;
    }
  }
}

/** Whether a txn is small, uses only single keys, and modifies none of the keys being deleted. */
function isSingleKeyTxn(txn: TxnOperation, touches: (key: ByteString) => boolean): boolean {
  const isSingleKeyOperation = (operation: Operation): boolean => {
    if (operation.kind === "txn") return isSingleKeyTxn(operation, touches);
    if (operation.kind === "put") return !touches(operation.key);
    if (operation.kind === "empty") return true;
    const { range } = operation;
    return range.kind === "key" && (operation.kind === "range" || !touches(range.key));
  };
  return (
    txn.success.length + txn.failure.length <= chunkKeys &&
    txn.compares.every(({ range }) => range.kind === "key") &&
    txn.success.every(isSingleKeyOperation) &&
    txn.failure.every(isSingleKeyOperation)
  );
}
