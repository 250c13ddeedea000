// How the Lock and Election services fail. In etcd they are clients of their own server, and what that answers them leaves
// as code UNKNOWN with its text; clients know it so.
import { ServerError, Status } from "nice-grpc-common";

/** What a client does something about by itself, it needs to know: try again elsewhere, or get another token. */
const keptCodes: ReadonlySet<Status> = new Set([Status.UNAVAILABLE, Status.UNAUTHENTICATED]);

/** Passes a call's result on, and its errors as a client knows them from these services. */
export async function withConcurrencyErrors<T>(result: Promise<T>): Promise<T> {
  try {
    return await result;
  } catch (error) {
    throw toConcurrencyError(error);
  }
}

export function toConcurrencyError(error: unknown): unknown {
  if (!(error instanceof ServerError) || keptCodes.has(error.code)) return error;
  return new ServerError(Status.UNKNOWN, error.details);
}
