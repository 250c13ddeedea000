import type { JSX } from "preact";
import { language, texts } from "../lib/language.ts";
import { ago, duration, now } from "../lib/time.ts";

const text = texts({ en: (wait: string) => `in ${wait}`, zh: (wait) => `${wait}后` });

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
      {isPlanned && ageMs < 0 ? text()(duration(-ageMs)) : ago(Math.max(0, ageMs))}
    </time>
  );
}
