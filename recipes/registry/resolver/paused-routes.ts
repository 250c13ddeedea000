// Decides which calls are still sent while every instance has asked for a pause. A 503 may concern only one route, such as
// one whose dependency is down, and its retries would otherwise stop the whole service for this caller.

/** If this many routes are told to pause, and no call succeeds in between, the whole service is unavailable. */
const maxRoutesInARow = 5;
const maxRoutes = 256;

export class PausedRoutes {
  /** When the pause of each route ends, least recently paused first. */
  readonly #untilMs = new Map<string, number>();
  #routesInARow = 0;
  /** A paused instance has served a call, which shows that pauses concern single routes until this time. */
  #selectiveUntilMs = Number.NEGATIVE_INFINITY;

  /** Whether a call may go to a paused instance if there is no other. */
  isExempt(route: string | undefined, nowMs: number): boolean {
    if (route === undefined || this.#isPaused(route, nowMs)) return false;
    return this.#routesInARow < maxRoutesInARow || nowMs < this.#selectiveUntilMs;
  }

  onPause(route: string | undefined, untilMs: number, nowMs: number): void {
    if (route === undefined) return;
    if (!this.#isPaused(route, nowMs)) this.#routesInARow += 1;
    const latestMs = Math.max(untilMs, this.#untilMs.get(route) ?? untilMs);
    this.#untilMs.delete(route);
    this.#untilMs.set(route, latestMs);
    if (this.#untilMs.size > maxRoutes) this.#untilMs.delete(this.#untilMs.keys().next().value!);
  }

  /** @param pausedUntilMs The end of the pause that the instance was in when the call began, if any. */
  onSuccess(pausedUntilMs: number): void {
    this.#routesInARow = 0;
    this.#selectiveUntilMs = Math.max(this.#selectiveUntilMs, pausedUntilMs);
  }

  #isPaused(route: string, nowMs: number): boolean {
    return (this.#untilMs.get(route) ?? nowMs) > nowMs;
  }
}
