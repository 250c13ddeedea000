// Early elections. A follower that has reason to believe that its leader's process has exited suspects the leader: it
// answers vote requests, and asks for pre-votes without waiting for the election timeout. It remains a follower of that
// leader meanwhile, so a false hint costs only a few messages. See "Early elections" in DESIGN.md.
import type { PreVoteRequestMessage, PreVoteResponseMessage } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import { campaignRejection, requestPreVotes, startElection } from "./step-candidate.ts";
import type { MemberId } from "./types.ts";

/** Delay between the turns of consecutive voters, which all get the hint at about the same time. */
const staggerTicks = 2;

/** Starts suspecting `id` if it is this follower's leader. Returns false if that changes nothing. */
export function suspectLeader(raft: RaftState, id: MemberId): boolean {
  if (!raft.options.preVote || raft.role !== "follower" || raft.leader !== id || !raft.leaderIsAlive) return false;
  raft.suspicion = { preVoteAtTicks: raft.nowTicks + rankOf(raft) * staggerTicks, hasRequestedPreVotes: false };
  tickSuspicion(raft);
  return true;
}

/** The number of voters whose turn comes before this member's. */
function rankOf(raft: RaftState): number {
  return raft.tracker.members.filter(({ id }) => id < raft.id && id !== raft.leader && raft.tracker.isVoter(id)).length;
}

/**
 * Requests pre-votes once it is this member's turn. The request is repeated on every tick, because a voter ignores it
 * until it has had the hint too. After an election timeout, the ordinary election takes over.
 */
export function tickSuspicion(raft: RaftState): void {
  if (raft.electionElapsed >= raft.options.electionTicks) raft.suspicion = undefined;
  const { suspicion } = raft;
  if (suspicion === undefined || raft.nowTicks < suspicion.preVoteAtTicks || campaignRejection(raft) !== undefined)
    return;
  if (!suspicion.hasRequestedPreVotes) raft.tracker.clearVotes();
  suspicion.hasRequestedPreVotes = true;
  requestPreVotes(raft);
}

/** Counts a pre-vote on a follower. Rejections are not recorded, because the voter may grant a later request. */
export function countEarlyPreVote(raft: RaftState, { from, term, granted }: PreVoteResponseMessage): void {
  if (raft.suspicion?.hasRequestedPreVotes !== true || !granted || term !== raft.term + 1) return;
  raft.tracker.recordVote(from, true);
  if (raft.tracker.voteResult() === "won" && campaignRejection(raft) === undefined) startElection(raft, false);
}

/**
 * Whether this member goes before a rival whose log is equally up to date. If two members that ask at the same time
 * granted each other's pre-vote, both would become candidates and split the vote.
 */
export function precedesRival(raft: RaftState, { from, last }: PreVoteRequestMessage): boolean {
  if (raft.suspicion?.hasRequestedPreVotes !== true) return false;
  return raft.id < from && last.term === raft.log.lastTerm && last.index === raft.log.lastIndex;
}

/** Gives a rival that was granted a pre-vote time to win, and discards the pre-votes that this member has collected. */
export function yieldToRival(raft: RaftState): void {
  if (raft.suspicion === undefined) return;
  raft.suspicion = { preVoteAtTicks: raft.nowTicks + (rankOf(raft) + 1) * staggerTicks, hasRequestedPreVotes: false };
}
