// The hash of all keys and their history that etcd calls HashKV: equal on members that hold the same, whatever each has
// swept, and equal to etcd's for the same changes. It is a CRC-32C over "key" and, oldest change first, the rows that etcd
// would have in its bucket of that name:
//
//   put      main revision 8, "_", sub revision 8      KeyValue
//   delete   the same and "t"                          KeyValue with nothing but the key
//
// What compaction makes of them is etcd's rule, its odd corners included: of the changes up to the compact revision C only
// the versions count that are valid at the revision R which is hashed. If no key is left at R, those count that were valid
// at C. Deletes up to C never do.
import { crc32c } from "../../lib/crc32c.ts";
import { putUint32, putUint48 } from "../../lib/wire-put.ts";
import { CorruptRecordError } from "../errors.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import type { MvccStore } from "./mvcc-store.ts";
import { decodeEventRow, keyOfKeyValue } from "./record.ts";
import { eventKeyOf, revisionOfEventKey } from "./revision.ts";

/** What is hashed. */
export interface HashPoint {
  /** Changes up to this revision, the last one included. There are none up to 0 and below. */
  readonly revision: number;
  /** The compact revision that the hash speaks of; -1 for none. */
  readonly compactRevision: number;
  /** It is the sum of a compaction to `revision`. etcd then lets nothing of before count because no key is left. */
  readonly isOfCompaction: boolean;
}

const bucket = crc32c(Buffer.from("key"));
const everything = { kind: "interval", from: "", to: undefined } as const;
const putKeyBytes = 17;
const deleteMark = 0x74;

/**
 * Hashes the store, in steps. The caller holds the compact revision, and sees to it that no change up to `revision` is
 * still being made.
 * @throws CorruptRecordError when a row is not what was written, or is missing.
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
      // Rows must not change while they are walked: the walk begins anew behind this one.
      from = `${eventKey}\0`;
      isOver = false;
      break;
    }
    if (!isOver) yield;
  }
  checkNext(last, revision + 1);
  return hash;
}

/** The revision whose versions count of what was compacted. */
function* revisionThatKeeps(store: MvccStore, point: HashPoint, budget: WorkBudget): Steps<number> {
  const { revision, compactRevision, isOfCompaction } = point;
  if (isOfCompaction || compactRevision <= 0 || revision === compactRevision) return revision;
  const scan = store.scan(everything, revision, { limit: 1, isCounted: false });
  yield* scan.walk(budget);
  return scan.count > 0 ? revision : compactRevision;
}

/** Above the compact revision each revision has a change; the first one ever is 2. */
function checkNext(last: number, next: number): void {
  const due = Math.max(last, 1) + 1;
  if (next > due) throw new CorruptRecordError("events", eventKeyOf(due, 0));
}

/** Length of a KeyValue's first field, the key. */
function keyFieldBytes(keyValue: Uint8Array): number {
  let at = 1;
  let length = 0;
  for (let shift = 0; ; shift += 7) {
    const byte = keyValue[at++] as number;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) return at + length;
  }
}
