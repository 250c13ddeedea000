// Classifies the keys under a registry prefix, which may also hold any other data.
import type { KeyValue } from "../../sdk/index.ts";
import { type EndpointRecord, readEndpoint, serviceOf, stateSegment } from "./endpoint-record.ts";
import { mayBeGoZero, readGoZero } from "./go-zero.ts";
import {
  type HeartbeatRecord,
  type PersistentRecord,
  readChecker,
  readHeartbeat,
  readPersistent,
  readStatus,
  type StatusRecord,
  stateMarker,
} from "./state-record.ts";

type Entry<Type extends string, Value> = Pick<
  KeyValue<Value>,
  "key" | "value" | "createRevision" | "modRevision" | "leaseId"
> & { readonly type: Type; readonly service: string };

export type EndpointEntry = Entry<"endpoint", EndpointRecord> & { readonly isGoZero: boolean };
export type PersistentEntry = Entry<"instances", PersistentRecord> & { readonly id: string };

/** A key of the registry. The types other than `endpoint` are named after the directories of `state-record.ts`. */
export type RegistryEntry =
  | EndpointEntry
  | PersistentEntry
  | Entry<"status", StatusRecord>
  | Entry<"heartbeats", HeartbeatRecord>
  | Entry<"checkers", unknown>;

const markers = [Buffer.from('"Addr"'), Buffer.from(stateMarker)];

/** A cheap prefilter that rules out most other values without parsing them. */
export function mayBeEntry(stored: Uint8Array): boolean {
  const buffer = Buffer.from(stored.buffer, stored.byteOffset, stored.byteLength);
  return markers.some((marker) => buffer.includes(marker)) || mayBeGoZero(stored);
}

/** Returns `undefined` for a key that is not part of the registry. */
export function toEntry(kv: KeyValue<Uint8Array>): RegistryEntry | undefined {
  const { key, createRevision, modRevision, leaseId } = kv;
  const base = { key, createRevision, modRevision, leaseId };
  const goZero = readGoZero(kv);
  const endpoint = goZero ?? readEndpoint(kv.value);
  if (endpoint !== undefined) {
    const service = serviceOf(key, endpoint);
    return service === undefined
      ? undefined
      : { ...base, type: "endpoint", service, value: endpoint, isGoZero: goZero !== undefined };
  }
  const [service = "", rest = ""] = key.split(`/${stateSegment}/`);
  const [type, id = "", ...more] = rest.split("/");
  if (service === "" || id === "") return undefined;
  const entry = <T extends string, V>(name: T, read: (stored: Uint8Array) => V | undefined) => {
    const value = type === name ? read(kv.value) : undefined;
    return value === undefined ? undefined : { ...base, type: name, service, id, value };
  };
  // These records count only for as long as their leases.
  if (leaseId !== 0n) {
    return entry("status", readStatus) ?? entry("heartbeats", readHeartbeat) ?? entry("checkers", readChecker);
  }
  return more.length === 0 ? entry("instances", readPersistent) : undefined;
}
