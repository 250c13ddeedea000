// Replaces the data of a member that is corrupt or has lost data: records the verdict, waits for the leader's grant and
// sets the data aside. The member then joins like one whose disk was wiped. Nothing here opens LMDB or the WAL.
import { join } from "node:path";
import { LostEntriesError } from "../../core/raft/lost-entries.ts";
import { CorruptStoreError, isCorruption } from "../../core/replica/maintenance/corruption-handler.ts";
import { unreadableText } from "../../core/storage/backend.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { sleep } from "../../lib/sleep.ts";
import { hasDirectoryId } from "../../peers/known-directories.ts";
import { hasIdentity, MissingDataError, recoveryAdvice, StartError } from "../datadir/identity.ts";
import {
  type Damage,
  isQuarantined,
  liftQuarantine,
  quarantineDamaged,
  quarantinePathOf,
  readDamage,
} from "../datadir/quarantine.ts";
import { type DataDirs, setAside } from "../datadir/set-aside.ts";
import { checkWalDir, defaultWalDir, hasDefaultWal } from "../datadir/wal-dir.ts";
import { Joiner, type JoinerOptions } from "./join.ts";
import { openDirectories } from "./register-data-dir.ts";
import { localRejoinFile, readRejoinFile } from "./rejoin-file.ts";

/** The member has recorded that its data is damaged, or must be replaced at a new address. Its next start repairs it. */
export class RepairRequiredError extends StartError {}

export interface RepairOptions extends JoinerOptions, DataDirs {
  /** @throws MissingDataError if the store's file is missing. */
  readonly checkStoreExists: () => void;
  /** Reads and verifies all pages of the store's file, without LMDB. */
  readonly checkStore?: () => Promise<void> | undefined;
}

/** The delay before an unreadable store is read again. A repair comes first, because the disk may be failing. */
const recheck = { minMs: 10_000, maxMs: 60_000 } as const;
const isReadable = Symbol("readable");

/** Whether an error shows that this member's data is corrupt, or lacks entries that it has acknowledged. */
export const isDamage = (error: unknown): error is Error => error instanceof LostEntriesError || isCorruption(error);

/**
 * Quarantines the data directory if `error` shows damage and the member can ask for a repair. Resolves with the error
 * to report, and never rejects.
 */
export async function recordDamage({ disk, dir }: DataDirs, error: unknown): Promise<unknown> {
  if (!isDamage(error)) return error;
  const canRepair = (): boolean => readRejoinFile(localRejoinFile(disk, dir)) !== undefined;
  // Corruption is found again by the next start, but only the current leader can show a loss, so that is always recorded.
  const hasLostEntries = error instanceof LostEntriesError;
  const cause = hasLostEntries
    ? `this member lost log entries that it had acknowledged (${error.message})`
    : error.message;
  try {
    if (isQuarantined(disk, dir) || !(hasLostEntries || canRepair())) return error;
    // An outvoted member has no cause: its wrong rows have valid checksums, so it would serve them.
    const isUsable = error instanceof CorruptStoreError && error.cause !== undefined;
    await quarantineDamaged(disk, dir, { cause, isUsable });
    if (canRepair()) return new RepairRequiredError(cause, { cause: error });
    return new StartError(`${cause}. ${recoveryAdvice}`, { cause: error });
  } catch (failure) {
    const reason = `failed to prepare its repair: ${(failure as Error).message}`;
    return new StartError(`${cause}; ${reason}. Do not restart it with this data. ${recoveryAdvice}`, { cause: error });
  }
}

/**
 * Does nothing unless {@link recordDamage} has quarantined the data directory, or a file is missing from it. Waits for
 * as long as necessary.
 *
 * @throws StartError if the cluster cannot repair this member. Its data is unchanged.
 */
