// The format of a block of the revision log: the records of consecutive revisions, about five bytes each.
//
//     block  := first revision, record*
//     record := time, cause 1, user, host, port 2
//     user, host := index                       if the block already contains the string
//                 | next unused index, length, bytes
//
// The numbers are sizes in bytes, and all other fields are varints. `time` is the difference to the previous record, or
// Unix milliseconds in the first. Port 0 means that the address has none. This is an on-disk format.
import { type ByteString, byteStringFrom, writeByteString } from "../../../../lib/bytes/byte-string.ts";
import { maxVarintBytes, putVarint } from "../../../../lib/bytes/wire-put.ts";
import { WireReader } from "../../../../lib/bytes/wire-reader.ts";

/** The index of a cause is stored, so only append to this list. */
const causes = ["request", "lease-expired", "lease-revoked"] as const;
export type RevisionCause = (typeof causes)[number];

export interface RevisionMetadata {
  /** Unix time in milliseconds. */
  readonly timeMs: number;
  /** Empty if auth was disabled, or if the server wrote the revision itself. */
  readonly user: ByteString;
  /** The client's `host:port`. Empty if the server wrote the revision itself. */
  readonly address: string;
  readonly cause: RevisionCause;
}

export interface RevisionBlock {
  readonly firstRevision: number;
  readonly records: readonly RevisionMetadata[];
}

/** A block of this size is full. With its last record it usually still fits in one 4 KiB page. */
const fullBytes = 3960;
const maxFixedRecordBytes = 5 * maxVarintBytes + 3;

/** Unlike `splitHostPort`, this loses nothing: an address without a valid port is returned whole, with port 0. */
function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const [, host = address, port = "0"] = /^(.*):([1-9]\d{0,4})$/.exec(address) ?? [];
  return Number(port) <= 0xffff ? { host, port: Number(port) } : { host: address, port: 0 };
}

export class RevisionBlockWriter {
  readonly firstRevision: number;
  #nextRevision: number;
  #bytes = Buffer.allocUnsafe(4096);
  #length: number;
  #timeMs = 0;
  readonly #strings = new Map<ByteString, number>();
  /** Consecutive revisions often come from one connection. */
  #lastAddress = "";
  #lastAddressParts = splitAddress("");

  constructor(firstRevision: number) {
    this.firstRevision = firstRevision;
    this.#nextRevision = firstRevision;
    this.#length = putVarint(this.#bytes, 0, firstRevision);
  }

  /** The revision that the next record belongs to. */
  get nextRevision(): number {
    return this.#nextRevision;
  }

  get isFull(): boolean {
    return this.#length >= fullBytes;
  }

  /** A view of the encoded block. */
  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Appends a record. `timeMs` must be an integer that is not less than in the previous record. */
  add(timeMs: number, cause: RevisionCause, user: ByteString, address: string): void {
    const maxLength = this.#length + maxFixedRecordBytes + user.length + address.length;
    if (maxLength > this.#bytes.length) this.#bytes = Buffer.concat([this.bytes], maxLength);
    this.#putVarint(timeMs - this.#timeMs);
    this.#timeMs = timeMs;
    this.#bytes[this.#length++] = causes.indexOf(cause);
    this.#putString(user);
    if (address !== this.#lastAddress) this.#lastAddressParts = splitAddress(address);
    this.#lastAddress = address;
    const { host, port } = this.#lastAddressParts;
    this.#putString(host);
    this.#bytes[this.#length++] = port >>> 8;
    this.#bytes[this.#length++] = port;
    this.#nextRevision++;
  }

  #putVarint(value: number): void {
    this.#length = putVarint(this.#bytes, this.#length, value);
  }

  #putString(text: ByteString): void {
    const index = this.#strings.get(text) ?? this.#strings.size;
    this.#putVarint(index);
    if (index === this.#strings.size) {
      this.#strings.set(text, index);
      this.#putVarint(text.length);
      this.#length = writeByteString(this.#bytes, text, this.#length);
    }
  }
}

/** Decodes a block whose checksum has been verified. */
export function decodeRevisionBlock(bytes: Uint8Array): RevisionBlock {
  const reader = new WireReader(bytes);
  const strings: ByteString[] = [];
  const readString = (): ByteString => (strings[reader.readUint32()] ??= byteStringFrom(reader.readBytes()));
  const firstRevision = reader.readInt64();
  const records: RevisionMetadata[] = [];
  let timeMs = 0;
  while (reader.hasMore) {
    timeMs += reader.readInt64();
    const cause = causes[reader.readUint32()] as RevisionCause;
    const user = readString();
    const host = readString();
    const port = reader.bytes.readUInt16BE(reader.position);
    reader.position += 2;
    records.push({ timeMs, user, address: port === 0 ? host : `${host}:${port}`, cause });
  }
  return { firstRevision, records };
}
