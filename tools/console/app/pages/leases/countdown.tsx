// Counts down a lease's remaining TTL locally between polls.
import type { JSX } from "preact";
import { texts } from "../../lib/language.ts";
import { ago, duration, now } from "../../lib/time.ts";

const text = texts({
  en: { controller: "expiring" },
  zh: { controller: "即将过期" },
});

export interface CountdownProps {
  readonly remainingMs: number;
  /** When `remainingMs` was received. */
  readonly loadedAtMs: number;
}

const leftMs = ({ remainingMs, loadedAtMs }: CountdownProps): number =>
  Math.max(0, remainingMs - Math.max(0, now.value - loadedAtMs));

export function Countdown(props: CountdownProps): JSX.Element {
  const left = leftMs(props);
  return <span class="countdown">{left < 1_000 ? text().controller : duration(left)}</span>;
}

/** Shows the time since the last keepalive, derived from the fact that each keepalive resets the remaining TTL. */
export function LastRenewed({ ttlMs, ...props }: CountdownProps & { readonly ttlMs: number }): JSX.Element {
  return <span class="countdown">{ago(Math.max(0, ttlMs - leftMs(props)))}</span>;
}
