// Retries of requests that depend on a session.
import { QuorateError } from "../../sdk/index.ts";
import { isUnconfirmed } from "../errors.ts";
import { anySignal, retry, type WaitDeadline } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";

/**
 * Retries an idempotent call until it succeeds, the session is lost or `deadline` expires. `onUnknown` is called for
 * each attempt with an unknown outcome.
 */
export async function retryInSession<T>(
  session: Session,
  deadline: WaitDeadline,
  call: (signal: AbortSignal) => Promise<T>,
  onUnknown: () => void = () => undefined,
): Promise<T> {
  const scope = anySignal(session.signal, deadline.cleanupSignal);
  try {
    session.throwIfLost();
    return await retry(deadline, () => call(scope.signal), {
      onFailure: (error) => {
        if (isUnconfirmed(error)) onUnknown();
        throwIfNoLease(session, error);
        session.throwIfLost();
      },
    });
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
