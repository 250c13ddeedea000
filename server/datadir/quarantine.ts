// When a peer reveals that this member's data must not be used in the cluster, the member records that in its data
// directory. Otherwise it could vote with the same data at a later start, when that peer is unavailable.
import { join } from "node:path";
import { LostEntriesError } from "../core/raft/lost-entries.ts";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import { replacementAdvice, StartError } from "./identity.ts";

const fileName = "quarantine.json";

interface QuarantineFile {
  /** The cause and the remedy, reported at every start. */
  readonly message: string;
  /** The cause, if it is corruption, which the member can repair; see bootstrap/repair.ts. */
  readonly corruption?: string;
}

export const quarantinePathOf = (dir: string): string => join(dir, fileName);
export const isQuarantined = (disk: Disk, dir: string): boolean => disk.list(dir).includes(fileName);

const writeQuarantine = (disk: Disk, dir: string, content: QuarantineFile): Promise<void> =>
  writeCheckedJson(disk, dir, quarantinePathOf(dir), content);

const corruptionOf = (corruption: string): QuarantineFile => ({
  message: `${corruption}. To replace this member, ${replacementAdvice}.`,
  corruption,
});

/** On a full disk, the file stays empty. Without it, a member whose rows are wrong would serve them after a restart. */
export async function quarantineCorrupt(disk: Disk, dir: string, cause: string): Promise<void> {
  try {
    await writeQuarantine(disk, dir, corruptionOf(cause));
  } catch {
    if (!isQuarantined(disk, dir)) await disk.open(quarantinePathOf(dir), "create").close();
    await disk.syncDir(dir);
  }
}

/** Returns the corruption that the data directory is quarantined for, if any. */
export function readCorruption(disk: Disk, dir: string): string | undefined {
  return isQuarantined(disk, dir) ? readQuarantine(disk, dir).corruption : undefined;
}

function readQuarantine(disk: Disk, dir: string): QuarantineFile {
  try {
    const file = disk.open(quarantinePathOf(dir), "existing");
    const isEmpty = file.sizeBytes() === 0;
    void file.close();
    if (isEmpty) return corruptionOf("this member's data is corrupt, and the cause could not be written to its disk");
    return readCheckedJson(disk, quarantinePathOf(dir)) as QuarantineFile;
  } catch (cause) {
    return {
      message: `failed to read the reason: ${(cause as Error).message}. To replace this member, ${replacementAdvice}.`,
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

/** Returns the quarantine message for `error`, or undefined if the error does not require a quarantine. */
function quarantineMessageOf(error: unknown): string | undefined {
  if (error instanceof SupersededError) {
    return (
      `${error.message}. To add this member to the new cluster, ${replacementAdvice}. To keep its data ` +
      "instead, stop the new cluster and start this member with --force-new-cluster."
    );
  }
  if (!(error instanceof LostEntriesError)) return undefined;
  return (
    `this member lost log entries that it had acknowledged, so its data directory is an older copy (${error.message}). ` +
    `To replace it, ${replacementAdvice}. If no other member's data is left, use --force-new-cluster.`
  );
}

/**
 * Wraps the member's failure callback. A failure that quarantines the data directory is written to disk first, and is
 * then reported as a {@link StartError}. Other failures pass through synchronously.
 */
export function withQuarantine(
  { disk, dir }: { readonly disk: Disk; readonly dir: string },
  onFailed: (error: unknown) => void,
): (error: unknown) => void {
  return (cause) => {
    const message = quarantineMessageOf(cause);
    if (message === undefined) return onFailed(cause);
    writeQuarantine(disk, dir, { message }).then(
      () => onFailed(new StartError(message, { cause })),
      (error: Error) => {
        const warning = `Do not restart it with this data: failed to write ${fileName}: ${error.message}`;
        onFailed(new StartError(`${message} ${warning}`, { cause }));
      },
    );
  };
}

/** @throws StartError if the data directory is quarantined. */
export function checkNotQuarantined(disk: Disk, dir: string): void {
  if (!isQuarantined(disk, dir)) return;
  const { message } = readQuarantine(disk, dir);
  throw new StartError(`the data directory is quarantined by ${quarantinePathOf(dir)}: ${message}`);
}

/** Call only after `--force-new-cluster` is durable: the new cluster has no other history to conflict with. */
export async function liftQuarantine(disk: Disk, dir: string): Promise<void> {
  if (!isQuarantined(disk, dir)) return;
  disk.remove(quarantinePathOf(dir));
  await disk.syncDir(dir);
}
