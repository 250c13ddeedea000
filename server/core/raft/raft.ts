// Entry points for messages and ticks. Terms are compared here for every message (Raft §5.1), and vote requests are
// handled here for every role. Everything else is dispatched to the step file of the current role.

import { takeOffer } from "./commit-offers.ts";
import { precedesRival, tickSuspicion, yieldToRival } from "./early-election.ts";
import { checkAcknowledged } from "./lost-entries.ts";
import { adoptConfState } from "./membership.ts";
import type { Message, PreVoteRequestMessage, VoteRequestMessage } from "./message.ts";
import { isWellFormed } from "./message-check.ts";
import type { RaftState } from "./raft-state.ts";
import { campaign, countOwnVote, recordRivalCandidate, stepCandidate } from "./step-candidate.ts";
import { stepFollower, stepFromLeader } from "./step-follower.ts";
import { receiveForwarded, stepLeader, tickLeader, updateOwnMatch } from "./step-leader.ts";
import type { MemberId } from "./types.ts";

/** Advances the logical clock by one tick. */
export function tick(raft: RaftState): void {
  raft.nowTicks++;
  if (raft.leadership !== undefined) {
    tickLeader(raft, raft.leadership);
    return;
  }
  if (raft.nowTicks % raft.options.heartbeatTicks === 0) raft.localReads.retryUnanswered();
  raft.electionElapsed++;
  tickSuspicion(raft);
  if (raft.electionElapsed < raft.electionTimeoutTicks) return;
  raft.restartElectionTimer();
  // A member that cannot campaign still forgets the old leader, and waits for a new one.
  if (campaign(raft, false) !== undefined) raft.becomeFollower(raft.term, undefined);
}

/** Returns how many ticks from now the next one is that sends a message or ends a wait, if no input arrives. At least 1. */
export function ticksUntilDue(raft: RaftState): number {
  const { leadership, options } = raft;
  if (leadership !== undefined) {
    return leadership.transferee === undefined ? options.heartbeatTicks - leadership.heartbeatElapsed : 1;
  }
  if (raft.suspicion !== undefined) return 1;
  const untilRetry = options.heartbeatTicks - (raft.nowTicks % options.heartbeatTicks);
  return Math.max(1, Math.min(untilRetry, raft.electionTimeoutTicks - raft.electionElapsed));
}

/** Handles a message from another member. Misaddressed and malformed messages are counted and ignored. */
export function step(raft: RaftState, message: Message): void {
  if (message.to !== raft.id || message.from === raft.id || message.from === 0n || !isWellFormed(message)) {
    raft.ignoredMessages++;
    return;
  }
  // A removed member may still be leader, and its leader messages remain valid.
  const isLeaderMessage = isFromLeader(message) || message.type === "timeout-now";
  if (raft.removed.has(message.from) && !isLeaderMessage) {
    raft.ignoredMessages++;
    return;
  }
  if (message.type === "heartbeat") checkAcknowledged(raft, message);
  if (!checkTerm(raft, message)) return;
  switch (message.type) {
    case "vote-request":
    case "pre-vote-request":
      handleVoteRequest(raft, message);
      return;
    case "append":
    case "heartbeat":
    case "snapshot":
      // A term has at most one leader. Ignore a message that claims otherwise rather than step down.
      if (raft.role === "leader" || (raft.leader !== undefined && raft.leader !== message.from)) raft.ignoredMessages++;
      else stepFromLeader(raft, message);
      return;
    case "propose":
      receiveForwarded(raft, message);
      return;
    default:
      if (raft.leadership !== undefined) stepLeader(raft, raft.leadership, message);
      else if (raft.role === "follower") stepFollower(raft, message);
      else stepCandidate(raft, message);
  }
}

/** Compares terms, and adopts a higher one except for pre-votes. Returns false if the message must be ignored. */
function checkTerm(raft: RaftState, message: Message): boolean {
  if (message.term < raft.term) {
    respondToStaleTerm(raft, message);
    return false;
  }
  if (message.term === raft.term) return true;
  const isVoteRequest = message.type === "pre-vote-request" || (message.type === "vote-request" && !message.transfer);
  // Ignore vote requests while the leader is alive, so that neither a formerly partitioned member nor a removed one can
  // depose it (dissertation §4.2.3).
  if (isVoteRequest && raft.leaderIsAlive) return false;
  // A pre-vote request and a granting response carry a future term, which must not be adopted.
  if (message.type === "pre-vote-request") return true;
  if (message.type === "pre-vote-response" && message.granted) return true;
  raft.becomeFollower(message.term, isFromLeader(message) ? message.from : undefined);
  return true;
}

function isFromLeader(message: Message): boolean {
  return message.type === "append" || message.type === "heartbeat" || message.type === "snapshot";
}

/**
 * Responds to a message from an older term if the sender would otherwise be stuck: a deposed leader may have no other
 * way to learn this member's term, and a stale candidate would keep campaigning.
 */
function respondToStaleTerm(raft: RaftState, message: Message): void {
  if (isFromLeader(message)) raft.send({ type: "newer-term", from: raft.id, to: message.from, term: raft.term });
  else if (message.type === "vote-request" || message.type === "pre-vote-request") raft.send(rejection(raft, message));
}

function rejection(raft: RaftState, request: VoteRequestMessage | PreVoteRequestMessage): Message {
  const type = request.type === "vote-request" ? "vote-response" : "pre-vote-response";
  const { id: from, term, log } = raft;
  return {
    type,
    from,
    to: request.from,
    term,
    granted: false,
    committed: log.committedId,
  };
}

/**
 * Grants the vote to the first candidate of a term whose log is up to date (Raft §5.2, §5.4.1). Learners vote too: a
 * learner may have been promoted without knowing it yet, and its vote may be needed for a quorum.
 */
function handleVoteRequest(raft: RaftState, message: VoteRequestMessage | PreVoteRequestMessage): void {
  const { from: to, last } = message;
  const isPreVote = message.type === "pre-vote-request";
  if (!isPreVote) recordRivalCandidate(raft, message);
  const isFree = isPreVote ? message.term > raft.term && !precedesRival(raft, message) : isVoteFree(raft, to);
  if (!isFree || !raft.log.isUpToDate(last)) {
    raft.send(rejection(raft, message));
    return;
  }
  const answer = { from: raft.id, to, term: message.term, granted: true, committed: raft.log.committedId } as const;
  if (isPreVote) {
    raft.send({ type: "pre-vote-response", ...answer });
    yieldToRival(raft);
    return;
  }
  raft.vote = to;
  raft.restartElectionTimer();
  raft.sendAfterAppend({ type: "vote-response", ...answer });
}

function isVoteFree(raft: RaftState, candidate: MemberId): boolean {
  if (raft.vote === candidate) return true;
  return raft.vote === undefined && raft.leader === undefined;
}

/** Records that save `id` and all earlier ones are durable. */
export function saved(raft: RaftState, id: number): void {
  const outcome = raft.log.saved(id);
  if (outcome === undefined) return;
  // Adopt the configuration only now, not on receipt: until now, changes that precede the snapshot could still be
  // applied.
  if (outcome.beginning !== undefined) adoptConfState(raft, outcome.beginning.confState);
  const { term, vote } = outcome.hardState;
  if (raft.role === "candidate" && term === raft.term && vote === raft.id) countOwnVote(raft);
  else if (raft.role === "leader") updateOwnMatch(raft);
  else takeOffer(raft);
}
