// Stores keys of any length, in byte order, despite the storage engine's limit on key size.
//
// A key of up to 900 bytes is used directly as the table key. In a longer key, each leading 900-byte segment is
// assigned a prefix ID, and the table key is the last ID followed by the rest of the key. Prefixes nest: prefix 7 may
// stand for prefix 3 plus another segment. IDs are local to the member; neither replicated behavior nor responses
// depend on them.
//
//     "a" x 1000          ->  prefix 1 = (0, "a" x 900);  key = 1 + "a" x 100
//     "a" x 2000          ->  prefix 2 = (1, "a" x 900);  key = 2 + "a" x 200
//
// Within a prefix, a rest of at most 900 bytes sorts before every longer key that starts with it. A scan therefore
// reads the rests up to the next child prefix, descends into that child, and continues. `spans` yields these contiguous
// ranges of table keys. Without long keys there is a single span.
import {
  type ByteString,
  byteStringFrom,
  uint48FromByteString,
  uint48ToByteString,
  writeByteString,
} from "../../../../lib/bytes/byte-string.ts";
import { crc32OfByteString } from "../../../../lib/bytes/crc32.ts";
import type { Backend, TableReader } from "../../storage/backend.ts";
import type { TableName } from "../../storage/tables.ts";
import { CorruptRecordError } from "../errors.ts";
import { escapeKey, unescapeKey } from "./key-escape.ts";

/**
 * Maximum bytes of a user key in one table key. Escaping may double this, and the result must fit the engine's limit.
 */
export const segmentBytes = 900;

const noPrefix = 0;

/** The tables and table key for a user key. */
export interface KeyLocation {
  readonly currentTable: TableName;
  readonly currentKey: ByteString;
  readonly historyTable: TableName;
  /** The prefix ID; 0 for a short key. */
  readonly prefix: number;
  readonly rest: ByteString;
}

/** Returns the history table key of the version that was superseded at revision `supersededAt`. */
export function historyKeyOf(location: KeyLocation, supersededAt: number): ByteString {
  const number = location.prefix === noPrefix ? "" : uint48ToByteString(location.prefix);
  return number + escapeKey(location.rest) + uint48ToByteString(supersededAt);
}

/** A contiguous range of table keys that is not interrupted by a child prefix. */
export interface KeySpan {
  readonly currentTable: TableName;
  readonly historyTable: TableName;
  readonly currentFrom: ByteString;
  readonly currentTo: ByteString | undefined;
  readonly historyFrom: ByteString;
  readonly historyTo: ByteString | undefined;
  /** Offset of the escaped user key within a history table key. */
  readonly historyKeyStart: number;
  /** Returns the user key for a key of the current table. */
  keyOfCurrent(tableKey: ByteString): ByteString;
  /** Returns the user key for a key of the history table. */
  keyOfHistory(tableKey: ByteString): ByteString;
  /** Returns the remainder of this span, starting at `key`, which must be inside it. */
  startingAt(key: ByteString): KeySpan;
}

export class KeySpace {
  readonly #backend: Backend;
  /** While this is `noPrefix`, there are no long keys and prefix lookups are skipped. */
  #lastPrefix = noPrefix;

  constructor(backend: Backend) {
    this.#backend = backend;
    this.reload();
  }

  /** Loads the state from the tables. Called at startup and after a snapshot is installed. */
  reload(): void {
    this.#lastPrefix = noPrefix;
    // IDs are assigned in ascending order and may be reused once released, so continue after the highest one in use.
    for (const { key } of this.#backend.scan("prefixParents", "", undefined)) {
      this.#lastPrefix = Math.max(this.#lastPrefix, uint48FromByteString(key, 0));
    }
  }

