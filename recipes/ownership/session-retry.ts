// Retries of requests that depend on a session.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { QuorateError } from "../../sdk/index.ts";
import { isUnconfirmed } from "../errors.ts";
import { anySignal, retryWithLimit, type WaitDeadline } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";

/**
 * Retries an idempotent call until it succeeds, the session is lost or `deadline` expires. `onUnknown` is called for
 * each attempt with an unknown outcome.
 */
export async function retryInSession<T>(
  session: Session,
  deadline: WaitDeadline,
  call: (signal: CancelSignal) => Promise<T>,
  onUnknown: () => void = () => undefined,
): Promise<T> {
  const scope = anySignal(session.ended, deadline.cleanupOver);
  const onFailure = (error: unknown): void => {
    if (isUnconfirmed(error)) onUnknown();
    throwIfNoLease(session, error);
    session.throwIfLost();
  };
  try {
    session.throwIfLost();
    return await retryWithLimit(deadline, deadline.cleanupOver, () => call(scope), onFailure);
  } finally {
    scope.stop();
  }
}

/** Marks the session as lost on "lease not found", without waiting for the next keepalive, and throws. */
export function throwIfNoLease(session: Session, error: unknown): void {
  if (!(error instanceof QuorateError) || error.code !== "LEASE_NOT_FOUND") return;
  session.markNotFound(error.message, error);
  session.throwIfLost();
}
