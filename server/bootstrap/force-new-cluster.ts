// The way back when a majority is gone for good: one member's data become a new cluster of that member alone. Its log gets
// entries that remove everybody else, and these, with all that stand before them, count as committed: a write that was
// acknowledged may be among those that this member had not heard the end of.
import { type Identity, type InitialPeer, StartError } from "../datadir/identity.ts";
import type { Logger } from "../lib/logger.ts";
import type { KnownDirectories } from "../peers/known-directories.ts";
import type { ConfChange } from "../raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../raft/conf-change-codec.ts";
import type { ConfState, Entry } from "../raft/types.ts";
import { stepsOf } from "../replica/membership/checks.ts";
import { systemUser } from "../state/auth/auth-command.ts";
import type { MembershipCommand } from "../state/command.ts";
import { decodeEnvelope, encodeInternalCommand } from "../state/command-codec.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { LogStore } from "../wal/log-store.ts";
import type { IntroductionOptions } from "./register-data-dir.ts";

export interface ForceOptions {
  readonly identity: Identity;
  readonly log: LogStore;
  readonly machine: StateMachine;
  /** The membership as of the applied index. */
  readonly confState: ConfState;
  readonly directories: KnownDirectories;
  readonly historyId: bigint;
  readonly askMembers: IntroductionOptions["askMembers"];
  readonly logger: Logger;
}

const scanBytes = 1024 * 1024;
/** Nobody waits for these proposals. */
const nobody = { proposer: 0, sequence: 0 };

/**
 * Makes a new cluster of this member's data. Call it only before the log is used. If the previous start was forced too and
 * another member is running, the flag was left on by mistake: forcing would discard writes that only the others have.
 * @returns Whether a new cluster was made.
 * @throws StartError when there is nothing to make one of.
 */
export async function forceNewCluster(options: ForceOptions): Promise<boolean> {
  const { identity, log, machine, directories, logger } = options;
  if (directories.isForced && (await isAnotherMemberRunning(options))) {
    logger.log("warn", "ignoring --force-new-cluster: the previous start was forced, and another member is running", {
      advice: "Remove the flag. To force a new cluster again, stop all other members first.",
    });
    return false;
  }
  if (!directories.isIntroduced) {
    throw new StartError("--force-new-cluster needs the data of a member, and this --data-dir has none");
  }
  if (machine.members.wasRemoved(identity.memberId)) {
    throw new StartError("--force-new-cluster: this member was removed from its cluster; use one that belongs to it");
  }
  const others = othersIn(options);
  const commands: MembershipCommand[] = [
    // Void for one that has a vote.
    { kind: "member-promote", id: identity.memberId },
    ...others.map((id) => ({ kind: "member-remove", id }) as const),
  ];
  const { term: lastTerm } = log.hardState;
  const term = lastTerm + 1;
  const first = log.lastIndex() + 1;
  const entries = commands.map((command, at): Entry => {
    const context = encodeInternalCommand(nobody, systemUser, command);
    const data = encodeConfChange({ transition: "auto", steps: stepsOf(command), context });
    return { index: first + at, term, kind: "conf-change", data };
  });
  const begin = { kind: "history-begin", historyId: options.historyId, isForced: true } as const;
  const data = encodeInternalCommand(nobody, systemUser, begin);
  await log.appendCommitted([...entries, { index: first + entries.length, term, kind: "normal", data }]);
  await directories.setForced(true);
  logger.log("warn", "made a new cluster of this member alone; the others must not come back with their data", {
    removed: others.map((id) => id.toString(16)),
    advice:
      "Remove --force-new-cluster before adding members: a start with it removes all others unless one is running.",
  });
  return true;
}

/** Every other member of the cluster, including those that unapplied entries add or remove. */
function othersIn(options: ForceOptions): readonly bigint[] {
  const { identity, machine, confState } = options;
  const ids = new Set([...confState.voters, ...confState.learners, ...machine.members.list().map(({ id }) => id)]);
  for (const { steps } of unappliedConfChanges(options)) for (const { id } of steps) ids.add(id);
  ids.delete(identity.memberId);
  return [...ids];
}

async function isAnotherMemberRunning(options: ForceOptions): Promise<boolean> {
  const { identity, machine, askMembers } = options;
  const peers = new Map<bigint, InitialPeer>(machine.members.list().map((member) => [member.id, member]));
  for (const { context } of unappliedConfChanges(options)) {
    const command = context.length === 0 ? undefined : decodeEnvelope(context).command;
    if (command?.kind === "member-add") peers.set(command.member.id, { ...command.member, name: "" });
    if (command?.kind === "member-remove") peers.delete(command.id);
  }
  peers.delete(identity.memberId);
  return (await askMembers([...peers.values()]))?.some(({ id }) => id === identity.memberId) ?? false;
}

function* unappliedConfChanges({ log, machine }: ForceOptions): Generator<ConfChange> {
  // A snapshot that is still to be installed stands for what comes before the log.
  for (let index = Math.max(machine.appliedIndex + 1, log.firstIndex()); index <= log.lastIndex(); ) {
    const entries = log.entries(index, log.lastIndex() + 1, scanBytes);
    if (typeof entries === "string") throw new StartError(`the log has no entry ${index} any more`);
    for (const { kind, data } of entries) {
      const change = kind === "conf-change" ? decodeConfChange(data) : undefined;
      if (change !== undefined) yield change;
    }
    index += entries.length;
  }
}
