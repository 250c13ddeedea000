// Runs a function while holding a lock or leadership.
import { OwnershipLostError } from "../errors.ts";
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

async function runAndRelease<O extends Ownership, T>(owned: O, body: (owned: O) => Promise<T> | T): Promise<T> {
  const failures: unknown[] = [];
  let value: T | undefined;
  try {
    value = await body(owned);
  } catch (error) {
    failures.push(error);
  }
  try {
    await owned.release();
    const { lost } = owned;
    if (lost !== undefined && lost.reason !== "released") {
      if (isEcho(failures[0], lost)) failures.pop();
      // The body may have done part or all of its work, so the caller must not assume that nothing happened.
      const { kind, subject, token, reason, cause } = lost;
      failures.push(new OwnershipLostError(kind, subject, token, reason, { cause, outcome: "unknown" }));
    }
  } catch (error) {
    failures.push(error);
  }
  if (failures.length > 1) throw new AggregateError(failures, `${owned.name}: ${failures.map(String).join("; ")}`);
  if (failures.length === 1) throw failures[0];
  return value as T;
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
