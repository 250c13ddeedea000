// The error classes of the SDK. Each error has a `code`, the `outcome` of the requested change, and a `retryable` flag.
// call/server-errors.ts maps gRPC statuses to them.

import { brand } from "./internal/copies.ts";

/**
 * The effect of a failed call on the store. `applied`: the write was applied, and the failure came afterwards.
 * `notApplied`: the call did not and will not change the store. `unknown`: the write may have been applied, or may
 * still be.
 *
 * Reads are always `notApplied`.
 */
export type Outcome = "applied" | "notApplied" | "unknown";

/** Error codes. Unlike messages, they are stable across releases. */
export type ErrorCode =
  /** The caller's abort signal fired. */
  | "ABORTED"
  /** The user, role, member or peer URL already exists. */
  | "ALREADY_EXISTS"
  /** The username or password is wrong. */
  | "AUTH_FAILED"
  /** The client, watch, lease or collection was closed. */
  | "CLOSED"
  /** An endpoint belongs to a different cluster than the one that the client first connected to. */
  | "CLUSTER_MISMATCH"
  /** A value could not be encoded or decoded. */
  | "CODEC"
  /** The requested revision has been compacted. */
  | "COMPACTED"
  /** A compare-and-swap lost to other writers on every attempt. */
  | "CONTENTION"
  /** The server detected corrupt data. */
  | "DATA_LOSS"
  /** The call timed out. For a write, check `outcome`. */
  | "TIMEOUT"
  /** The cluster's state does not allow the request. */
  | "FAILED_PRECONDITION"
  /** The requested revision is higher than the store's current revision. */
  | "FUTURE_REVISION"
  /** A write was sent but got no definite response, so it may have been applied. */
  | "INDETERMINATE"
  /** An unexpected server or protocol error. */
  | "INTERNAL"
  /** The request or an option is invalid. */
  | "INVALID_ARGUMENT"
  /** A lease with the requested ID already exists. */
  | "LEASE_EXISTS"
  /** A lease that the client kept alive has expired, or must be assumed to have. */
  | "LEASE_LOST"
  /** The lease does not exist. */
  | "LEASE_NOT_FOUND"
  /** The key, user, role or member does not exist. */
  | "NOT_FOUND"
  /** The store's quota is exceeded or its disk is full. */
  | "NO_SPACE"
  /** The user lacks the required permission. */
  | "PERMISSION_DENIED"
  /** The write would exceed the quota of a key prefix. */
  | "QUOTA_EXCEEDED"
  /** The user has exceeded its rate limit. */
  | "RATE_LIMITED"
  /** The member is overloaded, or a limit on message size or memory was exceeded. */
  | "RESOURCE_EXHAUSTED"
  /** The store's revision is lower than one that the client has seen, as after a snapshot restore. */
  | "REVISION_REGRESSED"
  /** Auth is enabled, and the credentials are missing or the token is invalid. */
  | "UNAUTHENTICATED"
  /** No member is reachable or able to serve the request. */
  | "UNAVAILABLE"
  /** The server does not support the method. */
  | "UNIMPLEMENTED"
  /** The object was created by another version of this package in the same process. */
  | "VERSION_MISMATCH"
  /** The buffer of a watch with `overflow: "error"` is full. */
  | "WATCH_OVERFLOW"
  /** The configuration is malformed or does not satisfy its schema. */
  | "CONFIG_INVALID"
  /** A configuration source could not be read, and there is no valid fallback. */
  | "CONFIG_UNAVAILABLE"
  /** The stored state conflicts with the call, such as a semaphore with a different number of permits. */
  | "CONFLICT"
  /** The leadership has ended. */
  | "LEADERSHIP_LOST"
  /** The lock, permit, barrier handle or queue item is no longer held. */
  | "LOCK_LOST"
  /** The service has no usable instance. */
  | "NO_ENDPOINTS"
  /** The caller's key was deleted by another client. */
  | "REMOVED"
  /** Another process registered or joined with the same ID. */
  | "REPLACED"
  /** The session has expired, or must be assumed to have. */
  | "SESSION_LOST"
  /** The resolver's list is older than `maxStale`. */
  | "STALE";

/** The optional properties of a {@link QuorateError}. */
export interface ErrorDetails {
  readonly outcome?: Outcome;
  readonly retryable?: boolean;
  readonly cause?: unknown;
  /** URL of the endpoint that the call was sent to. */
  readonly endpoint?: string | undefined;
  /** The gRPC status code, if there is one. */
  readonly grpcStatus?: number | undefined;
}

