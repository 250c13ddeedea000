// Rows whose information is entirely in the key. The value is a CRC-32 of the key, which detects bit flips in it.
import type { ByteString } from "../lib/byte-string.ts";
import { crc32OfByteString } from "../lib/crc32.ts";
import type { TableName } from "../storage/tables.ts";
import { CorruptRecordError } from "./errors.ts";

export function encodeKeyRow(key: ByteString): Uint8Array {
  const row = Buffer.allocUnsafe(4);
  row.writeUInt32BE(crc32OfByteString(key));
  return row;
}

/** @throws CorruptRecordError if the checksum does not match `key`. */
export function checkKeyRow(table: TableName, key: ByteString, bytes: Uint8Array): void {
  const row = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (row.length !== 4 || row.readUInt32BE() !== crc32OfByteString(key)) throw new CorruptRecordError(table, key);
}
