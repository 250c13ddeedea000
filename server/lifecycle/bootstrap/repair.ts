// Replaces the data of a member that is corrupt or has lost data: records the verdict, waits for the leader's grant and
// sets the data aside. The member then joins like one whose disk was wiped. Nothing here opens LMDB or the WAL.
import { join } from "node:path";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { LostEntriesError } from "../../core/raft/lost-entries.ts";
import { CorruptStoreError, isCorruption } from "../../core/replica/maintenance/corruption-handler.ts";
import { unreadableText } from "../../core/storage/backend.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { recoveryAdvice, StartError } from "../datadir/identity.ts";
import {
  type Damage,
  isQuarantined,
  liftQuarantine,
  quarantineDamaged,
  quarantinePathOf,
} from "../datadir/quarantine.ts";
import { type DataDirs, setAside } from "../datadir/set-aside.ts";
import { Joiner, type JoinerOptions } from "./join.ts";
import { localRejoinFile, readRejoinFile } from "./rejoin-file.ts";

/** The member has recorded that its data is damaged, or must be replaced at a new address. Its next start repairs it. */
export class RepairRequiredError extends StartError {}

export interface RepairOptions extends JoinerOptions, DataDirs {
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
 * Resolves once the data is set aside, or its quarantine is lifted. Waits for as long as necessary.
 *
 * @throws StartError if the cluster cannot repair this member. Its data is unchanged.
 */
export async function repair(options: RepairOptions, damage: Damage): Promise<void> {
  const { disk, dir, walDir = dir, logger } = options;
  const record = readRejoinFile(localRejoinFile(disk, dir));
  if (record === undefined) throw new StartError(`${damage.cause}. ${recoveryAdvice}`);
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
    await sleepUnref(clock, delayMs, signal);
    signal.throwIfAborted();
    try {
      await checkStore?.();
      return isReadable;
    } catch (error) {
      logger.log("warn", "failed to verify the store; retrying", { error: (error as Error).message });
    }
  }
}
