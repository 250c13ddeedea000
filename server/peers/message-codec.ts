// Encodes and decodes Raft messages and peer requests. Each message type is described by a list of fields, and each
// field kind has one reader and one writer. A message type without a layout is a compile error.
import type { Message, MessageType, Proposal, ProposalRejection } from "../core/raft/message.ts";
import type { ConfState, Entry, EntryId, EntryKind, SnapshotMeta } from "../core/raft/types.ts";
import type { PeerRequest, PeerResponse } from "../core/replica/transport.ts";
import { type ByteReader, type ByteWriter, PeerProtocolError } from "./byte-buffer.ts";

/** Maximum number of entries or proposals in one message. */
const maxListLength = 1_000_000;

interface FieldKind<T> {
  write(writer: ByteWriter, value: T): void;
  read(reader: ByteReader): T;
}

const number: FieldKind<number> = {
  write: (writer, value) => writer.number(value),
  read: (reader) => reader.number(),
};
const boolean: FieldKind<boolean> = {
  write: (writer, value) => writer.boolean(value),
  read: (reader) => reader.boolean(),
};
const entryId: FieldKind<EntryId> = {
  write: (writer, { index, term }) => {
    writer.number(index);
    writer.number(term);
  },
  read: (reader) => ({ index: reader.number(), term: reader.number() }),
};

const entryKinds: readonly EntryKind[] = ["normal", "conf-change", "no-op"];

function kindOf<T>(kinds: readonly T[], code: number): T {
  const kind = kinds[code];
  if (kind === undefined) throw new PeerProtocolError(`unknown type code ${code}`);
  return kind;
}

function listOf<T>(item: FieldKind<T>): FieldKind<readonly T[]> {
  return {
    write: (writer, values) => {
      writer.uint32(values.length);
      for (const value of values) item.write(writer, value);
    },
    read: (reader) => {
      const length = reader.uint32();
      if (length > maxListLength) throw new PeerProtocolError(`list length ${length} exceeds the limit`);
      const values: T[] = [];
      for (let i = 0; i < length; i++) values.push(item.read(reader));
      return values;
    },
  };
}

const entry: FieldKind<Entry> = {
  write: (writer, { term, index, kind, data }) => {
    writer.number(term);
    writer.number(index);
    writer.byte(entryKinds.indexOf(kind));
    writer.bytes(data);
  },
  read: (reader) => ({
    term: reader.number(),
    index: reader.number(),
    kind: kindOf(entryKinds, reader.byte()),
    data: reader.bytes(),
  }),
};

const proposal: FieldKind<Proposal> = {
  write: (writer, { kind, data }) => {
    writer.byte(entryKinds.indexOf(kind));
    writer.bytes(data);
  },
  read: (reader) => {
    const kind = kindOf(entryKinds, reader.byte());
    if (kind === "no-op") throw new PeerProtocolError("invalid proposal kind no-op");
    return { kind, data: reader.bytes() };
  },
};

const ids = listOf<bigint>({
  write: (writer, value) => writer.id(value),
  read: (reader) => reader.id(),
});

/** The empty lists and the flag are for joint consensus, which no release has used. */
const confState: FieldKind<ConfState> = {
  write: (writer, { voters, learners }) => {
    for (const list of [voters, [], learners, []]) ids.write(writer, list);
    writer.boolean(false);
  },
  read: (reader) => {
    const [voters, , learners] = [ids.read(reader), ids.read(reader), ids.read(reader), ids.read(reader)];
    reader.boolean();
    return { voters, learners };
  },
};

const snapshotMeta: FieldKind<SnapshotMeta> = {
  write: (writer, { index, term, confState: value }) => {
    writer.number(index);
    writer.number(term);
    confState.write(writer, value);
  },
  read: (reader) => ({ index: reader.number(), term: reader.number(), confState: confState.read(reader) }),
};

const rejections: readonly ProposalRejection[] = [
  "no-leader",
  "not-leader",
  "leader-transfer",
  "uncommitted-full",
  "conf-change-in-flight",
  "leader-not-ready",
  "conf-change-invalid",
];
const rejection: FieldKind<ProposalRejection> = {
  write: (writer, value) => writer.byte(rejections.indexOf(value)),
  read: (reader) => kindOf(rejections, reader.byte()),
};

type FieldsOf<M> = { readonly [K in Exclude<keyof M, "type" | "from" | "to" | "term">]: FieldKind<M[K]> };
type Layouts = { readonly [T in MessageType]: FieldsOf<Extract<Message, { type: T }>> };

const layouts: Layouts = {
  append: { previous: entryId, commit: number, entries: listOf(entry) },
  "append-accepted": { index: number, commit: number },
  "append-rejected": { index: number, hint: entryId },
  heartbeat: { commit: number, round: number },
  "heartbeat-response": { round: number, commit: number },
  snapshot: { snapshot: snapshotMeta },
  "vote-request": { last: entryId, transfer: boolean },
  "vote-response": { granted: boolean, committed: entryId },
  "pre-vote-request": { last: entryId },
  "pre-vote-response": { granted: boolean, committed: entryId },
  "timeout-now": {},
  propose: { session: number, sequence: number, proposals: listOf(proposal) },
  "propose-rejected": { session: number, sequence: number, count: number, reason: rejection },
  "read-request": { session: number, id: number },
  "read-response": { session: number, id: number, index: number },
  "newer-term": {},
  "commit-request": { index: number },
  "commit-offer": { index: number },
};

