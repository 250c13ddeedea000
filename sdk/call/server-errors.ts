// Converts failed calls to SDK errors. It matches etcd's error messages, because status codes alone do
// not distinguish a compacted revision from a future one, or show whether a failed write can still be applied.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { type CallFailure, grpcStatus, LocalFailure } from "../connection/grpc-status.ts";
import type { ErrorDetails } from "../errors.ts";
import {
  AbortError,
  AuthError,
  ClosedError,
  CompactedError,
  type ErrorCode,
  IndeterminateError,
  InvalidArgumentError,
  type Outcome,
  QuorateError,
  RateLimitError,
  TimeoutError,
} from "../errors.ts";
import { type Denial, describeAccess } from "./required-permissions.ts";

/** Whether a call can modify the store. Only reads are retried after a lost response. */
export type CallKind = "read" | "write";

/**
 * Whether the server returns an error only if the request will never be applied. `onQuorate` means that etcd, or a
 * proxy in front of it, can also return it after the request was applied.
 */
type Definite = boolean | "onQuorate";

const tooManyConnectionsText = "quorate: too many connections";

/**
 * Error messages that take precedence over the status code. They are stable, because etcd's own client matches them
 * too.
 */
const texts: readonly {
  readonly text: string;
  readonly code: ErrorCode;
  readonly isDefinite: Definite;
  readonly retryable?: true;
}[] = [
  // These come first, because they quote a prefix or user name, which could contain any of the other messages.
  { text: "quorate: prefix quota exceeded", code: "QUOTA_EXCEEDED", isDefinite: true },
  { text: "quorate: lease limit exceeded", code: "QUOTA_EXCEEDED", isDefinite: true },
  { text: "quorate: rate limit exceeded", code: "RATE_LIMITED", isDefinite: true, retryable: true },
  { text: tooManyConnectionsText, code: "UNAVAILABLE", isDefinite: true, retryable: true },
  { text: "required revision has been compacted", code: "COMPACTED", isDefinite: true },
  { text: "required revision is a future revision", code: "FUTURE_REVISION", isDefinite: true },
  { text: "requested lease not found", code: "LEASE_NOT_FOUND", isDefinite: true },
  { text: "lease already exists", code: "LEASE_EXISTS", isDefinite: true },
  // etcd's `quotaApplierV3` applies the write that reaches the quota, and then returns this error.
  { text: "database space exceeded", code: "NO_SPACE", isDefinite: "onQuorate" },
  // The size of the request, which is checked before it is decoded.
  { text: "grpc: received message", code: "RESOURCE_EXHAUSTED", isDefinite: true },
  { text: "request is too large", code: "INVALID_ARGUMENT", isDefinite: true },
  { text: "password length exceeds", code: "INVALID_ARGUMENT", isDefinite: true },
  { text: "too many requests", code: "RESOURCE_EXHAUSTED", isDefinite: true, retryable: true },
  { text: "too many request bytes wait", code: "RESOURCE_EXHAUSTED", isDefinite: true, retryable: true },
  // A member or a proxy discarded the response after the request had been executed.
  { text: "too many responses wait", code: "RESOURCE_EXHAUSTED", isDefinite: false, retryable: true },
  { text: "trying to send message larger than max", code: "RESOURCE_EXHAUSTED", isDefinite: false },
  { text: "Received message larger than max", code: "RESOURCE_EXHAUSTED", isDefinite: false },
  { text: "invalid auth token", code: "UNAUTHENTICATED", isDefinite: true },
  { text: "revision of auth store is old", code: "UNAUTHENTICATED", isDefinite: true },
  { text: "user name is empty", code: "UNAUTHENTICATED", isDefinite: true },
  { text: "authentication failed", code: "AUTH_FAILED", isDefinite: true },
  { text: "authentication is not enabled", code: "FAILED_PRECONDITION", isDefinite: true },
  { text: "user name already exists", code: "ALREADY_EXISTS", isDefinite: true },
  { text: "role name already exists", code: "ALREADY_EXISTS", isDefinite: true },
  { text: "member ID already exist", code: "ALREADY_EXISTS", isDefinite: true },
  { text: "Peer URLs already exists", code: "ALREADY_EXISTS", isDefinite: true },
  { text: "user name not found", code: "NOT_FOUND", isDefinite: true },
  { text: "role name not found", code: "NOT_FOUND", isDefinite: true },
  { text: "member not found", code: "NOT_FOUND", isDefinite: true },
  { text: "corrupt cluster", code: "DATA_LOSS", isDefinite: true },
  { text: "rpc not supported for learner", code: "UNAVAILABLE", isDefinite: true, retryable: true },
  { text: "not enough started members", code: "FAILED_PRECONDITION", isDefinite: true },
  { text: "unhealthy cluster", code: "UNAVAILABLE", isDefinite: true, retryable: true },
  { text: "watcher range is empty", code: "INVALID_ARGUMENT", isDefinite: true },
  { text: "raft proposal dropped", code: "UNAVAILABLE", isDefinite: true, retryable: true },
  // Returned before the request is proposed, except by `MemberPromote`. A proposal that is lost later fails with a
  // timeout or "leader changed".
  { text: "etcdserver: no leader", code: "UNAVAILABLE", isDefinite: true, retryable: true },
];

