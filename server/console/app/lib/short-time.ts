import { language } from "./language.ts";

/** Formats a latency with two significant digits, such as `0.4 ms`, `38 ms` or `1.2 s`. */
export function shortTime(ms: number): string {
  const [unit, value] = ms >= 1_000 ? ["second", ms / 1_000] : ["millisecond", ms];
  const format = { style: "unit", unit, unitDisplay: "short", maximumSignificantDigits: 2 } as const;
  return new Intl.NumberFormat(language.value, format).format(value);
}
