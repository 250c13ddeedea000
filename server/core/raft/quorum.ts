// Quorum calculations: the commit index and the result of a vote.
import type { MemberId } from "./types.ts";

/** A set of voters, sorted and without duplicates. An empty set agrees with every decision. */
export type MajorityConfig = readonly MemberId[];

export type VoteResult = "pending" | "won" | "lost";

export function majoritySize(memberCount: number): number {
  return Math.floor(memberCount / 2) + 1;
}

/**
 * Returns the highest value that a majority has reached: a log index, a ReadIndex round or a tick. An empty
 * configuration returns Infinity.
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

/**
 * Returns the result of a vote. `votes` returns undefined for a member that has not voted yet. An empty configuration
 * always wins.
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
