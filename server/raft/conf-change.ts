// Configuration changes as pure functions from one configuration to the next (Raft §6, dissertation chapter 4). This
// file defines which changes are valid; membership.ts decides when one may be proposed.
import { type ConfState, emptyConfState, type MemberId } from "./types.ts";

/**
 * One step of a configuration change. `add-voter` promotes a learner and `add-learner` demotes a voter; both are
 * idempotent. `update` leaves the configuration unchanged and lets the application replicate member attributes. A step
 * with ID 0 is ignored.
 */
export type ConfChangeStep = {
  readonly kind: "add-voter" | "add-learner" | "remove" | "update";
  readonly id: MemberId;
};

/**
 * A configuration change, as stored in one log entry.
 *
 * - `auto`: a single step is applied directly. Several steps use a joint configuration, which the leader leaves
 *   automatically. An empty `steps` leaves the joint configuration.
 * - `joint-implicit`: always uses a joint configuration, which the leader leaves automatically.
 * - `joint-explicit`: uses a joint configuration that remains until a change without steps is proposed.
 */
export type ConfChange = {
  readonly transition: "auto" | "joint-implicit" | "joint-explicit";
  readonly steps: readonly ConfChangeStep[];
  /** Application data, such as member names and URLs. Opaque to Raft. */
  readonly context: Uint8Array;
};

/** Reason why a change is invalid for the current configuration. */
export type ConfChangeRejection =
  | "already-joint"
  | "joint"
  | "not-joint"
  | "no-voters"
  | "removed-all-voters"
  | "several-voters-changed";

export type ConfChangeResult =
  | { readonly kind: "changed"; readonly confState: ConfState }
  | { readonly kind: "rejected"; readonly reason: ConfChangeRejection };

export function isJoint(confState: ConfState): boolean {
  return confState.votersOutgoing.length > 0;
}

/** Applies `change`: a simple change, or entering or leaving a joint configuration. */
export function changeConfiguration(confState: ConfState, change: ConfChange): ConfChangeResult {
  if (leavesJoint(change)) return leaveJoint(confState);
  if (change.transition === "auto" && change.steps.length <= 1) return changeSimply(confState, change.steps);
  return enterJoint(confState, change.transition !== "joint-explicit", change.steps);
}

/** Whether `change` is the empty change that leaves a joint configuration. */
export function leavesJoint(change: ConfChange): boolean {
  return change.transition === "auto" && change.steps.length === 0;
}

/**
 * Applies a change without joint consensus. In total, at most one voter may be added or removed: only then does every
 * majority of the old configuration overlap every majority of the new one (dissertation §4.1).
 */
export function changeSimply(confState: ConfState, steps: readonly ConfChangeStep[]): ConfChangeResult {
  if (isJoint(confState)) return rejected("joint");
  const next = applySteps(confState, steps);
  if (next.voters.length === 0) return rejected("removed-all-voters");
  if (differenceSize(confState.voters, next.voters) > 1) return rejected("several-voters-changed");
  return { kind: "changed", confState: next };
}

/**
 * Enters the joint configuration of the current voters and those that result from `steps`. While it is in effect,
 * decisions require both majorities, so any number of voters may change at once.
 */
export function enterJoint(
  confState: ConfState,
  autoLeave: boolean,
  steps: readonly ConfChangeStep[],
): ConfChangeResult {
  if (isJoint(confState)) return rejected("already-joint");
  if (confState.voters.length === 0) return rejected("no-voters");
  const next = applySteps({ ...confState, votersOutgoing: confState.voters }, steps);
  if (next.voters.length === 0) return rejected("removed-all-voters");
  return { kind: "changed", confState: { ...next, autoLeave } };
}

/** Leaves the joint configuration: drops the outgoing voters and turns demoted voters into learners. */
export function leaveJoint(confState: ConfState): ConfChangeResult {
  if (!isJoint(confState)) return rejected("not-joint");
  const learners = sortIds(new Set([...confState.learners, ...confState.learnersNext]));
  return { kind: "changed", confState: { ...emptyConfState, voters: confState.voters, learners } };
}

/** Returns all replication targets in ascending order: incoming voters, outgoing voters and learners. */
export function membersOf(confState: ConfState): readonly MemberId[] {
  return sortIds(new Set([...confState.voters, ...confState.votersOutgoing, ...confState.learners]));
}

/** Whether the member is an incoming or outgoing voter. */
export function isVoter(confState: ConfState, id: MemberId): boolean {
  return confState.voters.includes(id) || confState.votersOutgoing.includes(id);
}

/** Sorts and deduplicates the ID lists, so that equal configurations compare equal. */
export function normalizeConfState(confState: ConfState): ConfState {
  return {
    voters: sortIds(new Set(confState.voters)),
    votersOutgoing: sortIds(new Set(confState.votersOutgoing)),
    learners: sortIds(new Set(confState.learners)),
    learnersNext: sortIds(new Set(confState.learnersNext)),
    autoLeave: confState.autoLeave,
  };
}

function applySteps(confState: ConfState, steps: readonly ConfChangeStep[]): ConfState {
  const voters = new Set(confState.voters);
  const outgoing = new Set(confState.votersOutgoing);
  const learners = new Set(confState.learners);
  const learnersNext = new Set(confState.learnersNext);
  for (const { kind, id } of steps) {
    if (id === 0n || kind === "update") continue;
    if (kind === "add-learner" && learners.has(id)) continue;
    voters.delete(id);
    learners.delete(id);
    learnersNext.delete(id);
    if (kind === "add-voter") voters.add(id);
    // An outgoing voter still votes, so it becomes a learner only when the joint configuration is left.
    if (kind === "add-learner") (outgoing.has(id) ? learnersNext : learners).add(id);
  }
  return {
    voters: sortIds(voters),
    votersOutgoing: confState.votersOutgoing,
    learners: sortIds(learners),
    learnersNext: sortIds(learnersNext),
    autoLeave: confState.autoLeave,
  };
}

function rejected(reason: ConfChangeRejection): ConfChangeResult {
  return { kind: "rejected", reason };
}

function differenceSize(left: readonly MemberId[], right: readonly MemberId[]): number {
  return left.filter((id) => !right.includes(id)).length + right.filter((id) => !left.includes(id)).length;
}

function sortIds(ids: ReadonlySet<MemberId>): MemberId[] {
  return [...ids].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
}
