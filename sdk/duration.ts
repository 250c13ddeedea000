// Duration parsing. A bare number always means milliseconds.

import { parseDurationMs } from "../lib/text/value-syntax.ts";
import { InvalidArgumentError } from "./errors.ts";

/** A duration: a number of milliseconds, or a string with a unit such as `"250ms"`, `"1.5s"`, `"1m30s"` or `"7d"`. */
export type Duration = number | DurationString;

/** A duration with a unit, such as `"60s"`. TTL options accept only this form, because a bare number would be ambiguous. */
export type DurationString =
  | `${number}${"ms" | "s" | "m" | "h" | "d"}`
  | `${number}${"s" | "m" | "h" | "d"}${number}${"ms" | "s" | "m" | "h"}`
  | `${number}h${number}m${number}s`;

/**
 * Converts a duration to milliseconds.
 *
 * @param what The option name, for the error message.
 * @throws {InvalidArgumentError} If the duration is malformed or negative.
 */
export function toMs(duration: Duration, what: string): number {
  const ms = typeof duration === "string" ? parseDurationMs(duration) : duration;
  if (typeof ms !== "number" || Number.isNaN(ms) || ms < 0) {
    throw new InvalidArgumentError(
      `invalid ${what}: expected milliseconds or a duration such as "15s", got ${typeof duration === "string" ? JSON.stringify(duration) : String(duration)}`,
    );
  }
  return ms;
}