// Positions are part of the wire protocol between versions: append only, never reorder.
const messageTypes = Object.keys(layouts) as MessageType[];
/** The ordered fields of each message type, indexed by type code. */
const fieldsByType: readonly (readonly (readonly [string, FieldKind<unknown>])[])[] = messageTypes.map(
  (type) => Object.entries(layouts[type]) as [string, FieldKind<unknown>][],
);

/** How many types of message this build decodes. Any other closes the connection, so the handshake reports this. */
export const messageTypeCount = messageTypes.length;

/** Whether a peer that has reported `count` decodes the type. Without a report, it has the first 16 types. */
export const isDecodable = (type: MessageType, count = 16): boolean => messageTypes.indexOf(type) < count;

export function writeMessage(writer: ByteWriter, message: Message): void {
  const code = messageTypes.indexOf(message.type);
  writer.byte(code);
  writer.id(message.from);
  writer.id(message.to);
  writer.number(message.term);
  const values = message as unknown as { readonly [name: string]: unknown };
  for (const [name, field] of fieldsByType[code] ?? []) field.write(writer, values[name]);
}

/** Byte fields in the result are views of the input. */
export function readMessage(reader: ByteReader): Message {
  const code = reader.byte();
  const type = kindOf(messageTypes, code);
  const message: { [name: string]: unknown } = { type, from: reader.id(), to: reader.id(), term: reader.number() };
  for (const [name, field] of fieldsByType[code] ?? []) message[name] = field.read(reader);
  return message as unknown as Message;
}

const requestKinds: readonly Exclude<PeerRequest["kind"], "health">[] = [
  "lease-renew",
  "lease-time-to-live",
  "member-promote",
  "snapshot-offer",
  "key-hash",
  "compaction-hash",
  "outcome-hash",
  "scrub",
  "outvoted",
];

/** A health probe is encoded as a snapshot offer from the invalid member ID 0. */
const healthProbe = { kind: "snapshot-offer", id: 0n } as const;

export function writeRequest(writer: ByteWriter, given: PeerRequest): void {
  const request = given.kind === "health" ? healthProbe : given;
  writer.byte(requestKinds.indexOf(request.kind));
  if ("revision" in request) writer.number(request.revision);
  else if (request.kind === "outcome-hash") {
    writer.number(request.first);
    writer.number(request.last);
  } else writer.id(request.id);
}

export function readRequest(reader: ByteReader): PeerRequest {
  const kind = kindOf(requestKinds, reader.byte());
  if (kind === "key-hash" || kind === "compaction-hash") {
    const revision = reader.number();
    if (!Number.isSafeInteger(revision)) throw new PeerProtocolError(`invalid revision ${revision}`);
    return { kind, revision };
  }
  if (kind === "outcome-hash") return { kind, first: reader.number(), last: reader.number() };
  // Lease IDs are signed, member IDs unsigned.
  const isLease = kind === "lease-renew" || kind === "lease-time-to-live";
  const id = isLease ? reader.signedId() : reader.id();
  return kind === healthProbe.kind && id === healthProbe.id ? { kind: "health" } : { kind, id };
}

const responseKinds: readonly PeerResponse["kind"][] = [
  "lease-renewed",
  "lease-time",
  "done",
  "failed",
  "key-hash",
  "key-hash-pending",
  "outcome-hash",
];

export function writeResponse(writer: ByteWriter, response: PeerResponse): void {
  writer.byte(responseKinds.indexOf(response.kind));
  if (response.kind === "lease-renewed") writer.number(response.ttlSeconds);
  else if (response.kind === "lease-time") {
    writer.number(response.grantedTtlSeconds);
    writer.number(response.remainingSeconds);
  } else if (response.kind === "failed") writer.text(response.code);
  else if (response.kind === "outcome-hash") writer.uint32(response.hash);
  else if (response.kind === "key-hash") {
    writer.uint32(response.hash);
    writer.number(response.revision);
    // The compact revision is at least -1, and is offset by 1 to keep it non-negative on the wire.
    writer.number(response.compactRevision + 1);
  }
}

export function readResponse(reader: ByteReader): PeerResponse {
  const kind = kindOf(responseKinds, reader.byte());
  switch (kind) {
    case "lease-renewed":
      return { kind, ttlSeconds: reader.number() };
    case "lease-time":
      return { kind, grantedTtlSeconds: reader.number(), remainingSeconds: reader.number() };
    case "done":
    case "key-hash-pending":
      return { kind };
    case "key-hash":
      return {
        kind,
        hash: reader.uint32(),
        revision: reader.number(),
        compactRevision: reader.number() - 1,
      };
    case "outcome-hash":
      return { kind, hash: reader.uint32() };
    case "failed":
      return { kind, code: reader.text() };
  }
}
