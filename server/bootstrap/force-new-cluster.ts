// Implements `--force-new-cluster`, the recovery from a permanent loss of quorum. Appends entries that remove all other
// members and marks the whole WAL as committed: an acknowledged write may be among the entries that this member did not
// yet know to be committed. force-fence.ts deals with the writes that it lacks.

import { join } from "node:path";
import type { ConfChange } from "../core/raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../core/raft/conf-change-codec.ts";
import type { ConfState, Entry } from "../core/raft/types.ts";
import { confChangeOf } from "../core/replica/membership/checks.ts";
import { systemUser } from "../core/state/auth/auth-command.ts";
import { historyIdIn, lineageOf } from "../core/state/cluster/lineage.ts";
import type { MembershipCommand } from "../core/state/command.ts";
import { decodeEnvelope, encodeInternalCommand } from "../core/state/command-codec.ts";
import type { StateMachine } from "../core/state/state-machine.ts";
import type { Wal } from "../core/wal/wal.ts";
import { type Identity, type InitialPeer, StartError } from "../datadir/identity.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { KnownDirectories } from "../peers/known-directories.ts";
import { createForceFence } from "./force-fence.ts";
import type { RegistrationOptions } from "./register-data-dir.ts";

export interface ForceOptions {
  readonly identity: Identity;
  readonly disk: Disk;
  /** The member directory. */
  readonly dir: string;
  readonly wal: Wal;
  readonly machine: StateMachine;
  /** Raft configuration at the applied index. */
  readonly confState: ConfState;
  readonly directories: KnownDirectories;
  readonly historyId: bigint;
  readonly maxSessionTtlMs: number | undefined;
  /** Whether only the file asks for it, and not the flag. */
  readonly isFromFile: boolean;
  readonly fetchMembers: RegistrationOptions["fetchMembers"];
  readonly logger: Logger;
}

const scanBytes = 1024 * 1024;
/** Proposal ID of entries that no client waits for. */
const noProposal = { proposer: 0, sequence: 0 };

/**
 * A file of this name in the member directory acts as the flag, for one start of one member. Where all members get their
 * flags from one manifest, the flag would reach them all, and would return with a rollback.
 */
const forceFileName = "force-new-cluster";

export const hasForceFile = (disk: Disk, dir: string): boolean => disk.list(dir).includes(forceFileName);

/** Call it before Raft starts, so that no later start removes the members that join. */
export async function removeForceFile(disk: Disk, dir: string): Promise<void> {
  if (!hasForceFile(disk, dir)) return;
  disk.remove(join(dir, forceFileName));
  await disk.syncDir(dir);
}

/**
 * Turns this member's data into a new single-member cluster. Must be called before the first write to the WAL.
 *
 * If the previous start was forced too and another member is running, the flag was left on by mistake and is ignored:
 * forcing would discard writes that only the other members have. The file is ignored whenever another member is running,
 * because it may have been created long before this start.
 *
 * @returns Whether a new cluster was created.
 * @throws StartError if the data directory is new or the member was removed.
 */
export async function forceNewCluster(options: ForceOptions): Promise<boolean> {
  const { identity, wal, machine, directories, logger } = options;
  if (options.isFromFile && (await isAnotherMemberRunning(options))) {
    logger.log("warn", `ignoring and deleting the file ${forceFileName}: another member is running`, {
      advice: "To force a new cluster, stop all other members that have data, and create the file again.",
    });
    return false;
  }
  if (!options.isFromFile && directories.isForced && (await isAnotherMemberRunning(options))) {
    logger.log("warn", "ignoring --force-new-cluster: the previous start was forced, and another member is running", {
      advice: "Remove the flag. To force a new cluster again, stop all other members first.",
    });
    return false;
  }
  if (!directories.isRegistered) {
    throw new StartError(
      "failed to force a new cluster: --force-new-cluster requires existing member data in --data-dir",
    );
  }
  if (machine.members.wasRemoved(identity.memberId)) {
    throw new StartError(
      "failed to force a new cluster: this member was removed from its cluster; use the data of a current member",
    );
  }
  const others = othersIn(options);
  // Also if the previous start was forced: this directory may be a copy from that run.
  await createForceFence(options.disk, options.dir, options.maxSessionTtlMs);
  const commands: MembershipCommand[] = [
    // Has no effect if this member is already a voter.
    { kind: "member-promote", id: identity.memberId },
    ...others.map((id) => ({ kind: "member-remove", id }) as const),
  ];
  const { term: lastTerm } = wal.hardState;
  const term = lastTerm + 1;
  const first = wal.lastIndex() + 1;
  const entries = commands.map((command, at): Entry => {
    const context = encodeInternalCommand(noProposal, systemUser, command);
    const data = encodeConfChange(confChangeOf(command, context));
    return { index: first + at, term, kind: "conf-change", data };
  });
  const historyId = historyIdIn(lineageOf(machine.historyId), options.historyId);
  const begin = { kind: "history-begin", historyId, isForced: true } as const;
  const data = encodeInternalCommand(noProposal, systemUser, begin);
  await wal.appendCommitted([...entries, { index: first + entries.length, term, kind: "normal", data }]);
  await directories.setForced(true);
  logger.log("warn", "forced a new single-member cluster; do not restart the former members with their old data", {
    audit: "cluster.force-new",
    outcome: "success",
    removed: others.map((id) => id.toString(16)),
    advice: "Remove --force-new-cluster: a restart with it repeats this recovery, unless another member is running.",
  });
  return true;
}

/** Every other member of the cluster, including those that unapplied entries add or remove. */
function othersIn(options: ForceOptions): readonly bigint[] {
  const { identity, machine, confState } = options;
  const ids = new Set([...confState.voters, ...confState.learners, ...machine.members.list().map(({ id }) => id)]);
  for (const { id } of unappliedConfChanges(options)) ids.add(id);
  ids.delete(identity.memberId);
  return [...ids];
}

async function isAnotherMemberRunning(options: ForceOptions): Promise<boolean> {
  const { identity, machine, fetchMembers } = options;
  const peers = new Map<bigint, InitialPeer>(machine.members.list().map((member) => [member.id, member]));
  for (const { context } of unappliedConfChanges(options)) {
    const { command } = decodeEnvelope(context);
    if (command.kind === "member-add") peers.set(command.member.id, { ...command.member, name: "" });
    if (command.kind === "member-remove") peers.delete(command.id);
  }
  peers.delete(identity.memberId);
  return (await fetchMembers([...peers.values()]))?.some(({ id }) => id === identity.memberId) ?? false;
}

function* unappliedConfChanges({ wal, machine }: ForceOptions): Generator<ConfChange> {
  // Entries before `firstIndex` are covered by a snapshot that has yet to be installed.
  for (let index = Math.max(machine.appliedIndex + 1, wal.firstIndex()); index <= wal.lastIndex(); ) {
    const entries = wal.entries(index, wal.lastIndex() + 1, scanBytes);
    if (typeof entries === "string")
      throw new StartError(`failed to force a new cluster: entry ${index} is missing from the WAL`);
    for (const { kind, data } of entries) {
      const change = kind === "conf-change" ? decodeConfChange(data) : undefined;
      if (change !== undefined) yield change;
    }
    index += entries.length;
  }
}
