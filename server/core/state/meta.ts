// Rows of the `meta` table: applied position, Raft configuration, history ID, auth state and versions. They are flushed
// atomically with the data they describe. An applied index ahead of the data would make one member skip commands after
// a restart. The position row, with sizes in bytes:
//
//     applied index 6, applied term 6, current revision 6, compact revision + 1 6, swept revision 6, swept sub 4, crc 4
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { crc32 } from "../../../lib/bytes/crc32.ts";
import type { Backend, TableReader } from "../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "./checked-row.ts";
import { CorruptRecordError } from "./errors.ts";
import { initialFeatureVersion } from "./feature-version.ts";
import { initialMvccPosition, type MvccPosition } from "./mvcc/position.ts";

export interface AppliedPosition {
  /** Index of the last applied log entry, or 0. */
  readonly appliedIndex: number;
  /** Term of the last applied log entry. */
  readonly appliedTerm: number;
  readonly mvcc: MvccPosition;
}

const positionKey = "position";
const rowBytes = 38;
const crcAt = 34;

export type MetaReader = Pick<TableReader, "get">;

export function readPosition(backend: MetaReader): AppliedPosition {
  const bytes = backend.get("meta", positionKey);
  if (bytes === undefined) return { appliedIndex: 0, appliedTerm: 0, mvcc: initialMvccPosition };
  const row = Buffer.from(bytes);
  if (row.length !== rowBytes || row.readUInt32BE(crcAt) !== crc32(row, 0, crcAt)) {
    throw new CorruptRecordError("meta", positionKey);
  }
  return {
    appliedIndex: row.readUIntBE(0, 6),
    appliedTerm: row.readUIntBE(6, 6),
    mvcc: {
      currentRevision: row.readUIntBE(12, 6),
      compactRevision: row.readUIntBE(18, 6) - 1,
      sweptRevision: row.readUIntBE(24, 6),
      sweptSub: row.readUInt32BE(30),
    },
  };
}

export function writePosition(backend: Backend, position: AppliedPosition): void {
  const row = Buffer.allocUnsafe(rowBytes);
  row.writeUIntBE(position.appliedIndex, 0, 6);
  row.writeUIntBE(position.appliedTerm, 6, 6);
  row.writeUIntBE(position.mvcc.currentRevision, 12, 6);
  row.writeUIntBE(position.mvcc.compactRevision + 1, 18, 6);
  row.writeUIntBE(position.mvcc.sweptRevision, 24, 6);
  row.writeUInt32BE(position.mvcc.sweptSub, 30);
  row.writeUInt32BE(crc32(row, 0, crcAt), crcAt);
  backend.set("meta", positionKey, row);
}

const configurationKey = "configuration";

/** Returns the encoded Raft configuration, which is opaque to this module. */
export function readConfiguration(backend: MetaReader): Uint8Array | undefined {
  const bytes = backend.get("meta", configurationKey);
  if (bytes === undefined) return undefined;
  const row = Buffer.from(bytes);
  if (row.length < 4 || row.readUInt32BE(0) !== crc32(row, 4)) throw new CorruptRecordError("meta", configurationKey);
  return row.subarray(4);
}

export function writeConfiguration(backend: Backend, configuration: Uint8Array): void {
  const row = Buffer.allocUnsafe(4 + configuration.length);
  row.set(configuration, 4);
  row.writeUInt32BE(crc32(row, 4), 0);
  backend.set("meta", configurationKey, row);
}

const historyKey = "history";

/** Returns the history ID, a random value that identifies the cluster's lineage, or 0n if it is not set yet. */
export function readHistoryId(backend: MetaReader): bigint {
  const bytes = backend.get("meta", historyKey);
  if (bytes === undefined) return 0n;
  const row = Buffer.from(bytes);
  if (row.length !== 12 || row.readUInt32BE(8) !== crc32(row, 0, 8)) throw new CorruptRecordError("meta", historyKey);
  return row.readBigUInt64BE();
}

export function writeHistoryId(backend: Backend, historyId: bigint): void {
  const row = Buffer.allocUnsafe(12);
  row.writeBigUInt64BE(historyId);
  row.writeUInt32BE(crc32(row, 0, 8), 8);
  backend.set("meta", historyKey, row);
}

export interface AuthPosition {
  readonly isEnabled: boolean;
  /** The auth revision. Starts at 1 and is incremented by every change to users, roles or permissions. */
  readonly revision: number;
}

export const initialAuthPosition: AuthPosition = { isEnabled: false, revision: 1 };

const authKey = "auth";

/** Returns whether auth is enabled, and the auth revision. */
export function readAuthPosition(backend: MetaReader): AuthPosition {
  const bytes = backend.get("meta", authKey);
  if (bytes === undefined) return initialAuthPosition;
  const row = Buffer.from(bytes);
  if (row.length !== 11 || row.readUInt32BE(7) !== crc32(row, 0, 7)) throw new CorruptRecordError("meta", authKey);
  return { isEnabled: row[0] === 1, revision: row.readUIntBE(1, 6) };
}

export function writeAuthPosition(backend: Backend, { isEnabled, revision }: AuthPosition): void {
  const row = Buffer.allocUnsafe(11);
  row[0] = isEnabled ? 1 : 0;
  row.writeUIntBE(revision, 1, 6);
  row.writeUInt32BE(crc32(row, 0, 7), 7);
  backend.set("meta", authKey, row);
}

const downgradeKey = "downgrade";

/** Returns the downgrade target version, or an empty string if no downgrade is in progress. */
export function readDowngradeTarget(backend: Backend): string {
  const bytes = backend.get("meta", downgradeKey);
  return bytes === undefined ? "" : String(decodeCheckedRow("meta", downgradeKey, bytes));
}

export function writeDowngradeTarget(backend: Backend, target: string): void {
  backend.set("meta", downgradeKey, encodeCheckedRow(downgradeKey, Buffer.from(target)));
}

const featureVersionKey = "featureVersion";

/** The cluster feature version. A state at the initial version has no row. */
export function readFeatureVersion(backend: MetaReader): number {
  const bytes = backend.get("meta", featureVersionKey);
  return bytes === undefined
    ? initialFeatureVersion
    : Number(String(decodeCheckedRow("meta", featureVersionKey, bytes)));
}

export function writeFeatureVersion(backend: Backend, version: number): void {
  backend.set("meta", featureVersionKey, encodeCheckedRow(featureVersionKey, Buffer.from(String(version))));
}

/** The checksums of these rows do not cover their keys. With a corrupt key, they fail the check of the other rows. */
const readers = new Map<ByteString, (reader: MetaReader) => unknown>([
  [positionKey, readPosition],
  [configurationKey, readConfiguration],
  [historyKey, readHistoryId],
  [authKey, readAuthPosition],
]);

/** Verifies any row of the table. @throws CorruptRecordError */
export function checkMetaRow(key: ByteString, value: Uint8Array): void {
  const read = readers.get(key);
  if (read === undefined) decodeCheckedRow("meta", key, value);
  else read({ get: () => value });
}
