// Error mapping for the Lock and Election services. etcd implements them as clients of its own server, so their errors
// reach the caller as UNKNOWN with the original message. Clients depend on that.
import { ServerError, Status } from "nice-grpc-common";
import { isOverLimit } from "../grpc/errors.ts";

/** These codes are preserved, because clients act on them by retrying or by refreshing their token. */
const passedThroughCodes: ReadonlySet<Status> = new Set([Status.UNAVAILABLE, Status.UNAUTHENTICATED]);

/** Awaits `result` and maps its error with {@link toConcurrencyError}. */
export const withConcurrencyErrors = <T>(result: Promise<T>): Promise<T> =>
  result.catch((error: unknown) => Promise.reject(toConcurrencyError(error)));

export function toConcurrencyError(error: unknown): unknown {
  if (!(error instanceof ServerError) || passedThroughCodes.has(error.code) || isOverLimit(error)) return error;
  return new ServerError(Status.UNKNOWN, error.details);
}
