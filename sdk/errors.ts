// The error family of the SDK and the recipes. Each error has a `code`, the `outcome` of the requested change, and a
// `retryable` flag. call/server-errors.ts maps gRPC statuses to them.
//
// A code has a subclass only if the error carries additional properties, or if it is one of the five that callers
// of any method catch: TIMEOUT, ABORTED, CLOSED, INVALID_ARGUMENT and INDETERMINATE. Such a code always has its subclass.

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
  /** The last attempt of a call by name got no response within `attemptTimeout`. */
  | "ATTEMPT_TIMEOUT"
  /** The username or password is wrong. */
  | "AUTH_FAILED"
  /** The client, or the object that was called, is closed. */
  | "CLOSED"
  /** An endpoint belongs to a different cluster than the one that the client first connected to. */
  | "CLUSTER_MISMATCH"
  /** A value could not be encoded or decoded, or does not satisfy its schema. */
  | "CODEC"
  /** The requested revision has been compacted. */
  | "COMPACTED"
  /** The configuration satisfies its schema, but the application's `apply` has failed for it. */
  | "CONFIG_APPLY_FAILED"
  /** The configuration is malformed, does not satisfy its schema, or has an empty required source. */
  | "CONFIG_INVALID"
  /** A configuration source could not be read, and there is no valid fallback. */
  | "CONFIG_UNAVAILABLE"
  /** Another caller changed or holds what the call needs, or a condition of the caller failed. */
  | "CONFLICT"
  /** The last attempt of a call by name could not connect to its instance, or its connection broke. */
  | "CONNECTION_FAILED"
  /** A compare-and-swap lost to other writers on every attempt. */
  | "CONTENTION"
  /** The server detected corrupt data. */
  | "DATA_LOSS"
  /** The current state of the cluster or of the object does not allow the call. */
  | "FAILED_PRECONDITION"
  /** The requested revision is higher than the store's current revision. */
  | "FUTURE_REVISION"
  /** The host of a call by name is neither a service name nor in `externalHosts`. */
  | "HOST_NOT_ALLOWED"
  /** A write was sent but got no definite response, so it may have been applied. */
  | "INDETERMINATE"
  /** The instance of a stream with `closeOnLeave` has left. It may have processed what was sent. */
  | "INSTANCE_LEFT"
  /** An unexpected error, as of the server, the protocol or the file system. */
  | "INTERNAL"
  /** The request or an option is invalid. */
  | "INVALID_ARGUMENT"
  /** The leadership has ended. */
  | "LEADERSHIP_LOST"
  /** A lease with the requested ID already exists. */
  | "LEASE_EXISTS"
  /** The lease does not exist. */
  | "LEASE_NOT_FOUND"
  /** The lock, permit, barrier handle, queue item or shard is no longer held. */
  | "LOCK_LOST"
  /** Messages of a topic expired before its reader got them. */
  | "MESSAGES_MISSED"
  /** The key, user, role, member or configuration release does not exist. */
  | "NOT_FOUND"
  /** The service has no usable instance, or all have asked for a pause. */
  | "NO_INSTANCES"
  /** The store's quota is exceeded or its disk is full. etcd may have applied the write, so check `outcome`. */
  | "NO_SPACE"
  /** The user lacks the required permission. */
  | "PERMISSION_DENIED"
  /** The write would exceed the quota of a key prefix, or the user may own no more leases. */
  | "QUOTA_EXCEEDED"
  /** The user has exceeded its rate limit. */
  | "RATE_LIMITED"
  /** A call by name could not follow a redirect. */
  | "REDIRECT_FAILED"
  /** The caller's key was deleted by another client while the caller was waiting. */
  | "REMOVED"
  /** Another process registered with the same ID. */
  | "REPLACED"
  /** A call by name could not read the list of instances. */
  | "RESOLVE_FAILED"
  /** The member is overloaded, or a limit on message size or memory was exceeded. */
  | "RESOURCE_EXHAUSTED"
  /** The store's revision is lower than one that the client has seen, as after a snapshot restore. */
  | "REVISION_REGRESSED"
  /** A crash, a shutdown or a loss of leadership cut a scheduled run short, and the run is not repeated. */
  | "RUN_INTERRUPTED"
  /** A run of a job or queue handler takes long, has ignored its signal, or could not start at its scheduled time. */
  | "RUN_OVERDUE"
  /** The session has expired, or must be assumed to have. */
  | "SESSION_LOST"
  /** A service has closed, but a step of its shutdown failed or was cut off. */
  | "SHUTDOWN_INCOMPLETE"
  /** The resolver's list is older than `maxStale`. */
  | "STALE"
  /** The call's `timeout` elapsed. For a write, check `outcome`. */
  | "TIMEOUT"
  /** Auth is enabled, and the credentials are missing or the token is invalid. */
  | "UNAUTHENTICATED"
  /** No member is reachable or able to serve the request. */
  | "UNAVAILABLE"
  /** The server does not support the method or feature. */
  | "UNIMPLEMENTED"
  /** The object was created by another version of this package in the same process. */
  | "VERSION_MISMATCH"
  /** The buffer of a watch with `overflow: "error"` is full. */
  | "WATCH_OVERFLOW";

