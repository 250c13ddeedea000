// Runs a function while holding a lock or leadership.

import { warn } from "../../sdk/internal/warn.ts";
import { OwnershipLostError, reasonOf } from "../errors.ts";
import type { Ownership } from "./ownership.ts";

/** Runs `body`, releases `owned`, and rejects if either failed or ownership was lost. */
export async function runOwning<O extends Ownership, T>(owned: O, body: (owned: O) => Promise<T> | T): Promise<T> {
  let hasStarted = false;
  try {
    return await owned.runGuarded(() => {
      hasStarted = true;
      return runAndRelease(owned, body);
    });
  } finally {
    // The session is about to be revoked, which also deletes a key whose release fails.
    if (!hasStarted) await Promise.allSettled([owned.release()]);
  }
}

/**
 * Rejects with one error, so that callers can tell by its class what to do: a loss comes first, then the error of `body`,
 * and then that of the release. A second failure becomes a warning.
 */
async function runAndRelease<O extends Ownership, T>(owned: O, body: (owned: O) => Promise<T> | T): Promise<T> {
  const [result] = await Promise.allSettled([(async () => body(owned))()]);
  try {
    await owned.release();
  } catch (error) {
    if (result.status === "fulfilled") throw error;
    warnOf(owned, `failed to release ${owned.name} after its callback had failed`, error);
    throw result.reason;
  }
  const lost = owned.state === "lost" ? owned.lost : undefined;
  if (lost !== undefined) {
    if (result.status === "rejected" && !isEcho(result.reason, lost)) {
      warnOf(owned, `${owned.name} was lost, and its callback also threw an error`, result.reason);
    }
    // The body may have done part or all of its work, so the caller must not assume that nothing happened.
    const { kind, subject, token, reason, cause } = lost;
    throw new OwnershipLostError(kind, subject, token, reason, { cause, outcome: "unknown" });
  }
  if (result.status === "rejected") throw result.reason;
  return result.value;
}

function warnOf({ session }: Ownership, subject: string, cause: unknown): void {
  warn(session.client, "QuorateLockWarning", `${subject}: ${reasonOf(cause)}`, cause);
}

/**
 * Returns whether an error is only a consequence of the loss: the signal's abort reason, or a call that it canceled.
 */
function isEcho(error: unknown, lost: Error): boolean {
  for (let current = error; current instanceof Error; current = current.cause) {
    if (current === lost || current.name === "AbortError") return true;
  }
  return false;
}
