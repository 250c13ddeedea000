// Parses untrusted DNS packets. The header is validated before the packet reaches the library.
import { decode } from "dns-packet";
import type { Query } from "./packet-writer.ts";
import type { Question } from "./records.ts";

const headerBytes = 12;
/** The UDP size limit without EDNS (RFC 1035). */
const maxPlainBytes = 512;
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
  const plain: Query = {
    bytes,
    questionEnd: headerBytes,
    maxBytes: isTcp ? maxTcpBytes : maxPlainBytes,
    maxUdpPayloadBytes,
    isLimitedByServer: false,
    hasExtensions: false,
    isVersionKnown: true,
  };
  if ((flags & 0x7800) !== 0) return { kind: "unsupported", query: plain };
  const counts = [4, 6, 8, 10].map((at) => bytes.readUInt16BE(at));
  const questionEnd = endOfQuestion(bytes);
  // Validate the record counts first, because the library allocates according to them.
  const isWellFormed = counts[0] === 1 && counts[1] === 0 && counts[2] === 0 && counts[3]! <= maxAdditionals;
  if (!isWellFormed || questionEnd === undefined) return { kind: "malformed", query: plain };
  try {
    const { questions, additionals = [] } = decode(bytes);
    const { name, type, class: kind } = questions![0]!;
    const extensions = additionals.find((record) => record.type === "OPT");
    const acceptedBytes = Math.max(maxPlainBytes, extensions?.udpPayloadSize ?? 0);
    const query: Query = {
      bytes,
      questionEnd,
      maxBytes: isTcp ? maxTcpBytes : Math.min(maxUdpPayloadBytes, acceptedBytes),
      maxUdpPayloadBytes,
      isLimitedByServer: !isTcp && acceptedBytes > maxUdpPayloadBytes,
      hasExtensions: extensions !== undefined,
      isVersionKnown: (extensions?.ednsVersion ?? 0) === 0,
    };
    if (kind !== "IN" || ["AXFR", "IXFR"].includes(type)) return { kind: "refused", query };
    return { kind: "question", query, question: { labels: name === "." ? [] : name.toLowerCase().split("."), type } };
  } catch {
    return { kind: "malformed", query: plain };
  }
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
  const hasOptions = optionBytes > 0 && bytes.readUIntBE(at, 3) === 41 && bytes.readUInt16BE(at + 9) === optionBytes;
  return hasOptions ? `${bytes.toString("latin1", 2, at + 9)}\0\0` : bytes.toString("latin1", 2);
}

/**
 * Returns `undefined` if the question is truncated or uses a compression pointer, which is invalid in the first name of
 * a packet.
 */
function endOfQuestion(bytes: Buffer): number | undefined {
  let at = headerBytes;
  while (at < bytes.length && bytes[at] !== 0) {
    if (bytes[at]! > 63) return undefined;
    at += bytes[at]! + 1;
  }
  const end = at + 5;
  return end <= bytes.length ? end : undefined;
}
