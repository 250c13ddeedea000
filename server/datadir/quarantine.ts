// A member that learns from a peer that its data must not take part in the cluster records that in its data directory.
// The peer that knew may be gone at the next start, and the member would then vote with the same data.
import { join } from "node:path";
import { readCheckedJson, writeCheckedJson } from "../lib/checked-json.ts";
import type { Disk } from "../lib/disk.ts";
import { LostEntriesError } from "../raft/lost-entries.ts";
import { StartError } from "./identity.ts";

const fileName = "quarantine.json";

interface QuarantineFile {
  /** The cause and the remedy, as they are reported at every start. */
  readonly message: string;
}

/** Member `witness` was restarted with `--force-new-cluster`, which ended the history that this member belongs to. */
export class SupersededError extends Error {
  override readonly name = "SupersededError";

  constructor(witness: bigint) {
    super(`this member's cluster was superseded by --force-new-cluster on member ${witness.toString(16)}`);
  }
}

/** The message for a failure that must outlast the process; `undefined` for any other failure. */
function quarantineMessageOf(error: unknown, memberId: bigint): string | undefined {
  const rejoin =
    '"quorate member add", then start this member with an empty --data-dir and --initial-cluster-state existing';
  if (error instanceof SupersededError) {
    return (
      `${error.message}. To join the new cluster, run ${rejoin}. To keep this member's data instead, stop the new ` +
      "cluster and start this member with --force-new-cluster."
    );
  }
  if (!(error instanceof LostEntriesError)) return undefined;
  return (
    `this member lost log entries that it had acknowledged, so its data directory is an older copy (${error.message}). ` +
    `Run "quorate member remove ${memberId.toString(16)}" and ${rejoin}. If no other member's data is left, use ` +
    "--force-new-cluster."
  );
}

/**
 * Wraps the member's failure callback. A failure that quarantines the data directory is written to disk first, and is
 * then reported as a {@link StartError}. Other failures pass through synchronously.
 */
export function withQuarantine(
  { disk, folder, memberId }: { readonly disk: Disk; readonly folder: string; readonly memberId: bigint },
  onFailed: (error: unknown) => void,
): (error: unknown) => void {
  return (cause) => {
    const message = quarantineMessageOf(cause, memberId);
    if (message === undefined) return onFailed(cause);
    writeCheckedJson(disk, folder, join(folder, fileName), { message } satisfies QuarantineFile).then(
      () => onFailed(new StartError(message, { cause })),
      (error: Error) => {
        const warning = `Do not restart it with this data: failed to write ${fileName}: ${error.message}`;
        onFailed(new StartError(`${message} ${warning}`, { cause }));
      },
    );
  };
}

/** @throws StartError if the data directory is quarantined. */
export function checkNotQuarantined(disk: Disk, folder: string): void {
  if (!disk.list(folder).includes(fileName)) return;
  const path = join(folder, fileName);
  let message: string;
  try {
    ({ message } = readCheckedJson(disk, path) as QuarantineFile);
  } catch (cause) {
    message = `failed to read the reason: ${(cause as Error).message}. Replace this member.`;
  }
  throw new StartError(`the data directory is quarantined by ${path}: ${message}`);
}

/** Call it only after the member has durably become a new cluster: that cluster has no other history to violate. */
export async function liftQuarantine(disk: Disk, folder: string): Promise<void> {
  if (!disk.list(folder).includes(fileName)) return;
  disk.remove(join(folder, fileName));
  await disk.syncDir(folder);
}
