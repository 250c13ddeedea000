// Rules for proposing and applying configuration changes; conf-change.ts defines which changes are valid. A
// configuration takes effect when its entry is applied, not when it is appended. See DESIGN.md.
import { assert } from "../../../lib/assert.ts";
import { changeConfiguration, membersOf } from "./conf-change.ts";
import { decodeConfChange } from "./conf-change-codec.ts";
import type { ProposalRejection } from "./message.ts";
import type { Leadership, RaftState } from "./raft-state.ts";
import { advanceCommit, confirmReads, sendAppends } from "./replication.ts";
import { pickTransferee } from "./transferee.ts";
import type { ConfState, Entry } from "./types.ts";

/**
 * Returns the reason why the leader must not propose this change now, or undefined if it may.
 *
 * Only one change may be in flight. The first change of a term waits until the term's no-op, and with it every
 * inherited entry, has been applied. Otherwise the leader could commit a change under a configuration whose majorities
 * do not overlap those of a previous leader's unfinished change.
 */
export function checkConfChange(
  raft: RaftState,
  leadership: Leadership,
  data: Uint8Array,
): ProposalRejection | undefined {
  const change = decodeConfChange(data);
  if (change === undefined) return "conf-change-invalid";
  if (leadership.confChangeIndex > raft.log.applied)
    return leadership.confChangeIndex === leadership.openedAt ? "leader-not-ready" : "conf-change-in-flight";
  return changeConfiguration(raft.tracker.confState, change) === undefined ? "conf-change-invalid" : undefined;
}

/** Applies a committed configuration change to this node. */
export function applyConfChange(raft: RaftState, entry: Entry): ConfState {
  const change = entry.kind === "conf-change" ? decodeConfChange(entry.data) : undefined;
  assert(change !== undefined, () => `entry ${entry.index} is not a configuration change`);
  const result = changeConfiguration(raft.tracker.confState, change);
  assert(result !== undefined, () => `the configuration change in entry ${entry.index} leaves no voter`);
  // This is the last opportunity to send the commit index to the members that are being removed.
  if (raft.role === "leader") sendAppends(raft);
  adoptConfState(raft, result);
  if (raft.leadership !== undefined) onLeaderAppliedConfChange(raft, raft.leadership, entry.index);
  return raft.tracker.confState;
}

/** Switches to the configuration of a change or a snapshot, and records which members were removed. */
export function adoptConfState(raft: RaftState, confState: ConfState): void {
  const before = membersOf(raft.tracker.confState);
  raft.tracker.reconfigure(confState, raft.log.lastIndex + 1, raft.nowTicks);
  for (const id of before) if (raft.tracker.progress(id) === undefined) raft.removed.add(id);
  for (const { id } of raft.tracker.members) raft.removed.delete(id);
}

function onLeaderAppliedConfChange(raft: RaftState, leadership: Leadership, index: number): void {
  raft.appendsDue = true;
  const { transferee } = leadership;
  if (transferee !== undefined && !raft.tracker.isVoter(transferee)) leadership.transferee = undefined;
  // With fewer voters, pending entries and reads may now have a quorum.
  advanceCommit(raft);
  confirmReads(raft);
  leadership.removedAt = raft.tracker.isVoter(raft.id) ? undefined : index;
  maybeStepDown(raft);
}

/**
 * Steps down a leader that is no longer a voter (dissertation §4.2.2), once a majority of the remaining voters has
 * durably recorded that the removal is committed; until then they may need its vote. Sends `timeout-now` to the best
 * successor, so that the cluster does not wait for an election timeout.
 */
export function maybeStepDown(raft: RaftState): void {
  const removedAt = raft.leadership?.removedAt;
  if (removedAt === undefined) return;
  if (raft.tracker.reachedByQuorum(({ durableCommit }) => durableCommit) < removedAt) return;
  sendAppends(raft);
  const best = pickTransferee(raft);
  if (best !== undefined) raft.send({ type: "timeout-now", from: raft.id, to: best, term: raft.term });
  raft.becomeFollower(raft.term, undefined);
}
