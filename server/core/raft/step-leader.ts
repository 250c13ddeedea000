// The leader's handling of proposals, follower responses and ticks.
import { assert } from "../../../lib/assert.ts";
import { isQuorumWith, readIndexOf, recordLag } from "./commit-offers.ts";
import { checkConfChange, maybeStepDown } from "./membership.ts";
import type {
  AppendAcceptedMessage,
  AppendRejectedMessage,
  HeartbeatResponseMessage,
  Message,
  Proposal,
  ProposalRejection,
  ProposeMessage,
} from "./message.ts";
import type { Progress } from "./progress.ts";
import type { Leadership, RaftState } from "./raft-state.ts";
import type { ReadRequest } from "./read-only.ts";
import {
  advanceCommit,
  awaitCommit,
  confirmReads,
  hasCommittedInTerm,
  respondToRead,
  sendHeartbeats,
} from "./replication.ts";
import { canTakeOver } from "./transferee.ts";
import { entryOverheadBytes, type MemberId } from "./types.ts";

/** Appends a proposal to the log. Returns its index, or the reason for rejecting it. */
export function proposeAsLeader(
  raft: RaftState,
  leadership: Leadership,
  kind: Proposal["kind"],
  data: Uint8Array,
): number | ProposalRejection {
  if (raft.tracker.progress(raft.id) === undefined) return "no-leader";
  // New entries would keep the transferee from catching up (dissertation §3.10, step 1).
  if (leadership.transferee !== undefined) return "leader-transfer";
  const sizeBytes = data.length + entryOverheadBytes;
  const waiting = leadership.uncommittedBytes;
  if (waiting > 0 && waiting + sizeBytes > raft.options.maxUncommittedBytes) return "uncommitted-full";
  if (kind === "conf-change") {
    const rejection = checkConfChange(raft, leadership, data);
    if (rejection !== undefined) return rejection;
  }
  const index = raft.appendEntry(leadership, kind, data);
  if (kind === "conf-change") leadership.confChangeIndex = index;
  return index;
}

/** Handles a current-term message on the leader. */
export function stepLeader(raft: RaftState, leadership: Leadership, message: Message): void {
  const progress = raft.tracker.progress(message.from);
  if (progress === undefined) {
    raft.ignoredMessages++;
    return;
  }
  if (message.term === raft.term) progress.contactTicks = raft.nowTicks;
  switch (message.type) {
    case "append-accepted":
      handleAccepted(raft, leadership, progress, message);
      return;
    case "append-rejected":
      handleRejected(raft, progress, message);
      return;
    case "heartbeat-response":
      handleHeartbeatResponse(raft, progress, message);
      return;
    case "read-request":
      handleReadRequest(raft, message);
      return;
    case "commit-request":
      progress.commitRequestTicks = raft.nowTicks;
      awaitCommit(raft, progress, Math.min(message.index, raft.log.lastIndex));
      return;
    default:
      // Ignore late vote responses and messages meant for followers.
      return;
  }
}

/**
 * The request shows that its sender was in this term after the read began, and so is this member. If the two are a
 * quorum, a heartbeat round would prove nothing more.
 */
function handleReadRequest(raft: RaftState, request: ReadRequest): void {
  const isQuorum = isQuorumWith(raft, request.from);
  const isCommitCurrent = hasCommittedInTerm(raft);
  if (isQuorum && isCommitCurrent) respondToRead(raft, request, readIndexOf(raft));
  else if (raft.reads.length < raft.options.maxReads) raft.reads.add(request, readIndexOf(raft), isCommitCurrent);
}

function handleAccepted(
  raft: RaftState,
  leadership: Leadership,
  progress: Progress,
  { index, commit }: AppendAcceptedMessage,
): void {
  // A follower cannot have matched more entries than the leader has.
  if (index > raft.log.lastIndex) {
    raft.ignoredMessages++;
    return;
  }
  const advanced = progress.accepted(index);
  switch (progress.state) {
    case "probe":
      // Even if `match` did not advance: the response of an up-to-date follower confirms where the logs match.
      if (index === progress.match) progress.becomeReplicate();
      break;
    case "replicate":
      progress.inflights.freeTo(index);
      break;
    case "snapshot":
      // Resume replication on any acknowledgement that puts the follower within the log, not only the snapshot's.
      if (advanced && progress.match + 1 >= raft.log.firstIndex) progress.becomeReplicate();
      break;
    default:
      progress.state satisfies never;
  }
  if (progress.isRecovering) progress.maybeEndRecovery(raft.log.lastIndex);
  raft.appendsDue = true;
  if (advanced) advanceCommit(raft);
  recordDurableCommit(raft, progress, commit);
  if (raft.role === "leader" && leadership.transferee === progress.id) maybeSendTimeoutNow(raft, progress);
}

function handleRejected(raft: RaftState, progress: Progress, { index, hint }: AppendRejectedMessage): void {
  // The follower's entries after the hint cannot match. Earlier ones can match only where this log's term is at most
  // the hint's, so each round trip skips a whole term in one of the logs.
  const maxShared = raft.log.lastWithTermAtMost(hint.index, hint.term).index;
  if (progress.rejected(index, maxShared)) raft.appendsDue = true;
}

