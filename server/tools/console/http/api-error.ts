// Errors of the console API: an HTTP status, a machine-readable code and a message.
import { RecipeError } from "../../../../recipes/index.ts";
import { ClientError, type ClientErrorCode, CodecError } from "../../../../sdk/index.ts";
import { CodedError } from "../../../lib/coded-error.ts";

const statuses = {
  LOGIN_REQUIRED: 401,
  LOGIN_FAILED: 403,
  FORBIDDEN: 403,
  READ_ONLY: 403,
  NOT_FOUND: 404,
  CONFLICT: 409,
  INVALID: 400,
  TOO_LARGE: 413,
  UNAVAILABLE: 503,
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

const codes: { readonly [Code in ClientErrorCode]?: ApiErrorCode } = {
  ABORTED: "UNAVAILABLE",
  ALREADY_EXISTS: "INVALID",
  AUTH_FAILED: "LOGIN_REQUIRED",
  CLIENT_CLOSED: "LOGIN_REQUIRED",
  CODEC: "INVALID",
  COMPACTED: "NOT_FOUND",
  DEADLINE_EXCEEDED: "UNAVAILABLE",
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
};

const recipeCodes: { readonly [Code in RecipeError["code"]]?: ApiErrorCode } = {
  CONFIG_INVALID: "INVALID",
  CONFLICT: "CONFLICT",
  UNCONFIRMED: "UNAVAILABLE",
  WAIT_TIMEOUT: "UNAVAILABLE",
};

/** Maps an SDK or recipe error to an API error. Returns `undefined` for an unexpected error, which indicates a bug. */
export function toApiError(error: unknown): ApiError | undefined {
  if (error instanceof ApiError) return error;
  if (error instanceof CodecError || error instanceof ClientError) {
    return new ApiError(codes[error.code] ?? "FAILED", error.message);
  }
  if (!(error instanceof RecipeError)) return undefined;
  const code = recipeCodes[error.code];
  return code === undefined ? undefined : new ApiError(code, error.message);
}
