// Times as people say them, and a clock that moves them on.
import { signal } from "@preact/signals";
import { language } from "./language.ts";

/** The time now, in milliseconds since 1970, once a second. */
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

/** Making one costs far more than using it, and lists say hundreds of ages every second. */
const formats = new Map<string, Intl.NumberFormat>();

/** Such as "3 min" or "2 天": the largest unit alone, rounded down. */
export function duration(ms: number): string {
  const [unit, unitMs] = units.find(([, size]) => Math.abs(ms) >= size) ?? units[units.length - 1]!;
  const name = `${language.value} ${unit}`;
  const format =
    formats.get(name) ?? new Intl.NumberFormat(language.value, { style: "unit", unit, unitDisplay: "short" });
  formats.set(name, format);
  return format.format(Math.trunc(ms / unitMs));
}

export function moment(atMs: number): string {
  return new Intl.DateTimeFormat(language.value, { dateStyle: "medium", timeStyle: "medium" }).format(atMs);
}
