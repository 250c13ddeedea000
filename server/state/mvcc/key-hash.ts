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
import { crc32c } from "../../lib/crc32c.ts";
import { putUint32, putUint48 } from "../../lib/wire-put.ts";
import { CorruptRecordError } from "../errors.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import type { MvccStore } from "./mvcc-store.ts";
import { decodeEventRow, keyOfKeyValue } from "./record.ts";
import { eventKeyOf, revisionOfEventKey } from "./revision.ts";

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
const putKeyBytes = 17;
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
  const rowKey = Buffer.alloc(putKeyBytes + 1);
  rowKey[8] = 0x5f;
  rowKey[putKeyBytes] = deleteMark;
  const end = eventKeyOf(revision + 1, 0);
  let from = eventKeyOf(0, 0);
  let hash = bucket;
  let last = compactRevision;
  for (let isOver = false; !isOver; ) {
    isOver = true;
    for (const { key: eventKey, value } of store.backend.scan("events", from, end)) {
      const { main, sub } = revisionOfEventKey(eventKey);
      const { kind, keyValue } = decodeEventRow(eventKey, value);
      let counts = true;
      if (main <= compactRevision) {
        const version = kind === "put" ? store.versionAt(keyOfKeyValue(keyValue), keepRevision) : undefined;
        counts = version?.modRevision === main && version.sub === sub;
      } else if (main > last) {
        checkNext(last, main);
        last = main;
      }
      if (counts) {
        putUint48(rowKey, 2, main);
        putUint32(rowKey, 13, sub);
        hash = crc32c(rowKey, 0, kind === "put" ? putKeyBytes : putKeyBytes + 1, hash);
        hash = crc32c(keyValue, 0, kind === "put" ? keyValue.length : keyFieldBytes(keyValue), hash);
      }
      if (!budget.spend(1, value.length)) continue;
      // A scan cannot stay open across writes, so start a new one after yielding.
      from = `${eventKey}\0`;
      isOver = false;
      break;
    }
    if (!isOver) yield;
  }
  checkNext(last, revision + 1);
  return hash;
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
function keyFieldBytes(keyValue: Uint8Array): number {
  let at = 1;
  let length = 0;
  for (let shift = 0; ; shift += 7) {
    const byte = keyValue[at++] as number;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) return at + length;
  }
}