/**
 * The base class of all SDK errors. Check `code`, or use `instanceof` with a subclass, for the cause, and `outcome`
 * for the effect of a write.
 *
 * @example
 * try {
 *   await client.kv.put("orders/42", "paid");
 * } catch (error) {
 *   if (error instanceof QuorateError && error.outcome === "unknown") await findOutWhetherItIsPaid();
 *   else throw error;
 * }
 */
export class QuorateError extends Error {
  static {
    brand(QuorateError, "QuorateError");
  }

  override readonly name: string = "QuorateError";
  /** The kind of error. */
  readonly code: ErrorCode;
  /** Whether the failed call changed the store. */
  readonly outcome: Outcome;
  /** True if retrying the call is safe and may succeed. */
  readonly retryable: boolean;
  /** URL of the endpoint that the call was sent to, if any. */
  readonly endpoint: string | undefined;
  /** The gRPC status code, if there is one. */
  readonly grpcStatus: number | undefined;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.outcome = details.outcome ?? "notApplied";
    this.retryable = details.retryable ?? false;
    this.endpoint = details.endpoint;
    this.grpcStatus = details.grpcStatus;
  }
}

/** No member is reachable, or the member cannot serve requests at the moment. The store was not changed. */
export class UnavailableError extends QuorateError {
  static {
    brand(UnavailableError, "UnavailableError");
  }

  override readonly name = "UnavailableError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("UNAVAILABLE", message, { retryable: true, ...details });
  }
}

/**
 * A write was sent but not confirmed. It may have been applied, or may be applied later. The SDK never retries it. To
 * find out, read back data that only this write could have produced.
 */
export class IndeterminateError extends QuorateError {
  static {
    brand(IndeterminateError, "IndeterminateError");
  }

  override readonly name = "IndeterminateError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("INDETERMINATE", message, { ...details, outcome: "unknown", retryable: false });
  }
}

/** The call timed out. If a write had already been sent, `outcome` is `unknown`; otherwise the call is retryable. */
export class TimeoutError extends QuorateError {
  static {
    brand(TimeoutError, "TimeoutError");
  }

  override readonly name = "TimeoutError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("TIMEOUT", message, { retryable: details.outcome !== "unknown", ...details });
  }
}

/**
 * The call's `AbortSignal` was aborted; its reason is the `cause`. If a write had already been sent, `outcome` is
 * `unknown`.
 */
export class AbortError extends QuorateError {
  static {
    brand(AbortError, "AbortError");
  }

  override readonly name = "AbortError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("ABORTED", message, details);
  }
}

/** The client, watch or collection is closed. */
export class ClosedError extends QuorateError {
  static {
    brand(ClosedError, "ClosedError");
  }

  override readonly name = "ClosedError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("CLOSED", message, details);
  }
}

/** The request or an option is invalid. Retrying does not help. */
export class InvalidArgumentError extends QuorateError {
  static {
    brand(InvalidArgumentError, "InvalidArgumentError");
  }

  override readonly name = "InvalidArgumentError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("INVALID_ARGUMENT", message, details);
  }
}

/** The requested revision has been compacted. */
export class CompactedError extends QuorateError {
  static {
    brand(CompactedError, "CompactedError");
  }

  override readonly name = "CompactedError";
  /** The oldest available revision, if the server reported it. */
  readonly compactRevision: bigint | undefined;
  constructor(message: string, compactRevision: bigint | undefined, details: ErrorDetails = {}) {
    super("COMPACTED", message, details);
    this.compactRevision = compactRevision;
  }
}

/**
 * Authentication or authorization failed: `UNAUTHENTICATED`, `AUTH_FAILED` or `PERMISSION_DENIED`. If a key-value request
 * or a watch was denied, the message lists the key ranges and permissions that it needs.
 */
export class AuthError extends QuorateError {
  static {
    brand(AuthError, "AuthError");
  }

  override readonly name = "AuthError";
  /** What a denied key-value request or watch needs, such as `write permission on key "a"`. For display only. */
  readonly requiredPermissions: string | undefined;
  constructor(
    code: ErrorCode,
    message: string,
    details: ErrorDetails & { readonly requiredPermissions?: string | undefined } = {},
  ) {
    super(code, message, details);
    this.requiredPermissions = details.requiredPermissions;
  }
}