/** The codes that are retryable by default. */
const transientCodes: ReadonlySet<ErrorCode> = new Set([
  "CONTENTION",
  "NO_INSTANCES",
  "RATE_LIMITED",
  "REMOVED",
  "STALE",
  "TIMEOUT",
  "UNAVAILABLE",
]);

/** The optional properties of a {@link QuorateError}, which its constructor takes. */
export interface ErrorDetails {
  /** Default: `notApplied`. */
  readonly outcome?: Outcome | undefined;
  /** The default depends on the code. Only an error with the outcome `notApplied` can be retryable. */
  readonly retryable?: boolean | undefined;
  /** The error that caused this one. */
  readonly cause?: unknown;
  /** URL of the endpoint that the call was sent to. */
  readonly endpoint?: string | undefined;
  /** The gRPC status code, if there is one. */
  readonly grpcStatus?: number | undefined;
}

/**
 * The base class of all errors of the client and the recipes. Check `code`, or use `instanceof` with a subclass, for the
 * cause, and `outcome` for the effect of a write. `instanceof` also recognizes errors from other copies of the package.
 * `JSON.stringify` yields the name, message, cause and properties, with bigints as decimal strings.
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
  /** True if the call had no effect, and the same call may succeed later. */
  readonly retryable: boolean;
  /** URL of the endpoint that the call was sent to, if any. */
  readonly endpoint: string | undefined;
  /** The gRPC status code, if there is one. */
  readonly grpcStatus: number | undefined;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.outcome = details.outcome ?? "notApplied";
    this.retryable = this.outcome === "notApplied" && (details.retryable ?? transientCodes.has(code));
    this.endpoint = details.endpoint;
    this.grpcStatus = details.grpcStatus;
  }

  /** @internal For `JSON.stringify`, which would omit the message and throw on a bigint. */
  toJSON(): object {
    // The other properties of a foreign cause may be circular or secret.
    const cause = this.cause instanceof Error ? { name: this.cause.name, message: this.cause.message } : undefined;
    return {
      ...bigintsToStrings(this),
      message: this.message,
      cause: this.cause instanceof QuorateError ? this.cause : cause,
    };
  }
}

/** Returns a shallow copy in which each bigint is a decimal string. */
export const bigintsToStrings = (fields: object): object =>
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, typeof value === "bigint" ? String(value) : value]),
  );

/**
 * A write was sent but not confirmed. It may have been applied, or may be applied later. To find out, read back data that
 * only this write could have produced.
 *
 * If `timeout` or `signal` ends such a call, the error is a `TimeoutError` or `AbortError` instead. Therefore check for the
 * `outcome` `unknown`, which all three have, and not for this class.
 */
export class IndeterminateError extends QuorateError {
  static {
    brand(IndeterminateError, "IndeterminateError");
  }