function handleHeartbeatResponse(
  raft: RaftState,
  progress: Progress,
  { round, commit }: HeartbeatResponseMessage,
): void {
  progress.onHeartbeatResponse();
  // Appends may have been lost. Another one, even if empty, detects that.
  if (progress.state !== "snapshot" && (progress.match < raft.log.lastIndex || progress.state === "probe")) {
    progress.needsAppend = true;
    raft.appendsDue = true;
  }
  if (round > progress.roundAcked && round <= raft.reads.round) {
    progress.roundAcked = round;
    confirmReads(raft);
  }
  recordDurableCommit(raft, progress, commit);
}

function recordDurableCommit(raft: RaftState, progress: Progress, commit: number): void {
  if (commit <= progress.durableCommit) return;
  progress.durableCommit = commit;
  maybeStepDown(raft);
}

/** Handles forwarded proposals, on the leader or on a member that has since stepped down. */
export function receiveForwarded(raft: RaftState, message: ProposeMessage): void {
  const { from, session, sequence, proposals } = message;
  const last = sequence + proposals.length - 1;
  const sender = raft.tracker.progress(from);
  // Without the complete record for this term, the proposal may already be in the log, so it must not be rejected.
  const isKnown = raft.forwardDeduplicator.covers(raft.term);
  if (sender === undefined || !isKnown || !raft.forwardDeduplicator.take(from, session, sequence, last)) {
    raft.ignoredMessages++;
    return;
  }
  const { leadership } = raft;
  for (const [i, { kind, data }] of proposals.entries()) {
    const outcome = leadership === undefined ? "not-leader" : proposeAsLeader(raft, leadership, kind, data);
    if (typeof outcome === "string") rejectForwarded(raft, message, sequence + i, outcome);
    else awaitCommit(raft, sender, outcome);
  }
}

/** Sends a rejection to the follower. Consecutive proposals with the same reason share one message. */
function rejectForwarded(
  raft: RaftState,
  { from, session }: ProposeMessage,
  sequence: number,
  reason: ProposalRejection,
): void {
  const last = raft.outbox.at(-1);
  const rejection = { type: "propose-rejected", from: raft.id, to: from, term: raft.term, session, reason } as const;
  if (
    last?.type === "propose-rejected" &&
    last.to === from &&
    last.session === session &&
    last.reason === reason &&
    last.sequence + last.count === sequence
  )
    raft.outbox[raft.outbox.length - 1] = { ...rejection, sequence: last.sequence, count: last.count + 1 };
  else raft.send({ ...rejection, sequence, count: 1 });
}

/** Reason why leadership cannot be transferred to a member. */
export type TransferRejection =
  | "not-leader"
  | "unknown-member"
  | "not-voter"
  | "already-leader"
  /** The member is inactive or needs a snapshot. The transfer would block writes and then time out. */
  | "not-ready";

/**
 * Starts a leadership transfer to `target`. Proposals are rejected until the target has caught up and taken over, or an
 * election timeout has passed (dissertation §3.10). A second call replaces the target.
 */
export function transferLeader(raft: RaftState, target: MemberId): TransferRejection | undefined {
  const { leadership } = raft;
  if (leadership === undefined) return "not-leader";
  if (target === raft.id) return "already-leader";
  const progress = raft.tracker.progress(target);
  if (progress === undefined) return "unknown-member";
  if (!raft.tracker.isVoter(target)) return "not-voter";
  if (leadership.transferee === target) return undefined;
  if (!canTakeOver(raft, progress)) return "not-ready";
  leadership.transferee = target;
  leadership.transferTicks = 0;
  progress.needsAppend = true;
  raft.appendsDue = true;
  maybeSendTimeoutNow(raft, progress);
  return undefined;
}

function maybeSendTimeoutNow(raft: RaftState, target: Progress): void {
  if (target.match < raft.log.lastIndex) return;
  raft.send({ type: "timeout-now", from: raft.id, to: target.id, term: raft.term });
}

/** Handles a tick on the leader: checks the quorum, times out a leadership transfer and sends heartbeats. */
export function tickLeader(raft: RaftState, leadership: Leadership): void {
  const { electionTicks, heartbeatTicks } = raft.options;
  // CheckQuorum: a leader that is partitioned from its quorum steps down (dissertation §6.2).
  const quorumContactTicks = raft.tracker.reachedByQuorum(({ id, contactTicks }) =>
    id === raft.id ? raft.nowTicks : contactTicks,
  );
  if (raft.nowTicks - quorumContactTicks >= electionTicks) {
    raft.becomeFollower(raft.term, undefined);
    return;
  }
  if (leadership.transferee !== undefined && ++leadership.transferTicks >= electionTicks)
    leadership.transferee = undefined;
  if (++leadership.heartbeatElapsed < heartbeatTicks) return;
  leadership.heartbeatElapsed = 0;
  recordLag(raft);
  sendHeartbeats(raft);
}

/** Updates the leader's own match index once its entries are durable (Raft §5.3; dissertation §10.2.1). */
export function updateOwnMatch(raft: RaftState): void {
  const own = raft.tracker.progress(raft.id);
  if (own === undefined) return;
  assert(raft.role === "leader", () => `${raft.role} ${raft.id} updated its own progress, but is not leader`);
  if (!own.accepted(raft.log.durable)) return;
  // The entries can now be offered.
  raft.appendsDue = true;
  advanceCommit(raft);
}
