// Encodes commands as Raft log entries. KV requests are logged in their original wire format behind a small envelope,
// which avoids re-encoding them and guarantees that every member decodes the same request.
//
//     envelope := format 1 (= 1), kind 1, proposer 4, sequence 4, body                                  anonymous client
//     envelope := format 1 (= 2), kind 1, proposer 4, sequence 4, principal length 2, principal, body   user or server
//     envelope := format 1 (= 3 or 4), kind 1, proposer 4, sequence 4, stamp, the rest of format 1 or 2
//     stamp    := Unix milliseconds 6, address length 1, client address
//
// From feature version 3 on, commands that can create a revision have a stamp.
// The numbers are sizes in bytes. `proposer` and `sequence` identify the proposal, so that the proposing member can
// match the applied entry to its waiting client. This is an on-disk format: never renumber a kind, and add a new
// feature version (feature-version.ts) for a new one.

import { assert } from "../../../lib/assert.ts";
import { asBuffer, type ByteString, byteStringFrom, bytesOf, writeByteString } from "../../../lib/bytes/byte-string.ts";
import { readUint48 } from "../../../lib/bytes/wire-get.ts";
import { putUint48 } from "../../../lib/bytes/wire-put.ts";
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import {
  AlarmCommand,
  FeatureVersionCommand,
  HistoryBeginCommand,
  LeaseCheckpointCommand,
  LeaseGrantCommand,
  LeaseRevokeCommand,
  MemberChangeCommand,
  MemberPublishCommand,
  QuotaCountCommand,
  QuotaSetCommand,
  RevisionBumpCommand,
  SettingChangeCommand,
} from "../../../proto/gen/quoratepb/command.ts";
import type { Principal } from "./auth/auth-command.ts";
import { decodeAuthCommand, encodeAuthCommand } from "./auth/auth-command-codec.ts";
import type { AlarmType, Command, MembershipCommand } from "./command.ts";
import type { ProposalStamp } from "./mvcc/revision-log.ts";
import { decodeCompaction, decodeDeleteRange, decodePut, decodeTxn } from "./request-codec.ts";

/** Identifies a proposal. Unique for as long as a client may be waiting for its result. */
export interface ProposalId {
  /** A random 32-bit ID that each process generates at startup. */
  readonly proposer: number;
  readonly sequence: number;
}

export interface CommandEnvelope {
  readonly id: ProposalId;
  readonly principal: Principal;
  readonly stamp: ProposalStamp | undefined;
  readonly command: Command;
}

const format = 1;
const formatWithPrincipal = 2;
const stampedFormat = 3;
const stampedFormatWithPrincipal = 4;
const headerBytes = 10;
const addressLengthAt = headerBytes + 6;
const maxAddressBytes = 255;

const kindNumbers = {
  put: 1,
  "delete-range": 2,
  txn: 3,
  compact: 4,
  "lease-grant": 5,
  "lease-revoke": 6,
  "lease-checkpoint": 7,
  "member-publish": 8,
  alarm: 9,
  "member-add": 10,
  "member-remove": 11,
  "member-update": 12,
  "member-promote": 13,
  "history-begin": 14,
  "auth-enable": 15,
  "auth-disable": 16,
  "user-add": 17,
  "user-delete": 18,
  "user-change-password": 19,
  "user-grant-role": 20,
  "user-revoke-role": 21,
  "role-add": 22,
  "role-delete": 23,
  "role-grant-permission": 24,
  "role-revoke-permission": 25,
  login: 26,
  downgrade: 40,
  "feature-version": 41,
  setting: 42,
  "quota-set": 43,
  "quota-count": 44,
  "revision-bump": 45,
} as const satisfies { readonly [K in Command["kind"]]: number };

const kindsByNumber = new Map(
  Object.entries<number>(kindNumbers).map(([kind, number]) => [number, kind as Command["kind"]]),
);

/** Enum values of etcdserverpb.AlarmType. */
const alarmNumbers: { readonly [T in AlarmType]: number } = { "no-space": 1, corrupt: 2 };

type WireCommandKind = "put" | "delete-range" | "txn" | "compact";

