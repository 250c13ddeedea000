// The scrub verifies every row of the store. Checksums detect bit flips. Cross-checks between tables detect stale
// pages, whose rows have valid checksums. LMDB detects neither.

import { asBuffer, type ByteString, uint48FromByteString } from "../../../lib/bytes/byte-string.ts";
import type { Row } from "../storage/backend.ts";
import { type TableName, tableNames } from "../storage/tables.ts";
import { CorruptRecordError } from "./errors.ts";
import { unescapeKey } from "./mvcc/key-escape.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import { decodeEventRow, decodeVersionRow, type KeyVersion, keyOfKeyValue } from "./mvcc/record.ts";
import { eventKeyOf, type Revision, revisionOfEventKey } from "./mvcc/revision.ts";
import { checkRow, supersededAt } from "./row-checks.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Verifies one row. Called with undefined at the end of the table. */
type RowCheck = (row: Row | undefined) => void;

/**
 * Verifies all rows incrementally. Writes may happen between steps.
 * @throws CorruptRecordError
 */
export function* scrub(store: MvccStore, budget: WorkBudget): Steps<void> {
  const checks = crossChecksOf(store);
  for (const table of tableNames) {
    const check = checks[table];
    let from: ByteString | undefined = "";
    while (from !== undefined) {
      from = checkSome(store, table, from, check, budget);
      if (from !== undefined) yield;
    }
  }
}

/**
 * Verifies rows until the budget is exhausted. Returns the key to resume from, or undefined at the end of the table.
 */
function checkSome(
  store: MvccStore,
  table: TableName,
  from: ByteString,
  check: RowCheck | undefined,
  budget: WorkBudget,
): ByteString | undefined {
  for (const row of store.backend.scan(table, from, undefined)) {
    checkRow(store.backend, table, row.key, { bytes: asBuffer(row.value), at: 0, length: row.value.length });
    check?.(row);
    if (budget.spend(1, row.value.length)) return `${row.key}\0`;
  }
  check?.(undefined);
  return undefined;
}

/** Returns the checks between tables. */
function crossChecksOf(store: MvccStore): { readonly [T in TableName]?: RowCheck } {
  const { backend, keySpace } = store;
  const longKey = (tableKey: ByteString, rest: ByteString): ByteString =>
    keySpace.expand(uint48FromByteString(tableKey, 0)) + rest;
  const hasEvent =
    (decode: (row: Row) => KeyVersion): RowCheck =>
    (row) => {
      if (row === undefined) return;
      const { modRevision, sub } = decode(row);
      const eventKey = eventKeyOf(modRevision, sub);
      if (backend.locate("events", eventKey) === undefined) throw new CorruptRecordError("events", eventKey);
    };
  return {
    current: hasEvent(({ key, value }) => decodeVersionRow(key, value)),
    longCurrent: hasEvent(({ key, value }) => decodeVersionRow(longKey(key, key.slice(6)), value)),
    history: hasEvent(({ key, value }) => decodeVersionRow(unescapeKey(key, 0), value, supersededAt(key))),
    longHistory: hasEvent(({ key, value }) =>
      decodeVersionRow(longKey(key, unescapeKey(key, 6)), value, supersededAt(key)),
    ),
    events: eventCheck(store),
  };
}

/** Verifies that events above the compact revision have no gaps and agree with `current` and `history`. */
function eventCheck(store: MvccStore): RowCheck {
  let last = { main: 1, sub: 0 };
  return (row) => {
    if (row === undefined) {
      const due = nextAfter(last.main, store);
      if (due <= store.completeRevision) throw new CorruptRecordError("events", eventKeyOf(due, 0));
      return;
    }
    const { key: eventKey, value } = row;
    const { kind, keyValue } = decodeEventRow(eventKey, value);
    const position = revisionOfEventKey(eventKey);
    const { main, sub } = position;
    const isReadable = main > store.compactRevision && main <= store.completeRevision;
    if (isReadable) {
      const due = main === last.main ? { main, sub: last.sub + 1 } : { main: nextAfter(last.main, store), sub: 0 };
      if (main !== due.main || sub !== due.sub) throw new CorruptRecordError("events", eventKeyOf(due.main, due.sub));
      const key = keyOfKeyValue(keyValue);
      const version = store.versionAt(key, main);
      const isKnown = kind === "delete" ? version === undefined : version?.modRevision === main && version.sub === sub;
      if (!isKnown && !isChangedAgain(store, position, key)) throw new CorruptRecordError("current", key);
    }
    last = position;
  };
}

function nextAfter(main: number, { compactRevision }: MvccStore): number {
  return Math.max(main, compactRevision, 1) + 1;
}

/** Whether a later event of the same revision modifies the key, which nested txns can do. */
function isChangedAgain({ backend }: MvccStore, { main, sub }: Revision, key: ByteString): boolean {
  for (const row of backend.scan("events", eventKeyOf(main, sub + 1), eventKeyOf(main + 1, 0))) {
    if (keyOfKeyValue(decodeEventRow(row.key, row.value).keyValue) === key) return true;
  }
  return false;
}