export async function repairIfNeeded(options: RepairOptions): Promise<void> {
  const { disk, dir, walDir = dir, logger } = options;
  const damage = await findDamage(options);
  const record = damage === undefined ? undefined : readRejoinFile(localRejoinFile(disk, dir));
  if (damage === undefined || record === undefined) return;
  const fields = { "local-member-id": record.memberId, error: damage.cause };
  logger.log("error", "this member's data is corrupt or lost; asking the cluster to repair it", fields);
  const asItIs = damage.isUsable ? ` To start this member as it is, delete ${quarantinePathOf(dir)}.` : "";
  const advice = `Its data is unchanged. ${recoveryAdvice}${asItIs}`;
  const freeBytes = (): number => Math.min(disk.freeBytes(dir), disk.freeBytes(walDir));
  const decided = new AbortController();
  const signal = AbortSignal.any([options.signal, decided.signal]);
  const rejection = await Promise.race([
    new Joiner({ ...options, signal }, { ...record, remedy: advice }).requestRepair(freeBytes),
    ...(damage.cause.includes(unreadableText) ? [waitUntilReadable(options, signal)] : []),
  ]).finally(() => decided.abort());
  if (rejection === isReadable) {
    logger.log("warn", "the store is readable again and no repair was granted; starting with this data", fields);
    return liftQuarantine(disk, dir);
  }
  if (rejection !== undefined)
    throw new StartError(`failed to repair this member (${damage.cause}): ${rejection}. ${advice}`);
  await setAside(options);
  const path = join(dir, dataFiles.setAside.name);
  logger.log("warn", "set the corrupt data aside; rejoining the cluster", {
    ...fields,
    audit: "member.repair",
    outcome: "success",
    path,
  });
}

/**
 * A read error that is transient may stop a majority, which leaves no leader to grant a repair. Such a member has all its
 * entries and has flushed nothing since the error, so it is as safe to start as after a crash.
 */
async function waitUntilReadable(options: RepairOptions, signal: AbortSignal): Promise<typeof isReadable> {
  const { clock, logger, checkStore } = options;
  for (let delayMs: number = recheck.minMs; ; delayMs = Math.min(2 * delayMs, recheck.maxMs)) {
    await sleep(clock, delayMs, signal);
    signal.throwIfAborted();
    try {
      await checkStore?.();
      return isReadable;
    } catch (error) {
      logger.log("warn", "failed to verify the store; retrying", { error: (error as Error).message });
    }
  }
}

/**
 * Missing files are not recorded, because every start finds them. If they were only misplaced on all members, a
 * quarantine would keep the cluster from starting once they are back.
 *
 * @throws StartError if the WAL may be elsewhere. A repair would then move the WAL to another disk, or discard another member's.
 */
async function findDamage(options: RepairOptions): Promise<Damage | undefined> {
  const { disk, dir } = options;
  const recorded = readDamage(disk, dir);
  // A member that is quarantined for another reason, such as a superseded cluster, must not be repaired.
  if (recorded === undefined && isQuarantined(disk, dir)) return undefined;
  try {
    await checkFilesExist(options);
  } catch (error) {
    if (error instanceof MissingDataError) return { cause: error.reason, isUsable: false };
    // The start meets a corrupt file again, and records it.
    if (!isCorruption(error)) throw error;
  }
  return recorded;
}

/** A first start writes the identity, the store, the directory ID and the WAL in that order, so each implies the earlier ones. */
async function checkFilesExist({ disk, dir, walDir, randomId, checkStoreExists }: RepairOptions): Promise<void> {
  if (hasDirectoryId(disk, dir)) {
    checkWalDir(disk, dir, walDir ?? defaultWalDir(dir), await openDirectories(disk, dir, randomId));
    if (!hasIdentity(disk, dir)) throw new MissingDataError(`identity.json is missing from ${dir}`);
    checkStoreExists();
  } else if (hasDefaultWal(disk, dir)) throw new MissingDataError(`directories.json is missing from ${dir}`);
}