/** Returns a stamp that encoding leaves unchanged. */
export const createStamp = (timeMs: number, address: string): ProposalStamp => ({
  timeMs: Math.floor(timeMs),
  address: address.slice(0, maxAddressBytes),
});

/** Encodes a log entry for any command other than a KV request. */
export function encodeInternalCommand(
  id: ProposalId,
  principal: Principal,
  command: Exclude<Command, { kind: WireCommandKind }>,
  stamp?: ProposalStamp,
): Buffer {
  return encodeEnvelope(id, principal, command.kind, encodeInternalBody(command), stamp);
}

/** Encodes a log entry. The body of a KV request is its wire bytes, unchanged. */
export function encodeEnvelope(
  id: ProposalId,
  principal: Principal,
  kind: Command["kind"],
  body: Uint8Array,
  stamp: ProposalStamp | undefined,
): Buffer {
  const address = stamp?.address.slice(0, maxAddressBytes) ?? "";
  const principalAt = stamp === undefined ? headerBytes : addressLengthAt + 1 + address.length;
  const bodyAt = principal === undefined ? principalAt : principalAt + 2 + principal.length;
  const bytes = Buffer.allocUnsafe(bodyAt + body.length);
  if (stamp === undefined) bytes[0] = principal === undefined ? format : formatWithPrincipal;
  else {
    bytes[0] = principal === undefined ? stampedFormat : stampedFormatWithPrincipal;
    putUint48(bytes, headerBytes, stamp.timeMs);
    bytes[addressLengthAt] = address.length;
    writeByteString(bytes, address, addressLengthAt + 1);
  }
  bytes[1] = kindNumbers[kind];
  bytes.writeUInt32LE(id.proposer, 2);
  bytes.writeUInt32LE(id.sequence, 6);
  if (principal !== undefined) {
    bytes.writeUInt16LE(principal.length, principalAt);
    writeByteString(bytes, principal, principalAt + 2);
  }
  bytes.set(body, bodyAt);
  return bytes;
}

function encodeInternalBody(command: Exclude<Command, { kind: WireCommandKind }>): Uint8Array {
  switch (command.kind) {
    case "lease-grant": {
      const { id, ttlSeconds, capacity = 0 } = command;
      return LeaseGrantCommand.encode({ id, ttlSeconds: BigInt(ttlSeconds), capacity }).finish();
    }
    case "lease-revoke":
      return LeaseRevokeCommand.encode({ id: command.id, expiryTerm: BigInt(command.expiry?.term ?? 0) }).finish();
    case "lease-checkpoint":
      return LeaseCheckpointCommand.encode({
        checkpoints: command.checkpoints.map(({ id, remainingTtlSeconds }) => ({
          id,
          remainingTtlSeconds: BigInt(remainingTtlSeconds),
        })),
      }).finish();
    case "member-publish": {
      const { clientUrls } = command.member;
      return MemberPublishCommand.encode({ ...command.member, clientUrls: [...clientUrls] }).finish();
    }
    case "history-begin":
      return HistoryBeginCommand.encode(command).finish();
    case "revision-bump":
      return RevisionBumpCommand.encode({
        revision: BigInt(command.revision),
        sessionTtlSeconds: BigInt(command.sessionTtlSeconds),
        lockLeaseIds: [...command.lockLeaseIds],
      }).finish();
    case "member-add":
      return encodeMemberChange({ ...command.member, peerUrls: command.member.peerUrls }, command.learnersMax);
    case "member-update":
      return encodeMemberChange(command, 0);
    case "member-remove":
    case "member-promote":
      return encodeMemberChange({ id: command.id }, 0);
    case "alarm": {
      const { isRaised, alarm } = command;
      return AlarmCommand.encode({ isRaised, memberId: alarm.memberId, type: alarmNumbers[alarm.type] }).finish();
    }
    case "downgrade":
      return Buffer.from(command.target);
    case "feature-version":
      return FeatureVersionCommand.encode(command).finish();
    case "quota-set": {
      const [maxKeys, maxBytes] = [BigInt(command.maxKeys), BigInt(command.maxBytes)];
      return QuotaSetCommand.encode({ prefix: bytesOf(command.prefix), maxKeys, maxBytes }).finish();
    }
    case "quota-count":
      return QuotaCountCommand.encode({ prefix: bytesOf(command.prefix), maxKeys: command.maxKeys }).finish();
    case "setting": {
      const { name, value, expected } = command;
      const isConditional = expected !== undefined;
      return SettingChangeCommand.encode({ name, value, isConditional, expectedValue: expected?.value }).finish();
    }
    default:
      return encodeAuthCommand(command);
  }
}

