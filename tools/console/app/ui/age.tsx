import type { JSX } from "preact";
import { language, texts } from "../lib/language.ts";
import { ago, duration, now } from "../lib/time.ts";

const text = texts({
  en: { ahead: (wait: string) => `in ${wait}`, due: "due now", late: (age: string) => `due ${age}` },
  zh: { ahead: (wait) => `${wait}后`, due: "即将运行", late: (age) => `应于 ${age}运行` },
});

/** A planned time can lie this far back only because the page has not been refreshed yet. */
const dueMs = 5_000;

function describePlanned(ageMs: number): string {
  if (ageMs < 0) return text().ahead(duration(-ageMs));
  return ageMs < dueMs ? text().due : text().late(ago(ageMs));
}

export interface AgeProps {
  /** ISO 8601. Another client wrote it, so it may be malformed. */
  readonly time: string;
  /** Whether the time may lie ahead. Otherwise, that is taken for a difference between clocks. */
  readonly isPlanned?: boolean;
}

/** Shows a time relative to now. */
export function Age({ time, isPlanned = false }: AgeProps): JSX.Element {
  const atMs = Date.parse(time);
  if (Number.isNaN(atMs)) return <>—</>;
  const ageMs = now.value - atMs;
  return (
    <time dateTime={time} title={new Date(atMs).toLocaleString(language.value)}>
      {isPlanned ? describePlanned(ageMs) : ago(Math.max(0, ageMs))}
    </time>
  );
}
