// What is stored for an instance of a service: the JSON of Go's naming/endpoints, so that Go's gRPC resolver and ours see
// the same, with one more field of our own that Go ignores.
//   key    <service>/<id>, or <service>/<address>#<start of the instance's id> where no id was given
//   value  {"Op":0,"Addr":"10.0.0.7:8443","Metadata":...,
//           "Instance":{"id":"...","epoch":1,"version":1,"weight":1,"place":"10.0.0.7:8443",
//                       "since":"2030-01-31T12:00:00.000Z"}}
//
// One field of the metadata has a meaning here, whoever wrote it: `zone`, a text that says where the instance runs.
//
// Names of services may contain one another: the instances of `user/admin` lie below `user/` too. A record of ours says in
// `place` what of its key comes after its service. Where a record says nothing, nothing but its address may have a slash.
import { type Codec, InvalidArgumentError, type SchemaOutput, type StandardSchema, validate } from "../../sdk/index.ts";

/** Which process wrote an endpoint. Absent from what Go and others register. */
export interface Instance {
  /** Drawn anew for each registration. */
  readonly id: string;
  /** Counts how often that registration had to be made anew: after a lost session, or after another hand removed it. */
  readonly epoch: number;
  /** Counts its writes, so that each can be told from all others. */
  readonly version: number;
  /** Share of the calls that it wants, relative to the others'. */
  readonly weight: number;
  /** The part of its key after the service, without what tells processes at one address from each other. */
  readonly place: string | undefined;
  /**
   * `leaving`: written right before the key is deleted, so that a farewell can be told from a lease that ran out. To others
   * it looks like any endpoint, for that moment.
   */
  readonly state: "listed" | "leaving";
  /** Another hand has written this, and asks its process for something. See `drain.ts`. */
  readonly ask?: InstanceOrder;
  /** When it registered, by the clock of its machine. */
  readonly since: Date | undefined;
}

/** What the process of an instance can be asked for: to take it off the list, or to put it back. */
export type InstanceOrder = "drain" | "resume";

/** A stored endpoint. */
export interface EndpointRecord<M = unknown> {
  readonly address: string;
  readonly metadata: M;
  /** `metadata.zone`, also where a schema leaves that out. */
  readonly zone: string | undefined;
  readonly instance: Instance | undefined;
  /** All of it, as it is stored. */
  readonly text: string;
}

/** Prefix of a service's endpoints. */
export const servicePrefix = (service: string): string => `${service}/`;

/** A name that leads to keys of its own. */
export function checkedService(service: string): string {
  const found = JSON.stringify(service);
  if (typeof service !== "string" || service === "") {
    throw new InvalidArgumentError(`service: expected a name such as "billing", found ${found}`);
  }
  if (service.endsWith("/")) throw new InvalidArgumentError(`service: leave out the slash at the end of ${found}`);
  return service;
}

/** An id that cannot be taken for an instance of another service. */
export function checkedId(id: string): string {
  if (id !== "" && !id.includes("/")) return id;
  const found = JSON.stringify(id);
  throw new InvalidArgumentError(
    `id: expected at least one character and no slash, which separates services; found ${found}`,
  );
}

/**
 * Ends the keys of processes that may share a place: workers of one program that listen at one port. So none overwrites
 * another, and the place is listed as long as one of them lives.
 */
const sharedSuffix = (instanceId: string): string => `#${instanceId.slice(0, 8)}`;

/** Where an instance is stored whose place others may share, and where those are. */
export function sharedKey(service: string, place: string, instanceId: string) {
  const base = servicePrefix(service) + place;
  const key = base + sharedSuffix(instanceId);
  // "$" comes right after "#", and nothing comes between a key and the same key with a zero behind it.
  const others = [
    { from: `${base}#`, to: key },
    { from: `${key}\0`, to: `${base}$` },
  ] as const;
  return { key, others };
}

/** The key of the place that a stored instance has, alone or with others. */
export function placeKeyOf(key: string, { instance }: EndpointRecord): string {
  const suffix = instance === undefined ? "" : sharedSuffix(instance.id);
  return suffix !== "" && key.endsWith(suffix) ? key.slice(0, -suffix.length) : key;
}

/** Whether a record belongs to a service itself, rather than to one further down. `rest` is its key without the prefix. */
export function isInstanceOf(rest: string, record: EndpointRecord): boolean {
  const place = record.instance?.place;
  return place === undefined ? !rest.includes("/") || rest === record.address : placeKeyOf(rest, record) === place;
}

