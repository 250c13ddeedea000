// Assembles DNS responses. dns-packet encodes the record data; this file adds name compression, which fits twice as
// many records, and truncation at the client's size limit.
import { type Answer, encode } from "dns-packet";
import type { Authority, DnsRecord, RecordType } from "./records.ts";

export const responseCodes = { ok: 0, malformed: 1, failed: 2, unknownName: 3, unsupported: 4, refused: 5 } as const;

/** BADVERS (RFC 6891). The upper bits of this extended RCODE are stored in the OPT record. */
const badVersion = 16;

const flag = {
  response: 0x8000,
  authoritative: 0x0400,
  truncated: 0x0200,
  wanted: 0x0100,
  available: 0x0080,
  unchecked: 0x0010,
} as const;
const headerBytes = 12;
const optBytes = 11;
const pointer = 0xc000;
/** A compression pointer has a 14-bit offset. */
const maxPointer = 0x3fff;
/** Size of the TYPE, CLASS, TTL and RDLENGTH fields of a record. */
const fixedBytes = 10;
/** Offset of the domain name within the RDATA, by record type. */
const bytesBeforeName: { readonly [Type in RecordType]?: number } = { SRV: 6, MX: 2 };

/** The parts of a query that determine the form of its response. */
export interface Query {
  readonly bytes: Buffer;
  /** Offset of the end of the question section. */
  readonly questionEnd: number;
  /** Maximum response size that the client accepts. */
  readonly maxBytes: number;
  /** The server's limit, which the response advertises in its OPT record. */
  readonly maxUdpPayloadBytes: number;
  /** Whether the client accepts more than the server's limit. */
  readonly isLimitedByServer: boolean;
  /** Whether the query uses EDNS, in which case the response needs an OPT record. */
  readonly hasExtensions: boolean;
  readonly isVersionKnown: boolean;
  /** The DO bit, which a response repeats even without signatures (RFC 3225). */
  readonly isDnssecOk: boolean;
}

export interface PacketParts {
  readonly code: number;
  readonly records: readonly DnsRecord[];
  readonly authority?: Authority | undefined;
  readonly isAuthoritative: boolean;
  /** Whether recursion is available (the RA flag). */
  readonly isRecursive: boolean;
  /** Sets the TC flag even if all `records` fit. */
  readonly isTruncated?: boolean;
}

/** Encodes a record without its owner name. */
function bodyOf({ type, ttlSeconds, data }: DnsRecord): Buffer {
  const answer = { name: ".", type, ttl: ttlSeconds, data } as Answer;
  return encode({ type: "response", answers: [answer] }).subarray(headerBytes + 1);
}

const bodies = new WeakMap<DnsRecord, Buffer>();

function cachedBodyOf(record: DnsRecord): Buffer {
  return bodies.getOrInsertComputed(record, () => bodyOf(record));
}

/** Returns the encoded size of the records, excluding their owner names. */
export const bytesOf = (records: readonly DnsRecord[]): number =>
  records.reduce((sum, record) => sum + cachedBodyOf(record).length, 0);

export const isTruncated = (packet: Buffer): boolean => (packet.readUInt16BE(2) & flag.truncated) !== 0;

export function clearAuthoritative(packet: Buffer): void {
  packet.writeUInt16BE(packet.readUInt16BE(2) & ~flag.authoritative, 2);
}

/**
 * Encodes the response to `query`, with the records rotated so that they start at index `first`. SRV records that do
 * not all fit are not rotated: HAProxy never retries over TCP, and would add and remove servers with every response.
 */