/**
 * The write would exceed the quota of a key prefix, which the message names. It was not applied. It can succeed once keys
 * under the prefix are deleted or the quota is raised (`quorate quota set`).
 */
export class QuotaExceededError extends QuorateError {
  static {
    brand(QuotaExceededError, "QuotaExceededError");
  }

  override readonly name = "QuotaExceededError";
  constructor(message: string, details: ErrorDetails = {}) {
    super("QUOTA_EXCEEDED", message, details);
  }
}

/**
 * The user has exceeded its rate limit (`quorate rate-limit set`). The request had no effect, so it is safe to retry.
 * The SDK has already done so, as far as `retry.maxAttempts` and the call's timeout allowed.
 */
export class RateLimitError extends QuorateError {
  static {
    brand(RateLimitError, "RateLimitError");
  }

  override readonly name = "RateLimitError";
  /** Milliseconds until the member can accept another request from this user. */
  readonly retryAfterMs: number;
  constructor(message: string, retryAfterMs: number, details: ErrorDetails = {}) {
    super("RATE_LIMITED", message, { ...details, retryable: true });
    this.retryAfterMs = retryAfterMs;
  }
}

/**
 * A member belongs to another cluster (`CLUSTER_MISMATCH`), or its revision is lower than one this client has seen
 * (`REVISION_REGRESSED`). It was wiped or restored from a backup, or its address was reused. The client does not use
 * such a member.
 */
export class StoreMismatchError extends QuorateError {
  static {
    brand(StoreMismatchError, "StoreMismatchError");
  }

  override readonly name = "StoreMismatchError";
  /** The store that the member has. */
  readonly found: StoreIdentity;
  constructor(
    code: "CLUSTER_MISMATCH" | "REVISION_REGRESSED",
    message: string,
    found: StoreIdentity,
    details: ErrorDetails = {},
  ) {
    super(code, message, details);
    this.found = found;
  }
}

/** The cluster ID and revision that a member reported. */
export interface StoreIdentity {
  readonly clusterId: bigint;
  readonly revision: bigint;
  /**
   * Identifies a Quorate cluster together with its restores. Absent for etcd, and if the mismatch was detected on an open
   * connection.
   */
  readonly lineageId?: number;
}

/** A compare-and-swap conflicted with other writers on every attempt. */
export class ContentionError extends QuorateError {
  static {
    brand(ContentionError, "ContentionError");
  }

  override readonly name = "ContentionError";
  readonly attempts: number;
  constructor(message: string, attempts: number) {
    super("CONTENTION", message, { retryable: true });
    this.attempts = attempts;
  }
}

/** A value could not be encoded or decoded. */
export class CodecError extends QuorateError {
  static {
    brand(CodecError, "CodecError");
  }

  override readonly name = "CodecError";
  /** The key of the value, if known. */
  readonly key: string | undefined;
  constructor(message: string, details: ErrorDetails & { readonly key?: string | undefined } = {}) {
    super("CODEC", message, details);
    this.key = details.key;
  }
}

/** Why a lease was lost. A loss is permanent. */
export type LeaseLostReason =
  /** No keepalive was acknowledged before the client-side deadline. */
  | "deadline"
  /** The server reports that the lease has expired or was revoked. */
  | "notFound"
  /** The cluster's store was replaced. See {@link StoreMismatchError}. */
  | "storeMismatch"
  /** The holder revoked or detached the lease. */
  | "released";

/** The lease has expired, or must be assumed to have. This is the abort reason of `lease.signal`. */
export class LeaseLostError extends QuorateError {
  static {
    brand(LeaseLostError, "LeaseLostError");
  }

  override readonly name = "LeaseLostError";
  readonly leaseId: bigint;
  readonly reason: LeaseLostReason;
  /** For how many milliseconds, at least, the event loop was stalled, if that contributed to the loss; otherwise 0. */
  readonly stalledMs: number;
  constructor(
    leaseId: bigint,
    reason: LeaseLostReason,
    message: string,
    details: ErrorDetails & { readonly stalledMs?: number } = {},
  ) {
    super("LEASE_LOST", message, details);
    this.stalledMs = details.stalledMs ?? 0;
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

/** The buffer of a watch with `overflow: "error"` is full. */
export class WatchOverflowError extends QuorateError {
  static {
    brand(WatchOverflowError, "WatchOverflowError");
  }

  override readonly name = "WatchOverflowError";
  constructor(message: string) {
    super("WATCH_OVERFLOW", message);
  }
}
