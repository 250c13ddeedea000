// The project's only backoff formula. It has no imports, so the SDK, the recipes and the server can all use it.

/** Bounds of an exponential backoff, in milliseconds. */
export interface Backoff {
  /** Upper bound of the delay before the first retry. */
  readonly initialMs: number;
  /** Upper bound of every delay. */
  readonly maxMs: number;
}

/** Makes {@link backoffMs} return the upper bound of the delay. */
export const noJitter = { next: (): number => 1 };

/**
 * Returns the delay before retry number `attempt`, counted from 1. The bound doubles with each attempt up to `maxMs`.
 * The delay is drawn uniformly from the upper half of the bound ("equal jitter"), so that clients that failed together
 * do not retry together.
 *
 * @param random Its `next` returns a number in [0, 1]. Pass {@link noJitter} to get the bound itself. Default:
 * `Math.random`; the SDK and the recipes pass their client's source.
 */
export function backoffMs(
  backoff: Backoff,
  attempt: number,
  random: { next(): number } = { next: Math.random },
): number {
  const boundMs = Math.min(backoff.maxMs, backoff.initialMs * 2 ** Math.min(attempt - 1, 30));
  return boundMs * (0.5 + random.next() / 2);
}
