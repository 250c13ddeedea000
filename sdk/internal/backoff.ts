// The project's only backoff formula. It has no imports, so the SDK, the recipes and the server can all use it.

/** Bounds of an exponential backoff, in milliseconds. */
export interface Backoff {
  /** Upper bound of the delay before the first retry. */
  readonly initialMs: number;
  /** Upper bound of every delay. */
  readonly maxMs: number;
}

/**
 * Returns the delay before retry number `attempt`, counted from 1. The bound doubles with each attempt up to `maxMs`.
 * The delay is drawn uniformly from the upper half of the bound ("equal jitter"), so that clients that failed together
 * do not retry together.
 *
 * @param random Returns a number in [0, 1]. Pass `() => 1` to disable jitter.
 */
export function backoffMs(backoff: Backoff, attempt: number, random: () => number = Math.random): number {
  const boundMs = Math.min(backoff.maxMs, backoff.initialMs * 2 ** Math.min(attempt - 1, 30));
  return boundMs * (0.5 + random() / 2);
}
