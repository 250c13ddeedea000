// Asking under a session until there is an answer.
import { ClientError } from "../../../sdk/index.ts";
import type { Session } from "../../session/session.ts";
import { followSignals, type Patience, untilAnswered } from "../waiting.ts";

/**
 * Makes a call again and again until it is answered, the session is lost or `patience` ends: what passes here may be repeated,
 * since it only reads, or creates what is absent. `onUnknown` hears of each request whose outcome stays open.
 */
export async function persist<T>(
  session: Session,
  patience: Patience,
  call: (signal: AbortSignal) => Promise<T>,
  onUnknown: () => void = () => undefined,
): Promise<T> {
  const scope = followSignals(session.signal, patience.settled);
  try {
    session.throwIfLost();
    return await untilAnswered(patience, () => call(scope.signal), {
      onFailure: (error) => {
        if (error instanceof ClientError && error.outcome === "unknown") onUnknown();
        throwIfNoLease(session, error);
        session.throwIfLost();
      },
    });
  } finally {
    scope.stop();
  }
}

/** "No such lease" is the end of the session, whatever the keepalive has heard so far. */
export function throwIfNoLease(session: Session, error: unknown): void {
  if (!(error instanceof ClientError) || error.code !== "LEASE_NOT_FOUND") return;
  session.disown(error.message, error);
  session.throwIfLost();
}
