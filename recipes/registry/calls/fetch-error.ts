import type { Outcome } from "../../../sdk/index.ts";
import { brand } from "../../../sdk/internal/copies.ts";

/**
 * Why a request of a {@link ServiceFetch} failed. Unlike messages, codes are stable across releases.
 * - `ATTEMPT_TIMEOUT`: the last attempt got no response within `attemptTimeout`.
 * - `CLOSED`: the function was closed.
 * - `CONNECTION_FAILED`: the last attempt could not connect within `connectTimeout`, or its connection broke.
 * - `HOST_NOT_ALLOWED`: the host is neither a service name nor in `externalHosts`.
 * - `NO_ENDPOINTS`: the service has no instances.
 * - `REDIRECT_FAILED`: a redirect could not be followed.
 * - `RESOLVE_FAILED`: the list of instances could not be read, or is older than `maxStale`.
 */
export type ServiceFetchErrorCode =
  | "ATTEMPT_TIMEOUT"
  | "CLOSED"
  | "CONNECTION_FAILED"
  | "HOST_NOT_ALLOWED"
  | "NO_ENDPOINTS"
  | "REDIRECT_FAILED"
  | "RESOLVE_FAILED";

/** A request of a {@link ServiceFetch} got no response. It is a `TypeError`, like the network errors of `fetch`. */
export class ServiceFetchError extends TypeError {
  static {
    brand(ServiceFetchError, "ServiceFetchError");
  }

  override readonly name = "ServiceFetchError";
  /** Stable error code. */
  readonly code: ServiceFetchErrorCode;
  /** `notApplied` if no instance received the request, so that it is safe to repeat; otherwise `unknown`. */
  readonly outcome: Outcome;

  /** @internal The message omits the query string, which may hold secrets. */
  constructor(code: ServiceFetchErrorCode, url: URL, reason: string, isSent: boolean, cause?: unknown) {
    super(`failed to fetch ${url.origin}${url.pathname}: ${reason}`, cause === undefined ? undefined : { cause });
    this.code = code;
    this.outcome = isSent ? "unknown" : "notApplied";
  }
}
