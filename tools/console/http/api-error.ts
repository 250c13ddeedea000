// Errors of the console API: an HTTP status, a machine-readable code and a message.

import { CodedError } from "../../../lib/coded-error.ts";
import { type ErrorCode, QuorateError } from "../../../sdk/index.ts";

const statuses = {
  LOGIN_REQUIRED: 401,
  LOGIN_FAILED: 403,
  FORBIDDEN: 403,
  READ_ONLY: 403,
  NOT_FOUND: 404,
  CONFLICT: 409,
  USER_CHANGED: 409,
  STORE_CHANGED: 409,
  INVALID: 400,
  TOO_LARGE: 413,
  UNAVAILABLE: 503,
  OUTCOME_PENDING: 503,
  OUTCOME_UNKNOWN: 503,
  UNFINISHED: 503,
  FAILED: 500,
} as const;

/** Stable codes that the UI branches on. Messages may change. */
export type ApiErrorCode = keyof typeof statuses;

export class ApiError extends CodedError<ApiErrorCode> {
  override readonly name = "ApiError";
  /** Extra data for the UI, such as the current value of a key after a write conflict. */
  readonly details: unknown;

  constructor(code: ApiErrorCode, message: string, details?: unknown) {
    super(code, message);
    this.details = details;
  }

  get status(): number {
    return statuses[this.code];
  }
}

const codes: { readonly [Code in ErrorCode]?: ApiErrorCode } = {
  ABORTED: "UNAVAILABLE",
  ALREADY_EXISTS: "INVALID",
  AUTH_FAILED: "LOGIN_REQUIRED",
  CLOSED: "LOGIN_REQUIRED",
  CODEC: "INVALID",
  COMPACTED: "NOT_FOUND",
  TIMEOUT: "UNAVAILABLE",
  FAILED_PRECONDITION: "INVALID",
  FUTURE_REVISION: "INVALID",
  INVALID_ARGUMENT: "INVALID",
  LEASE_EXISTS: "INVALID",
  LEASE_NOT_FOUND: "NOT_FOUND",
  NOT_FOUND: "NOT_FOUND",
  NO_SPACE: "UNAVAILABLE",
  PERMISSION_DENIED: "FORBIDDEN",
  QUOTA_EXCEEDED: "INVALID",
  RATE_LIMITED: "UNAVAILABLE",
  RESOURCE_EXHAUSTED: "UNAVAILABLE",
  UNAUTHENTICATED: "LOGIN_REQUIRED",
  UNAVAILABLE: "UNAVAILABLE",
  CONFIG_INVALID: "INVALID",
  CONFLICT: "CONFLICT",
  INDETERMINATE: "UNAVAILABLE",
};

/** Maps an SDK or recipe error to an API error. Returns `undefined` for an unexpected error, which indicates a bug. */
export function toApiError(error: unknown): ApiError | undefined {
  if (error instanceof ApiError) return error;
  return error instanceof QuorateError ? new ApiError(codes[error.code] ?? "FAILED", error.message) : undefined;
}
