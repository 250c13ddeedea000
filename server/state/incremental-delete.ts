// A deletion of more keys than one turn of the event loop has time for: of a range, or of what hangs on a lease. It
// happens at once for whoever reads, and is carried out in steps while other commands go on, as long as they leave its
// keys alone. So nobody waits behind it, and every member comes to the same state whatever its budget is: which events it
// has, and in what order, does not depend on what was applied in between.
import type { ByteString } from "../lib/byte-string.ts";
import { deleteVersion, type KeyValueState, previousField, writeRows } from "./apply-kv.ts";
import type { Command, DeleteRangeOperation, Operation, TxnOperation } from "./command.ts";
import { CorruptRecordError } from "./errors.ts";
import { type KeyRange, rangeIncludes } from "./key-range.ts";
import { KeyValueBlocks } from "./mvcc/key-value-blocks.ts";
import type { KeyVersion } from "./mvcc/record.ts";
import type { WriteTxn } from "./mvcc/write-txn.ts";
import type { ApplyOutcome, CommandResult } from "./outcome.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Keys that are read in one go, to be deleted one after the other. */
const chunkKeys = 128;

export class IncrementalDelete {
  readonly #state: KeyValueState;
  readonly #touches: (key: ByteString) => boolean;
  readonly #run: (budget: WorkBudget) => Steps<CommandResult>;
  readonly #txn: WriteTxn;
  readonly #lease: bigint | undefined;

  private constructor(
    state: KeyValueState,
    lease: bigint | undefined,
    txn: WriteTxn,
    touches: (key: ByteString) => boolean,
    run: (budget: WorkBudget) => Steps<CommandResult>,
  ) {
    this.#state = state;
    this.#txn = txn;
    this.#lease = lease;
    this.#touches = touches;
    this.#run = run;
  }

  /** Deletes a range that has keys. */
  static ofRange(state: KeyValueState, { range, wantsPrevious }: DeleteRangeOperation): IncrementalDelete {
    const { mvcc } = state;
    const includes = (key: ByteString): boolean => rangeIncludes(range, key);
    const txn = mvcc.beginDeletion(({ key }) => includes(key), range);
    return new IncrementalDelete(state, undefined, txn, includes, function* (budget) {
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

  /** Ends a lease that has keys. It is gone at once, they follow. */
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
        // A damaged row here would delete somebody else's key.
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

  /**
   * Whether a command must wait until the deletion is over: it changes one of its keys, or might. Everything behind it waits
   * as well, so a few rows are looked at to find out.
   * @param incrementalDeleteThreshold Keys above which a command would be a deletion like this one, of which there is one at a time.
   */
  blocks(command: Command, incrementalDeleteThreshold: number): boolean {
    const { mvcc, leases } = this.#state;
    switch (command.kind) {
      case "put":
        return this.#touches(command.key);
      case "delete-range": {
        const { range, wantsPrevious } = command;
        if (range.kind === "key") return this.#touches(range.key);
        // Previous values can make a deletion wide that has few keys.
        if (wantsPrevious) return true;
        const versions = mvcc.storedIn(range, incrementalDeleteThreshold + 1);
        return versions.length > incrementalDeleteThreshold || versions.some(({ key }) => this.#touches(key));
      }
      case "txn":
        return !isSingleKeyTxn(command, this.#touches);
      case "lease-revoke": {
        // Such as the one whose keys go, revoked once more by a client that tries again.
        if (!leases.has(command.id)) return false;
        const keys = leases.fewKeysOf(command.id, incrementalDeleteThreshold);
        return keys === undefined || keys.some(this.#touches);
      }
      // The keys of the lease that was would be taken for those of the new one.
      case "lease-grant":
        return command.id === this.#lease;
      // Watchers have not been told of the deletion, and may still need what would be compacted.
      case "compact":
        return true;
      default:
        return false;
    }
  }
}

/** Whether a txn is made of single keys, of which it changes none that the deletion touches. */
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
