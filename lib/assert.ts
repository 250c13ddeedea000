// Invariant checks. After a violation the member's state cannot be trusted, so it stops. Listeners are notified when
// the error is constructed, so a catch block cannot keep the member running.

const listeners = new Set<(error: InvariantError) => void>();

/** Calls `listener` synchronously whenever an {@link InvariantError} is created. Returns a function that unsubscribes. */
export function onBrokenInvariant(listener: (error: InvariantError) => void): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

/** An invariant violation, caused by a bug or memory corruption. Never used for invalid input or operational errors. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";

  constructor(message: string) {
    super(message);
    for (const listener of listeners) listener(this);
  }
}

/** Throws {@link InvariantError} unless `condition` is true. `message` should include the offending values. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(typeof message === "string" ? message : message());
}

/** Asserts that a revision, index or term is a non-negative integer that a number represents exactly (below 2^53). */
export function assertSafeInteger(value: number, what: string): void {
  if (!Number.isSafeInteger(value) || value < 0) throw new InvariantError(`${what} is not a safe integer: ${value}`);
}
