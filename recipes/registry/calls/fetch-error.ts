import { type ErrorCode, type Outcome, QuorateError } from "../../../sdk/index.ts";
import { brand } from "../../../sdk/internal/copies.ts";

/**
 * A request of a `ServiceFetch` got no response. The Fetch standard rejects such a request with a `TypeError`, and code
 * that is given a `fetch` function may rely on that. A class has only one base, so this one joins the error family by its
 * brand: `instanceof` is true for both.
 */
export class FetchError extends TypeError implements QuorateError {
  static {
    brand(FetchError, "QuorateError");
  }

  override readonly name = "QuorateError";
  readonly code: ErrorCode;
  /** `notApplied` if no instance received the request; otherwise `unknown`. */
  readonly outcome: Outcome;
  readonly retryable: boolean;
  readonly endpoint = undefined;
  readonly grpcStatus = undefined;

  /** The message omits the query string, which may hold secrets. */
  constructor(code: ErrorCode, url: URL, reason: string, isSent: boolean, cause?: unknown) {
    super(`failed to fetch ${url.origin}${url.pathname}: ${reason}`, cause === undefined ? undefined : { cause });
    this.code = code;
    this.outcome = isSent ? "unknown" : "notApplied";
    const isInstanceFailure = code === "ATTEMPT_TIMEOUT" || code === "CONNECTION_FAILED";
    this.retryable = !isSent && (isInstanceFailure || (cause instanceof QuorateError && cause.retryable));
  }

  toJSON(): object {
    return QuorateError.prototype.toJSON.call(this);
  }
}