/** Fallback by status code, for statuses that the server returned. Unlisted codes are not definite. */
const statuses: { readonly [status: number]: { readonly code: ErrorCode; readonly isDefinite: Definite } } = {
  [grpcStatus.invalidArgument]: { code: "INVALID_ARGUMENT", isDefinite: true },
  [grpcStatus.notFound]: { code: "NOT_FOUND", isDefinite: true },
  [grpcStatus.alreadyExists]: { code: "ALREADY_EXISTS", isDefinite: true },
  [grpcStatus.permissionDenied]: { code: "PERMISSION_DENIED", isDefinite: true },
  [grpcStatus.resourceExhausted]: { code: "RESOURCE_EXHAUSTED", isDefinite: "onQuorate" },
  [grpcStatus.failedPrecondition]: { code: "FAILED_PRECONDITION", isDefinite: true },
  [grpcStatus.outOfRange]: { code: "INVALID_ARGUMENT", isDefinite: true },
  [grpcStatus.unimplemented]: { code: "UNIMPLEMENTED", isDefinite: true },
  [grpcStatus.unauthenticated]: { code: "UNAUTHENTICATED", isDefinite: true },
  [grpcStatus.dataLoss]: { code: "DATA_LOSS", isDefinite: false },
  [grpcStatus.unavailable]: { code: "UNAVAILABLE", isDefinite: false },
  [grpcStatus.deadlineExceeded]: { code: "TIMEOUT", isDefinite: false },
  [grpcStatus.internal]: { code: "INTERNAL", isDefinite: false },
};

/** Whether the server rejected the auth token. It did not process the request, and a new token may succeed. */
export function isTokenRejected(failure: CallFailure): boolean {
  return failure.progress === "answered" && codeOf(failure).code === "UNAUTHENTICATED";
}

/** Whether the member serves no call on this connection, because its user has too many. */
export function isConnectionRejected(failure: CallFailure): boolean {
  return failure.progress === "answered" && failure.message.startsWith(tooManyConnectionsText);
}

/** Whether the call provably had no effect and may be sent to another member. */
export function isUnprocessed(failure: CallFailure): boolean {
  if (failure instanceof LocalFailure) return false;
  if (isConnectionRejected(failure)) return true;
  const rejections = ["rpc not supported for learner", "unhealthy cluster member"];
  return failure.progress === "unsent" || rejections.some((text) => failure.message.includes(text));
}

/** Whether a timeout or a signal ended the call while it waited in the client. That is no failure of the member. */
export function hasEndedUnsent({ progress, status }: CallFailure): boolean {
  return progress === "unsent" && (status === grpcStatus.deadlineExceeded || status === grpcStatus.canceled);
}

/** Whether retrying a read may succeed: the connection failed, or the member is temporarily unavailable. */
export function isTransient(failure: CallFailure): boolean {
  if (failure.status === grpcStatus.resourceExhausted) return false;
  if (failure.progress !== "answered") return failure.status === grpcStatus.unavailable;
  return codeOf(failure).code === "UNAVAILABLE" || failure.status === grpcStatus.canceled;
}

/** Returns the delay that the member asked for if it rejected the call because of a rate limit. */
export function retryAfterMsOf(failure: CallFailure): number | undefined {
  if (failure.progress !== "answered" || codeOf(failure).code !== "RATE_LIMITED") return undefined;
  return Number(/retry in (\d+)ms$/.exec(failure.message)?.[1] ?? 0);
}

/** Determines whether a failed write may have been applied. */
export function outcomeOf(failure: CallFailure, kind: CallKind, isQuorate = false): Outcome {
  if (kind === "read" || failure.progress === "unsent") return "notApplied";
  const isDefinite = failure.progress === "answered" && codeOf(failure).isDefinite;
  return isDefinite === true || (isDefinite === "onQuorate" && isQuorate) ? "notApplied" : "unknown";
}

