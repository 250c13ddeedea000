// Replaces the data of a corrupt member: records the verdict, waits for the leader's grant and sets the data aside. The
// member then joins like one whose disk was wiped. Nothing here opens the corrupt store or WAL.
import { join } from "node:path";
import { isCorruption } from "../core/replica/maintenance/corruption-handler.ts";
import { replacementAdvice, StartError } from "../datadir/identity.ts";
import { isQuarantined, quarantineCorrupt, quarantinePathOf, readCorruption } from "../datadir/quarantine.ts";
import { type DataDirs, setAside, setAsideName } from "../datadir/set-aside.ts";
import { Joiner, type JoinerOptions } from "./join.ts";
import { localRejoinFile, readRejoinFile } from "./rejoin-file.ts";

/** The member has recorded that its data is corrupt, or must be replaced at a new address. Its next start repairs it. */
export class RepairRequiredError extends StartError {}

/**
 * Quarantines the data directory if `error` shows corruption and the member can ask for a repair. Resolves with the
 * error to report, and never rejects.
 */
export async function recordCorruption({ disk, dir }: DataDirs, error: unknown): Promise<unknown> {
  if (!isCorruption(error)) return error;
  try {
    if (isQuarantined(disk, dir) || readRejoinFile(localRejoinFile(disk, dir)) === undefined) return error;
    await quarantineCorrupt(disk, dir, error.message);
    return new RepairRequiredError(error.message, { cause: error });
  } catch (failure) {
    const cause = `failed to prepare its repair: ${(failure as Error).message}`;
    return new StartError(`${error.message}; ${cause}. To replace this member, ${replacementAdvice}.`, {
      cause: error,
    });
  }
}

/**
 * Does nothing unless {@link recordCorruption} has quarantined the data directory. Waits for as long as necessary.
 *
 * @throws StartError if the cluster cannot repair this member. Its data is unchanged.
 */
export async function repairIfNeeded(options: JoinerOptions & DataDirs): Promise<void> {
  const { disk, dir, walDir = dir, logger } = options;
  const corruption = readCorruption(disk, dir);
  const record = corruption === undefined ? undefined : readRejoinFile(localRejoinFile(disk, dir));
  if (record === undefined) return;
  const fields = { "local-member-id": record.memberId, error: corruption };
  logger.log("error", "this member's data is corrupt; asking the cluster to repair it", fields);
  const advice =
    `Its data is unchanged. To replace this member yourself, ${replacementAdvice}. ` +
    "If a majority of the members is corrupt or lost, restore a backup, or start the most " +
    `recent intact member with --force-new-cluster. To start this member as it is, delete ${quarantinePathOf(dir)}.`;
  const freeBytes = (): number => Math.min(disk.freeBytes(dir), disk.freeBytes(walDir));
  const rejection = await new Joiner(options, { ...record, remedy: advice }).requestRepair(freeBytes);
  if (rejection !== undefined)
    throw new StartError(`failed to repair this member (${corruption}): ${rejection}. ${advice}`);
  await setAside(options);
  const path = join(dir, setAsideName);
  logger.log("warn", "set the corrupt data aside; rejoining the cluster", {
    ...fields,
    audit: "member.repair",
    outcome: "success",
    path,
  });
}
