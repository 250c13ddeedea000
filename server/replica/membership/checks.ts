// Changes of who belongs to the cluster: may this one be made now, and what it means when it takes effect.
import type { ConfChangeStep } from "../../raft/conf-change.ts";
import type { Status } from "../../raft/status.ts";
import type { Member } from "../../state/cluster/member-codec.ts";
import type { MembershipCommand } from "../../state/command.ts";
import { ReplicaError } from "../errors.ts";
import type { Transport } from "../transport.ts";

export interface MembershipCheckOptions {
  readonly ownId: bigint;
  readonly members: readonly Member[];
  readonly transport: Pick<Transport, "connectedMs">;
  /** Whether changes that could cost the quorum are refused. */
  readonly isStrict: boolean;
}

/** How long a member must have been connected to count as working, as in etcd. */
export const connectedForMs = 5000;
/** What part of the leader's log a learner must have to be promoted. */
const readyShare = 0.9;

/** What a command is to raft. */
export function stepsOf(command: MembershipCommand): readonly ConfChangeStep[] {
  switch (command.kind) {
    case "member-add":
      return [{ kind: command.member.isLearner ? "add-learner" : "add-voter", id: command.member.id }];
    case "member-remove":
      return [{ kind: "remove", id: command.id }];
    case "member-update":
      return [{ kind: "update", id: command.id }];
    case "member-promote":
      return [{ kind: "add-voter", id: command.id }];
  }
}

/**
 * Refuses a change after which the members that work would not be a quorum.
 * @throws ReplicaError `not-enough-started`, `unhealthy`, `learner-not-ready`
 */
export function checkReconfiguration(command: MembershipCommand, options: MembershipCheckOptions): void {
  if (!options.isStrict) return;
  if (command.kind === "member-add" && !command.member.isLearner) checkNewVoter(options);
  else if (command.kind === "member-promote") checkPromotion(options, command.id);
  else if (command.kind === "member-remove") checkFewerVoters(options, command.id);
}

/** The new voter has not started yet: those that are there must be a quorum of one more. */
function checkNewVoter(options: MembershipCheckOptions): void {
  const voters = options.members.filter(({ isLearner }) => !isLearner);
  const started = voters.filter(({ name }) => name !== "").length;
  const size = voters.length + 1;
  // A single member may always take a second one in, or no cluster could ever grow.
  if (started === 1 && size === 2) return;
  if (started < quorumOf(size)) throw new ReplicaError("not-enough-started");
  if (workingVoters(options, voters) < quorumOf(size)) throw new ReplicaError("unhealthy");
}

/**
 * The learner has caught up, and what works without it decides already: with it, what works is a quorum of one more. So
 * nothing is asked of the others; only that the learner is still there.
 */
function checkPromotion(options: MembershipCheckOptions, promotedId: bigint): void {
  const learner = options.members.find(({ id, isLearner }) => id === promotedId && isLearner);
  // Who is no learner is refused by the table of members, with the reason.
  if (learner === undefined) return;
  const voters = options.members.filter(({ isLearner }) => !isLearner);
  // The learner has applied what the leader sent, whether or not it has come to say its name.
  const started = 1 + voters.filter(({ name }) => name !== "").length;
  if (started < quorumOf(voters.length + 1)) throw new ReplicaError("not-enough-started");
  if (options.transport.connectedMs(promotedId) === undefined) throw new ReplicaError("learner-not-ready");
}

function checkFewerVoters(options: MembershipCheckOptions, removedId: bigint): void {
  const removed = options.members.find(({ id }) => id === removedId);
  if (removed === undefined || removed.isLearner) return;
  const remaining = options.members.filter(({ id, isLearner }) => id !== removedId && !isLearner);
  const started = remaining.filter(({ name }) => name !== "").length;
  if (remaining.length === 0 || started < quorumOf(remaining.length)) throw new ReplicaError("not-enough-started");
  // Taking away one that does not work costs nothing.
  const isDown = removedId !== options.ownId && options.transport.connectedMs(removedId) === undefined;
  if (!isDown && workingVoters(options, remaining) < quorumOf(remaining.length)) throw new ReplicaError("unhealthy");
}

function workingVoters(options: MembershipCheckOptions, voters: readonly Member[]): number {
  return voters.filter(({ id }) => id === options.ownId || (options.transport.connectedMs(id) ?? -1) >= connectedForMs)
    .length;
}

function quorumOf(size: number): number {
  return Math.floor(size / 2) + 1;
}

/**
 * Refuses to promote a learner that is far behind. Only the leader knows.
 * @throws ReplicaError `learner-not-ready`
 */
export function checkLearnerReady(status: Status, id: bigint): void {
  const learner = status.progress.find((progress) => progress.id === id);
  if (learner === undefined) return;
  if (learner.match < status.lastIndex * readyShare) throw new ReplicaError("learner-not-ready");
}
