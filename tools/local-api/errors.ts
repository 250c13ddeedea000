// Errors of the local API. They have the SDK's codes, so the error reference describes them.
import { z } from "zod";
import { type ErrorCode, QuorateError } from "../../sdk/index.ts";

/** Marks a response as the API's own error. The response to a call by name may otherwise be that of the service. */
export const errorHeader = "quorate-error";

/** A fault of the request itself, which has a status of its own. */
export class RequestError extends QuorateError {
  readonly status: number;

  constructor(status: number, code: ErrorCode, message: string) {
    super(code, message);
    this.status = status;
  }
}

const statuses: { readonly [Code in ErrorCode]?: number } = {
  INVALID_ARGUMENT: 400,
  PERMISSION_DENIED: 403,
  NOT_FOUND: 404,
  CONFLICT: 409,
  LOCK_LOST: 410,
  LEADERSHIP_LOST: 410,
  INTERNAL: 500,
  CONNECTION_FAILED: 502,
  ATTEMPT_TIMEOUT: 504,
};

export function statusOf(error: QuorateError): number {
  if (error instanceof RequestError) return error.status;
  // A call by name wraps the denial of its lookup, which must not look like an outage.
  const isDenied = error.cause instanceof QuorateError && error.cause.code === "PERMISSION_DENIED";
  return statuses[error.code] ?? (isDenied ? 403 : 503);
}

export const errorSchema = z.object({
  code: z.string().describe("The error code of the SDK, such as NO_INSTANCES"),
  outcome: z.string().describe("notApplied if the request had no effect, and unknown if it may have had one"),
  message: z.string(),
});

export const errorBody = ({ code, outcome, message }: QuorateError): z.infer<typeof errorSchema> => ({
  code,
  outcome,
  message,
});
