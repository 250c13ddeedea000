// Quorum calculations for majority and joint configurations: the commit index and the result of a vote.
import type { MemberId } from "./types.ts";

/** A set of voters, sorted and without duplicates. An empty set agrees with every decision. */
export type MajorityConfig = readonly MemberId[];

/** Two majorities that must both agree (Raft §6). If `outgoing` is empty, only `incoming` decides. */
export type JointConfig = { readonly incoming: MajorityConfig; readonly outgoing: MajorityConfig };

export type VoteResult = "pending" | "won" | "lost";

export function majoritySize(memberCount: number): number {
  return Math.floor(memberCount / 2) + 1;
}

/**
 * Returns the highest value that a majority has reached: a log index, a ReadIndex round or a tick. An empty
 * configuration returns Infinity, so that it never holds back the other half of a joint configuration.
 */
export function majorityReached(config: MajorityConfig, reached: (id: MemberId) => number): number {
  if (config.length === 0) return Number.POSITIVE_INFINITY;
  // Insertion sort, descending: configurations are small, and this runs for every acknowledgement.
  const sorted: number[] = [];
  for (const id of config) {
    const value = reached(id);
    let at = sorted.length;
    while (at > 0 && (sorted[at - 1] as number) < value) {
      sorted[at] = sorted[at - 1] as number;
      at--;
    }
    sorted[at] = value;
  }
  return sorted[majoritySize(config.length) - 1] as number;
}

/** Returns the highest value that a majority has reached in both halves. */
export function jointReached(config: JointConfig, reached: (id: MemberId) => number): number {
  return Math.min(majorityReached(config.incoming, reached), majorityReached(config.outgoing, reached));
}

/**
 * Returns the result of a vote. `votes` returns undefined for a member that has not voted yet. An empty configuration
 * always wins, so that it never holds back the other half of a joint configuration.
 */
export function majorityVote(config: MajorityConfig, votes: (id: MemberId) => boolean | undefined): VoteResult {
  if (config.length === 0) return "won";
  let granted = 0;
  let missing = 0;
  for (const id of config) {
    const vote = votes(id);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  const needed = majoritySize(config.length);
  if (granted >= needed) return "won";
  return granted + missing >= needed ? "pending" : "lost";
}

/** A joint vote is won when both halves are won, and lost as soon as either is lost. */
export function jointVote(config: JointConfig, votes: (id: MemberId) => boolean | undefined): VoteResult {
  const incoming = majorityVote(config.incoming, votes);
  const outgoing = majorityVote(config.outgoing, votes);
  if (incoming === "lost" || outgoing === "lost") return "lost";
  return incoming === "won" && outgoing === "won" ? "won" : "pending";
}
