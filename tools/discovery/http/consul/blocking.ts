// Parses the `index` and `wait` parameters of Consul's blocking queries.
import { parseDurationMs } from "../../../../lib/text/value-syntax.ts";
import { HttpError } from "../response.ts";

const waitMsDefault = 300_000;
const maxWaitMs = 600_000;
/** Jitter spreads out clients that started waiting together. Consul clients allow for at most 1/16 of the wait time. */
const jitterShare = 1 / 16;

/** Returns the last index that the client saw, or 0 for a non-blocking query. */
export function parseIndex(text: string | null): bigint {
  if (text === null || text === "") return 0n;
  if (!/^\d{1,20}$/.test(text)) throw new HttpError(400, "Invalid index: expected a number as in X-Consul-Index");
  return BigInt(text);
}

/** Parses a duration in Go's syntax, such as `1m30s`. An empty string is 0, and a negative or invalid one `undefined`. */
export function parseConsulDurationMs(text: string): number | undefined {
  // Consul has no unit for days.
  return /^-|d/.test(text) ? undefined : parseDurationMs(text || "0");
}

/** Returns how old the data of a response may be: 0 with `consistent`, and no limit by default. */
export function parseMaxStaleMs(query: URLSearchParams): number {
  const maxStaleMs = parseConsulDurationMs(query.get("max_stale") ?? "");
  if (maxStaleMs === undefined) throw new HttpError(400, 'Invalid max_stale: expected a duration, such as "30s"');
  return query.has("consistent") ? 0 : maxStaleMs || Number.POSITIVE_INFINITY;
}

/** Returns the wait time with jitter. `random` is in [0, 1]. */
export function parseWaitMs(text: string | null, random: number): number {
  const waitMs = parseConsulDurationMs(text ?? "");
  if (waitMs === undefined) {
    throw new HttpError(400, 'Invalid wait time: expected a number with its unit, such as "30s" or "5m"');
  }
  return Math.min(waitMs || waitMsDefault, maxWaitMs) * (1 + random * jitterShare);
}
