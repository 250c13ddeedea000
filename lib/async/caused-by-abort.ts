/**
 * Returns whether `error` is only a consequence of an abort, so that it need not be reported. `reasons` are those of the
 * signals that the failed code was given, with `undefined` for one that has not aborted.
 *
 * The error must be a reason, have one among its causes, or share a cause with one, like two locks of a lost session. Some
 * libraries drop the reason, so an `AbortError` without a cause counts too. One with another cause is an error of its own.
 */
export function isCausedByAbort(error: unknown, reasons: readonly unknown[]): boolean {
  const origins = new Set(reasons.flatMap(chainOf));
  if (origins.size === 0) return false;
  const chain = chainOf(error);
  const root = chain.at(-1);
  return chain.some((link) => origins.has(link)) || (isError(root) && root.name === "AbortError");
}

/** Returns `error` and its causes, which may form a cycle. */
function chainOf(error: unknown): readonly unknown[] {
  const chain = new Set<unknown>();
  let link = error;
  while (link !== undefined && !chain.has(link)) {
    chain.add(link);
    link = isError(link) ? link.cause : undefined;
  }
  return [...chain];
}

/** In a test runner's sandbox, the errors of Node.js are no instances of the global `Error`. */
const isError = (value: unknown): value is Error => value instanceof Error || Error.isError(value);
