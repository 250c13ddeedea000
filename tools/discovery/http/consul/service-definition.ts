// Parses the definitions of services and checks. As in Consul, field names are case-insensitive, `null` means absent, and
// an unknown field is an error. A field is ignored only if it has no influence on which instances get traffic.
import { isIP } from "node:net";
import { withoutBrackets } from "../../../../lib/net/host-port.ts";
import { isWildcard } from "../../../../lib/net/own-address.ts";
import { isObject } from "../../../../lib/text/json-fields.ts";
import { type CheckStatus, maxProbeTimeoutMs, type PersistentCheck } from "../../../../recipes/for-tools.ts";
import type { TaggedAddresses } from "../../instance.ts";
import { HttpError } from "../response.ts";
import { parseConsulDurationMs } from "./blocking.ts";

export interface ServiceDefinition {
  readonly id: string;
  readonly name: string;
  /** Empty if the client did not specify one. */
  readonly host: string;
  readonly port: number | undefined;
  readonly tags: readonly string[];
  readonly meta: { readonly [name: string]: string };
  readonly weights: { readonly passing: number; readonly warning: number } | undefined;
  readonly taggedAddresses: TaggedAddresses;
  readonly enableTagOverride: boolean;
  readonly checks: readonly PersistentCheck[];
}

const maxNameLength = 256;
/** Consul's minimum. A new check starts critical, so a shorter time could remove a healthy instance. */
const minDeregisterAfterMs = 60_000;
const defaultProbeTimeoutMs = 10_000;

const invalid = (message: string): HttpError => new HttpError(400, `Invalid request: ${message}`);

/** The fields of one JSON object. Reading a field consumes it, and {@link end} rejects the rest. */
export class Fields {
  readonly #fields = new Map<string, { readonly name: string; readonly value: unknown }>();

  constructor(value: unknown, subject: string) {
    if (!isObject(value)) throw invalid(`${subject} must be a JSON object`);
    for (const [name, field] of Object.entries(value)) {
      if (field !== null) this.#fields.set(normalize(name), { name, value: field });
    }
  }

  has(name: string): boolean {
    return this.#fields.has(normalize(name));
  }

  take(name: string): unknown {
    const field = this.#fields.get(normalize(name));
    this.#fields.delete(normalize(name));
    return field?.value;
  }

  string(name: string): string {
    return this.#typed(name, "a string", isString) ?? "";
  }

  boolean(name: string): boolean {
    return this.#typed(name, "a boolean", (value) => typeof value === "boolean") ?? false;
  }

  /** Returns `undefined` for 0, which Go clients send for an unset field. */
  uint16(name: string): number | undefined {
    const isValid = (value: unknown): value is number => typeof value === "number" && (value & 0xffff) === value;
    return this.#typed(name, "an integer from 0 to 65535", isValid) || undefined;
  }

  list(name: string): readonly unknown[] {
    return this.#typed(name, "an array", Array.isArray) ?? [];
  }

  strings(name: string): readonly string[] {
    return this.#typed(name, "an array of strings", isStrings) ?? [];
  }

  map<T>(name: string, expected: string, isValue: (value: unknown) => value is T): { readonly [name: string]: T } {
    const isValid = (value: unknown): value is { [name: string]: T } =>
      isObject(value) && Object.values(value).every(isValue);
    return this.#typed(name, `an object of ${expected}`, isValid) ?? {};
  }

  /** Accepts Go's syntax, or a number of nanoseconds. Returns `undefined` for an empty or zero duration. */
  durationMs(name: string): number | undefined {
    const value = this.take(name) ?? "";
    const ms = typeof value === "number" ? value / 1e6 : isString(value) ? parseConsulDurationMs(value) : undefined;
    if (ms === undefined || ms < 0) throw invalid(`${name} must be a duration with a unit, such as "30s"`);
    return Math.ceil(ms) || undefined;
  }

  /** `ignored` fields have no effect here. `unsupported` ones are accepted only if they are empty. */
  end(ignored: readonly string[], unsupported: readonly string[] = []): void {
    for (const name of ignored) this.take(name);
    for (const name of unsupported) if (!isEmpty(this.take(name))) throw invalid(`${name} is not supported`);
    for (const { name } of this.#fields.values()) throw invalid(`unknown field "${name}"`);
  }

  #typed<T>(name: string, expected: string, isValid: (value: unknown) => value is T): T | undefined {
    const value = this.take(name);
    if (value === undefined || isValid(value)) return value;
    throw invalid(`${name} must be ${expected}`);
  }
}

