// The scrub verifies every row of the store. Checksums detect bit flips. Cross-checks between tables detect stale
// pages, whose rows have valid checksums. LMDB detects neither.

import { type ByteString, uint48FromByteString } from "../../lib/byte-string.ts";
import type { Row } from "../storage/backend.ts";
import { type TableName, tableNames } from "../storage/tables.ts";
import { checkKeyRow, decodeCheckedRow } from "./checked-row.ts";
import { readSettings } from "./cluster/settings-table.ts";
import { CorruptRecordError } from "./errors.ts";
import { decodeLeaseRow } from "./lease/lease-store.ts";
import {
  readAuthPosition,
  readConfiguration,
  readDowngradeTarget,
  readFeatureVersion,
  readHistoryId,
  readPosition,
} from "./meta.ts";
import { unescapeKey } from "./mvcc/key-escape.ts";
import { decodePrefixRow } from "./mvcc/key-space.ts";
import type { MvccStore } from "./mvcc/mvcc-store.ts";
import { decodeEventRow, decodeVersionRow, type KeyVersion, keyOfKeyValue } from "./mvcc/record.ts";
import { eventKeyOf, type Revision, revisionOfEventKey } from "./mvcc/revision.ts";
import { revisionLogPrefix } from "./mvcc/revision-log.ts";
import { readQuotas } from "./quota/quota-table.ts";
import type { Steps, WorkBudget } from "./work-budget.ts";

/** Verifies one row. Called with undefined at the end of the table. */
type RowCheck = (row: Row | undefined) => void;

/**
 * Verifies all rows incrementally. Writes may happen between steps.
 * @throws CorruptRecordError
 */
export function* scrub(store: MvccStore, budget: WorkBudget): Steps<void> {
  const checks = checksOf(store);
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
  check: RowCheck,
  budget: WorkBudget,
): ByteString | undefined {
  for (const row of store.backend.scan(table, from, undefined)) {
    check(row);
    if (budget.spend(1, row.value.length)) return `${row.key}\0`;
  }
  check(undefined);
  return undefined;
}

/** The mapped type makes a table without a check a compile error. */
function checksOf(store: MvccStore): { readonly [T in TableName]: RowCheck } {
  const { backend, keySpace } = store;
  const longKey = (tableKey: ByteString, rest: ByteString): ByteString =>
    keySpace.expand(uint48FromByteString(tableKey, 0)) + rest;
  const checkVersion = (version: KeyVersion): void => {
    const eventKey = eventKeyOf(version.modRevision, version.sub);
    if (backend.locate("events", eventKey) === undefined) throw new CorruptRecordError("events", eventKey);
  };
  const supersededAt = (tableKey: ByteString): number => uint48FromByteString(tableKey, tableKey.length - 6);
  const each =
    (check: (row: Row) => void): RowCheck =>
    (row) => {
      if (row !== undefined) check(row);
    };
  const keyRow = (table: TableName): RowCheck => each(({ key, value }) => checkKeyRow(table, key, value));
  const checkedRow = (table: TableName): RowCheck => each(({ key, value }) => void decodeCheckedRow(table, key, value));
  return {
    meta: (row) => {
      if (row?.key.startsWith(revisionLogPrefix)) decodeCheckedRow("meta", row.key, row.value);
      if (row !== undefined) return;
      readPosition(backend);
      readConfiguration(backend);
      readHistoryId(backend);
      readAuthPosition(backend);
      readDowngradeTarget(backend);
      readFeatureVersion(backend);
      readSettings(backend);
      readQuotas(backend);
    },
    current: each(({ key, value }) => checkVersion(decodeVersionRow(key, value))),
    longCurrent: each(({ key, value }) => checkVersion(decodeVersionRow(longKey(key, key.slice(6)), value))),
    history: each(({ key, value }) => checkVersion(decodeVersionRow(unescapeKey(key, 0), value, supersededAt(key)))),
    longHistory: each(({ key, value }) =>
      checkVersion(decodeVersionRow(longKey(key, unescapeKey(key, 6)), value, supersededAt(key))),
    ),
    events: eventCheck(store),
    prefixes: each(({ key, value }) => void decodePrefixRow("prefixes", key, value)),
    prefixParents: each(({ key, value }) => void decodePrefixRow("prefixParents", key, value)),
    leases: each(({ key, value }) => void decodeLeaseRow(key, value)),
    leaseKeys: keyRow("leaseKeys"),
    members: checkedRow("members"),
    removedMembers: keyRow("removedMembers"),
    alarms: keyRow("alarms"),
    authUsers: checkedRow("authUsers"),
    authRoles: checkedRow("authRoles"),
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