  /** Returns the location of `key`, or undefined if its prefix is unknown, which means that it has no rows. */
  find(key: ByteString): KeyLocation | undefined {
    if (key.length <= segmentBytes) return shortLocation(key);
    if (this.#lastPrefix === noPrefix) return undefined;
    let prefix = noPrefix;
    let at = 0;
    for (; key.length - at > segmentBytes; at += segmentBytes) {
      const tableKey = uint48ToByteString(prefix) + key.slice(at, at + segmentBytes);
      const row = this.#backend.get("prefixes", tableKey);
      if (row === undefined) return undefined;
      prefix = readPrefixNumber(tableKey, row);
    }
    return longLocation(prefix, key.slice(at));
  }

  /** Returns the location of `key`, assigning prefix IDs as needed. */
  findOrCreate(key: ByteString): KeyLocation {
    if (key.length <= segmentBytes) return shortLocation(key);
    let prefix = noPrefix;
    let at = 0;
    for (; key.length - at > segmentBytes; at += segmentBytes) {
      const tableKey = uint48ToByteString(prefix) + key.slice(at, at + segmentBytes);
      const row = this.#backend.get("prefixes", tableKey);
      prefix = row === undefined ? this.#createPrefix(tableKey) : readPrefixNumber(tableKey, row);
    }
    return longLocation(prefix, key.slice(at));
  }

  #createPrefix(tableKey: ByteString): number {
    this.#lastPrefix++;
    const number = uint48ToByteString(this.#lastPrefix);
    this.#backend.insert("prefixes", tableKey, encodePrefixRow(tableKey, number));
    this.#backend.insert("prefixParents", number, encodePrefixRow(number, tableKey));
    return this.#lastPrefix;
  }

  /** Releases a prefix and its ancestors if no rows use them. Call this after removing rows under the prefix. */
  releaseIfUnused(prefix: number): void {
    let unused = prefix;
    while (unused !== noPrefix && !this.#isUsed(unused)) {
      const number = uint48ToByteString(unused);
      const row = this.#backend.get("prefixParents", number);
      if (row === undefined) return;
      const tableKey = decodePrefixRow("prefixParents", number, row);
      this.#backend.remove("prefixParents", number);
      this.#backend.remove("prefixes", tableKey);
      unused = uint48FromByteString(tableKey, 0);
    }
  }

  #isUsed(prefix: number): boolean {
    const from = uint48ToByteString(prefix);
    const to = uint48ToByteString(prefix + 1);
    const tables = ["longCurrent", "longHistory", "prefixes"] as const;
    return tables.some((table) => this.#backend.first(table, from, to) !== undefined);
  }

  /** Returns the key bytes that a prefix ID stands for. */
  expand(prefix: number): ByteString {
    return expandPrefix(this.#backend, prefix);
  }

  /** Yields the spans that cover [from, to), in key order. An undefined `to` is unbounded. */
  *spans(from: ByteString, to: ByteString | undefined): IterableIterator<KeySpan> {
    if (this.#lastPrefix !== noPrefix) yield* spansUnder(this.#backend, noPrefix, "", from, to);
    else yield shortSpan(clamp(from), to === undefined ? undefined : clamp(to));
  }
}

/** See {@link KeySpace.expand}. */
export function expandPrefix(reader: Pick<TableReader, "get">, prefix: number): ByteString {
  const segments: ByteString[] = [];
  let current = prefix;
  while (current !== noPrefix) {
    const number = uint48ToByteString(current);
    const row = reader.get("prefixParents", number);
    if (row === undefined) throw new CorruptRecordError("prefixParents", number);
    const tableKey = decodePrefixRow("prefixParents", number, row);
    segments.push(tableKey.slice(6));
    current = uint48FromByteString(tableKey, 0);
  }
  return segments.reverse().join("");
}

function shortLocation(key: ByteString): KeyLocation {
  return {
    currentTable: "current",
    currentKey: key,
    historyTable: "history",
    prefix: noPrefix,
    rest: key,
  };
}

function longLocation(prefix: number, rest: ByteString): KeyLocation {
  return {
    currentTable: "longCurrent",
    currentKey: uint48ToByteString(prefix) + rest,
    historyTable: "longHistory",
    prefix,
    rest,
  };
}

// Row format of `prefixes` and `prefixParents`: the mapped value, followed by a CRC-32 of key and value.

function encodePrefixRow(tableKey: ByteString, meaning: ByteString): Uint8Array {
  const row = Buffer.allocUnsafe(meaning.length + 4);
  writeByteString(row, meaning, 0);
  row.writeUInt32BE(crc32OfByteString(meaning, crc32OfByteString(tableKey)), meaning.length);
  return row;
}

/** @throws CorruptRecordError if the row's checksum does not match. */
export function decodePrefixRow(table: TableName, tableKey: ByteString, bytes: Uint8Array): ByteString {
  const row = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const meaning = byteStringFrom(row, 0, Math.max(0, row.length - 4));
  if (row.length < 10 || row.readUInt32BE(meaning.length) !== crc32OfByteString(meaning, crc32OfByteString(tableKey))) {
    throw new CorruptRecordError(table, tableKey);
  }
  return meaning;
}

function readPrefixNumber(tableKey: ByteString, row: Uint8Array): number {
  return uint48FromByteString(decodePrefixRow("prefixes", tableKey, row), 0);
}

/** Shortens a range bound that exceeds the segment size to one that selects the same table keys. */
export function clamp(bound: ByteString): ByteString {
  return bound.length > segmentBytes ? `${bound.slice(0, segmentBytes)}\0` : bound;
}

function shortSpan(from: ByteString, to: ByteString | undefined): KeySpan {
  return {
    currentTable: "current",
    historyTable: "history",
    currentFrom: from,
    currentTo: to,
    historyFrom: escapeKey(from),
    historyTo: to === undefined ? undefined : escapeKey(to),
    historyKeyStart: 0,
    keyOfCurrent: (tableKey) => tableKey,
    keyOfHistory: (tableKey) => unescapeKey(tableKey, 0),
    startingAt: (key) => shortSpan(key, to),
  };
}

function longSpan(prefix: number, base: ByteString, from: ByteString, to: ByteString | undefined): KeySpan {
  const number = uint48ToByteString(prefix);
  const end = uint48ToByteString(prefix + 1);
  return {
    currentTable: "longCurrent",
    historyTable: "longHistory",
    currentFrom: number + from,
    currentTo: to === undefined ? end : number + to,
    historyFrom: number + escapeKey(from),
    historyTo: to === undefined ? end : number + escapeKey(to),
    historyKeyStart: 6,
    keyOfCurrent: (tableKey) => base + tableKey.slice(6),
    keyOfHistory: (tableKey) => base + unescapeKey(tableKey, 6),
    startingAt: (key) => longSpan(prefix, base, key.slice(base.length), to),
  };
}

/** Yields the spans under one prefix. `base` is the expanded prefix; `from` and `to` are relative to it. */
function* spansUnder(
  reader: TableReader,
  prefix: number,
  base: ByteString,
  from: ByteString,
  to: ByteString | undefined,
): IterableIterator<KeySpan> {
  const make = (lower: ByteString, upper: ByteString | undefined): KeySpan =>
    prefix === noPrefix ? shortSpan(lower, upper) : longSpan(prefix, base, lower, upper);
  const number = uint48ToByteString(prefix);
  const end = uint48ToByteString(prefix + 1);
  let lower = clamp(from);
  let seekFrom = number + from.slice(0, segmentBytes);
  // Seek each child prefix separately, because the store may change between two spans.
  for (;;) {
    const continuation = reader.first("prefixes", seekFrom, end);
    if (continuation === undefined) break;
    const segment = continuation.key.slice(6);
    if (to !== undefined && segment >= to) break;
    const afterSegment = `${segment}\0`;
    seekFrom = number + afterSegment;
    if (lower < afterSegment) yield make(lower, to !== undefined && to < afterSegment ? clamp(to) : afterSegment);
    const childFrom = from.startsWith(segment) ? from.slice(segmentBytes) : "";
    const childTo = to?.startsWith(segment) ? to.slice(segmentBytes) : undefined;
    if (childTo !== "") {
      const child = readPrefixNumber(continuation.key, continuation.value);
      yield* spansUnder(reader, child, base + segment, childFrom, childTo);
    }
    if (lower < afterSegment) lower = afterSegment;
  }
  const upper = to === undefined ? undefined : clamp(to);
  if (upper === undefined || lower < upper) yield make(lower, upper);
}
