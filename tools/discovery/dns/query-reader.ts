// Parses untrusted DNS packets. The header is validated before the packet reaches the library.
import { decode } from "dns-packet";
import type { Query } from "./packet-writer.ts";
import type { Question } from "./records.ts";

const headerBytes = 12;
/** The UDP size limit without EDNS (RFC 1035). */
const maxPlainBytes = 512;
const maxNameBytes = 255;
export const maxTcpBytes = 65_535;

export type ReadQuery =
  /** Send no response: the packet is itself a response, or is shorter than a header. */
  | { readonly kind: "ignored" }
  | { readonly kind: "malformed" | "unsupported" | "refused"; readonly query: Query }
  | { readonly kind: "question"; readonly query: Query; readonly question: Question };

/** A valid query has at most an OPT record and a signature in its additional section. */
const maxAdditionals = 3;

export function readQuery(bytes: Buffer, isTcp: boolean, maxUdpPayloadBytes: number): ReadQuery {
  if (bytes.length < headerBytes) return { kind: "ignored" };
  const flags = bytes.readUInt16BE(2);
  if ((flags & 0x8000) !== 0) return { kind: "ignored" };
  const counts = [4, 6, 8, 10].map((at) => bytes.readUInt16BE(at));
  const questionEnd = counts[0] === 1 ? endOfQuestion(bytes) : undefined;
  // An error needs its OPT record too. Without it, a resolver concludes that the server has no EDNS (RFC 6891, 7).
  const [extensions, ...duplicates] = findOptRecords(bytes, counts);
  const acceptedBytes = Math.max(maxPlainBytes, extensions?.udpPayloadBytes ?? 0);
  const query: Query = {
    bytes,
    questionEnd: questionEnd ?? headerBytes,
    maxBytes: isTcp ? maxTcpBytes : Math.min(maxUdpPayloadBytes, acceptedBytes),
    maxUdpPayloadBytes,
    isLimitedByServer: !isTcp && acceptedBytes > maxUdpPayloadBytes,
    hasExtensions: extensions !== undefined,
    isVersionKnown: (extensions?.version ?? 0) === 0,
    isDnssecOk: extensions?.isDnssecOk ?? false,
  };
  if ((flags & 0x7800) !== 0 || !query.isVersionKnown) return { kind: "unsupported", query };
  // Validate the record counts first, because the library allocates according to them. An IXFR query has an authority record.
  const isWellFormed = counts[1] === 0 && counts[2]! <= 1 && counts[3]! <= maxAdditionals;
  const hasBadOpt = duplicates.length > 0 || extensions?.hasRootName === false;
  if (!isWellFormed || hasBadOpt || questionEnd === undefined) return { kind: "malformed", query };
  try {
    const { name, type, class: kind } = decode(bytes).questions![0]!;
    if ((kind !== "IN" && kind !== "ANY") || ["AXFR", "IXFR"].includes(type)) return { kind: "refused", query };
    if (counts[2] !== 0) return { kind: "malformed", query };
    return { kind: "question", query, question: { labels: name === "." ? [] : name.toLowerCase().split("."), type } };
  } catch {
    return { kind: "malformed", query };
  }
}

interface OptRecord {
  readonly hasRootName: boolean;
  readonly udpPayloadBytes: number;
  readonly version: number;
  readonly isDnssecOk: boolean;
}

const optType = 41;

/** Returns the OPT records of the additional section, as far as the packet can be read. Their data may be malformed. */
function findOptRecords(
  bytes: Buffer,
  [questions = 0, answers = 0, authorities = 0, additionals = 0]: readonly number[],
): OptRecord[] {
  const found: OptRecord[] = [];
  let at = headerBytes;
  for (let index = 0; index < questions && at < bytes.length; index++) at = endOfName(bytes, at) + 4;
  for (let index = 0; index < answers + authorities + additionals; index++) {
    const fieldsAt = endOfName(bytes, at);
    if (fieldsAt + 10 > bytes.length) break;
    if (index >= answers + authorities && bytes.readUInt16BE(fieldsAt) === optType) {
      found.push({
        hasRootName: bytes[at] === 0,
        udpPayloadBytes: bytes.readUInt16BE(fieldsAt + 2),
        version: bytes.readUInt8(fieldsAt + 5),
        isDnssecOk: (bytes.readUInt8(fieldsAt + 6) & 0x80) !== 0,
      });
    }
    at = fieldsAt + 10 + bytes.readUInt16BE(fieldsAt + 8);
  }
  return found;
}

/** Skips a name, without following its compression pointer. The result is beyond the packet if the name is truncated. */
function endOfName(bytes: Buffer, start: number): number {
  let at = start;
  while (at < bytes.length && bytes[at]! > 0 && bytes[at]! <= 63) at += bytes[at]! + 1;
  return at + (bytes[at] === 0 ? 1 : 2);
}

/** The bytes of an OPT record before its options: the root name, type, payload size, flags and length. */
const optBytes = 11;

/**
 * Returns the bytes that determine the response: the query without its ID and EDNS options. A cookie, for example, differs
 * between clients, and `dig` makes a new one for each query.
 */
export function cacheKeyOf(bytes: Buffer): string {
  const at = endOfQuestion(bytes) ?? bytes.length;
  const optionBytes = bytes.length - at - optBytes;
  const hasOptions =
    optionBytes > 0 && bytes.readUIntBE(at, 3) === optType && bytes.readUInt16BE(at + 9) === optionBytes;
  return hasOptions ? `${bytes.toString("latin1", 2, at + 9)}\0\0` : bytes.toString("latin1", 2);
}

/**
 * Returns `undefined` if the question is truncated, too long or uses a compression pointer, which is invalid in the first
 * name of a packet.
 */
function endOfQuestion(bytes: Buffer): number | undefined {
  let at = headerBytes;
  while (at < bytes.length && bytes[at] !== 0) {
    if (bytes[at]! > 63) return undefined;
    at += bytes[at]! + 1;
  }
  const end = at + 5;
  return end <= bytes.length && at - headerBytes < maxNameBytes ? end : undefined;
}
