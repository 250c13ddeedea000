// TTL options require a unit. etcd counts TTLs in seconds and Node.js counts durations in milliseconds, so a bare
// number would be off by a factor of 1000 for some readers.
import { type DurationString, toMs } from "../duration.ts";
import { InvalidArgumentError } from "../errors.ts";

/**
 * Converts a TTL such as `"60s"` to milliseconds.
 *
 * @param name The option name, for the error message.
 * @throws {InvalidArgumentError} If `ttl` is not a duration string with a unit.
 */
export function ttlToMs(ttl: DurationString, name = "ttl"): number {
  const given: unknown = ttl;
  if (typeof given === "string" && !/^[\d.]+$/.test(given)) return toMs(ttl, name);
  const isNumeric = ["number", "bigint", "string"].includes(typeof given);
  const advice = isNumeric ? `use "${given}s" for seconds or "${given}ms" for milliseconds` : 'use, for example, "60s"';
  throw new InvalidArgumentError(`invalid ${name}: expected a duration with a unit, got ${String(given)}; ${advice}`);
}

/** The default TTL of a session. */
export const ttlDefault: DurationString = "15s";

/** The default of the client option `electionTimeout`. */
export const defaultElectionTimeoutMs = 1000;

/** Returns the minimum TTL of a session. A shorter one could expire during a normal election. */
export const minSessionTtlMs = (electionTimeoutMs: number = defaultElectionTimeoutMs): number => 4 * electionTimeoutMs;
