// Stored format of a service instance: the JSON of Go's naming/endpoints, so that Go's gRPC resolver interoperates,
// plus an `Instance` field that Go ignores.
//   key    services/<service>/<id>, or services/<service>/<address>#<instance ID prefix> if no ID was given
//   value  {"Op":0,"Addr":"10.0.0.7:8443","Metadata":...,
//           "Instance":{"id":"...","epoch":1,"version":1,"weight":1,"place":"10.0.0.7:8443",
//                       "since":"2030-01-31T12:00:00.000Z"}}
//
// `services/` is the default of the client's `servicePrefix`.
//
// The only metadata fields that are interpreted are `zone`, `ports` and `envoy-*`, regardless of which client wrote them.
//
// Service names can nest: the instances of `user/admin` are also under `user/`. Permissions apply to keys, so the key
// alone decides the service; see `serviceOf`.

import { checkJsonDepth, parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { validate } from "../../../sdk/for-recipes.ts";
import { type Codec, InvalidArgumentError, type StandardSchema } from "../../../sdk/index.ts";
import { checkEnvoySettings } from "./envoy-settings.ts";

/** Identifies the process that wrote a record. Absent from records of other client libraries. */
export interface Instance {
  /** Random ID, generated per registration. */
  readonly id: string;
  /** Incremented each time the key is recreated, for example after a lost session or an external delete. */
  readonly epoch: number;
  /** Incremented with each write, so that every write is distinguishable. */
  readonly version: number;
  /** Relative load-balancing weight. */
  readonly weight: number;
  /** The endpoint ID: the part of the key after the service name, without the per-process suffix. */
  readonly place: string | undefined;
  /**
   * `leaving` is written just before the key is deleted, to distinguish a graceful deregistration from a lease expiry.
   * Other client libraries see a normal endpoint until the delete.
   */
  readonly state: "listed" | "leaving";
  /** A request from another process to the owner of the record. See `drain.ts`. */
  readonly ask?: DrainRequest;
  /** Registration time according to the instance's clock. */
  readonly since: Date | undefined;
  /** Set if the record is derived from a persistent instance and has no owning process. */
  readonly isPersistent?: true;
}

/** A request to an instance to deregister, to register again, or to adopt the weight in the record. */
export type DrainRequest = "drain" | "resume" | "weight";

export const isDrainRequest = (value: unknown): value is DrainRequest =>
  value === "drain" || value === "resume" || value === "weight";

/** A stored endpoint. */
export interface EndpointRecord<M = unknown> {
  readonly address: string;
  readonly metadata: M;
  /** `metadata.zone`, even if the metadata schema strips it. */
  readonly zone: string | undefined;
  /** `metadata.ports`, likewise. */
  readonly ports: ReadonlyMap<string, number>;
  readonly instance: Instance | undefined;
  /** The raw stored value. */
  readonly text: string;
}

/** Where a registry is stored; usually a client. Every function that builds or parses a key of the registry takes one. */
export interface RegistryScope {
  /** Empty, or ends with a slash. */
  readonly servicePrefix: string;
}

/** Returns the prefix of all keys of a service. Its final slash keeps `billing2` out of the range of `billing`. */
export const instancePrefix = (scope: RegistryScope, service: string): string => `${scope.servicePrefix}${service}/`;

/** What tells a service from one of the same name in another environment. */
export interface ServiceIdentity {
  readonly service: string;
  /** The prefix of its keys on the server, which is the same however a client divides it into namespace and name. */
  readonly key: string;
  /** The cluster ID, once the client knows it. */
  readonly cluster: string | undefined;
}

/** A scope that may know where its keys are stored. */
export type LocatedScope = RegistryScope & { readonly namespace?: string; readonly clusterId?: bigint | undefined };

export const identityOf = (scope: LocatedScope, service: string): ServiceIdentity => ({
  service,
  key: (scope.namespace ?? "") + instancePrefix(scope, service),
  cluster: scope.clusterId?.toString(16),
});

/** Names the keys that were searched, since the instances may be in another namespace or under another service prefix. */
export const describeAbsence = (client: RegistryScope & { readonly namespace: string }, service: string): string =>
  `${service} has no instances under ${JSON.stringify(client.namespace + instancePrefix(client, service))}`;

/** The path segment below a service that holds its health and its persistent instances; see `state-record.ts`. */
export const stateSegment = ".registry";

/** The start of an address that may contain slashes: a Unix socket, or a URL registered by a Go client. */
const addressStart = /\/(?:unix(?:-abstract)?:|[a-z][a-z0-9+.-]*:\/\/)/i;

/** Validates a service name. */
export function checkedService(service: string): string {
  const found = JSON.stringify(service);
  if (typeof service !== "string" || service === "") {
    throw new InvalidArgumentError(`invalid service: expected a name such as "billing", got ${found}`);
  }
  if (service.endsWith("/"))
    throw new InvalidArgumentError(`invalid service: expected no trailing slash, got ${found}`);
  if (service.split("/").includes(stateSegment))
    throw new InvalidArgumentError(`invalid service: the path segment ${stateSegment} is reserved, got ${found}`);
  if (addressStart.test(`/${service}//`))
    throw new InvalidArgumentError(`invalid service: a path segment starts like a URL or a Unix socket, got ${found}`);
  return service;
}

/** Validates a load-balancing weight. */
export function checkedWeight(weight = 1): number {
  if (!(weight >= 0 && Number.isFinite(weight))) {
    throw new InvalidArgumentError(`invalid weight: expected a finite number of at least 0, got ${weight}`);
  }
  return weight;
}

/** Validates an instance ID. A slash would make it look like an instance of a nested service. */
export function checkedId(id: string): string {
  if (typeof id === "string" && id !== "" && !id.includes("/")) return id;
  const found = JSON.stringify(id);
  throw new InvalidArgumentError(`invalid id: expected a non-empty string without slashes, got ${found}`);
}

/**
 * Per-process key suffix. Processes that share an address, such as workers on one port, each get their own key, so the
 * address stays registered as long as one of them is alive.
 */
const sharedSuffix = (instanceId: string): string => `#${instanceId.slice(0, 8)}`;

/** Returns the key of a process at a shared address, and the ranges that hold the keys of the other processes there. */
export function sharedKey(scope: RegistryScope, service: string, place: string, instanceId: string) {
  const base = instancePrefix(scope, service) + place;
  const key = base + sharedSuffix(instanceId);
  // "$" is the byte after "#", and `key + "\0"` is the first key after `key`.
  const others = [
    { from: `${base}#`, to: key },
    { from: `${key}\0`, to: `${base}$` },
  ] as const;
  return { key, others };
}

/** Returns the endpoint key of a stored instance: its key without the per-process suffix. */
export function placeKeyOf(key: string, { instance }: EndpointRecord): string {
  const suffix = instance === undefined ? "" : sharedSuffix(instance.id);
  return suffix !== "" && key.endsWith(suffix) ? key.slice(0, -suffix.length) : key;
}

/**
 * Returns the service that an endpoint key belongs to, or `undefined` if the key has no valid service name. The name
 * ends at the last slash, or where an address with slashes starts. The value must have no influence: otherwise a role on
 * `user/admin/` could write an instance of `user`.
 */
export function serviceOf({ servicePrefix }: RegistryScope, key: string): string | undefined {
  if (!key.startsWith(servicePrefix)) return undefined;
  const path = key.slice(servicePrefix.length);
  const service = path.slice(0, Math.max(0, addressStart.exec(path)?.index ?? path.lastIndexOf("/")));
  const isValid = service !== "" && !service.endsWith("/") && !addressStart.test(`/${service}//`);
  return isValid && !service.split("/").includes(stateSegment) ? service : undefined;
}

/** Returns whether a record is an instance of `service`. One of ours that was copied to another key is not. */
export function isInstanceOf(scope: RegistryScope, service: string, key: string, record: EndpointRecord): boolean {
  const place = record.instance?.place;
  return (
    serviceOf(scope, key) === service &&
    (place === undefined || placeKeyOf(key, record) === instancePrefix(scope, service) + place)
  );
}

/** Validates the metadata of a registration, and returns it with `zone` added, if one is given. */
export function checkedMetadata(metadata: unknown, zone: string | undefined): unknown {
  checkStorable(metadata);
  checkEnvoySettings(metadata);
  if (zone === undefined) return metadata;
  if (typeof zone !== "string" || zone === "")
    throw new InvalidArgumentError(
      `invalid zone: expected a name such as "eu-1", got ${JSON.stringify(zone)}; omit the option if there is no zone`,
    );
  if (metadata === undefined || metadata === null) return { zone };
  if (typeof metadata === "object" && !Array.isArray(metadata)) {
    const { zone: stored = zone } = metadata as { readonly zone?: unknown };
    if (stored === zone) return { ...metadata, zone };
    throw new InvalidArgumentError(
      `invalid metadata.zone: ${JSON.stringify(stored)} differs from the option zone, ${JSON.stringify(zone)}; remove it from the metadata`,
    );
  }
  const found = JSON.stringify(metadata);
  throw new InvalidArgumentError(
    `invalid metadata: expected an object, because zone is stored as \`metadata.zone\`, got ${found}`,
  );
}

const noPorts: ReadonlyMap<string, number> = new Map();

/** Returns the valid entries of `metadata.ports`. */
export function portsOf(metadata: unknown): ReadonlyMap<string, number> {
  const ports = (metadata as { readonly ports?: unknown } | null | undefined)?.ports;
  if (typeof ports !== "object" || ports === null || Array.isArray(ports)) return noPorts;
  return new Map(Object.entries(ports).filter(([, port]) => Number.isInteger(port) && port > 0 && port <= 65_535));
}

function zoneOf(metadata: unknown): string | undefined {
  const zone = typeof metadata === "object" && metadata !== null && "zone" in metadata ? metadata.zone : undefined;
  return typeof zone === "string" && zone !== "" ? zone : undefined;
}

export function encodeEndpoint(address: string, metadata: unknown, instance: Instance): string {
  // The default state is omitted.
  const { state, ...rest } = instance;
  const stored = state === "listed" ? rest : { ...rest, state };
  return JSON.stringify({ Op: 0, Addr: address, Metadata: metadata ?? null, Instance: stored });
}

function rejectEncode(): never {
  throw new TypeError("the endpoint codec is decode-only");
}

const decoder = new TextDecoder("utf-8", { fatal: true });

/**
 * Returns a decode-only codec for endpoint records. It throws if a record is malformed or its metadata fails `schema`.
 */
export function endpointCodec(schema?: StandardSchema): Codec<EndpointRecord, never> {
  return {
    name: "endpoint",
    encode: rejectEncode,
    decode: (stored) => {
      const record = parseEndpoint(decoder.decode(stored));
      // The record of a leaving instance carries no metadata to validate.
      if (schema === undefined || record.instance?.state === "leaving") return record;
      const withMetadata = (metadata: unknown): EndpointRecord => ({ ...record, metadata });
      const validated = validate(schema, record.metadata);
      return validated instanceof Promise ? validated.then(withMetadata) : withMetadata(validated);
    },
  };
}

const maxDepth = 100;

/** A state record holds the metadata at its second level. */
const maxMetadataDepth = maxDepth - 2;

/** Parses stored JSON. The limit keeps one record from breaking a reader of all services. */
export const parseRecord = (text: string): unknown => parseLimitedJson(text, maxDepth);

/** Rejects metadata that cannot be stored, or whose record no reader would accept. */
function checkStorable(metadata: unknown): void {
  try {
    checkJsonDepth(JSON.stringify(metadata) ?? "", maxMetadataDepth);
  } catch (cause) {
    const expected = `expected a JSON value that is nested at most ${maxMetadataDepth} levels deep`;
    throw new InvalidArgumentError(`invalid metadata: ${expected}`, { cause });
  }
}

export function parseEndpoint(text: string): EndpointRecord {
  const { Addr, Metadata, Instance } = fieldsOf(parseRecord(text), "endpoint record");
  if (typeof Addr !== "string" || Addr === "") throw new TypeError("invalid Addr: expected a non-empty string");
  const instance = parseInstance(Instance);
  return {
    address: Addr,
    metadata: Metadata ?? undefined,
    zone: zoneOf(Metadata),
    ports: portsOf(Metadata),
    instance,
    text,
  };
}

function parseInstance(value: unknown): Instance | undefined {
  if (value === undefined || value === null) return undefined;
  const { id, epoch, version, weight, place, state, since, ask, isPersistent } = fieldsOf(value, "Instance");
  if (typeof id !== "string" || typeof epoch !== "number")
    throw new TypeError("invalid Instance: expected an id and an epoch");
  const sinceMs = typeof since === "string" ? Date.parse(since) : Number.NaN;
  return {
    id,
    epoch,
    version: typeof version === "number" ? version : 0,
    weight: typeof weight === "number" && weight >= 0 ? weight : 1,
    place: typeof place === "string" ? place : undefined,
    state: state === "leaving" ? state : "listed",
    since: Number.isNaN(sinceMs) ? undefined : new Date(sinceMs),
    ...(isDrainRequest(ask) ? { ask } : {}),
    ...(isPersistent === true ? { isPersistent } : {}),
  };
}

function fieldsOf(value: unknown, what: string): { readonly [field: string]: unknown } {
  if (typeof value !== "object" || value === null) throw new TypeError(`invalid ${what}: expected an object`);
  return value as { readonly [field: string]: unknown };
}

/** Parses a stored endpoint. Returns `undefined` for any other value. */
export function readEndpoint(stored: Uint8Array): EndpointRecord | undefined {
  try {
    return parseEndpoint(decoder.decode(stored));
  } catch {
    return undefined;
  }
}