/** What is stored as metadata of an instance whose zone is known. */
export function metadataWithZone(metadata: unknown, zone: string | undefined): unknown {
  if (zone === undefined) return metadata;
  if (zone === "")
    throw new InvalidArgumentError('zone: expected a name such as "eu-1"; leave it out where there is none');
  if (metadata === undefined || metadata === null) return { zone };
  if (typeof metadata === "object" && !Array.isArray(metadata)) return { ...metadata, zone };
  const found = JSON.stringify(metadata);
  throw new InvalidArgumentError(
    `zone: it is kept as \`metadata.zone\`, so metadata must be an object; found ${found}`,
  );
}

function zoneOf(metadata: unknown): string | undefined {
  const zone = typeof metadata === "object" && metadata !== null && "zone" in metadata ? metadata.zone : undefined;
  return typeof zone === "string" && zone !== "" ? zone : undefined;
}

/** The service that a stored instance belongs to, see {@link isInstanceOf}; `undefined` where its key has no room for one. */
export function serviceOf(key: string, record: EndpointRecord): string | undefined {
  const placeKey = placeKeyOf(key, record);
  const ownPlace = record.instance?.place ?? record.address;
  const place = placeKey.endsWith(`/${ownPlace}`) ? ownPlace : placeKey.slice(placeKey.lastIndexOf("/") + 1);
  const service = placeKey.slice(0, -place.length - 1);
  return service === "" || service.endsWith("/") || !isInstanceOf(key.slice(service.length + 1), record)
    ? undefined
    : service;
}

export function encodeEndpoint(address: string, metadata: unknown, instance: Instance): string {
  // Only what is out of the ordinary is written.
  const { state, ...rest } = instance;
  const stored = state === "listed" ? rest : { ...rest, state };
  return JSON.stringify({ Op: 0, Addr: address, Metadata: metadata ?? null, Instance: stored });
}

function refuseToWrite(): never {
  throw new TypeError("endpoints are written by their registrations");
}

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Reads endpoints; with a schema, their metadata must fit it. Throws for what is no endpoint. */
export function endpointCodec<S extends StandardSchema>(schema: S): Codec<EndpointRecord<SchemaOutput<S>>, never>;
export function endpointCodec(schema?: StandardSchema): Codec<EndpointRecord, never>;
export function endpointCodec(schema?: StandardSchema): Codec<EndpointRecord, never> {
  return {
    name: "endpoint",
    encode: refuseToWrite,
    decode: async (stored) => {
      const record = parseEndpoint(decoder.decode(stored));
      // Who leaves has nothing to say any more.
      const isJudged = schema !== undefined && record.instance?.state !== "leaving";
      return !isJudged ? record : { ...record, metadata: await validate(schema, record.metadata) };
    },
  };
}

export function parseEndpoint(text: string): EndpointRecord {
  const parsed: unknown = JSON.parse(text);
  const { Addr, Metadata, Instance } = fieldsOf(parsed, "an endpoint");
  if (typeof Addr !== "string" || Addr === "") throw new TypeError("Addr: expected an address, found none");
  const instance = parseInstance(Instance);
  return { address: Addr, metadata: Metadata ?? undefined, zone: zoneOf(Metadata), instance, text };
}

function parseInstance(value: unknown): Instance | undefined {
  if (value === undefined || value === null) return undefined;
  const { id, epoch, version, weight, place, state, since, ask } = fieldsOf(value, "Instance");
  if (typeof id !== "string" || typeof epoch !== "number") throw new TypeError("Instance: expected an id and an epoch");
  return {
    id,
    epoch,
    version: typeof version === "number" ? version : 0,
    weight: typeof weight === "number" && weight >= 0 ? weight : 1,
    place: typeof place === "string" ? place : undefined,
    state: state === "leaving" ? state : "listed",
    since: typeof since === "string" && !Number.isNaN(Date.parse(since)) ? new Date(since) : undefined,
    ...(ask === "drain" || ask === "resume" ? { ask } : {}),
  };
}

function fieldsOf(value: unknown, what: string): { readonly [field: string]: unknown } {
  if (typeof value !== "object" || value === null) throw new TypeError(`${what}: expected an object`);
  return value as { readonly [field: string]: unknown };
}

/** A stored endpoint; `undefined` for what is none. */
export function readEndpoint(stored: Uint8Array): EndpointRecord | undefined {
  try {
    return parseEndpoint(decoder.decode(stored));
  } catch {
    return undefined;
  }
}

const addressField = Buffer.from('"Addr"');

/** Whether a value may be an endpoint: a look that costs next to nothing, for stores in which most are none. */
export const mayBeEndpoint = (stored: Uint8Array): boolean =>
  Buffer.from(stored.buffer, stored.byteOffset, stored.byteLength).includes(addressField);

/** What is no endpoint is `undefined`: most keys of a store are none. */
export const maybeEndpoint: Codec<EndpointRecord | undefined, never> = {
  name: "endpoint",
  encode: refuseToWrite,
  decode: readEndpoint,
};
