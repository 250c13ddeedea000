// Who is to lead next when a leader goes by its own choice.
import type { Progress } from "./progress.ts";
import type { RaftState } from "./raft-state.ts";
import type { MemberId } from "./types.ts";

/** A member that has let this many heartbeats pass without an answer comes after those that have not. */
const heartbeatsMissedMax = 3;

/**
 * The voter that can take over soonest: it answers, and of those that do it has most of the log. Undefined when every
 * other one is silent or needs a snapshot first: then an election is quicker than waiting for any of them.
 */
export function heirOf(raft: RaftState): MemberId | undefined {
  const { heartbeatTicks } = raft.options;
  const answers = ({ contactTicks }: Progress): boolean =>
    raft.nowTicks - contactTicks <= heartbeatsMissedMax * heartbeatTicks;
  let heir: Progress | undefined;
  for (const progress of raft.tracker.members) {
    if (progress.id === raft.id || !raft.tracker.isVoter(progress.id) || !canTakeOver(raft, progress)) continue;
    const isBetter =
      heir === undefined ||
      (answers(progress) === answers(heir) ? progress.match > heir.match : answers(progress) && !answers(heir));
    if (isBetter) heir = progress;
  }
  return heir?.id;
}

/** Whether a member can have the whole log within an election timeout, as far as its leader can tell. */
export function canTakeOver(raft: RaftState, { contactTicks, state }: Progress): boolean {
  return raft.nowTicks - contactTicks < raft.options.electionTicks && state !== "snapshot";
}
