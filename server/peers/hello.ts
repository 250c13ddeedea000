// The first words on a connection between members: who calls whom, for which cluster and what for. One line of JSON
// each way, so that a person with a terminal can see what a port is.
import type { Member } from "../state/cluster/member-codec.ts";
import { PeerProtocolError } from "./byte-buffer.ts";
import type { Refusal } from "./peer-verifier.ts";
import { unversioned, type VersionReport } from "./peer-versions.ts";

export const helloBytesMax = 16 * 1024;
export const protocolVersion = 1;

/**
 * - `stream`: messages and questions, for as long as both live.
 * - `snapshot`: one snapshot.
 * - `members`: who belongs to the cluster; asked by one that is about to join, which has no id yet.
 */
export type HelloPurpose = "stream" | "snapshot" | "members";

export interface Hello {
  readonly purpose: HelloPurpose;
  /** 0n where it is not known yet. */
  readonly clusterId: bigint;
  readonly from: bigint;
  readonly to: bigint;
  /** The caller's data directory; 0n from a version that has no ids for them. */
  readonly directoryId: bigint;
  /** The history that the caller's state belongs to; 0n when it has none yet. */
  readonly historyId: bigint;
  /** Where the caller itself is found: the one it calls may not know it yet, and must answer. None when unknown. */
  readonly peerUrls: readonly string[];
  readonly versions: VersionReport;
}

/**
 * - `cluster-mismatch`, `wrong-member`: the address belongs to another cluster, or to another member of this one.
 * - `removed`: the caller was removed from the cluster for good.
 * - `other-history`: what the caller has and what the listener has went different ways.
 * - `superseded`: the listener has left the caller's history by `--force-new-cluster`.
 * - `emptied`: the caller had another data directory before.
 * - `busy`: another snapshot is being received.
 */
export type HelloRefusal = Refusal | "cluster-mismatch" | "wrong-member" | "removed" | "busy" | "unknown-version";

export type HelloAnswer =
  /** With the data directory and the history of the one that answers. */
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
  /** A conflict of feature versions. Builds that predate feature versions log `reason` as it is. */
  | { readonly kind: "refused"; readonly reason: string; readonly versions: VersionReport }
  | { readonly kind: "refused"; readonly reason: HelloRefusal };

const protocolName = "quorate-peer";

export function encodeHello(hello: Hello): string {
  const { purpose, peerUrls, versions } = hello;
  const ids = {
    clusterId: hex(hello.clusterId),
    from: hex(hello.from),
    to: hex(hello.to),
    directoryId: hex(hello.directoryId),
    historyId: hex(hello.historyId),
  };
  return `${JSON.stringify({ protocol: protocolName, version: protocolVersion, purpose, ...ids, peerUrls, versions })}\n`;
}

/**
 * Undefined for another version of the protocol.
 * @throws PeerProtocolError
 */
export function decodeHello(line: string): Hello | undefined {
  const parsed = parseObject(line);
  if (parsed["protocol"] !== protocolName) throw new PeerProtocolError("not a member of a Quorate cluster");
  if (parsed["version"] !== protocolVersion) return undefined;
  const purpose = parsed["purpose"];
  if (purpose !== "stream" && purpose !== "snapshot" && purpose !== "members") {
    throw new PeerProtocolError(`a connection for ${String(purpose)}`);
  }
  return {
    purpose,
    clusterId: unhex(parsed["clusterId"]),
    from: unhex(parsed["from"]),
    to: unhex(parsed["to"]),
    directoryId: unhex(parsed["directoryId"] ?? "0"),
    historyId: unhex(parsed["historyId"] ?? "0"),
    peerUrls: textsOf(parsed["peerUrls"]),
    versions: versionsOf(parsed["versions"]),
  };
}

export function encodeHelloAnswer(answer: HelloAnswer): string {
  if (answer.kind === "refused") return `${JSON.stringify(answer)}\n`;
  if (answer.kind === "welcome") {
    const { kind, directoryId, historyId, versions } = answer;
    return `${JSON.stringify({ kind, directoryId: hex(directoryId), historyId: hex(historyId), versions })}\n`;
  }
  const members = answer.members.map(({ directoryId: _, ...member }) => ({ ...member, id: hex(member.id) }));
  return `${JSON.stringify({ ...answer, clusterId: hex(answer.clusterId), members })}\n`;
}

/** The answer to somebody who is turned away before anything was asked. `reason` is for people. */
export const encodeRefusal = (reason: string): string => `${JSON.stringify({ kind: "refused", reason })}\n`;

/** @throws PeerProtocolError */
export function decodeHelloAnswer(line: string): HelloAnswer {
  const parsed = parseObject(line);
  const versions = versionsOf(parsed["versions"]);
  if (parsed["kind"] === "welcome") {
    const [directoryId, historyId] = [parsed["directoryId"] ?? "0", parsed["historyId"] ?? "0"].map(unhex);
    return { kind: "welcome", directoryId: directoryId as bigint, historyId: historyId as bigint, versions };
  }
  if (parsed["kind"] === "refused") return { kind: "refused", reason: String(parsed["reason"]), versions };
  if (parsed["kind"] !== "members" || !Array.isArray(parsed["members"])) {
    throw new PeerProtocolError("an answer of unknown kind");
  }
  const members = parsed["members"].map((item: unknown) => {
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
  return { kind: "members", clusterId: unhex(parsed["clusterId"]), members, versions };
}

function parseObject(line: string): { readonly [name: string]: unknown } {
  try {
    const parsed: unknown = JSON.parse(line);
    if (typeof parsed === "object" && parsed !== null) return parsed as { readonly [name: string]: unknown };
  } catch (cause) {
    throw new PeerProtocolError("not a line of JSON", { cause });
  }
  throw new PeerProtocolError("not a JSON object");
}

function hex(id: bigint): string {
  return id.toString(16);
}

function unhex(value: unknown): bigint {
  if (typeof value !== "string" || !/^[0-9a-f]{1,16}$/.test(value)) throw new PeerProtocolError(`id ${String(value)}`);
  return BigInt(`0x${value}`);
}

function versionsOf(value: unknown): VersionReport {
  if (value === undefined) return unversioned;
  const { min, max, current } = Object(value) as VersionReport;
  if (![min, max, current].every((version) => Number.isSafeInteger(version) && version > 0)) {
    throw new PeerProtocolError("malformed feature versions");
  }
  return { min, max, current };
}

function textsOf(value: unknown): readonly string[] {
  if (!Array.isArray(value)) return [];
  return value.filter((item): item is string => typeof item === "string");
}