/** @param defaultDeregisterAfterMs Applies to checks without `DeregisterCriticalServiceAfter`. 0 means never. */
export function parseServiceDefinition(body: unknown, defaultDeregisterAfterMs: number): ServiceDefinition {
  const fields = new Fields(body, "the service definition");
  const name = fields.string("Name");
  if (name === "") throw new HttpError(400, "Missing service name");
  const id = fields.string("ID") || name;
  if (Math.max(name.length, id.length) > maxNameLength || /\p{Surrogate}/u.test(id)) {
    throw invalid(`Name and ID must be valid Unicode of at most ${maxNameLength} characters`);
  }
  const host = withoutBrackets(fields.string("Address"));
  if (isIP(host) === 0 ? !/^[\w.-]*$/.test(host) : isWildcard(host)) {
    throw invalid(`Address must be a hostname or an IP address other than a wildcard, got "${host}"`);
  }
  const meta = fields.map("Meta", "strings", isString);
  for (const key of Object.keys(meta)) {
    if (!/^[\w-]{1,128}$/.test(key)) throw invalid(`Meta key "${key}" must have 1 to 128 letters, digits, _ or -`);
    if (key === "tags" || key === "ports") throw invalid(`Meta key "${key}" is reserved`);
  }
  const weights = parseWeights(new Fields(fields.take("Weights") ?? {}, "Weights"));
  const taggedAddresses = parseTaggedAddresses(fields.map("TaggedAddresses", "objects", isObject));
  const definitions = [fields.take("Check"), ...fields.list("Checks")].filter((check) => !isEmpty(check));
  const checks = definitions.map((definition, index) => {
    const check = new Fields(definition, "a check");
    const defaultId = definitions.length === 1 ? `service:${id}` : `service:${id}:${index + 1}`;
    return parseCheck(check, check.string("CheckID") || defaultId, check.string("Name"), defaultDeregisterAfterMs);
  });
  const [port, tags] = [fields.uint16("Port"), fields.strings("Tags")];
  const enableTagOverride = fields.boolean("EnableTagOverride");
  takeTenancy(fields);
  // Only the service mesh uses `Locality`.
  fields.end(["Locality"], ["Kind", "Proxy", "Connect", "SocketPath", "Ports", "Token"]);
  return { id, name, host, port, tags, meta, weights, taggedAddresses, enableTagOverride, checks };
}

/** Parses the body of `PUT /v1/agent/check/register`. */
export function parseCheckRegistration(
  body: unknown,
  defaultDeregisterAfterMs: number,
): { readonly serviceId: string; readonly check: PersistentCheck } {
  const fields = new Fields(body, "the check definition");
  const [name, serviceId] = [fields.string("Name"), fields.string("ServiceID")];
  if (name === "") throw new HttpError(400, "Missing check name");
  if (serviceId === "") throw invalid("a check of a whole node is not supported; set ServiceID");
  takeTenancy(fields);
  const [id, checkId] = [fields.string("ID"), fields.string("CheckID")];
  return { serviceId, check: parseCheck(fields, id || checkId || name, name, defaultDeregisterAfterMs) };
}

function takeTenancy(fields: Fields): void {
  for (const scope of ["Namespace", "Partition"]) {
    if (!["", "default"].includes(fields.string(scope))) throw invalid(`${scope} must be "default"`);
  }
}

function parseWeights(fields: Fields): ServiceDefinition["weights"] {
  const isSet = fields.has("Passing") || fields.has("Warning");
  const [passing, warning = 0] = [fields.uint16("Passing"), fields.uint16("Warning")];
  fields.end([]);
  if (isSet && passing === undefined) throw invalid("Weights.Passing must be greater than 0");
  return passing === undefined ? undefined : { passing, warning };
}

/** An address is free text, because Kratos stores URLs in it. Only those that DNS serves must be IP addresses. */
function parseTaggedAddresses(addresses: { readonly [tag: string]: object }): TaggedAddresses {
  return Object.fromEntries(
    Object.entries(addresses).map(([tag, value]) => {
      const fields = new Fields(value, "a tagged address");
      const tagged = { Address: fields.string("Address"), Port: fields.uint16("Port") ?? 0 };
      fields.end([]);
      const version = /^lan_ipv([46])$/.exec(tag)?.[1];
      if (version !== undefined && (isIP(tagged.Address) !== Number(version) || isWildcard(tagged.Address))) {
        throw invalid(`TaggedAddresses.${tag} must be an IPv${version} address other than a wildcard`);
      }
      return [tag, tagged];
    }),
  );
}

