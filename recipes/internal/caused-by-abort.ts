import { ClosedError } from "../../sdk/index.ts";
import { OwnershipLostError, SessionLostError } from "../errors.ts";

/**
 * Returns whether `error` is only a consequence of an abort, so that it need not be reported. `reasons` are those of the
 * signals that the failed code was given, with `undefined` for one that has not aborted.
 *
 * The error must be a reason, have one among its causes, or share a cause with one. A lost lock and a call that a closing
 * client has aborted count too: one expiry or shutdown stops a job and the locks that it holds, each with its own reason.
 * Some libraries drop the reason, so an `AbortError` without a cause counts as well. With any other, it is an error of its own.
 */
export function isCausedByAbort(error: unknown, reasons: readonly unknown[]): boolean {
  const origins = new Set(reasons.flatMap(chainOf));
  if (origins.size === 0) return false;
  return chainOf(error).some((link) => origins.has(link) || isStop(link));
}

function isStop(link: unknown): boolean {
  if (link instanceof OwnershipLostError) return true;
  if (!isError(link) || link.name !== "AbortError") return false;
  return link.cause === undefined || link.cause instanceof ClosedError || link.cause instanceof SessionLostError;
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
