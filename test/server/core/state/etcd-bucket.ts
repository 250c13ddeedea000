// A reference model of etcd's `key` bucket, with compaction and HashKV. It shares only types with the server.
import { KeyValue } from "../../../../proto/gen/mvccpb/kv.ts";
import type { NaiveEvent } from "./naive-store.ts";

interface BucketRow {
  readonly main: number;
  readonly sub: number;
  readonly event: NaiveEvent;
}

export interface BucketHash {
  readonly hash: number;
  readonly revision: number;
  readonly compactRevision: number;
}

/** The CRC-32C lookup table, computed bit by bit. */
const ofByte = Array.from({ length: 256 }, (_, byte) => {
  let c = byte;
  for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ 0x82f63b78 : c >>> 1;
  return c;
});

export function plainCrc32c(...parts: readonly Uint8Array[]): number {
  let c = -1;
  for (const part of parts) for (const byte of part) c = (ofByte[(c ^ byte) & 0xff] as number) ^ (c >>> 8);
  return ~c >>> 0;
}

export class EtcdBucket {
  #rows: BucketRow[] = [];
  #compactRevision = -1;
  readonly compactions: BucketHash[] = [];

  /** Adds new events, which must form complete revisions. */
  add(events: readonly NaiveEvent[]): void {
    for (const event of events) {
      const last = this.#rows.at(-1);
      const sub = last?.main === event.revision ? last.sub + 1 : 0;
      this.#rows.push({ main: event.revision, sub, event });
    }
  }

  compact(revision: number): void {
    const kept = this.#newest(revision, (row) => row.event.version !== undefined || row.main === revision);
    this.compactions.push({
      hash: this.#hash(revision, this.#compactRevision, kept),
      revision,
      compactRevision: this.#compactRevision,
    });
    this.#rows = this.#rows.filter((row) => row.main > revision || kept.has(row));
    this.#compactRevision = revision;
  }

  hash(revision: number): BucketHash {
    const kept = this.#newest(revision, (row) => row.event.version !== undefined);
    return {
      hash: this.#hash(revision, this.#compactRevision, kept),
      revision,
      compactRevision: this.#compactRevision,
    };
  }

  /** Returns the latest row of each key up to `revision`, filtered by `isWanted`. */
  #newest(revision: number, isWanted: (row: BucketRow) => boolean): ReadonlySet<BucketRow> {
    const byKey = new Map<string, BucketRow>();
    for (const row of this.#rows) if (row.main <= revision) byKey.set(row.event.key, row);
    return new Set([...byKey.values()].filter(isWanted));
  }

  #hash(revision: number, compactRevision: number, kept: ReadonlySet<BucketRow>): number {
    const parts: Uint8Array[] = [Buffer.from("key")];
    for (const row of this.#rows) {
      if (row.main > revision) continue;
      if (row.main <= compactRevision && kept.size > 0 && !kept.has(row)) continue;
      const isDelete = row.event.version === undefined;
      if (row.main === compactRevision && isDelete) continue;
      parts.push(rowKeyOf(row), rowValueOf(row.event));
    }
    return plainCrc32c(...parts);
  }
}

function rowKeyOf({ main, sub, event }: BucketRow): Uint8Array {
  const key = Buffer.alloc(event.version === undefined ? 18 : 17);
  key.writeBigUInt64BE(BigInt(main));
  key.write("_", 8);
  key.writeBigUInt64BE(BigInt(sub), 9);
  if (event.version === undefined) key.write("t", 17);
  return key;
}

function rowValueOf({ key, version }: NaiveEvent): Uint8Array {
  const keyBytes = Buffer.from(key, "latin1");
  if (version === undefined) return KeyValue.encode(KeyValue.fromPartial({ key: keyBytes })).finish();
  return KeyValue.encode(
    KeyValue.fromPartial({
      key: keyBytes,
      createRevision: BigInt(version.createRevision),
      modRevision: BigInt(version.modRevision),
      version: BigInt(version.version),
      value: Buffer.from(version.value, "latin1"),
      lease: version.lease,
    }),
  ).finish();
}
