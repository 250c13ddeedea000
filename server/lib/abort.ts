// Cancellation errors. Like Node's own APIs, they are identified by the name "AbortError".

export class CancelledError extends Error {
  override readonly name = "AbortError";

  constructor(message = "the operation was cancelled", options?: { readonly cause?: unknown }) {
    super(message, options);
  }
}

/**
 * Whether `error` reports a cancellation. Checks the name, because other libraries have their own AbortError classes.
 */
export function isAbortError(error: unknown): boolean {
  return error instanceof Error && error.name === "AbortError";
}
