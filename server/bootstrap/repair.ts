// Replaces the data of a member that is corrupt or has lost data: records the verdict, waits for the leader's grant and
// sets the data aside. The member then joins like one whose disk was wiped. Nothing here opens the store or the WAL.
import { join } from "node:path";
import { LostEntriesError } from "../core/raft/lost-entries.ts";
import { CorruptStoreError, isCorruption } from "../core/replica/maintenance/corruption-handler.ts";
import { hasIdentity, MissingDataError, recoveryAdvice, StartError } from "../datadir/identity.ts";
import { type Damage, isQuarantined, quarantineDamaged, quarantinePathOf, readDamage } from "../datadir/quarantine.ts";
import { type DataDirs, setAside, setAsideName } from "../datadir/set-aside.ts";
import { checkWalDir, defaultWalDir, hasDefaultWal } from "../datadir/wal-dir.ts";
import { hasDirectoryId } from "../peers/known-directories.ts";
import { Joiner, type JoinerOptions } from "./join.ts";
import { openDirectories } from "./register-data-dir.ts";
import { localRejoinFile, readRejoinFile } from "./rejoin-file.ts";

/** The member has recorded that its data is damaged, or must be replaced at a new address. Its next start repairs it. */
export class RepairRequiredError extends StartError {}

export interface RepairOptions extends JoinerOptions, DataDirs {
  /** @throws MissingDataError if the store's file is missing. */
  readonly checkStoreExists: () => void;
}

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
  const rejection = await new Joiner(options, { ...record, remedy: advice }).requestRepair(freeBytes);
  if (rejection !== undefined)
    throw new StartError(`failed to repair this member (${damage.cause}): ${rejection}. ${advice}`);
  await setAside(options);
  const path = join(dir, setAsideName);
  logger.log("warn", "set the corrupt data aside; rejoining the cluster", {
    ...fields,
    audit: "member.repair",
    outcome: "success",
    path,
  });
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