export function parseStatus(status: string): CheckStatus {
  if (status === "passing" || status === "warning" || status === "critical") return status;
  throw invalid(`Status must be passing, warning or critical, got "${status}"`);
}

function parseCheck(fields: Fields, id: string, name: string, defaultDeregisterAfterMs: number): PersistentCheck {
  const [http, tcp, grpc] = [fields.string("HTTP"), fields.string("TCP"), fields.string("GRPC")];
  const [ttl, interval] = [fields.durationMs("TTL"), fields.durationMs("Interval")];
  const deregisterAfterMs = fields.durationMs("DeregisterCriticalServiceAfter") ?? defaultDeregisterAfterMs;
  const common = {
    id,
    initialStatus: parseStatus(fields.string("Status") || "critical"),
    ...(name === "" ? {} : { name }),
    ...removalAfter(deregisterAfterMs),
  };
  const timeout = fields.durationMs("Timeout") ?? defaultProbeTimeoutMs;
  const failureThreshold = fields.uint16("FailuresBeforeCritical") ?? 1;
  const warningThreshold = fields.uint16("FailuresBeforeWarning");
  const successThreshold = fields.uint16("SuccessBeforePassing");
  const redirects = fields.boolean("DisableRedirects") ? { followRedirects: false } : {};
  const tlsServerName = fields.string("TLSServerName");
  const tls = { tlsSkipVerify: fields.boolean("TLSSkipVerify"), ...(tlsServerName === "" ? {} : { tlsServerName }) };
  const method = fields.string("Method").toUpperCase() || "GET";
  const header = Object.entries(fields.map("Header", "string arrays", isStrings));
  const grpcScheme = fields.boolean("GRPCUseTLS") ? "https://" : "";
  fields.end(["Notes", "OutputMaxSize"], unsupportedCheckFields);
  if ([http, tcp, grpc, ttl].filter(Boolean).length !== 1) {
    throw invalid("a check must have exactly one of TTL, HTTP, TCP and GRPC");
  }
  if (ttl !== undefined && interval !== undefined) throw invalid("a check cannot have both TTL and Interval");
  if (ttl !== undefined) return { ...common, ttl: `${ttl}ms` };
  if (interval === undefined) throw invalid("an HTTP, TCP or GRPC check must have an Interval");
  if (timeout > maxProbeTimeoutMs) throw invalid(`Timeout must be at most ${maxProbeTimeoutMs / 1000}s`);
  if (warningThreshold !== undefined && warningThreshold > failureThreshold) {
    throw invalid("FailuresBeforeWarning must not exceed FailuresBeforeCritical");
  }
  const probe = { ...common, interval, timeout, failureThreshold, warningThreshold, successThreshold };
  if (tcp !== "") return { ...probe, tcp: withHost(tcp) };
  if (grpc !== "") return { ...probe, ...tls, grpc: grpcScheme + withHost(grpc) };
  if (method !== "GET" && method !== "HEAD") throw invalid(`Method must be GET or HEAD, got "${method}"`);
  const headers = Object.fromEntries(header.map(([name, values]) => [name, values.join(", ")]));
  return { ...probe, ...tls, ...redirects, http, method, headers };
}

/** In Go, an address without a host, such as `:8080`, means this host. */
const withHost = (address: string): string => (/^:\d/.test(address) ? `localhost${address}` : address);

const unsupportedCheckFields = [
  "Script",
  "Args",
  "ScriptArgs",
  "Shell",
  "DockerContainerID",
  "OSService",
  "AliasNode",
  "AliasService",
  "UDP",
  "H2PING",
  "H2PingUseTLS",
  "TCPUseTLS",
  "Body",
  "Token",
];

/** Consul also accepts the snake-case names of its configuration files. */
const normalize = (name: string): string => name.toLowerCase().replaceAll("_", "");

const isString = (value: unknown): value is string => typeof value === "string";

const isStrings = (value: unknown): value is string[] => Array.isArray(value) && value.every(isString);

/** Whether a value is unset, or an object or array with only unset members. */
const isEmpty = (value: unknown): boolean =>
  !value || (typeof value === "object" && Object.values(value).every((member) => !member));

/** Returns the option that removes an instance whose check stays critical for `ms`; 0 means never. */
export const removalAfter = (ms: number): { readonly deregisterAfter?: number } =>
  ms === 0 ? {} : { deregisterAfter: Math.max(minDeregisterAfterMs, ms) };
