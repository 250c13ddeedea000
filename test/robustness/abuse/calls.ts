// The kinds of call and the optional features of a request.
import { AuthenticateRequest, WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { field } from "../../server/limits/raw-grpc.ts";

export const allFeatures = ["compression", "hasleader", "token", "deadline"] as const;
export type Feature = (typeof allFeatures)[number];

export interface Message {
  readonly bytes: Uint8Array;
  readonly json: object;
}

export interface CallKind {
  readonly name: string;
  readonly method: string;
  readonly shape: "unary" | "server-stream" | "bidirectional";
  /** The request messages of the call with this number. */
  readonly requests: (index: number) => readonly Message[];
  /** The number of calls in a burst. */
  readonly burstSize: number;
  /** Where responses come from that exceed what a client can receive without reading. Default: there are none. */
  readonly largeResponses?: "store" | "history" | "new values";
}

/** The keys that a deployment has from its start. `large/` is a list of large values, written in the first revisions. */
export const keys = { small: "small", large: "large/", lock: "lock" } as const;
export const leaseId = 7n;
const electionOf = (index: number): string => `election/${index}`;
export const leaderKeyOf = (index: number): string => `${electionOf(index)}/leader`;

const base64 = (text: string): string => Buffer.from(text).toString("base64");

/** A message of string fields, which are numbered in order. */
const messageOf = (fields: Readonly<Record<string, string>>): Message => ({
  bytes: Buffer.concat(Object.values(fields).map((value, at) => field(at + 1, value))),
  json: Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, base64(value)])),
});

function watchOf(key: string, rangeEnd = "", startRevision = 0): Message {
  const value = { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd), startRevision: BigInt(startRevision) };
  return {
    bytes: WatchRequest.encode(WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value } })).finish(),
    json: {
      create_request: {
        key: base64(key),
        ...(rangeEnd && { range_end: base64(rangeEnd), start_revision: startRevision }),
      },
    },
  };
}

function loginOf(index: number): Message {
  const json = { name: "root", password: `wrong ${index}` };
  return { bytes: AuthenticateRequest.encode(json).finish(), json };
}

const times = <T>(count: number, create: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => create(index));
const progress: Message = { bytes: field(3), json: { progress_request: {} } };
const renewal: Message = { bytes: Buffer.of(8, Number(leaseId)), json: { ID: String(leaseId) } };
const list = messageOf({ key: keys.large, range_end: "large0" });
const [range, watch] = ["/etcdserverpb.KV/Range", "/etcdserverpb.Watch/Watch"];

export const callKinds: readonly CallKind[] = [
  { name: "get", method: range, shape: "unary", burstSize: 500, requests: () => [messageOf({ key: keys.small })] },
  {
    name: "put",
    method: "/etcdserverpb.KV/Put",
    shape: "unary",
    burstSize: 200,
    requests: () => [messageOf({ key: keys.small, value: "value" })],
  },
  { name: "list", method: range, shape: "unary", burstSize: 20, largeResponses: "store", requests: () => [list] },
  {
    name: "range stream",
    method: "/etcdserverpb.KV/RangeStream",
    shape: "server-stream",
    burstSize: 20,
    largeResponses: "store",
    requests: () => [list],
  },
  {
    name: "watch",
    method: watch,
    shape: "bidirectional",
    burstSize: 200,
    largeResponses: "new values",
    requests: (index) => [watchOf(leaderKeyOf(index))],
  },
  {
    name: "replaying watch",
    method: watch,
    shape: "bidirectional",
    burstSize: 20,
    largeResponses: "history",
    // The ranges differ, so that a proxy does not coalesce the watches.
    requests: (index) => [watchOf(keys.large, `large0${index}`, 1)],
  },
  {
    name: "progress request",
    method: watch,
    shape: "bidirectional",
    burstSize: 1,
    requests: () => [...times(2000, (at) => watchOf(`idle/${at}`)), ...times(5000, () => progress)],
  },
  {
    name: "keepalive",
    method: "/etcdserverpb.Lease/LeaseKeepAlive",
    shape: "bidirectional",
    burstSize: 50,
    requests: () => times(20, () => renewal),
  },
  {
    name: "lock",
    method: "/v3lockpb.Lock/Lock",
    shape: "unary",
    burstSize: 100,
    requests: () => [messageOf({ name: keys.lock })],
  },
  {
    name: "campaign",
    method: "/v3electionpb.Election/Campaign",
    shape: "unary",
    burstSize: 100,
    requests: () => [messageOf({ name: keys.lock })],
  },
  {
    name: "observe",
    method: "/v3electionpb.Election/Observe",
    shape: "server-stream",
    burstSize: 100,
    largeResponses: "new values",
    requests: (index) => [messageOf({ name: electionOf(index) })],
  },
  {
    name: "snapshot",
    method: "/etcdserverpb.Maintenance/Snapshot",
    shape: "server-stream",
    burstSize: 10,
    largeResponses: "store",
    requests: () => [messageOf({})],
  },
  {
    name: "login",
    method: "/etcdserverpb.Auth/Authenticate",
    shape: "unary",
    burstSize: 100,
    requests: (index) => [loginOf(index)],
  },
];

export const kindOf = (name: string): CallKind => callKinds.find((kind) => kind.name === name)!;
