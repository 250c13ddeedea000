// Converts the store's rows to the buckets of an etcd snapshot.
//
//     events                -> key       a put's KeyValue unchanged; for a delete, only the key
//     leases                -> lease
//     authUsers, authRoles  -> the buckets of the same names, unchanged
//     meta                  -> meta      consistent index, term and compact revision
//                           -> auth      whether auth is enabled, and the auth revision
//     meta, members         -> quorate   the lineage ID, the peer URLs, the feature version and the encrypted CAs (snapshot-origin.ts)
//     meta, leases          -> quorate*  cluster settings, quotas and the owners of leases (snapshot-extensions.ts)
//
// etcd's membership buckets stay empty, because a restore creates a new cluster. Version fields are omitted too, so that etcd 3.5 and
// all later versions accept the file.

import { type ByteString, byteStringFrom } from "../../lib/bytes/byte-string.ts";
import { readUint32, readUint48 } from "../../lib/bytes/wire-get.ts";
import { decodeCheckedRow } from "../core/state/checked-row.ts";
import { lineageOf } from "../core/state/cluster/lineage.ts";
import { decodeMember } from "../core/state/cluster/member-codec.ts";
import { decodeSettingRow, isSettingRow, readSetting, recoverySetting } from "../core/state/cluster/settings-table.ts";
import { decodeLeaseRow } from "../core/state/lease/lease-store.ts";
import {
  type MetaReader,
  readAuthPosition,
  readFeatureVersion,
  readHistoryId,
  readPosition,
} from "../core/state/meta.ts";
import { checkKeyAndEventRow, eventCrcBytes, eventHeaderBytes, isPutEventRow } from "../core/state/mvcc/record.ts";
import { initialRevision } from "../core/state/mvcc/revision.ts";
import { revisionLogPrefix } from "../core/state/mvcc/revision-log.ts";
import { decodeQuotaRow, isQuotaRow } from "../core/state/quota/quota-table.ts";
import { changeHeadBytes, keyLengthAt, valueLengthAt } from "../core/storage/batch-codec.ts";
import { type TableName, tableNames } from "../core/storage/tables.ts";
import type { BucketsWriter, BucketWriter } from "./bbolt/file-writer.ts";
import {
  bucketNames,
  compactionRows,
  encodeChangeKey,
  encodeLease,
  encodeNumber,
  keyOnly,
  putChangeKey,
  putKeyBytes,
} from "./bbolt/rows.ts";
import { ExtensionsWriter } from "./snapshot-extensions.ts";
import type { SnapshotOrigin } from "./snapshot-origin.ts";

/** The tables that a dump must include to be exported. */
export const exportedTables = [
  "meta",
  "events",
  "leases",
  "authUsers",
  "authRoles",
  "members",
] as const satisfies readonly TableName[];

type SmallTable = Exclude<(typeof exportedTables)[number], "events">;

const eventsTable = tableNames.indexOf("events");

export class SnapshotExporter {
  readonly #file: BucketsWriter;
  readonly #verifiesValues: boolean;
  readonly #events: BucketWriter;
  readonly #extensions: ExtensionsWriter | undefined;
  readonly #changeKey = Buffer.alloc(putKeyBytes);
  /** The rows of the `meta` table, kept until `finish`. */
  readonly #meta = new Map<ByteString, Uint8Array>();
  readonly #metaReader = { get: (_table: "meta", key: ByteString) => this.#meta.get(key) } as MetaReader;
  readonly #peerUrls: string[] = [];
  #lastEventRevision = initialRevision;

