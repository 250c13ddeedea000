// Remembers the response times of slow routes, so that hedges do not keep running long polls and reports twice.

import { maxRoutes, patternOf } from "../resolver/paused-routes.ts";

/** A response counts for this multiple of its duration, so that one stall does not delay hedges permanently. */
const ttlFactor = 20;

export class SlowRoutes {
  readonly #byPattern = new Map<string, { readonly durationMs: number; readonly untilMs: number }>();

  /** Returns the longest recent response time, or 0. */
  longestMs(route: string | undefined, nowMs: number): number {
    const entry = this.#byPattern.get(patternOf(route ?? ""));
    return entry !== undefined && nowMs < entry.untilMs ? entry.durationMs : 0;
  }

  record(route: string | undefined, durationMs: number, nowMs: number): void {
    const longestMs = Math.max(durationMs, this.longestMs(route, nowMs));
    // Only a similar response time extends the entry.
    if (durationMs < longestMs / 2) return;
    this.#byPattern.set(patternOf(route ?? ""), { durationMs: longestMs, untilMs: nowMs + ttlFactor * longestMs });
    if (this.#byPattern.size > maxRoutes) this.#byPattern.delete(this.#byPattern.keys().next().value!);
  }
}
