// The peer handshake: identifies both members, the cluster and the purpose of the connection. Each side sends one line
// of JSON, so that the port is easy to identify from a terminal.
import type { Member } from "../core/state/cluster/member-codec.ts";
import { PeerProtocolError } from "./byte-buffer.ts";
import type { PeerRejection } from "./peer-verifier.ts";
import { unversioned, type VersionReport } from "./peer-versions.ts";

export const maxHelloBytes = 16 * 1024;
export const protocolVersion = 1;

/**
 * - `stream`: a long-lived connection for Raft messages and requests.
 * - `snapshot`: the transfer of one snapshot.
 * - `members`: a request for the member list, from a joining member that has no ID yet.
 */
export type HelloPurpose = "stream" | "snapshot" | "members";

export interface Hello {
  readonly purpose: HelloPurpose;
  /** 0n if not known yet. */
  readonly clusterId: bigint;
  readonly from: bigint;
  readonly to: bigint;
  /** ID of the dialer's data directory; 0n for the purpose `members`. */
  readonly directoryId: bigint;
  /** ID of the history that the dialer's state belongs to; 0n if it has none yet. */
  readonly historyId: bigint;
  /** The dialer's peer URLs, so that a listener that does not know it yet can dial back. Empty if unknown. */
  readonly peerUrls: readonly string[];
  /** The dialer's `--initial-advertise-peer-urls`, only for diagnosis. */
  readonly advertisedUrls?: readonly string[] | undefined;
  /** Set if the dialer has recorded that it is a copy of the member. Its address is then not reported as a move. */
  readonly isCopy?: true;
  readonly versions: VersionReport;
}

/**
 * Reasons for rejecting a handshake. The values are part of the wire protocol.
 * - `cluster-mismatch`, `wrong-member`: the address belongs to another cluster, or to another member of this one.
 * - `removed`: the dialer was permanently removed from the cluster.
 * - `other-history`: the histories of the dialer and the listener have diverged.
 * - `superseded`: the listener left the dialer's history through `--force-new-cluster`.
 * - `emptied`: the dialer previously had a different data directory.
 * - `busy`: another snapshot is being received.
 */
export type HelloRejection =
  PeerRejection | "cluster-mismatch" | "wrong-member" | "removed" | "busy" | "unknown-version";

export type HelloResponse =
  /** Accepts the connection, and reports the listener's directory ID and history ID. */
  | {
      readonly kind: "welcome";
      readonly directoryId: bigint;
      readonly historyId: bigint;
      readonly versions: VersionReport;
    }
  | {
      readonly kind: "members";
      readonly clusterId: bigint;
      readonly members: readonly Member[];
      readonly versions: VersionReport;
    }
  /** A feature version conflict. */
  | { readonly kind: "refused"; readonly reason: string; readonly versions: VersionReport }
  | { readonly kind: "refused"; readonly reason: HelloRejection };

export const protocolName = "quorate-peer";

/** Encodes a line of the handshake or of a join, with IDs in hexadecimal. */
export const toLine = (content: object): string =>
  `${JSON.stringify(content, (name, value: unknown) => {
    // Never list directory IDs: they are what distinguishes a member from an impostor that knows its member ID.
    if (name === "members") return (value as readonly Member[]).map(({ directoryId: _, ...member }) => member);
    return typeof value === "bigint" ? value.toString(16) : value;
  })}\n`;

export const encodeHello = (hello: Hello): string =>
  toLine({ protocol: protocolName, version: protocolVersion, ...hello });

/**
 * Returns undefined for an unsupported protocol version.
 *
 * @throws PeerProtocolError
 */
export function decodeHello(line: string): Hello | undefined {
  const parsed = parseObject(line);
  if (parsed["protocol"] !== protocolName)
    throw new PeerProtocolError("invalid handshake: not the Quorate peer protocol");
  if (parsed["version"] !== protocolVersion) return undefined;
  const purpose = parsed["purpose"];
  if (purpose !== "stream" && purpose !== "snapshot" && purpose !== "members") {
    throw new PeerProtocolError(`invalid handshake: unknown purpose ${String(purpose)}`);
  }
  return {
    purpose,
    clusterId: unhex(parsed["clusterId"]),
    from: unhex(parsed["from"]),
    to: unhex(parsed["to"]),
    directoryId: unhex(parsed["directoryId"]),
    historyId: unhex(parsed["historyId"]),
    peerUrls: textsOf(parsed["peerUrls"]),
    ...("advertisedUrls" in parsed && { advertisedUrls: textsOf(parsed["advertisedUrls"]) }),
    ...(parsed["isCopy"] === true && { isCopy: true }),
    versions: versionsOf(parsed["versions"]),
  };
}

/** Encodes a rejection that is sent before the handshake is read. `reason` is human-readable. */
export const encodeRejection = (reason: string): string => toLine({ kind: "refused", reason });

/** @throws PeerProtocolError */
export function decodeHelloResponse(line: string): HelloResponse {
  const parsed = parseObject(line);
  const versions = versionsOf(parsed["versions"] ?? (parsed["kind"] === "refused" ? unversioned : undefined));
  if (parsed["kind"] === "welcome") {
    return {
      kind: "welcome",
      directoryId: unhex(parsed["directoryId"]),
      historyId: unhex(parsed["historyId"]),
      versions,
    };
  }
  if (parsed["kind"] === "refused") return { kind: "refused", reason: String(parsed["reason"]), versions };
  if (parsed["kind"] !== "members" || !Array.isArray(parsed["members"])) {
    throw new PeerProtocolError("invalid handshake: unknown response kind");
  }
  return { kind: "members", clusterId: unhex(parsed["clusterId"]), members: membersOf(parsed["members"]), versions };
}

export function membersOf(items: readonly unknown[]): Member[] {
  return items.map((item) => {
    const member = item as { readonly [K in keyof Member]: unknown };
    return {
      id: unhex(member.id),
      name: String(member.name),
      peerUrls: (member.peerUrls as unknown[]).map(String),
      clientUrls: (member.clientUrls as unknown[]).map(String),
      isLearner: member.isLearner === true,
      directoryId: 0n,
    };
  });
}

export function parseObject(line: string): { readonly [name: string]: unknown } {
  try {
    const parsed: unknown = JSON.parse(line);
    if (typeof parsed === "object" && parsed !== null) return parsed as { readonly [name: string]: unknown };
  } catch (cause) {
    throw new PeerProtocolError("invalid handshake: malformed JSON", { cause });
  }
  throw new PeerProtocolError("invalid handshake: expected a JSON object");
}

export function unhex(value: unknown): bigint {
  if (typeof value !== "string" || !/^[0-9a-f]{1,16}$/.test(value))
    throw new PeerProtocolError(`invalid handshake: malformed ID ${String(value)}`);
  return BigInt(`0x${value}`);
}

function versionsOf(value: unknown): VersionReport {
  const { min, max, current, build, messageTypes } = Object(value) as VersionReport;
  if (![min, max, current].every((version) => Number.isSafeInteger(version) && version > 0)) {
    throw new PeerProtocolError("invalid handshake: malformed feature versions");
  }
  return {
    min,
    max,
    current,
    ...(typeof build === "string" && { build }),
    ...(typeof messageTypes === "number" && { messageTypes }),
  };
}

export function textsOf(value: unknown): readonly string[] {
  if (!Array.isArray(value)) return [];
  return value.filter((item): item is string => typeof item === "string");
}