/** Returns the proposal ID of a log entry without decoding its command. */
export function proposalIdOf(data: Uint8Array): ProposalId {
  const bytes = asBuffer(data);
  return { proposer: bytes.readUInt32LE(2), sequence: bytes.readUInt32LE(6) };
}

/** Whether a log entry is a put, a delete, a txn or a lease revoke. Does not decode the command. */
export function canChangeKeys(data: Uint8Array): boolean {
  const kind = kindsByNumber.get(data[1] as number);
  return kind !== undefined && canCreateRevision({ kind });
}

/** Whether a log entry is a lease grant or revoke. Does not decode the command. */
export function isGrantOrRevoke(data: Uint8Array): boolean {
  return data[1] === kindNumbers["lease-grant"] || data[1] === kindNumbers["lease-revoke"];
}

/**
 * Decodes a field that consecutive entries usually share, because they come from one connection. Reusing the last string
 * saves allocating it, and hashing it for the lookups that follow.
 */
class RepeatedText {
  #last: ByteString = "";

  decode(data: Uint8Array, start: number, end: number): ByteString {
    const last = this.#last;
    let isSame = last.length === end - start;
    for (let at = start; isSame && at < end; at++) isSame = last.charCodeAt(at - start) === data[at];
    if (!isSame) this.#last = byteStringFrom(data, start, end);
    return this.#last;
  }
}

const principals = new RepeatedText();
const addresses = new RepeatedText();

/** Returns the principal of a log entry without decoding its command. */
export function principalOf(data: Uint8Array): Principal {
  if (data[0] === format || data[0] === stampedFormat) return undefined;
  const at = headerBytes + stampBytesOf(data);
  const length = (data[at] as number) | ((data[at + 1] as number) << 8);
  return principals.decode(data, at + 2, at + 2 + length);
}

/** Returns the size of a log entry's stamp, or 0 if it has none. */
export function stampBytesOf(data: Uint8Array): number {
  if ((data[0] as number) < stampedFormat) return 0;
  return addressLengthAt + 1 + (data[addressLengthAt] as number) - headerBytes;
}

/** Returns the stamp of a log entry without decoding its command. */
export function stampOf(data: Uint8Array): ProposalStamp | undefined {
  const end = headerBytes + stampBytesOf(data);
  if (end === headerBytes) return undefined;
  return { timeMs: readUint48(data, headerBytes), address: addresses.decode(data, addressLengthAt + 1, end) };
}

/** Whether a command can create a revision, and therefore gets a stamp. */
export function canCreateRevision({ kind }: Pick<Command, "kind">): boolean {
  return kind === "put" || kind === "txn" || kind === "delete-range" || kind === "lease-revoke";
}

/**
 * Decodes a log entry. The command's byte fields are views of `data`. An unknown format or kind stops the member,
 * because skipping the entry would make it diverge.
 */
export function decodeEnvelope(data: Uint8Array): CommandEnvelope {
  const bytes = asBuffer(data);
  const isKnown = (bytes[0] as number) >= format && (bytes[0] as number) <= stampedFormatWithPrincipal;
  assert(bytes.length >= headerBytes && isKnown, () => `unknown log entry format ${bytes[0]}`);
  const principal = principalOf(bytes);
  const bodyAt = headerBytes + stampBytesOf(bytes) + (principal === undefined ? 0 : 2 + principal.length);
  const command = decodeBody(bytes[1] as number, bytes, bodyAt);
  return { id: proposalIdOf(bytes), principal, stamp: stampOf(bytes), command };
}

