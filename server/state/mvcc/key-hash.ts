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
import type { ByteString } from "../../lib/byte-string.ts";
import { crc32c } from "../../lib/crc32c.ts";
import { putBytes, putUint32, putUint48 } from "../../lib/wire-put.ts";
import type { RowCursor, RowSpan } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import type { MvccStore } from "./mvcc-store.ts";
import { isPutEventRow, keyOfKeyValue, locateKeyValue } from "./record.ts";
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
const maxRowKeyBytes = 18;
const separator = 0x5f;
const deleteMark = 0x74;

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
  const hasher = new RowHasher();
  let last = compactRevision;
  /** Hashes rows until the budget is spent. Returns the key to resume from, because a cursor cannot outlive a step. */
  const hashRows = (rows: RowCursor): ByteString | undefined => {
    while (rows.next()) {
      const position = revisionOfEventKey(rows.key);
      const { main, sub } = position;
      const keyValue = locateKeyValue(rows.key, rows);
      const isPut = isPutEventRow(rows);
      if (main > compactRevision) {
        checkNext(last, main);
        last = main;
        hasher.add(position, isPut, keyValue);
      } else if (isPut) {
        // Hash the row first and undo that if needed, because the lookup overwrites the row's buffer.
        hasher.add(position, isPut, keyValue);
        const version = store.versionAt(keyOfKeyValue(keyValue.bytes, keyValue.at), keepRevision);
        if (version?.modRevision !== main || version.sub !== sub) hasher.undo();
      }
      if (budget.spend(1, rows.length)) return `${rows.key}\0`;
    }
    return undefined;
  };
  for (let from: ByteString | undefined = eventKeyOf(0, 0); from !== undefined; ) {
    const rows = store.backend.cursor("events", from, end);
    try {
      from = hashRows(rows);
    } finally {
      rows.close();
    }
    hasher.drain();
    if (from !== undefined) yield;
  }
  checkNext(last, revision + 1);
  return hasher.hash;
}

/** Collects rows, because CRC-32C is much faster on long inputs. It is shared, and empty between steps. */
const pending = Buffer.allocUnsafeSlow(128 * 1024);

/** Hashes events in etcd's row format. */
class RowHasher {
  /** The hash of the rows before those in `pending`. */
  hash = bucket;
  #length = 0;
  #hashBeforeLast = bucket;
  #lengthBeforeLast = 0;

  add({ main, sub }: Revision, isPut: boolean, { bytes, at, length }: RowSpan): void {
    const valueBytes = isPut ? length : keyFieldBytes(bytes, at);
    if (this.#length + maxRowKeyBytes + valueBytes > pending.length) this.drain();
    this.#hashBeforeLast = this.hash;
    this.#lengthBeforeLast = this.#length;
    const start = this.#length;
    putUint32(pending, start, 0);
    putUint48(pending, start + 2, main);
    pending[start + 8] = separator;
    putUint32(pending, start + 9, 0);
    putUint32(pending, start + 13, sub);
    pending[start + 17] = deleteMark;
    this.#length += isPut ? maxRowKeyBytes - 1 : maxRowKeyBytes;
    if (this.#length + valueBytes <= pending.length) {
      this.#length = putBytes(pending, this.#length, bytes.subarray(at, at + valueBytes));
    } else {
      this.drain();
      this.hash = crc32c(bytes, at, at + valueBytes, this.hash);
    }
  }

  /** Reverts the last `add`. */
  undo(): void {
    this.hash = this.#hashBeforeLast;
    this.#length = this.#lengthBeforeLast;
  }

  drain(): void {
    this.hash = crc32c(pending, 0, this.#length, this.hash);
    this.#length = 0;
  }
}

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

/** Returns the encoded size of the first field of a KeyValue, which is the key. */
function keyFieldBytes(bytes: Uint8Array, start: number): number {
  let at = start + 1;
  let length = 0;
  for (let shift = 0; ; shift += 7) {
    const byte = bytes[at++] as number;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) return at + length - start;
  }
}