export function writePacket(query: Query, parts: PacketParts, first = 0): Buffer {
  const { bytes, questionEnd, hasExtensions } = query;
  const code = query.isVersionKnown ? parts.code : badVersion;
  const capacity = query.maxBytes - (hasExtensions ? optBytes : 0);
  const writer = new Writer(bytes.subarray(0, questionEnd), capacity);
  const { records } = parts;
  const targets: { readonly at: number; readonly addresses: readonly string[]; readonly ttlSeconds: number }[] = [];
  let answers = 0;
  const chained = { count: 0, isTruncated: false };
  for (; answers < records.length; answers++) {
    const record = records[(first + answers) % records.length]!;
    const at = writer.position;
    if (!writer.add(headerBytes, cachedBodyOf(record))) break;
    const { type, addresses, ttlSeconds, targetRecords = [] } = record;
    for (const target of targetRecords) {
      if (writer.add(at + 2 + fixedBytes, cachedBodyOf(target))) chained.count += 1;
      else chained.isTruncated = true;
    }
    if (addresses === undefined) continue;
    targets.push({ at: at + 2 + fixedBytes + (bytesBeforeName[type] ?? 0), addresses, ttlSeconds });
  }
  let authorities = 0;
  if (parts.authority !== undefined && records.length === 0) {
    const { labels, soa } = parts.authority;
    authorities = writer.add(suffixAt(bytes, questionEnd, labels.length), cachedBodyOf(soa)) ? 1 : 0;
  }
  // Additional records are optional, so omitting them does not set the TC flag.
  let additionals = 0;
  let isComplete = answers === records.length;
  for (const { at, addresses, ttlSeconds } of targets) {
    if (at > maxPointer) break;
    for (const address of addresses) {
      const type = address.includes(":") ? "AAAA" : "A";
      if (writer.add(at, bodyOf({ type, ttlSeconds, data: address }))) additionals += 1;
      else isComplete = false;
    }
  }
  if (!isComplete && first !== 0 && records[0]?.type === "SRV") return writePacket(query, parts);
  if (hasExtensions) {
    writer.addExtensions(code >> 4, query);
    additionals += 1;
  }
  const requestFlags = bytes.readUInt16BE(2);
  writer.setHeader(
    flag.response |
      // Echo the opcode, the RD flag and the CD flag (RFC 4035, 3.1.6).
      (requestFlags & (0x7800 | flag.wanted | flag.unchecked)) |
      (parts.isAuthoritative ? flag.authoritative : 0) |
      (answers < records.length || chained.isTruncated || parts.isTruncated ? flag.truncated : 0) |
      (parts.isRecursive ? flag.available : 0) |
      (code & 0x0f),
    [questionEnd > headerBytes ? 1 : 0, answers + chained.count, authorities, additionals],
  );
  return writer.packet;
}

/**
 * Returns the offset of the last `count` labels of the question's name, or of the whole name if it has fewer labels.
 */
function suffixAt(bytes: Buffer, questionEnd: number, count: number): number {
  const starts: number[] = [];
  let at = headerBytes;
  while (at < questionEnd && bytes[at] !== 0) {
    starts.push(at);
    at += bytes[at]! + 1;
  }
  return starts[starts.length - count] ?? headerBytes;
}

class Writer {
  #buffer: Buffer;
  readonly #capacity: number;
  position: number;

  constructor(start: Buffer, capacity: number) {
    this.#capacity = capacity;
    this.#buffer = Buffer.allocUnsafe(Math.min(capacity, 4_096) + start.length + optBytes);
    start.copy(this.#buffer);
    this.position = start.length;
  }

  get packet(): Buffer {
    return this.#buffer.subarray(0, this.position);
  }

  /** Appends a record whose owner name is a pointer to `nameAt`. Returns false if it does not fit. */
  add(nameAt: number, body: Buffer): boolean {
    const end = this.position + 2 + body.length;
    if (end > this.#capacity) return false;
    this.#grow(end);
    this.#buffer.writeUInt16BE(pointer | nameAt, this.position);
    body.copy(this.#buffer, this.position + 2);
    this.position = end;
    return true;
  }

  addExtensions(upperCode: number, { maxUdpPayloadBytes, isDnssecOk }: Query): void {
    this.#grow(this.position + optBytes);
    this.#buffer.fill(0, this.position, this.position + optBytes);
    this.#buffer.writeUInt16BE(41, this.position + 1);
    this.#buffer.writeUInt16BE(maxUdpPayloadBytes, this.position + 3);
    this.#buffer.writeUInt8(upperCode, this.position + 5);
    this.#buffer.writeUInt8(isDnssecOk ? 0x80 : 0, this.position + 7);
    this.position += optBytes;
  }

  setHeader(flags: number, counts: readonly number[]): void {
    this.#buffer.writeUInt16BE(flags, 2);
    for (const [index, count] of counts.entries()) this.#buffer.writeUInt16BE(count, 4 + 2 * index);
  }

  #grow(bytes: number): void {
    if (bytes + optBytes <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafe(2 * bytes + optBytes);
    this.#buffer.copy(larger, 0, 0, this.position);
    this.#buffer = larger;
  }
}
