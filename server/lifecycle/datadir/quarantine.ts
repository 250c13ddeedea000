// When a peer reveals that this member's data must not be used in the cluster, the member records that in its data
// directory. Otherwise it could vote with the same data at a later start, when that peer is unavailable.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import type { Disk } from "../../../lib/files/disk.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { lostQuorumAdvice, recoveryAdvice, StartError } from "./identity.ts";

const fileName = dataFiles.quarantine.name;

interface QuarantineFile {
  /** The cause and the remedy, reported at every start. */
  readonly message: string;
  /** The cause, if the data is corrupt or lost, which the member can repair; see bootstrap/repair.ts. */
  readonly corruption?: string;
  readonly isUsable?: boolean;
}

/** Why a member needs a repair. */
export interface Damage {
  readonly cause: string;
  /** Whether the member has all its entries and detects its bad rows, so that it could safely run with this data. */
  readonly isUsable: boolean;
}

export const quarantinePathOf = (dir: string): string => join(dir, fileName);
export const isQuarantined = (disk: Disk, dir: string): boolean => disk.list(dir).includes(fileName);

const writeQuarantine = (disk: Disk, dir: string, content: QuarantineFile): Promise<void> =>
  writeCheckedJson(disk, dir, quarantinePathOf(dir), content);

const contentOf = ({ cause, isUsable }: Damage): QuarantineFile => ({
  message: `${cause}. ${recoveryAdvice}`,
  corruption: cause,
  isUsable,
});

/** On a full disk, the file stays empty. Without it, the member would serve or vote with its data after a restart. */
export async function quarantineDamaged(disk: Disk, dir: string, damage: Damage): Promise<void> {
  try {
    await writeQuarantine(disk, dir, contentOf(damage));
  } catch {
    if (!isQuarantined(disk, dir)) await disk.open(quarantinePathOf(dir), "create").close();
    await disk.syncDir(dir);
  }
}

/** Returns the damage that the data directory is quarantined for, if any. */
export function readDamage(disk: Disk, dir: string): Damage | undefined {
  if (!isQuarantined(disk, dir)) return undefined;
  const { corruption: cause, isUsable = false } = readQuarantine(disk, dir);
  return cause === undefined ? undefined : { cause, isUsable };
}

function readQuarantine(disk: Disk, dir: string): QuarantineFile {
  try {
    const file = disk.open(quarantinePathOf(dir), "existing");
    const isEmpty = file.sizeBytes() === 0;
    void file.close();
    if (!isEmpty) return readCheckedJson(disk, quarantinePathOf(dir)) as QuarantineFile;
    const cause = "this member's data is corrupt or lost, and the cause could not be written to its disk";
    return contentOf({ cause, isUsable: false });
  } catch (cause) {
    return {
      message: `failed to read the reason: ${(cause as Error).message}. ${recoveryAdvice}`,
    };
  }
}

/** Member `witness` was restarted with `--force-new-cluster`, which ended the history that this member belongs to. */
export class SupersededError extends Error {
  override readonly name = "SupersededError";

  constructor(witness: bigint) {
    super(`this member's cluster was superseded by --force-new-cluster on member ${witness.toString(16)}`);
  }
}

/**
 * Wraps the member's failure callback. A {@link SupersededError} is written to disk first, and is then reported as a
 * {@link StartError}. Other failures pass through synchronously.
 */
export function withQuarantine(
  { disk, dir }: { readonly disk: Disk; readonly dir: string },
  onFailed: (error: unknown) => void,
): (error: unknown) => void {
  return (cause) => {
    if (!(cause instanceof SupersededError)) return onFailed(cause);
    const message =
      `${cause.message}. ${recoveryAdvice} To keep this member's data instead of the new cluster's, ` +
      `${lostQuorumAdvice} with it.`;
    writeQuarantine(disk, dir, { message }).then(
      () => onFailed(new StartError(message, { cause })),
      (error: Error) => {
        const warning = `Do not restart it with this data: failed to write ${fileName}: ${error.message}`;
        onFailed(new StartError(`${message} ${warning}`, { cause }));
      },
    );
  };
}

export const quarantineError = (disk: Disk, dir: string): StartError =>
  new StartError(`the data directory is quarantined by ${quarantinePathOf(dir)}: ${readQuarantine(disk, dir).message}`);

/** @throws StartError if the data directory is quarantined. */
export function checkNotQuarantined(disk: Disk, dir: string): void {
  if (isQuarantined(disk, dir)) throw quarantineError(disk, dir);
}

/** Call only after `--force-new-cluster` is durable: the new cluster has no other history to conflict with. */
export async function liftQuarantine(disk: Disk, dir: string): Promise<void> {
  if (!isQuarantined(disk, dir)) return;
  disk.remove(quarantinePathOf(dir));
  await disk.syncDir(dir);
}