function codeOf(failure: CallFailure): { code: ErrorCode; isDefinite: Definite; retryable?: true } {
  const byText = texts.find(({ text }) => failure.message.includes(text));
  return byText ?? statuses[failure.status] ?? { code: "INTERNAL", isDefinite: false };
}

/**
 * Converts a failed call to the error that the user receives. If permission was denied, `denialOf` is called
 * to describe what the request needs. `isQuorate` says whether the server is known to be a member of Quorate.
 */
export function toClientError(
  failure: CallFailure,
  kind: CallKind,
  endpoint: string | undefined,
  { denialOf, isQuorate }: { denialOf?: () => Denial | undefined; isQuorate?: boolean } = {},
): QuorateError {
  const outcome = outcomeOf(failure, kind, isQuorate);
  const details: ErrorDetails = {
    outcome,
    endpoint,
    grpcStatus: failure.status,
    cause: failure.progress === "answered" ? undefined : failure,
  };
  const { message } = failure;
  if (failure.progress !== "answered") {
    if (failure.status === grpcStatus.canceled) return new AbortError(message, details);
    if (failure.status === grpcStatus.deadlineExceeded) return new TimeoutError(message, details);
    if (outcome === "unknown")
      return new IndeterminateError(`write outcome unknown, no response received: ${message}`, details);
    if (failure.status === grpcStatus.resourceExhausted)
      return new QuorateError("RESOURCE_EXHAUSTED", message, details);
    if (failure.status !== grpcStatus.unavailable) return new QuorateError("INTERNAL", message, details);
    return new QuorateError("UNAVAILABLE", message, details);
  }
  const { code, retryable } = codeOf(failure);
  // A full store keeps its code, because callers must not treat it like a lost response, which a retry can settle.
  if (outcome === "unknown" && code !== "TIMEOUT" && code !== "NO_SPACE") {
    return new IndeterminateError(`write outcome unknown: ${message}`, details);
  }
  if (code === "RATE_LIMITED") return new RateLimitError(message, retryAfterMsOf(failure) ?? 0, details);
  if (/too many operations in txn/.test(message)) {
    const advice =
      "the conditions and each branch may have 128 entries unless the server sets --max-txn-ops. A nested txn shares that " +
      "limit with its parent, and locks, runOnce and queues add entries of their own. Split the txn";
    return errorFor(code, `${message}: ${advice}`, { ...details, cause: failure });
  }
  if (/user name is empty/.test(message)) {
    const advice =
      "pass `credentials: { username, password }` to `connect`, or set QUORATECTL_USER for `connectService`, NestJS and Fastify";
    return errorFor(code, `${message}: ${advice}`, { ...details, cause: failure });
  }
  const denial = code === "PERMISSION_DENIED" ? denialOf?.() : undefined;
  if (denial !== undefined) {
    const required = describeAccess(denial.needed);
    const text = `${message}: the request needs ${required}${denial.remedy === undefined ? "" : `; ${denial.remedy}`}`;
    return new AuthError(code, text, { ...details, cause: failure, requiredPermissions: required });
  }
  return errorFor(code, message, { ...details, retryable });
}

/** Converts the failure of a wait for a connection that was limited by the call's `timeout`, not by `connectTimeout`. */
export function toConnectionWaitError(failure: CallFailure): QuorateError {
  if (failure.status !== grpcStatus.unavailable) return toClientError(failure, "read", undefined);
  return new TimeoutError(failure.message, { cause: failure, grpcStatus: failure.status });
}

function errorFor(code: ErrorCode, message: string, details: ErrorDetails): QuorateError {
  switch (code) {
    case "COMPACTED":
      return new CompactedError(message, undefined, details);
    case "INVALID_ARGUMENT":
      return new InvalidArgumentError(message, details);
    case "UNAUTHENTICATED":
    case "AUTH_FAILED":
    case "PERMISSION_DENIED":
      return new AuthError(code, message, details);
    case "TIMEOUT":
      return new TimeoutError(message, details);
    default:
      return new QuorateError(code, message, details);
  }
}

/** Creates the error for a call that was aborted by its signal. */
export function abortError(signal: CancelSignal, outcome: Outcome, endpoint?: string): AbortError {
  const { reason } = signal;
  // Node's default abort reason adds no information.
  const isInformative = reason instanceof Error ? reason.name !== "AbortError" : typeof reason === "string";
  const why = isInformative ? `: ${reason instanceof Error ? reason.message : reason}` : "";
  return new AbortError(`request aborted${why}`, { cause: reason, outcome, endpoint });
}

/** Creates the error for using a closed client, watch or collection. */
export const closedError = (what: string, outcome: Outcome = "notApplied"): ClosedError =>
  new ClosedError(`${what} is closed`, { outcome });
