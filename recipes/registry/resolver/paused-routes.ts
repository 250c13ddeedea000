// Decides which calls are still sent while every instance has asked for a pause. A 503 may concern only one route, such as
// one whose dependency is down, and its retries would otherwise stop the whole service for this caller.

/**
 * If this many routes are told to pause, and no call succeeds in between, all routes with their patterns are unavailable.
 * With this many patterns, the whole service is.
 */
const maxRoutesInARow = 5;
export const maxRoutes = 256;

/** Takes each segment with a digit for an ID, so that `/orders/1` and `/orders/2` have the same pattern. */
export const patternOf = (route: string): string =>
  route
    .split("/")
    .map((segment) => (/\d/.test(segment) ? "*" : segment))
    .join("/");

export class PausedRoutes {
  /** When the pause of each route ends, least recently paused first. */
  readonly #untilMs = new Map<string, number>();
  #routesInARow = 0;
  readonly #patternsInARow = new Set<string>();
  /** A paused instance has served a call, which shows that pauses concern single routes until this time. */
  #selectiveUntilMs = Number.NEGATIVE_INFINITY;

  /** Whether a call may go to a paused instance if there is no other. */
  isExempt(route: string | undefined, nowMs: number): boolean {
    if (route === undefined || this.#isPaused(route, nowMs)) return false;
    if (this.#routesInARow < maxRoutesInARow || nowMs < this.#selectiveUntilMs) return true;
    return this.#patternsInARow.size < maxRoutesInARow && !this.#patternsInARow.has(patternOf(route));
  }

  onPause(route: string | undefined, untilMs: number, nowMs: number): void {
    if (route === undefined) return;
    if (!this.#isPaused(route, nowMs)) this.#routesInARow += 1;
    if (this.#patternsInARow.size < maxRoutesInARow) this.#patternsInARow.add(patternOf(route));
    const latestMs = Math.max(untilMs, this.#untilMs.get(route) ?? untilMs);
    this.#untilMs.delete(route);
    this.#untilMs.set(route, latestMs);
    if (this.#untilMs.size > maxRoutes) this.#untilMs.delete(this.#untilMs.keys().next().value!);
  }

  /** @param pausedUntilMs The end of the pause that the instance was in when the call began, if any. */
  onSuccess(pausedUntilMs: number): void {
    this.#routesInARow = 0;
    // `clear` allocates a new table even for an empty set, and this runs for every call.
    if (this.#patternsInARow.size > 0) this.#patternsInARow.clear();
    this.#selectiveUntilMs = Math.max(this.#selectiveUntilMs, pausedUntilMs);
  }

  #isPaused(route: string, nowMs: number): boolean {
    return (this.#untilMs.get(route) ?? nowMs) > nowMs;
  }
}