  override readonly name = "IndeterminateError";

  constructor(message: string, details: ErrorDetails = {}) {
    super("INDETERMINATE", message, { ...details, outcome: "unknown" });
  }
}

/**
 * The call's `timeout` elapsed. `outcome` is `unknown` if a write had been sent or continues in the background. A call
 * that waited in a queue, as for a lock, has left it. If the cluster was unavailable, `cause` holds the last error.
 */
export class TimeoutError extends QuorateError {
  static {
    brand(TimeoutError, "TimeoutError");
  }

  override readonly name = "TimeoutError";

  constructor(message: string, details: ErrorDetails = {}) {
    super("TIMEOUT", message, details);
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

/** The client, or the object that was called, is closed. */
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
    super("RATE_LIMITED", message, details);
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
  /** The cluster ID and revision that the member reported. */
  readonly found: {
    readonly clusterId: bigint;
    readonly revision: bigint;
    /**
     * Identifies a Quorate cluster together with its restores. Absent for etcd, and if the mismatch was detected on an open
     * connection.
     */
    readonly lineageId?: number;
  };

  constructor(
    code: "CLUSTER_MISMATCH" | "REVISION_REGRESSED",
    message: string,
    found: StoreMismatchError["found"],
    details: ErrorDetails = {},
  ) {
    super(code, message, details);
    this.found = found;
  }

  /** @internal */
  override toJSON(): object {
    return { ...super.toJSON(), found: bigintsToStrings(this.found) };
  }
}

/** @internal */
export type StoreIdentity = StoreMismatchError["found"];

/** A value could not be encoded or decoded, or does not satisfy its schema. */
export class CodecError extends QuorateError {
  static {
    brand(CodecError, "CodecError");
  }

  override readonly name = "CodecError";
  /** The key of the value, if known. */
  readonly key: string | undefined;
  /** What the schema reported, if it rejected the value. `path` leads from the root of the value to the problem. */
  readonly issues: readonly { readonly path: readonly string[]; readonly message: string }[] | undefined;

  constructor(message: string, details: ErrorDetails & Partial<Pick<CodecError, "key" | "issues">> = {}) {
    super("CODEC", message, details);
    this.key = details.key;
    this.issues = details.issues ?? (details.cause instanceof CodecError ? details.cause.issues : undefined);
  }
}

/**
 * Why the lease of a session was lost. A loss is permanent.
 * - `deadline`: no keepalive was acknowledged before the client-side deadline. Or, with `revokeOnDisconnect`, the client
 *   did not return within the grace period.
 * - `notFound`: the server reports that the lease has expired or was revoked.
 * - `storeMismatch`: the cluster's store was replaced. See {@link StoreMismatchError}.
 * - `released`: the holder gave the lease up, by closing the session or its client.
 */
export type SessionLostReason = "deadline" | "notFound" | "storeMismatch" | "released";

/** The lease has expired, or must be assumed to have. This is the abort reason of `lease.signal`. */
export class LeaseLostError extends QuorateError {
  static {
    brand(LeaseLostError, "LeaseLostError");
  }

  override readonly name = "LeaseLostError";
  readonly leaseId: bigint;
  readonly reason: SessionLostReason;
  /** For how many milliseconds, at least, the event loop was stalled, if that contributed to the loss; otherwise 0. */
  readonly stalledMs: number;

  constructor(
    leaseId: bigint,
    reason: SessionLostReason,
    message: string,
    details: ErrorDetails & { readonly stalledMs?: number } = {},
  ) {
    super("SESSION_LOST", message, details);
    this.stalledMs = details.stalledMs ?? 0;
    this.leaseId = leaseId;
    this.reason = reason;
  }
}

export const isDenied = (error: unknown): boolean =>
  error instanceof QuorateError && error.code === "PERMISSION_DENIED";

/** @internal A rejection handler that resolves to `undefined` if the user lacks a permission, and rethrows any other error. */
export function ignoreDenial(error: unknown): undefined {
  if (!isDenied(error)) throw error;
}
