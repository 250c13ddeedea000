// Selects the target of a leadership transfer.
import type { Progress } from "./progress.ts";
import type { RaftState } from "./raft-state.ts";
import type { MemberId } from "./types.ts";

/** Followers that have missed more heartbeats than this rank below those that have not. */
const maxHeartbeatsMissed = 3;

/**
 * Returns the voter that can take over soonest: a responsive one with the highest match index. Returns undefined if all
 * other voters are inactive or need a snapshot, in which case an election is faster than a transfer.
 */
export function pickTransferee(raft: RaftState): MemberId | undefined {
  const { heartbeatTicks } = raft.options;
  const isResponsive = ({ contactTicks }: Progress): boolean =>
    raft.nowTicks - contactTicks <= maxHeartbeatsMissed * heartbeatTicks;
  let best: Progress | undefined;
  for (const progress of raft.tracker.members) {
    if (progress.id === raft.id || !raft.tracker.isVoter(progress.id) || !canTakeOver(raft, progress)) continue;
    const isBetter =
      best === undefined ||
      (isResponsive(progress) === isResponsive(best)
        ? progress.match > best.match
        : isResponsive(progress) && !isResponsive(best));
    if (isBetter) best = progress;
  }
  return best?.id;
}

/** Whether the follower can be expected to catch up within an election timeout. */
export function canTakeOver(raft: RaftState, { contactTicks, state }: Progress): boolean {
  return raft.nowTicks - contactTicks < raft.options.electionTicks && state !== "snapshot";
}
