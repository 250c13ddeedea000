// Duration formatting, and a ticking clock for relative times.

import { signal } from "@preact/signals";
import { language, texts } from "./language.ts";

/** The current time in milliseconds since the Unix epoch, updated every second while the tab is visible. */
export const now = signal(Date.now());

window.setInterval(() => {
  if (!document.hidden) now.value = Date.now();
}, 1_000);

const units: readonly (readonly [unit: "day" | "hour" | "minute" | "second", ms: number])[] = [
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1_000],
];

/** Formatters are cached because they are expensive to create, and tables format hundreds of ages per second. */
const formats = new Map<string, Intl.NumberFormat>();

/** Formats a duration, rounded down, such as "12 min" or "1 hr 59 min". Fewer than ten of a unit get a second unit. */
export function duration(ms: number): string {
  const index = units.findIndex(([, size]) => Math.abs(ms) >= size);
  const [first, second] = index === -1 ? units.slice(-1) : units.slice(index);
  const restMs = Math.abs(ms) % first![1];
  const hasSecond = second !== undefined && restMs >= second[1] && Math.abs(ms) < 10 * first![1];
  return hasSecond ? `${inUnit(ms, first!)} ${inUnit(restMs, second)}` : inUnit(ms, first!);
}

function inUnit(ms: number, [unit, unitMs]: (typeof units)[number]): string {
  const name = `${language.value} ${unit}`;
  const format =
    formats.get(name) ?? new Intl.NumberFormat(language.value, { style: "unit", unit, unitDisplay: "short" });
  formats.set(name, format);
  return format.format(Math.trunc(ms / unitMs));
}

const text = texts({ en: (age: string) => `${age} ago`, zh: (age) => `${age}前` });

/** Formats the time since an event, such as "3 min ago". */
export const ago = (ms: number): string => text()(duration(ms));

/** Formats a latency with two significant digits, such as `0.4 ms`, `38 ms` or `1.2 s`. */
export function shortTime(ms: number): string {
  const [unit, value] = ms >= 1_000 ? ["second", ms / 1_000] : ["millisecond", ms];
  const format = { style: "unit", unit, unitDisplay: "short", maximumSignificantDigits: 2 } as const;
  return new Intl.NumberFormat(language.value, format).format(value);
}
