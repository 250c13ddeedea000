// Duration parsing. A bare number always means milliseconds.
import { InvalidArgumentError } from "./errors.ts";

/** A duration: a number of milliseconds, or a string with a unit such as `"250ms"`, `"1.5s"` or `"5m"`. */
export type Duration = number | DurationString;

/** A duration with a unit, such as `"60s"`. TTL options accept only this form, because a bare number would be ambiguous. */
export type DurationString = `${number}${"ms" | "s" | "m" | "h" | "d"}`;

const unitMs: { readonly [unit: string]: number } = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/**
 * Converts a duration to milliseconds.
 *
 * @param what The option name, for the error message.
 * @throws {InvalidArgumentError} If the duration is malformed or negative.
 */
export function toMs(duration: Duration, what: string): number {
  const match = typeof duration === "string" ? /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/.exec(duration) : undefined;
  const ms = typeof duration === "number" ? duration : Number(match?.[1]) * (unitMs[match?.[2] ?? ""] ?? Number.NaN);
  if (Number.isNaN(ms) || ms < 0) {
    throw new InvalidArgumentError(
      `invalid ${what}: expected milliseconds or a duration such as "15s", got ${typeof duration === "string" ? JSON.stringify(duration) : String(duration)}`,
    );
  }
  return ms;
}
