// Rows that consist of a CRC-32 followed by a message. The checksum covers key and message and is verified on read.
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { crc32, crc32OfByteString } from "../../../lib/bytes/crc32.ts";
import type { TableName } from "../storage/tables.ts";
import { CorruptRecordError } from "./errors.ts";

const crcBytes = 4;

export function encodeCheckedRow(key: ByteString, message: Uint8Array): Uint8Array {
  const row = Buffer.allocUnsafe(crcBytes + message.length);
  row.writeUInt32BE(crc32(message, 0, message.length, crc32OfByteString(key)), 0);
  row.set(message, crcBytes);
  return row;
}

/**
 * Verifies a row and returns a view of its message.
 * @throws CorruptRecordError if the checksum does not match.
 */
export function decodeCheckedRow(table: TableName, key: ByteString, value: Uint8Array): Uint8Array {
  const row = Buffer.from(value.buffer, value.byteOffset, value.length);
  const message = row.subarray(crcBytes);
  if (row.length < crcBytes || row.readUInt32BE(0) !== crc32(message, 0, message.length, crc32OfByteString(key))) {
    throw new CorruptRecordError(table, key);
  }
  return message;
}

/** Rows whose information is entirely in the key. The value is a CRC-32 of the key, which detects bit flips in it. */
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
