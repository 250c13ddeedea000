// Implements `--force-new-cluster`, the recovery from a permanent loss of quorum. Appends entries that remove all other
// members and marks the whole WAL as committed: an acknowledged write may be among the entries that this member did not
// yet know to be committed. force-fence.ts deals with the writes that it lacks.

import { join } from "node:path";
import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import type { ConfChange } from "../../core/raft/conf-change.ts";
import { decodeConfChange, encodeConfChange } from "../../core/raft/conf-change-codec.ts";
import type { ConfState, Entry } from "../../core/raft/types.ts";
import { isCorruption } from "../../core/replica/maintenance/corruption-handler.ts";
import { confChangeOf } from "../../core/replica/membership/checks.ts";
import { systemUser } from "../../core/state/auth/auth-command.ts";
import { historyIdIn, lineageOf } from "../../core/state/cluster/lineage.ts";
import type { MembershipCommand } from "../../core/state/command.ts";
import { decodeEnvelope, encodeInternalCommand } from "../../core/state/command-codec.ts";
import { scrub } from "../../core/state/scrub.ts";
import type { StateMachine } from "../../core/state/state-machine.ts";
import { WorkBudget } from "../../core/state/work-budget.ts";
import type { Wal } from "../../core/wal/wal.ts";
import { dataFiles } from "../../lib/data-files.ts";
import type { KnownDirectories } from "../../peers/known-directories.ts";
import {
  type Identity,
  type InitialPeer,
  lostQuorumAdvice,
  MissingDataError,
  StartError,
} from "../datadir/identity.ts";
import { copyBackAdvice, describeSetAside } from "../datadir/set-aside.ts";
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
  /** Whether the WAL starts at a snapshot that the store lacks. */
  readonly isInstallingSnapshot: boolean;
  readonly directories: KnownDirectories;
  readonly historyId: bigint;
  readonly maxSessionTtlMs: number | undefined;
  /** Whether only the file asks for it, and not the flag. */
  readonly isFromFile: boolean;
  readonly fetchMembers: RegistrationOptions["fetchMembers"];
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** No working cluster can be made from this data. */
export class UnforceableError extends StartError {}
/** An interrupted operation has left the data in two places. Any normal start completes it, also without a quorum. */
export class UnfinishedError extends UnforceableError {}

const scanBytes = 1024 * 1024;
const scrubStepRows = 10_000;
/** Proposal ID of entries that no client waits for. */
const noProposal = { proposer: 0, sequence: 0 };

const forceFileName = dataFiles.forceRequest.name;

export const hasForceFile = (disk: Disk, dir: string): boolean => disk.list(dir).includes(forceFileName);

/** Call it before Raft starts, so that no later start removes the members that join. */
export async function removeForceFile(disk: Disk, dir: string): Promise<void> {
  if (!hasForceFile(disk, dir)) return;
  disk.remove(join(dir, forceFileName));
  await disk.syncDir(dir);
}

export const noDataText =
  "--force-new-cluster requires existing member data in --data-dir (omit it after a snapshot restore)";

export interface ForceRequest extends Pick<ForceOptions, "disk" | "dir"> {
  readonly hasFlag: boolean;
}

/**
 * Calls `open`, which opens the member's data and calls {@link forceNewCluster}.
 *
 * @throws StartError if the start is forced and the data is unfit. It has no cause, so the damage is not recorded.
 */
export async function explainFailedForce<T>(options: ForceRequest, open: () => Promise<T>): Promise<T> {
  const { disk, dir, hasFlag } = options;
  if (!hasFlag && !hasForceFile(disk, dir)) return open();
  try {
    return await open();
  } catch (error) {
    if (!(error instanceof UnforceableError || error instanceof MissingDataError || isCorruption(error))) throw error;
    // Otherwise the file would keep every later start from repairing the member.
    await removeForceFile(disk, dir);
    const reason = error instanceof MissingDataError ? error.reason : error.message;
    throw new StartError(`failed to force a new cluster: ${reason}. No data was changed. ${remedyFor(error, options)}`);
  }
}

function remedyFor(error: Error, { disk, dir }: ForceRequest): string {
  if (error instanceof UnfinishedError)
    return "Start it once without --force-new-cluster to complete that, and try again.";
  const withQuorum = "If the other members have a quorum, start this one without --force-new-cluster.";
  const setAside = describeSetAside(disk, dir);
  if (setAside !== undefined) return `${setAside} ${withQuorum} Otherwise ${copyBackAdvice}, and try again.`;
  return `${withQuorum} Otherwise ${lostQuorumAdvice} with another survivor or a backup.`;
}

/**
 * Turns this member's data into a new single-member cluster. Must be called before the first write to the WAL.
 *
 * If the previous start was forced too and another member is running, the flag was left on by mistake and is ignored:
 * forcing would discard writes that only the other members have. The file is ignored whenever another member is running,
 * because it may have been created long before this start.
 *
 * @returns Whether a new cluster was created.
 * @throws UnforceableError, or the error of a corrupt row. Nothing was written.
 */
export async function forceNewCluster(options: ForceOptions): Promise<boolean> {
  const { identity, wal, directories, logger } = options;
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
  await verifyData(options);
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
  const historyId = historyIdIn(lineageOf(historyIdOf(options)), options.historyId);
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

/** The new cluster must have this member as its voter, and a store that it can serve and send to joining members. */
async function verifyData(options: ForceOptions): Promise<void> {
  const { identity, machine, directories, clock } = options;
  const id = identity.memberId;
  if (!directories.isRegistered) throw new UnforceableError(noDataText);
  if (options.isInstallingSnapshot) throw new UnfinishedError("this member has begun to install a snapshot");
  const changes = [...unappliedConfChanges(options)].map(({ context }) => decodeEnvelope(context).command);
  if (machine.members.wasRemoved(id) || changes.some((change) => change.kind === "member-remove" && change.id === id))
    throw new UnforceableError("this member was removed from its cluster");
  const isAdded = changes.some((change) => change.kind === "member-add" && change.member.id === id);
  if (!isAdded && machine.members.get(id) === undefined)
    throw new UnforceableError("this member has joined its cluster, but has not received the cluster's data");
  const budget = new WorkBudget();
  const steps = scrub(machine.mvcc, budget);
  for (budget.begin(scrubStepRows); !steps.next().done; budget.begin(scrubStepRows)) await nextTurn(clock);
}

/** Until the first flush, only the WAL has the history ID. Clients reject a successor of another lineage. */
function historyIdOf(options: ForceOptions): bigint {
  if (options.machine.historyId !== 0n) return options.machine.historyId;
  for (const { kind, data } of unappliedEntries(options)) {
    const command = kind === "normal" && data.length > 0 ? decodeEnvelope(data).command : undefined;
    if (command?.kind === "history-begin") return command.historyId;
  }
  return 0n;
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

function* unappliedConfChanges(options: ForceOptions): Generator<ConfChange> {
  for (const { kind, data } of unappliedEntries(options)) {
    const change = kind === "conf-change" ? decodeConfChange(data) : undefined;
    if (change !== undefined) yield change;
  }
}

function* unappliedEntries({ wal, machine }: ForceOptions): Generator<Entry> {
  // Entries before `firstIndex` are covered by a snapshot that has yet to be installed.
  for (let index = Math.max(machine.appliedIndex + 1, wal.firstIndex()); index <= wal.lastIndex();) {
    const entries = wal.entries(index, wal.lastIndex() + 1, scanBytes);
    if (typeof entries === "string") throw new UnforceableError(`entry ${index} is missing from the WAL`);
    yield* entries;
    index += entries.length;
  }
}