function decodeBody(kindNumber: number, bytes: Buffer, bodyAt: number): Command {
  const kind = kindsByNumber.get(kindNumber);
  const reader = new WireReader(bytes, bodyAt);
  switch (kind) {
    case "put":
      return decodePut(reader);
    case "delete-range":
      return decodeDeleteRange(reader);
    case "txn":
      return decodeTxn(reader);
    case "compact":
      return decodeCompaction(reader);
    default:
      assert(kind !== undefined, `unknown log entry kind ${kindNumber}; the entry was written by a newer version`);
      return decodeInternalBody(kind, bytes.subarray(bodyAt));
  }
}

function decodeInternalBody(kind: Exclude<Command["kind"], WireCommandKind>, body: Uint8Array): Command {
  switch (kind) {
    case "lease-grant": {
      const { id, ttlSeconds, capacity } = LeaseGrantCommand.decode(body);
      return { kind, id, ttlSeconds: Number(ttlSeconds), ...(capacity > 0 && { capacity }) };
    }
    case "lease-revoke": {
      const { id, expiryTerm } = LeaseRevokeCommand.decode(body);
      return { kind, id, expiry: expiryTerm === 0n ? undefined : { term: Number(expiryTerm) } };
    }
    case "lease-checkpoint": {
      const { checkpoints } = LeaseCheckpointCommand.decode(body);
      return {
        kind,
        checkpoints: checkpoints.map(({ id, remainingTtlSeconds }) => ({
          id,
          remainingTtlSeconds: Number(remainingTtlSeconds),
        })),
      };
    }
    case "member-publish": {
      return { kind, member: MemberPublishCommand.decode(body) };
    }
    case "history-begin":
      return { kind, ...HistoryBeginCommand.decode(body) };
    case "revision-bump": {
      const { revision, sessionTtlSeconds, lockLeaseIds } = RevisionBumpCommand.decode(body);
      return { kind, revision: Number(revision), sessionTtlSeconds: Number(sessionTtlSeconds), lockLeaseIds };
    }
    case "member-add":
    case "member-update":
    case "member-remove":
    case "member-promote":
      return decodeMemberChange(kind, body);
    case "alarm": {
      const { isRaised, memberId, type } = AlarmCommand.decode(body);
      return { kind, isRaised, alarm: { memberId, type: type === alarmNumbers.corrupt ? "corrupt" : "no-space" } };
    }
    case "downgrade":
      return { kind, target: asBuffer(body).toString() };
    case "feature-version":
      return { kind, ...FeatureVersionCommand.decode(body) };
    case "quota-set": {
      const { prefix, maxKeys, maxBytes } = QuotaSetCommand.decode(body);
      return { kind, prefix: byteStringFrom(prefix), maxKeys: Number(maxKeys), maxBytes: Number(maxBytes) };
    }
    case "quota-count": {
      const { prefix, maxKeys } = QuotaCountCommand.decode(body);
      return { kind, prefix: byteStringFrom(prefix), maxKeys };
    }
    case "setting": {
      const { name, value, isConditional, expectedValue } = SettingChangeCommand.decode(body);
      return { kind, name, value, ...(isConditional && { expected: { value: expectedValue } }) };
    }
    default:
      return decodeAuthCommand(kind, body);
  }
}

function encodeMemberChange(
  member: { readonly id: bigint; readonly peerUrls?: readonly string[]; readonly isLearner?: boolean },
  learnersMax: number,
): Uint8Array {
  const { id, peerUrls = [], isLearner = false } = member;
  return MemberChangeCommand.encode({
    member: { id, name: "", peerUrls: [...peerUrls], clientUrls: [], isLearner, directoryId: 0n },
    learnersMax,
  }).finish();
}

function decodeMemberChange(kind: MembershipCommand["kind"], body: Uint8Array): Command {
  const { member, learnersMax } = MemberChangeCommand.decode(body);
  assert(member !== undefined, "membership change entry has no member");
  const { id, peerUrls, isLearner } = member;
  if (kind === "member-add") return { kind, member: { id, peerUrls, isLearner }, learnersMax };
  if (kind === "member-update") return { kind, id, peerUrls };
  return { kind, id };
}
