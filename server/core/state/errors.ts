// Errors of the state machine. A StateError is a deterministic outcome: every member that applies the command gets the
// same one. Only services/grpc/errors.ts maps them to gRPC status codes and messages.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { CodedError } from "../../../lib/coded-error.ts";

export { CorruptRecordError } from "../storage/backend.ts";

export const stateErrorCodes = [
  "key-not-found",
  "compacted",
  "future-revision",
  "time-not-recorded",
  "lease-not-found",
  "lease-exists",
  "lease-ttl-too-large",
  "too-many-leases",
  "no-space",
  "corrupt",
  "member-exists",
  "member-not-found",
  "member-not-learner",
  "peer-url-exists",
  "too-many-learners",
  "settings-too-large",
  "quota-exceeded",
  "quotas-too-large",
  "auth-not-enabled",
  "auth-changed",
  "root-user-missing",
  "root-role-missing",
  "invalid-auth-management",
  "user-exists",
  "user-not-found",
  "user-empty",
  "role-exists",
  "role-not-found",
  "role-not-granted",
  "permission-not-granted",
  "permission-denied",
] as const;

export type StateErrorCode = (typeof stateErrorCodes)[number];

/** An expected failure of a command or read. The state is unchanged. */
export class StateError extends CodedError<StateErrorCode> {
  override readonly name = "StateError";
}

/** A write would exceed the quota of a prefix. */
export class QuotaExceededError extends StateError {
  readonly prefix: ByteString;

  constructor(prefix: ByteString, resource: "keys" | "bytes", limit: number) {
    const name = JSON.stringify(Buffer.from(prefix, "latin1").toString());
    super("quota-exceeded", `prefix quota exceeded: prefix ${name} is limited to ${limit} ${resource}`);
    this.prefix = prefix;
  }
}

/** A user may not own another lease. */
export class LeaseLimitError extends StateError {
  readonly user: ByteString;
  readonly count: number;

  constructor(user: ByteString, count: number, limit: number) {
    const name = JSON.stringify(Buffer.from(user, "latin1").toString());
    super("too-many-leases", `lease limit exceeded: user ${name} is limited to ${limit} leases`);
    this.user = user;
    this.count = count;
  }
}

/**
 * The state that an incremental read began on is gone: a snapshot replaced the tables, or the read lost the pin of a
 * compacted revision. The caller must restart the read.
 */
export class StateReplacedError extends Error {
  override readonly name = "StateReplacedError";
}
