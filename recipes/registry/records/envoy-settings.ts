// How Envoy calls a service. The settings are the metadata fields `envoy-*` of its instances. They are flat strings, so
// that every way to register can set them, including the `Meta` of the Consul API.

import { toMs } from "../../../sdk/for-recipes.ts";
import { type Duration, InvalidArgumentError } from "../../../sdk/index.ts";

/** What the requests that go to the same instance have in common. */
export type Affinity = "cookie" | "source-ip" | `header:${string}`;

export interface EnvoySettings {
  readonly affinity: Affinity | undefined;
  /** Limits a request, from its last byte to the last byte of the response, including retries. */
  readonly timeoutMs: number | undefined;
  /** Limits the wait for the response headers of one instance. */
  readonly attemptTimeoutMs: number | undefined;
  /** Limits the time in which a request sends and receives nothing. */
  readonly idleTimeoutMs: number;
}

const fieldPrefix = "envoy-";
const fieldNames = ["envoy-affinity", "envoy-timeout", "envoy-attempt-timeout", "envoy-idle-timeout"];
/** The default of Envoy. */
const defaultIdleTimeoutMs = 300_000;
/** Envoy rejects the routes of all services if one duration is out of its range. */
const maxTimeoutMs = 24 * 3_600_000;

type Fields = readonly (readonly [name: string, value: unknown])[];

const prefixedFieldsOf = (metadata: unknown): Fields =>
  Object.entries(typeof metadata === "object" && metadata !== null ? metadata : {})
    .filter(([name, value]) => name.startsWith(fieldPrefix) && value !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1));

/** Returns the fields of `metadata` that are known settings, sorted by name. */
export const envoyFieldsOf = (metadata: unknown): Fields =>
  prefixedFieldsOf(metadata).filter(([name]) => fieldNames.includes(name));

/**
 * Validates the settings of a new registration.
 *
 * @throws {InvalidArgumentError} A setting is unknown or invalid, or cannot take effect.
 */
export function checkEnvoySettings(metadata: unknown): void {
  for (const [name] of prefixedFieldsOf(metadata)) {
    if (!fieldNames.includes(name)) throw invalid(name, `unknown setting; expected one of ${fieldNames.join(", ")}`);
  }
  readEnvoySettings(metadata);
}

/**
 * Returns `undefined` if the metadata has no settings. Ignores unknown fields, which a later version may have written.
 *
 * @throws {InvalidArgumentError} A setting is invalid, or cannot take effect.
 */
export function readEnvoySettings(metadata: unknown): EnvoySettings | undefined {
  const fields = new Map(envoyFieldsOf(metadata));
  if (fields.size === 0) return undefined;
  const affinity = readAffinity(fields.get("envoy-affinity"));
  const timeoutMs = readTimeout(fields, "envoy-timeout");
  const attemptTimeoutMs = readTimeout(fields, "envoy-attempt-timeout");
  // The default would end a slow request before a longer timeout does.
  const idleTimeoutMs = readTimeout(fields, "envoy-idle-timeout") ?? Math.max(defaultIdleTimeoutMs, timeoutMs ?? 0);
  if (attemptTimeoutMs !== undefined && attemptTimeoutMs >= Math.min(timeoutMs ?? Infinity, idleTimeoutMs)) {
    const cause = "expected less than envoy-timeout and envoy-idle-timeout, which would end the request first";
    throw invalid("envoy-attempt-timeout", cause);
  }
  return { affinity, timeoutMs, attemptTimeoutMs, idleTimeoutMs };
}

function readAffinity(value: unknown): Affinity | undefined {
  if (value === undefined) return undefined;
  if (typeof value === "string" && /^(cookie|source-ip|header:[\w-]{1,128})$/.test(value)) return value as Affinity;
  throw invalid("envoy-affinity", `expected "cookie", "source-ip" or "header:NAME", got ${JSON.stringify(value)}`);
}

function readTimeout(fields: ReadonlyMap<string, unknown>, name: string): number | undefined {
  const value = fields.get(name);
  if (value === undefined) return undefined;
  // A bare number would be milliseconds, where users of Envoy and Consul expect seconds.
  if (typeof value !== "string") throw invalid(name, `expected a duration such as "30s", got ${JSON.stringify(value)}`);
  const ms = Math.round(toMs(value as Duration, `metadata.${name}`));
  if (ms >= 1 && ms <= maxTimeoutMs) return ms;
  throw invalid(name, `expected 1 ms to 24 h, got ${JSON.stringify(value)}`);
}

const invalid = (name: string, cause: string): InvalidArgumentError =>
  new InvalidArgumentError(`invalid metadata.${name}: ${cause}`);
