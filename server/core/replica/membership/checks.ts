// Safety checks for membership changes (`--strict-reconfig-check`), and their translation to Raft configuration
// changes.

import type { ConfChange } from "../../raft/conf-change.ts";
import { majoritySize } from "../../raft/quorum.ts";
import type { Status } from "../../raft/status.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import type { MembershipCommand } from "../../state/command.ts";
import { ReplicaError } from "../errors.ts";
import type { Transport } from "../transport.ts";

export interface MembershipCheckOptions {
  readonly ownId: bigint;
  readonly members: readonly Member[];
  readonly transport: Pick<Transport, "connectedMs">;
  /** Whether to reject changes that could cause a loss of quorum. */
  readonly isStrict: boolean;
}

/** A member counts as healthy after it has been connected for this long, as in etcd. */
export const connectedForMs = 5000;
/** Fraction of the leader's log that a learner must have replicated before it can be promoted. */
const readyShare = 0.9;

/** Translates a membership command to a Raft configuration change. */
export function confChangeOf(command: MembershipCommand, context: Uint8Array): ConfChange {
  switch (command.kind) {
    case "member-add":
      return { kind: command.member.isLearner ? "add-learner" : "add-voter", id: command.member.id, context };
    case "member-remove":
      return { kind: "remove", id: command.id, context };
    case "member-update":
      return { kind: "update", id: command.id, context };
    case "member-promote":
      return { kind: "add-voter", id: command.id, context };
  }
}

/**
 * Rejects a change after which the healthy members would not form a quorum.
 *
 * @throws ReplicaError `not-enough-started`, `unhealthy`, `learner-not-ready`
 */
export function checkReconfiguration(command: MembershipCommand, options: MembershipCheckOptions): void {
  if (!options.isStrict) return;
  if (command.kind === "member-add" && !command.member.isLearner) checkNewVoter(options);
  else if (command.kind === "member-promote") checkPromotion(options, command.id);
  else if (command.kind === "member-remove") checkFewerVoters(options, command.id);
}

/** The new voter has not started yet, so the existing voters must form a quorum of the enlarged cluster. */
function checkNewVoter(options: MembershipCheckOptions): void {
  const voters = options.members.filter(({ isLearner }) => !isLearner);
  const started = voters.filter(({ name }) => name !== "").length;
  const size = voters.length + 1;
  // Always allow growing from one member to two; otherwise a single-member cluster could never grow.
  if (started === 1 && size === 2) return;
  if (started < majoritySize(size)) throw new ReplicaError("not-enough-started");
  if (workingVoters(options, voters) < majoritySize(size)) throw new ReplicaError("unhealthy");
}

/**
 * The learner has caught up and the current voters have a quorum, so together they form a quorum of the enlarged
 * cluster. Only the learner's connection needs to be checked, not those of the voters.
 */
function checkPromotion(options: MembershipCheckOptions, promotedId: bigint): void {
  const learner = options.members.find(({ id, isLearner }) => id === promotedId && isLearner);
  // The state machine rejects the promotion of a non-learner with a specific error.
  if (learner === undefined) return;
  const voters = options.members.filter(({ isLearner }) => !isLearner);
  // The learner counts as started even if it has not published its name, because it has replicated the log.
  const started = 1 + voters.filter(({ name }) => name !== "").length;
  if (started < majoritySize(voters.length + 1)) throw new ReplicaError("not-enough-started");
  if (options.transport.connectedMs(promotedId) === undefined) throw new ReplicaError("learner-not-ready");
}

function checkFewerVoters(options: MembershipCheckOptions, removedId: bigint): void {
  const removed = options.members.find(({ id }) => id === removedId);
  if (removed === undefined || removed.isLearner) return;
  const remaining = options.members.filter(({ id, isLearner }) => id !== removedId && !isLearner);
  const started = remaining.filter(({ name }) => name !== "").length;
  if (remaining.length === 0 || started < majoritySize(remaining.length)) throw new ReplicaError("not-enough-started");
  // Removing a member that is down does not reduce availability.
  const isDown = removedId !== options.ownId && options.transport.connectedMs(removedId) === undefined;
  if (!isDown && workingVoters(options, remaining) < majoritySize(remaining.length))
    throw new ReplicaError("unhealthy");
}

function workingVoters(options: MembershipCheckOptions, voters: readonly Member[]): number {
  return voters.filter(({ id }) => id === options.ownId || (options.transport.connectedMs(id) ?? -1) >= connectedForMs)
    .length;
}

/**
 * Rejects the promotion of a learner that lags too far. Requires the leader's status.
 *
 * @throws ReplicaError `learner-not-ready`
 */
export function checkLearnerReady(status: Status, id: bigint): void {
  const learner = status.progress.find((progress) => progress.id === id);
  if (learner === undefined) return;
  if (learner.match < status.lastIndex * readyShare) throw new ReplicaError("learner-not-ready");
}
