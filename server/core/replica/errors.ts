// Errors of this member's replica. Unlike a StateError, they are local and say nothing about the replicated state.
// services/grpc/errors.ts maps them to gRPC statuses.
import { CodedError } from "../../../lib/coded-error.ts";
import type { ProposalRejection } from "../raft/message.ts";
import { StorageError } from "../storage/backend.ts";

/**
 * Not applied:
 * - `no-leader`: there is currently no leader.
 * - `too-many-requests`: apply lags too far behind the commit index, or too many proposals are uncommitted.
 * - `no-memory`: the response to a read does not fit in the memory budget.
 * - `too-large`: the command exceeds the maximum request size.
 * - `no-space`: the disk is full or the quota is exceeded.
 * - `stalled`: this member's WAL or apply has stalled, so it could not report the outcome. Try another member.
 * - `disk-full`: this member's disk is full, but another member can take the request.
 * - `no-room`: there is not enough disk space for a maintenance operation; the message gives the required amount.
 * - `defragment-failed`: defragmentation was rolled back; the message gives the cause.
 * - `other-history`: there is no leader, and a member with a diverged history of this cluster is running.
 * - `feature-unavailable`: the command requires a cluster feature version that has not been reached.
 * - `stopped`: the member is shutting down or has failed.
 * - `not-leader`: the operation requires the leader, and this member is not the leader.
 * - `not-for-learners`: learners do not serve this request.
 * - `member-urls-invalid`: a peer URL is invalid.
 * - `not-enough-started`: after the change, too few members would be started to form a quorum.
 * - `unhealthy`: too few members are connected for the change to be safe.
 * - `learner-not-ready`: the learner is too far behind to be promoted.
 * - `bad-transferee`: leadership cannot currently be transferred to that member.
 *
 * Applied:
 * - `response-dropped`: the response did not fit in the memory budget.
 *
 * Unknown; the request may have been applied, or may still be:
 * - `timed-out`: there was no outcome within the request timeout.
 * - `transfer-timed-out`: the transferee has not become leader yet.
 * - `leader-changed`: the leader changed before the outcome was known, or a transfer is in progress.
 * - `stopped-waiting`: the member stopped before the outcome was known.
 */
export type ReplicaErrorCode =
  | "no-leader"
  | "other-history"
  | "too-many-requests"
  | "no-memory"
  | "too-large"
  | "no-space"
  | "stalled"
  | "disk-full"
  | "no-room"
  | "defragment-failed"
  | "feature-unavailable"
  | "stopped"
  | "not-leader"
  | "not-for-learners"
  | "member-urls-invalid"
  | "not-enough-started"
  | "unhealthy"
  | "learner-not-ready"
  | "bad-transferee"
  | "transfer-timed-out"
  | "response-dropped"
  | "timed-out"
  | "leader-changed"
  | "stopped-waiting";

export class ReplicaError extends CodedError<ReplicaErrorCode> {
  override readonly name = "ReplicaError";
}

/** Maps Raft's rejection of a proposal to an error. The proposal is not in any log. */
export function rejectionError(reason: ProposalRejection): ReplicaError {
  switch (reason) {
    case "no-leader":
      return new ReplicaError("no-leader");
    case "leader-transfer":
    case "not-leader":
      return new ReplicaError("leader-changed", reason);
    case "conf-change-invalid":
      // The only change that passes the replica's checks and is invalid for Raft is removing the last voter.
      return new ReplicaError("not-enough-started");
    case "uncommitted-full":
    case "conf-change-in-flight":
    case "leader-not-ready":
      return new ReplicaError("too-many-requests", reason);
  }
}

/** Maps a flush that found the disk full to `timed-out`: the data was not rejected and will be written later. */
export function toFlushTimeout(error: unknown): unknown {
  if (!(error instanceof StorageError) || error.code !== "no-space") return error;
  return new ReplicaError("timed-out", "the disk is full", { cause: error });
}
