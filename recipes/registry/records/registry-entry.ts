// Classifies the keys under a registry prefix, which may also hold any other data.

import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import type { KeyValue } from "../../../sdk/index.ts";
import {
  type EndpointRecord,
  instancePrefix,
  isInstanceOf,
  type RegistryScope,
  readEndpoint,
  serviceOf,
  stateSegment,
} from "./endpoint-record.ts";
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
  | (Entry<"heartbeats", HeartbeatRecord> & { readonly id: string })
  | Entry<"checkers", unknown>;

const markers = [Buffer.from('"Addr"'), Buffer.from(stateMarker)];

/** A cheap prefilter that rules out most other values without parsing them. */
export function mayBeEntry(stored: Uint8Array): boolean {
  const buffer = Buffer.from(stored.buffer, stored.byteOffset, stored.byteLength);
  return markers.some((marker) => buffer.includes(marker)) || mayBeGoZero(stored);
}

/** Returns `undefined` for a key that is not part of the registry. */
export function toEntry(scope: RegistryScope, kv: KeyValue<Uint8Array>): RegistryEntry | undefined {
  const { key, createRevision, modRevision, leaseId } = kv;
  if (!key.startsWith(scope.servicePrefix)) return undefined;
  const base = { key, createRevision, modRevision, leaseId };
  const goZero = readGoZero(kv);
  const endpoint = goZero ?? readEndpoint(kv.value);
  if (endpoint !== undefined) {
    const service = serviceOf(scope, key);
    return service === undefined || !isInstanceOf(scope, service, key, endpoint)
      ? undefined
      : { ...base, type: "endpoint", service, value: endpoint, isGoZero: goZero !== undefined };
  }
  const [service = "", rest = ""] = key.slice(scope.servicePrefix.length).split(`/${stateSegment}/`);
  const [type, id = "", ...more] = rest.split("/");
  if (id === "" || serviceOf(scope, instancePrefix(scope, service)) !== service) return undefined;
  const entry = <T extends string, V>(name: T, read: (stored: Uint8Array) => V | undefined) => {
    const value = type === name ? read(kv.value) : undefined;
    return value === undefined ? undefined : { ...base, type: name, service, id, value };
  };
  // A record of these kinds shows that its writer is alive, so it is ignored if it has no lease.
  if (leaseId !== 0n) {
    const status = entry("status", readStatus);
    // Operators' requests are written to the endpoint key that a status record names.
    if (status !== undefined)
      return serviceOf(scope, instancePrefix(scope, service) + status.value.name) === service ? status : undefined;
    return entry("heartbeats", readHeartbeat) ?? entry("checkers", readChecker);
  }
  return more.length === 0 ? entry("instances", readPersistent) : undefined;
}

/** The keys of topic messages, of ready queue items, and of queue items in any other state. */
const payloadKey =
  /\/messages\/(?:n-)?[0-9a-f]+-[0-9a-f]{16}$|\/\d{5}\/\d{16}(?:[-=][^/]+)?$|\/\/(?:delayed|claimed|poison|reasons)\//;

const goFields = ["Op", "Addr", "Metadata", "Instance"];

/**
 * Returns whether an entry shows that its service exists. A reader that is given a service name accepts every object with
 * an `Addr`, as Go's resolver does. A reader that searches for services also meets settings, messages and election values
 * with such a field, and must not publish them.
 */
export function isRegistration(scope: RegistryScope, entry: RegistryEntry): boolean {
  if (entry.type !== "endpoint" || entry.isGoZero) return true;
  const { service, key, leaseId, value } = entry;
  const id = key.slice(instancePrefix(scope, service).length);
  if (value.instance?.place !== undefined || id === value.address) return true;
  if (payloadKey.test(key) || (leaseId !== 0n && id === formatLeaseId(leaseId))) return false;
  // Go's endpoint manager always writes `Op` and `Metadata`.
  const fields = JSON.parse(value.text) as { readonly [field: string]: unknown };
  const isComplete = fields["Op"] === 0 && (leaseId !== 0n || "Metadata" in fields);
  return isComplete && Object.keys(fields).every((field) => goFields.includes(field));
}
