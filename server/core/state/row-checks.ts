// Verifies a row of any table by its checksum, for rows that the state machine does not decode itself: the neighbors
// of a missing key or of a range, and the rows of a scrub or a snapshot.
import { asBuffer, type ByteString, byteStringFrom, uint48FromByteString } from "../../../lib/bytes/byte-string.ts";
import { crc32OfByteString } from "../../../lib/bytes/crc32.ts";
import type { RowSpan, TableReader } from "../storage/backend.ts";
import { changeHeadBytes, keyLengthAt, valueLengthAt } from "../storage/batch-codec.ts";
import { type TableName, tableNames } from "../storage/tables.ts";
import { checkKeyRow, decodeCheckedRow } from "./checked-row.ts";
import { CorruptRecordError } from "./errors.ts";
import { decodeLeaseRow } from "./lease/lease-store.ts";
import { checkMetaRow } from "./meta.ts";
import { unescapeKey } from "./mvcc/key-escape.ts";
import { decodePrefixRow, expandPrefix } from "./mvcc/key-space.ts";
import { checkVersionRow, locateKeyValue } from "./mvcc/record.ts";

/** The size of a prefix ID, and of a revision in a key. */
const numberBytes = 6;

/** Returns the revision at which the version in a row of `history` or `longHistory` was superseded. */
export const supersededAt = (key: ByteString): number => uint48FromByteString(key, key.length - numberBytes);

/**
 * @param reader Resolves the prefix of a long key.
 * @throws CorruptRecordError
 */
export function checkRow(reader: Pick<TableReader, "get">, table: TableName, key: ByteString, row: RowSpan): void {
  const prefixChecksum = hasPrefixId(table) ? crc32OfByteString(expandPrefix(reader, uint48FromByteString(key, 0))) : 0;
  checkRowAfter(prefixChecksum, table, key, row);
}

const hasPrefixId = (table: TableName): boolean => table === "longCurrent" || table === "longHistory";

const bytesOfRow = ({ bytes, at, length }: RowSpan): Uint8Array => bytes.subarray(at, at + length);

/** @param prefixChecksum The CRC-32 of the bytes that the key's prefix ID stands for. */
function checkRowAfter(prefixChecksum: number, table: TableName, key: ByteString, row: RowSpan): unknown {
  switch (table) {
    case "current":
      return checkVersionRow(key, row, 0);
    case "longCurrent":
      return checkVersionRow(key.slice(numberBytes), row, 0, prefixChecksum);
    case "history":
      return checkVersionRow(unescapeKey(key, 0), row, supersededAt(key));
    case "longHistory":
      return checkVersionRow(unescapeKey(key, numberBytes), row, supersededAt(key), prefixChecksum);
    case "events":
      return locateKeyValue(key, row);
    case "meta":
      return checkMetaRow(key, bytesOfRow(row));
    case "prefixes":
    case "prefixParents":
      return decodePrefixRow(table, key, bytesOfRow(row));
    case "leases":
      return decodeLeaseRow(key, bytesOfRow(row));
    case "leaseKeys":
    case "removedMembers":
    case "alarms":
      return checkKeyRow(table, key, bytesOfRow(row));
    case "members":
    case "authUsers":
    case "authRoles":
      return decodeCheckedRow(table, key, bytesOfRow(row));
  }
}

/** All tables, in the order that {@link DumpCheck} needs: prefixes precede the keys that use them. */
export const verifiableTables: readonly TableName[] = [...new Set<TableName>(["prefixParents", ...tableNames])];

/** Verifies the checksums and the order of the rows in a dump of {@link verifiableTables}. */
export class DumpCheck {
  /** By prefix ID. A prefix has a higher ID than its parent. */
  readonly #prefixChecksums = new Map<number, number>();
  #lastTable: TableName | undefined;
  #lastKey: ByteString = "";

  /** @throws CorruptRecordError */
  add(chunk: Uint8Array): void {
    const row = { bytes: asBuffer(chunk), at: 0, length: 0 };
    for (let at = 0; at < chunk.length; at = row.at + row.length) {
      const table = tableNames[chunk[at] as number] as TableName;
      row.at = at + changeHeadBytes + keyLengthAt(chunk, at);
      row.length = valueLengthAt(chunk, at);
      const key = byteStringFrom(row.bytes, at + changeHeadBytes, row.at);
      if (table === this.#lastTable && key <= this.#lastKey) throw new CorruptRecordError(table, key);
      this.#lastTable = table;
      this.#lastKey = key;
      checkRowAfter(hasPrefixId(table) ? this.#prefixChecksumOf(key) : 0, table, key, row);
      if (table !== "prefixParents") continue;
      const parentAndSegment = decodePrefixRow(table, key, bytesOfRow(row));
      const checksum = crc32OfByteString(parentAndSegment.slice(numberBytes), this.#prefixChecksumOf(parentAndSegment));
      this.#prefixChecksums.set(uint48FromByteString(key, 0), checksum);
    }
  }

  #prefixChecksumOf(key: ByteString): number {
    return this.#prefixChecksums.get(uint48FromByteString(key, 0)) ?? 0;
  }
}