  readonly #converters: { readonly [T in SmallTable]: (key: Buffer, value: Buffer) => void } = {
    meta: (key, value) => {
      const name = byteStringFrom(key);
      // The revision log is large, and etcd's format has no place for it.
      if (!name.startsWith(revisionLogPrefix)) this.#meta.set(name, Buffer.from(value));
      if (isSettingRow(name)) this.#extensions?.addSetting(...decodeSettingRow(name, value));
      if (isQuotaRow(name)) this.#extensions?.addQuota(decodeQuotaRow(name, value));
    },
    leases: (key, value) => {
      const { id, ttlSeconds, remainingTtlSeconds, owner } = decodeLeaseRow(byteStringFrom(key), value);
      const hasFullTtl = remainingTtlSeconds === ttlSeconds;
      const row = encodeLease({ id, ttlSeconds, remainingTtlSeconds: hasFullTtl ? 0 : remainingTtlSeconds });
      this.#file.bucket("lease").add(row.key, row.value);
      if (owner !== undefined) this.#extensions?.addLeaseOwner(row.key, owner);
    },
    authUsers: (key, value) => this.#addAuthRow("authUsers", key, value),
    authRoles: (key, value) => this.#addAuthRow("authRoles", key, value),
    members: (key, value) => {
      this.#peerUrls.push(...decodeMember(decodeCheckedRow("members", byteStringFrom(key), value)).peerUrls);
    },
  };

  /**
   * @param file Receives the converted rows.
   * @param options.verifiesValues May be false if only the size of the output is used.
   * @param options.hasExtensions False to write only the store's rows in etcd's buckets, which are all that its hash covers.
   */
  constructor(file: BucketsWriter, { verifiesValues = true, hasExtensions = true } = {}) {
    this.#extensions = hasExtensions ? new ExtensionsWriter(file) : undefined;
    this.#verifiesValues = verifiesValues;
    this.#file = file;
    this.#events = file.bucket("key");
  }

  /**
   * Converts the next chunk of a dump.
   * @throws CorruptRecordError
   */
  add(chunk: Buffer): void {
    for (let at = 0, end = 0; at < chunk.length; at = end) {
      const keyAt = at + changeHeadBytes;
      const valueAt = keyAt + keyLengthAt(chunk, at);
      end = valueAt + valueLengthAt(chunk, at);
      const table = chunk[at] as number;
      if (table === eventsTable) this.#addEvent(chunk, keyAt, valueAt, end);
      else
        this.#converters[tableNames[table] as SmallTable](chunk.subarray(keyAt, valueAt), chunk.subarray(valueAt, end));
    }
  }

  /** Takes the row as offsets, because nearly all rows are events and views of them are slow to create. */
  #addEvent(chunk: Buffer, keyAt: number, rowAt: number, end: number): void {
    const isPut = isPutEventRow({ bytes: chunk, at: rowAt, length: end - rowAt });
    if (this.#verifiesValues || !isPut) checkKeyAndEventRow(chunk, keyAt, rowAt, end);
    const main = readUint48(chunk, keyAt);
    const sub = readUint32(chunk, keyAt + 6);
    this.#lastEventRevision = main;
    const keyValueAt = rowAt + eventHeaderBytes;
    if (isPut) this.#events.add(putChangeKey(this.#changeKey, main, sub), chunk, keyValueAt, end - eventCrcBytes);
    else this.#events.add(encodeChangeKey({ main, sub, isDelete: true }), keyOnly(chunk.subarray(keyValueAt, end)));
  }

  #addAuthRow(table: "authUsers" | "authRoles", key: Buffer, value: Buffer): void {
    this.#file.bucket(table).add(key, decodeCheckedRow(table, byteStringFrom(key), value));
  }

  /** Available after the last chunk. It is not written by {@link finish}, because it is no part of etcd's hash. */
  get origin(): SnapshotOrigin {
    const sealedCas = readSetting(this.#metaReader, recoverySetting);
    return {
      lineageId: lineageOf(readHistoryId(this.#metaReader)),
      peerUrls: this.#peerUrls,
      featureVersion: readFeatureVersion(this.#metaReader),
      ...(sealedCas && { sealedCas }),
    };
  }

  /** Writes the `meta` and `auth` buckets. Call this after the last chunk. */
  finish(): void {
    // etcd's own snapshots contain every bucket, even empty ones.
    for (const name of bucketNames) this.#file.bucket(name);
    const meta = this.#metaReader;
    const { appliedIndex, appliedTerm, mvcc } = readPosition(meta);
    const { currentRevision, compactRevision, sweptRevision } = mvcc;
    // etcdutl takes the revision from the last event, and a bump has none. A tombstone without a key stands in for it. It is
    // at the compact revision, so it is in no read, key count or HashKV.
    if (this.#extensions !== undefined && currentRevision > this.#lastEventRevision)
      this.#events.add(encodeChangeKey({ main: currentRevision, sub: 0, isDelete: true }), Buffer.alloc(0));
    const rows: [name: string, value: Buffer][] = [
      ["consistent_index", encodeNumber(appliedIndex)],
      // If physical compaction is unfinished, the member that restores the file resumes it.
      ...(compactRevision > 0 ? compactionRows(compactRevision, sweptRevision >= compactRevision) : []),
      ["term", encodeNumber(appliedTerm)],
    ];
    for (const [name, value] of rows) this.#file.bucket("meta").add(Buffer.from(name), value);
    const auth = readAuthPosition(meta);
    this.#file.bucket("auth").add(Buffer.from("authEnabled"), Buffer.from([auth.isEnabled ? 1 : 0]));
    this.#file.bucket("auth").add(Buffer.from("authRevision"), encodeNumber(auth.revision));
  }
}
