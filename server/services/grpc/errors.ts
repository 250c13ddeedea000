// Maps internal errors to gRPC statuses. Codes and messages match etcd's, because clients match on both and etcd's Go
// client decides by code whether to retry.

import { ServerError, Status } from "nice-grpc-common";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { ReplicaError, type ReplicaErrorCode } from "../../core/replica/errors.ts";
import {
  CorruptRecordError,
  LeaseLimitError,
  QuotaExceededError,
  StateError,
  type StateErrorCode,
} from "../../core/state/errors.ts";
import { withoutStack } from "../../lib/without-stack.ts";
import type { GrpcStatus } from "../../transport/grpc/grpc-status.ts";
import { noReceiveMemory } from "../../transport/grpc/request-errors.ts";
import { AccessError, type AccessErrorCode } from "../auth/access-error.ts";
import { RateLimitError } from "../quota/rate-limiter.ts";
import { RequestError, type RequestErrorCode } from "./checks.ts";

export type WireStatus = readonly [code: Status, details: string];

const requestStatuses: { readonly [C in RequestErrorCode]: WireStatus } = {
  "empty-key": [Status.INVALID_ARGUMENT, "etcdserver: key is not provided"],
  "key-not-found": [Status.INVALID_ARGUMENT, "etcdserver: key not found"],
  "value-provided": [Status.INVALID_ARGUMENT, "etcdserver: value is provided"],
  "lease-provided": [Status.INVALID_ARGUMENT, "etcdserver: lease is provided"],
  "too-many-operations": [Status.INVALID_ARGUMENT, "etcdserver: too many operations in txn request"],
  "too-many-fields": [Status.INVALID_ARGUMENT, "etcdserver: request is too large: too many fields"],
  "duplicate-key": [Status.INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"],
  "invalid-sort-option": [Status.INVALID_ARGUMENT, "etcdserver: invalid sort option"],
  "unknown-method": [Status.UNKNOWN, "etcdserver: unknown method"],
  "downgrade-version-malformed": [Status.INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format"],
  "downgrade-target-invalid": [Status.INVALID_ARGUMENT, "etcdserver: invalid downgrade target version"],
  "downgrade-in-progress": [Status.FAILED_PRECONDITION, "etcdserver: cluster has a downgrade job in progress"],
};

export const wireStatusOfRequest = (code: RequestErrorCode): WireStatus => requestStatuses[code];

const stateStatuses: { readonly [C in StateErrorCode]: WireStatus } = {
  "key-not-found": requestStatuses["key-not-found"],
  compacted: [Status.OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"],
  "future-revision": [Status.OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"],
  "time-not-recorded": [Status.OUT_OF_RANGE, "quorate: the time is older than the recorded history"],
  "lease-not-found": [Status.NOT_FOUND, "etcdserver: requested lease not found"],
  "lease-exists": [Status.FAILED_PRECONDITION, "etcdserver: lease already exists"],
  "lease-ttl-too-large": [Status.OUT_OF_RANGE, "etcdserver: too large lease TTL"],
  "no-space": [Status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"],
  corrupt: [Status.DATA_LOSS, "etcdserver: corrupt cluster"],
  "member-exists": [Status.FAILED_PRECONDITION, "etcdserver: member ID already exist"],
  "member-not-found": [Status.NOT_FOUND, "etcdserver: member not found"],
  "member-not-learner": [Status.FAILED_PRECONDITION, "etcdserver: can only promote a learner member"],
  "peer-url-exists": [Status.FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"],
  "too-many-learners": [Status.FAILED_PRECONDITION, "etcdserver: too many learner members in cluster"],
  "settings-too-large": [
    Status.RESOURCE_EXHAUSTED,
    "failed to store the cluster setting: it is too large, or the limit of 10,000 settings is reached",
  ],
  "too-many-leases": [Status.RESOURCE_EXHAUSTED, "quorate: lease limit exceeded"],
  "quota-exceeded": [Status.RESOURCE_EXHAUSTED, "quorate: prefix quota exceeded"],
  "quotas-too-large": [
    Status.INVALID_ARGUMENT,
    "quorate: failed to set the quota: a cluster can have 1000 quotas, with prefixes of up to 1024 bytes",
  ],
  "auth-not-enabled": [Status.FAILED_PRECONDITION, "etcdserver: authentication is not enabled"],
  "auth-changed": [Status.INVALID_ARGUMENT, "etcdserver: revision of auth store is old"],
  "root-user-missing": [Status.FAILED_PRECONDITION, "etcdserver: root user does not exist"],
  "root-role-missing": [Status.FAILED_PRECONDITION, "etcdserver: root user does not have root role"],
  "invalid-auth-management": [Status.INVALID_ARGUMENT, "etcdserver: invalid auth management"],
  "user-exists": [Status.FAILED_PRECONDITION, "etcdserver: user name already exists"],
  "user-not-found": [Status.FAILED_PRECONDITION, "etcdserver: user name not found"],
  "user-empty": [Status.INVALID_ARGUMENT, "etcdserver: user name is empty"],
  "role-exists": [Status.FAILED_PRECONDITION, "etcdserver: role name already exists"],
  "role-not-found": [Status.FAILED_PRECONDITION, "etcdserver: role name not found"],
  "role-not-granted": [Status.FAILED_PRECONDITION, "etcdserver: role is not granted to the user"],
  "permission-not-granted": [Status.FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"],
  "permission-denied": [Status.PERMISSION_DENIED, "etcdserver: permission denied"],
};

const accessStatuses: { readonly [C in AccessErrorCode]: WireStatus } = {
  "invalid-token": [Status.UNAUTHENTICATED, "etcdserver: invalid auth token"],
  "authentication-failed": [Status.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"],
  "no-password": [Status.UNKNOWN, "auth: authentication failed, password was given for no password user"],
  "password-disabled": [
    Status.FAILED_PRECONDITION,
    "failed to change the password: the user was created without one; to give it one, replace the user, and to end its access, revoke its certificates",
  ],
  "password-hashed": [
    Status.INVALID_ARGUMENT,
    "failed to set the password: hashedPassword is not supported; set password instead",
  ],
  "password-too-long": [Status.UNKNOWN, "bcrypt: password length exceeds 72 bytes"],
  "name-too-long": [Status.INVALID_ARGUMENT, "etcdserver: user or role name exceeds 1000 bytes"],
  "role-empty": [Status.INVALID_ARGUMENT, "etcdserver: role name is empty"],
  "permission-missing": [Status.INVALID_ARGUMENT, "etcdserver: permission not given"],
};

const replicaStatuses: { readonly [C in ReplicaErrorCode]: WireStatus } = {
  "no-leader": [Status.UNAVAILABLE, "etcdserver: no leader"],
  "other-history": [
    Status.UNAVAILABLE,
    "etcdserver: no leader, and another member's history has diverged from this one; see the server log for recovery steps",
  ],
  "not-leader": [Status.FAILED_PRECONDITION, "etcdserver: not leader"],
  "not-for-learners": [Status.FAILED_PRECONDITION, "etcdserver: rpc not supported for learner"],
  "member-urls-invalid": [Status.INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"],
  // etcd defines FAILED_PRECONDITION for this error but returns UNKNOWN.
  "not-enough-started": [Status.UNKNOWN, "etcdserver: re-configuration failed due to not enough started members"],
  unhealthy: [Status.UNAVAILABLE, "etcdserver: unhealthy cluster"],
  "learner-not-ready": [
    Status.FAILED_PRECONDITION,
    "etcdserver: can only promote a learner member which is in sync with leader",
  ],
  "bad-transferee": [Status.FAILED_PRECONDITION, "etcdserver: bad leader transferee"],
  "transfer-timed-out": [Status.UNKNOWN, "etcdserver: request timed out, leader transfer took too long"],
  "leader-changed": [Status.UNAVAILABLE, "etcdserver: leader changed"],
  // etcd defines RESOURCE_EXHAUSTED for this error but returns UNKNOWN, and clients expect that.
  "too-many-requests": [Status.UNKNOWN, "etcdserver: too many requests"],
  "no-memory": [
    Status.RESOURCE_EXHAUSTED,
    "etcdserver: the response exceeds the member's available memory; read in pages or raise --memory-budget-bytes",
  ],
  "too-large": [Status.INVALID_ARGUMENT, "etcdserver: request is too large"],
  "no-space": stateStatuses["no-space"],
  // Clients treat "unhealthy cluster" as safe to retry.
  stalled: [Status.UNAVAILABLE, "etcdserver: unhealthy cluster member: its storage has stalled"],
  "disk-full": [Status.UNAVAILABLE, "etcdserver: unhealthy cluster member: its disk is full; use another endpoint"],
  "defragment-failed": [Status.INTERNAL, "etcdserver: failed to defragment"],
  "no-room": [Status.RESOURCE_EXHAUSTED, "etcdserver: not enough free disk space"],
  // Not RESOURCE_EXHAUSTED, which would tell clients that the write was not applied.
  "response-dropped": [
    Status.UNKNOWN,
    "etcdserver: the request was applied, but its response exceeds the member's memory budget; request fewer keys",
  ],
  "feature-unavailable": [
    Status.FAILED_PRECONDITION,
    "etcdserver: the request requires a higher cluster feature version; upgrade all members and remove --max-feature-version",
  ],
  stopped: [Status.UNAVAILABLE, "etcdserver: server stopped"],
  "stopped-waiting": [Status.UNAVAILABLE, "etcdserver: server stopped"],
  "timed-out": [Status.UNAVAILABLE, "etcdserver: request timed out"],
};

/** Returns the status of a known error, or undefined for an unexpected one. */
export function wireStatusOf(error: unknown): WireStatus | undefined {
  if (error instanceof RequestError) return requestStatuses[error.code];
  if (error instanceof AccessError) return accessStatuses[error.code];
  if (error instanceof RateLimitError) return [Status.RESOURCE_EXHAUSTED, `quorate: ${error.message}`];
  if (error instanceof QuotaExceededError)
    return [Status.RESOURCE_EXHAUSTED, `quorate: ${error.message}; delete keys under it or raise the quota`];
  if (error instanceof LeaseLimitError)
    return [Status.RESOURCE_EXHAUSTED, `quorate: ${error.message}; revoke unused leases or raise the memory budget`];
  if (error instanceof StateError) return stateStatuses[error.code];
  // Use the error's own message, which includes the required space or the cause.
  if (error instanceof ReplicaError && (error.code === "no-room" || error.code === "defragment-failed"))
    return [replicaStatuses[error.code][0], `etcdserver: ${error.message}`];
  if (error instanceof ReplicaError) return replicaStatuses[error.code];
  if (error instanceof CorruptRecordError) return stateStatuses.corrupt;
  return undefined;
}

const allStatuses = { ...requestStatuses, ...stateStatuses, ...accessStatuses, ...replicaStatuses };

/**
 * Returns a test of whether a status stands for one of the error codes. gRPC's own codes are too coarse for that: one
 * is used both for rejections and for unknown outcomes.
 */
export function statusTest(...codes: (keyof typeof allStatuses)[]): (status: GrpcStatus) => boolean {
  const texts = new Set(codes.map((code) => allStatuses[code][1]));
  return ({ details }) => texts.has(details);
}

/** Whether the request may have been proposed, and was or may still be applied. */
export const isIndeterminate = statusTest(
  "timed-out",
  "transfer-timed-out",
  "leader-changed",
  "stopped",
  "stopped-waiting",
  "response-dropped",
);

const isWithoutValidUser = statusTest("user-empty", "authentication-failed");

/** Whether the credentials are missing or invalid. */
export const isUnknownCaller = (status: GrpcStatus): boolean =>
  status.code === Status.UNAUTHENTICATED || isWithoutValidUser(status);

/**
 * Returns the error to report when a step fails after the call's write was applied. "unhealthy cluster member" would
 * tell the client that nothing was applied, so it is replaced with a timeout, whose outcome is unknown. Also accepts
 * errors from local calls.
 */
export function toErrorAfterWrite(error: unknown): unknown {
  const details = error instanceof ServerError ? error.details : wireStatusOf(error)?.[1];
  const isRejection = details === replicaStatuses.stalled[1] || details === replicaStatuses["disk-full"][1];
  return isRejection ? new ReplicaError("timed-out", undefined, { cause: error }) : error;
}

/** Whether a local or proxied call was rejected by a rate limit. */
export const isRateLimited = (error: unknown): boolean =>
  error instanceof ServerError && error.details.startsWith("quorate: rate limit exceeded");

/** Whether a call was rejected by a rate limit, a prefix quota, the lease limit or a limit on the calls of a user. */
export const isLimitStatus = ({ details }: GrpcStatus): boolean => limitTexts.some((text) => details.startsWith(text));

/** Whether a local call was rejected by one of those limits, or by the memory budget. */
export const isOverLimit = (error: unknown): boolean =>
  error instanceof ServerError && (isLimitStatus(error) || error.details.startsWith(noReceiveMemory.details));

const limitTexts = [
  "quorate: rate limit exceeded",
  "quorate: prefix quota exceeded",
  "quorate: lease limit exceeded",
  "quorate: too many",
];

/** grpc-go's names for the status codes of auth failures. */
const denialCodeNames: { readonly [S in Status]?: string } = {
  [Status.INVALID_ARGUMENT]: "InvalidArgument",
  [Status.PERMISSION_DENIED]: "PermissionDenied",
  [Status.UNAUTHENTICATED]: "Unauthenticated",
};

/** Formats an auth failure as etcd does in a watch's cancel reason. Returns undefined for other status codes. */
export function denialTextOf(error: unknown): string | undefined {
  const [code = Status.OK, details = ""] = wireStatusOf(error) ?? [];
  return denialCodeNames[code] && `rpc error: code = ${denialCodeNames[code]} desc = ${details}`;
}

/**
 * Converts an error to the ServerError sent to the client. Unexpected errors are logged, and their details are hidden.
 */
export function toServerError(error: unknown, logger: StructuredLogger): ServerError {
  if (error instanceof ServerError) return error;
  const status = wireStatusOf(error);
  if (error instanceof CorruptRecordError)
    logger.log("error", "failed to read a corrupt record", { error: error.message });
  if (status !== undefined) return withoutStack(() => new ServerError(status[0], status[1]));
  logger.log("error", "unexpected error while handling a request", {
    error: error instanceof Error ? error.stack : String(error),
  });
  return new ServerError(Status.UNKNOWN, "etcdserver: unexpected error; see the server log");
}

/** For a member that stops for its repair. Unlike DATA_LOSS, this status makes clients retry a read on another member. */
export const corruptMemberError = (): ServerError =>
  new ServerError(
    Status.UNAVAILABLE,
    "quorate: failed to read the store: this member's data is corrupt, and it is being repaired; use another member",
  );
