// Elections: requesting pre-votes and votes, and counting the responses.
import type { Message, VoteRequestMessage } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import type { EntryId } from "./types.ts";

/** Reason why a member cannot campaign. */
export type CampaignRejection = "already-leader" | "not-promotable" | "conf-change-pending";

/**
 * Starts a pre-vote or an election. `transfer` means that the leader requested it: the pre-vote is skipped, and voters
 * respond even though they have a live leader.
 */
export function campaign(raft: RaftState, transfer: boolean): CampaignRejection | undefined {
  const rejection = campaignRejection(raft);
  if (rejection !== undefined) return rejection;
  if (raft.options.preVote && !transfer && !raft.alone) startPreVote(raft);
  else startElection(raft, transfer);
  return undefined;
}

/** Returns the reason why this member must not campaign now, or undefined if it may. */
export function campaignRejection(raft: RaftState): CampaignRejection | undefined {
  if (raft.role === "leader") return "already-leader";
  if (!raft.promotable) return "not-promotable";
  // Votes would be counted under a configuration that is known to be outdated.
  if (raft.log.hasUnappliedConfChange) return "conf-change-pending";
  return undefined;
}

function startPreVote(raft: RaftState): void {
  raft.becomePreCandidate();
  requestPreVotes(raft);
  countPreVotes(raft);
}

/** Records this member's own pre-vote and requests those of the other voters. */
export function requestPreVotes(raft: RaftState): void {
  raft.tracker.recordVote(raft.id, true);
  for (const id of otherVotersOf(raft))
    raft.send({ type: "pre-vote-request", from: raft.id, to: id, term: raft.term + 1, last: raft.log.lastId });
}

/** Starts the next term and requests votes. */
export function startElection(raft: RaftState, transfer: boolean): void {
  raft.becomeCandidate();
  // A single member need not wait for the save: nothing observes the term until its first entries, and the vote, are
  // durable.
  if (raft.alone) {
    raft.tracker.recordVote(raft.id, true);
    raft.becomeLeader();
    return;
  }
  for (const id of otherVotersOf(raft))
    raft.sendAfterAppend({
      type: "vote-request",
      from: raft.id,
      to: id,
      term: raft.term,
      last: raft.log.lastId,
      transfer,
    });
}

function otherVotersOf(raft: RaftState) {
  return raft.tracker.members.map(({ id }) => id).filter((id) => id !== raft.id && raft.tracker.isVoter(id));
}

/** Handles a message of the current term, or a granted pre-vote for the next term. */
export function stepCandidate(raft: RaftState, message: Message): void {
  if (message.type !== "pre-vote-response" && message.type !== "vote-response") return;
  learnCommit(raft, message.committed);
  if (message.type === "pre-vote-response" && raft.role === "pre-candidate") {
    if (message.granted && message.term !== raft.term + 1) return;
    raft.tracker.recordVote(message.from, message.granted);
    countPreVotes(raft);
  } else if (message.type === "vote-response" && raft.role === "candidate") {
    raft.tracker.recordVote(message.from, message.granted);
    countVotes(raft);
  }
}

/**
 * Advances the commit index to an entry that a voter reports as committed, if this log contains it. If that commits a
 * configuration change, the election is abandoned until the change is applied.
 */
function learnCommit(raft: RaftState, committed: EntryId): void {
  if (!raft.log.matches(committed) || !raft.log.commitTo(committed.index)) return;
  if (raft.log.hasUnappliedConfChange) raft.becomeFollower(raft.term, undefined);
}

function countPreVotes(raft: RaftState): void {
  const result = raft.tracker.voteResult();
  if (result === "won") startElection(raft, false);
  else if (result === "lost") raft.becomeFollower(raft.term, undefined);
}

/**
 * Shortens the election timeout of a candidate that has a rival in its term, because the vote may be split. Only the one
 * with the newer log, or else the lower ID, retries early, so that the two do not collide again.
 */
export function recordRivalCandidate(raft: RaftState, { from, last }: VoteRequestMessage): void {
  const isTied = last.term === raft.log.lastTerm && last.index === raft.log.lastIndex;
  if (raft.role !== "candidate" || (isTied ? from < raft.id : raft.log.isUpToDate(last))) return;
  const retryTicks = raft.electionElapsed + Math.ceil(raft.options.electionTicks / 5);
  raft.electionTimeoutTicks = Math.min(raft.electionTimeoutTicks, retryTicks);
}

/** Counts the candidate's own vote, which has become durable. */
export function countOwnVote(raft: RaftState): void {
  raft.tracker.recordVote(raft.id, true);
  countVotes(raft);
}

/**
 * A candidate becomes leader only after its own vote is durable, even if it has a majority without it. Otherwise it
 * could send entries, lose the term in a crash, be elected again for the same term by the same voters, and write
 * different entries at the same indexes. Vote requests also wait for the save, so that a vote granted for its log
 * cannot elect what remains of that log after a crash.
 */
function countVotes(raft: RaftState): void {
  const result = raft.tracker.voteResult();
  if (result === "lost") raft.becomeFollower(raft.term, undefined);
  else if (result === "won" && raft.tracker.hasVoted(raft.id)) raft.becomeLeader();
}
