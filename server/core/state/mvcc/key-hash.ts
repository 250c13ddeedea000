// Implements etcd's HashKV. The hash does not depend on the progress of physical compaction, and equals etcd's for the
// same history. It is a CRC-32C of the string "key" followed by the rows that etcd would have in its `key` bucket,
// oldest first:
//
//     put      main revision 8, "_", sub revision 8      KeyValue
//     delete   the same, followed by "t"                 KeyValue with only the key
//
// Compaction is treated as in etcd, including its edge cases. Of the events up to the compact revision C, only the
// versions that are live at the hashed revision R are included. If no key exists at R, the versions that were live at C
// are included instead. Deletes up to C are never included.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import { crc32c } from "../../../../lib/bytes/crc32c.ts";
import { putUint32, putUint48, varintLength } from "../../../../lib/bytes/wire-put.ts";
import type { RowCursor, RowSpan } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import type { MvccStore } from "./mvcc-store.ts";
import { isPutEventRow, keyOfKeyValue, locateKeyValueAt } from "./record.ts";
import { eventKeyOf, type Revision, revisionOfEventKey } from "./revision.ts";

/** The revisions that a hash covers. */
export interface HashPoint {
  /** The last revision to include. If <= 0, no events are included. */
  readonly revision: number;
  /** The compact revision to assume, or -1 for none. */
  readonly compactRevision: number;
  /**
   * Whether this is the hash of a compaction to `revision`. etcd's special case for an empty store does not apply then.
   */
  readonly isOfCompaction: boolean;
}

const bucket = crc32c(Buffer.from("key"));
const everything = { kind: "interval", from: "", to: undefined } as const;

/**
 * Hashes the store incrementally. The caller must pin the compact revision, and ensure that all revisions up to
 * `point.revision` are completely applied.
 * @throws CorruptRecordError if a row is corrupt or missing.
 */
export function* hashKeys(store: MvccStore, point: HashPoint, budget: WorkBudget): Steps<number> {
  const { revision, compactRevision } = point;
  if (revision <= 0) return bucket;
  const keepRevision = yield* revisionThatKeeps(store, point, budget);
  const end = eventKeyOf(revision + 1, 0);
  let hash = bucket;
  let last = compactRevision;
  /** Hashes rows until the budget is spent. Returns the key to resume from, because a cursor cannot outlive a step. */
  const hashRows = (rows: RowCursor): ByteString | undefined => {
    while (rows.next()) {
      const position = revisionOfEventKey(rows.key);
      const { main, sub } = position;
      const keyValue = locateKeyValueAt(rows);
      const isPut = isPutEventRow(rows);
      if (main > compactRevision) {
        checkNext(last, main);
        last = main;
        hash = hashRow(hash, position, isPut, keyValue);
      } else if (isPut) {
        // The lookup overwrites the row, so it is hashed first.
        const withRow = hashRow(hash, position, isPut, keyValue);
        const version = store.versionAt(keyOfKeyValue(keyValue.bytes, keyValue.at), keepRevision);
        if (version?.modRevision === main && version.sub === sub) hash = withRow;
      }
      if (budget.spend(1, rows.length)) return `${rows.key}\0`;
    }
    return undefined;
  };
  for (let from: ByteString | undefined = eventKeyOf(0, 0); from !== undefined;) {
    const rows = store.backend.cursor("events", from, end);
    try {
      from = hashRows(rows);
    } finally {
      rows.close();
    }
    if (from !== undefined) yield;
  }
  checkNext(last, revision + 1);
  return hash;
}

/** The key of a row in etcd's format. Only its revisions change. */
const rowKey = Buffer.from(`${"\0".repeat(8)}_${"\0".repeat(8)}t`);

/** Continues `hash` with an event in etcd's row format. */
function hashRow(hash: number, { main, sub }: Revision, isPut: boolean, { bytes, at, length }: RowSpan): number {
  putUint48(rowKey, 2, main);
  putUint32(rowKey, 13, sub);
  const withKey = crc32c(rowKey, 0, isPut ? rowKey.length - 1 : rowKey.length, hash);
  return crc32c(bytes, at, isPut ? at + length : at + keyFieldBytes(keyOfKeyValue(bytes, at)), withKey);
}

/** Returns the encoded size of the first field of a KeyValue, which is the key. */
const keyFieldBytes = ({ length }: ByteString): number => 1 + varintLength(length) + length;

/** Returns the revision that determines which compacted versions are included in the hash. */
function* revisionThatKeeps(store: MvccStore, point: HashPoint, budget: WorkBudget): Steps<number> {
  const { revision, compactRevision, isOfCompaction } = point;
  if (isOfCompaction || compactRevision <= 0 || revision === compactRevision) return revision;
  const scan = store.scan(everything, revision, { limit: 1, isCounted: false });
  yield* scan.walk(budget);
  return scan.count > 0 ? revision : compactRevision;
}

/** Checks for missing revisions: each one above the compact revision has an event, starting at revision 2. */
function checkNext(last: number, next: number): void {
  const due = Math.max(last, 1) + 1;
  if (next > due) throw new CorruptRecordError("events", eventKeyOf(due, 0));
}
