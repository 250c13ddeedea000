// Requests and response parsers for the load generator. Templates come from the generated code; the per-call hot path
// is hand-written.
import { PutRequest, RangeRequest, WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { WireReader } from "../../../server/lib/wire-reader.ts";
import type { KeyChoice } from "./load-spec.ts";

export const keyPrefix = "bench/key/";
/** The range end of {@link keyPrefix}. */
export const keyPrefixEnd = "bench/key0";
const digitCount = 12;
export const valueBytes = 256;

export const paths = {
  put: "/etcdserverpb.KV/Put",
  range: "/etcdserverpb.KV/Range",
  txn: "/etcdserverpb.KV/Txn",
  leaseGrant: "/etcdserverpb.Lease/LeaseGrant",
  leaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
  watch: "/etcdserverpb.Watch/Watch",
  status: "/etcdserverpb.Maintenance/Status",
} as const;

/** Returns a 22-byte key that ends in twelve digits. */
export const keyText = (number: number): string => keyPrefix + String(number).padStart(digitCount, "0");

export function putMessage(key: string, lease = 0n): Buffer {
  const value = Buffer.alloc(valueBytes, "v");
  return Buffer.from(PutRequest.encode(PutRequest.fromPartial({ key: Buffer.from(key), value, lease })).finish());
}

export function rangeMessage(options: {
  readonly key: string;
  readonly rangeEnd?: string;
  readonly serializable?: boolean;
}): Buffer {
  const { key, rangeEnd = "", serializable = false } = options;
  const request = RangeRequest.fromPartial({ key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd), serializable });
  return Buffer.from(RangeRequest.encode(request).finish());
}

export function watchMessage(key: string, rangeEnd = ""): Buffer {
  const request = WatchRequest.fromPartial({
    requestUnion: { $case: "createRequest", value: { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) } },
  });
  return Buffer.from(WatchRequest.encode(request).finish());
}

/** Returns the offset of the key's digits in a message built with {@link keyText}. */
export function digitsIn(message: Buffer): number {
  const at = message.indexOf(keyPrefix);
  if (at === -1) throw new Error("the message holds no key");
  return at + keyPrefix.length;
}

/** Writes a number below 10^12 as twelve digits. */
export function putDigits(bytes: Buffer, at: number, number: number): void {
  let rest = number;
  for (let i = at + digitCount - 1; i >= at; i--) {
    bytes[i] = 0x30 + (rest % 10);
    rest = Math.floor(rest / 10);
  }
}

/** A pseudo-random permutation of 32-bit integers, so that values are not already sorted. */
export const scrambled = (number: number): number => Math.imul(number, 0x9e37_79b1) >>> 0;

/**
 * Returns a generator of key indexes, which yields undefined when exhausted. Seeded, so that both servers get the same
 * keys.
 */
export function keyChooser(choice: KeyChoice, seed: number): () => number | undefined {
  switch (choice.kind) {
    case "constant":
      return () => 0;
    case "sequential": {
      let next = 0;
      return () => (next < choice.count ? next++ : undefined);
    }
    case "random": {
      // xorshift32; good enough to spread keys, and cheap.
      let state = seed >>> 0 || 1;
      return () => {
        state ^= state << 13;
        state ^= state >>> 17;
        state ^= state << 5;
        return (state >>> 0) % choice.count;
      };
    }
  }
}

/**
 * Encodes a transaction that puts a key if its mod revision equals `modRevision` (0 for an absent key). A template does
 * not work, because the length depends on the revision.
 */
export class CompareAndPut {
  readonly #key: Buffer;
  /** The encoded success branch, which is constant. */
  readonly #success: Buffer;
  readonly #bytes: Buffer;

  constructor(key: string) {
    this.#key = Buffer.from(key);
    const put = putMessage(key);
    const operation = Buffer.concat([Buffer.from([0x12, ...varint(put.length)]), put]);
    this.#success = Buffer.concat([Buffer.from([0x12, ...varint(operation.length)]), operation]);
    this.#bytes = Buffer.alloc(this.#key.length + this.#success.length + 32);
  }

  /** Valid until the next call. */
  message(modRevision: number): Buffer {
    const bytes = this.#bytes;
    const revision = varint(modRevision);
    const compareBytes = 2 + 2 + this.#key.length + 1 + revision.length;
    let at = 0;
    bytes[at++] = 0x0a;
    bytes[at++] = compareBytes;
    // Target MOD. The result EQUAL is the default value and is omitted.
    bytes[at++] = 0x10;
    bytes[at++] = 2;
    bytes[at++] = 0x1a;
    bytes[at++] = this.#key.length;
    at += this.#key.copy(bytes, at);
    bytes[at++] = 0x30;
    for (const byte of revision) bytes[at++] = byte;
    at += this.#success.copy(bytes, at);
    return bytes.subarray(0, at);
  }
}

function varint(value: number): number[] {
  const bytes: number[] = [];
  let rest = value;
  while (rest >= 0x80) {
    bytes.push((rest % 0x80) | 0x80);
    rest = Math.floor(rest / 0x80);
  }
  bytes.push(rest);
  return bytes;
}

/** Revision and success of a TxnResponse. */
export function readTxnResponse(bytes: Buffer, start: number, end: number): { revision: number; succeeded: boolean } {
  const reader = new WireReader(bytes, start, end);
  let revision = 0;
  let succeeded = false;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 10) revision = readHeaderRevision(reader);
    else if (tag === 16) succeeded = reader.readBool();
    else reader.skip(tag);
  }
  return { revision, succeeded };
}

function readHeaderRevision(reader: WireReader): number {
  const headerEnd = reader.readLength() + reader.position;
  let revision = 0;
  while (reader.position < headerEnd) {
    const tag = reader.readTag();
    if (tag === 24) revision = reader.readInt64();
    else reader.skip(tag);
  }
  return revision;
}

/** Parses the TTL of a LeaseKeepAliveResponse; 0 if the lease does not exist. */
export function readKeepAliveTtl(bytes: Buffer, start: number, end: number): number {
  const reader = new WireReader(bytes, start, end);
  let ttl = 0;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 24) ttl = reader.readInt64();
    else reader.skip(tag);
  }
  return ttl;
}

/** A parsed WatchResponse: its created and canceled flags, and the first four bytes of each event's value. */
export interface ParsedWatchResponse {
  isCreated: boolean;
  isCanceled: boolean;
  readonly marks: number[];
}

/** Reads into `answer`, which is emptied first. */
export function readWatchResponse(bytes: Buffer, start: number, end: number, answer: ParsedWatchResponse): void {
  answer.isCreated = false;
  answer.isCanceled = false;
  answer.marks.length = 0;
  const reader = new WireReader(bytes, start, end);
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 24) answer.isCreated = reader.readBool();
    else if (tag === 32) answer.isCanceled = reader.readBool();
    else if (tag === 90) answer.marks.push(readEventMark(reader));
    else reader.skip(tag);
  }
}

/** Event: kv = 2. */
function readEventMark(reader: WireReader): number {
  const end = reader.readLength() + reader.position;
  let mark = -1;
  while (reader.position < end) {
    const tag = reader.readTag();
    if (tag === 18) mark = readValueMark(reader);
    else reader.skip(tag);
  }
  return mark;
}

/** KeyValue: value = 5. */
function readValueMark(reader: WireReader): number {
  const end = reader.readLength() + reader.position;
  let mark = -1;
  while (reader.position < end) {
    const tag = reader.readTag();
    if (tag !== 42) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    if (length >= 4) mark = reader.bytes.readUInt32BE(reader.position);
    reader.position += length;
  }
  return mark;
}
