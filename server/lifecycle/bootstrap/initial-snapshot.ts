// What happens when no member has data, but a cluster has existed: its backups prevent an empty cluster, and
// `--initial-snapshot` restores one. The members decide this among themselves (join.ts), so the outcome does not depend
// on the order in which a deployment tool applies, prunes or repeats its steps.
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import {
  BackupLocationError,
  isS3Url,
  parseBackupName,
  type StoredBackup,
  splitBackupUrl,
  withLocation,
} from "../../backup/location.ts";
import type { MemberConfig } from "../../config.ts";
import { dataFiles } from "../../lib/data-files.ts";
import { lockDir } from "../datadir/dir-lock.ts";
import { otherPeerUrls, StartError } from "../datadir/identity.ts";

const listTimeoutMs = 60_000;

/** Ends a start when all members have confirmed that they have no data. The member restores, and starts again. */
export class RestoreRequired extends Error {
  override readonly name = "RestoreRequired";
  readonly url: string;

  constructor(url: string) {
    super("the initial snapshot must be restored first");
    this.url = url;
  }
}

async function listBackups({ backup }: MemberConfig, signal: AbortSignal): Promise<StoredBackup[]> {
  // A directory is created with its first backup.
  if (backup === undefined || (!isS3Url(backup.location) && !existsSync(backup.location))) return [];
  const timeout = AbortSignal.timeout(listTimeoutMs);
  return withLocation(backup.location, (location) => location.list(AbortSignal.any([signal, timeout]))).catch(
    (cause) => {
      if (!timeout.aborted) throw cause;
      throw new BackupLocationError(`failed to list the backups in ${backup.location}: timed out`, { cause });
    },
  );
}

/** Returns the reason why an empty cluster must not use the backup location, if any. An unreadable location is one. */
export async function findEarlierBackups(config: MemberConfig, signal: AbortSignal): Promise<string | undefined> {
  try {
    const latest = (await listBackups(config, signal)).at(-1);
    if (latest === undefined) return undefined;
    return (
      `an earlier cluster has saved ${latest.url}. Restore it with --initial-snapshot (restore.from in the Helm ` +
      "chart); to create an empty cluster, move the backups away or set another --backup-location"
    );
  } catch (error) {
    if (!(error instanceof BackupLocationError)) throw error;
    return `an earlier cluster may have saved backups: ${error.message}`;
  }
}

/** Deletes the output of an interrupted restore, so that the members decide again. */
export async function discardUnfinishedRestore(dataDir: string, clock: Clock, logger: StructuredLogger): Promise<void> {
  const dir = join(dataDir, dataFiles.unfinishedRestore.name);
  if (!existsSync(dir)) return;
  // Fails if another process is still restoring.
  const lock = await lockDir(dir, { clock, logger, onLost: () => undefined });
  await lock.release();
  rmSync(dir, { recursive: true });
}

/**
 * Restores a cluster that consists of this member. Call it after {@link RestoreRequired}, with the member closed.
 *
 * @throws StartError, StorageError, or the signal's abort reason.
 */
export async function restoreInitialSnapshot(
  url: string,
  config: MemberConfig,
  { clock, logger, signal }: { readonly clock: Clock; readonly logger: StructuredLogger; readonly signal: AbortSignal },
): Promise<void> {
  // Imported lazily, because a restore needs LMDB.
  const { RestoreError, readRevision, restoreMember } = await import("./restore.ts");
  const { describeAge, openRestoreSource } = await import("../../backup/restore-source.ts");
  const { name, dataDir, maxSessionTtlMs, initialAdvertisePeerUrls: peerUrls } = config;
  const log = logger.child("bootstrap/restore");
  log.log("info", "no member has data; restoring the initial snapshot", { url });
  try {
    using source = await openRestoreSource(url, signal, () => undefined);
    checkNotSuperseded(source.url, () => readRevision(source.path), await listBackups(config, signal));
    await removeUnusedMemberDir(join(dataDir, dataFiles.member.name), clock, log);
    const { revision, users } = await restoreMember({
      path: source.path,
      member: { ...config, initialCluster: [{ name, peerUrls }] },
      bumpRevision: "auto",
      // The other members may listen at the old URLs while they wait to join.
      takeover: { maxSessionTtlMs, skipsOldClusterCheck: false, emptyPeerUrls: otherPeerUrls(config) },
      skipsHashCheck: false,
      clock,
      logger: log,
      signal,
      onProgress: () => undefined,
    });
    log.log("warn", "restored the initial snapshot", {
      url: source.url,
      age: describeAge(source, clock.wallMs()),
      revision,
      users: users.map((user) => user.name),
      advice: "Remove --initial-snapshot, and repeat every later deletion of a user, password change and revocation.",
    });
  } catch (cause) {
    if (!(cause instanceof RestoreError || cause instanceof BackupLocationError)) throw cause;
    throw new StartError(`failed to restore --initial-snapshot: ${cause.message}`, { cause });
  }
}

/** The start that has just ended created the directory, and a restore needs its name. */
async function removeUnusedMemberDir(dir: string, clock: Clock, logger: StructuredLogger): Promise<void> {
  const lock = await lockDir(dir, { clock, logger, onLost: () => undefined });
  const hasData = [dataFiles.identity, dataFiles.store].some(({ name }) => existsSync(join(dir, name)));
  await lock.release();
  if (hasData) throw new StartError(`failed to restore --initial-snapshot: ${dir} has data; empty the directory`);
  rmSync(dir, { recursive: true });
}

/** A flag that was left over from an earlier restore would silently discard all that was written since. */
function checkNotSuperseded(url: string, readRevision: () => number, backups: readonly StoredBackup[]): void {
  const latest = backups.at(-1);
  if (latest === undefined) return;
  const named = parseBackupName(splitBackupUrl(url).name);
  const revision = named?.revision ?? readRevision();
  // A manual snapshot names no cluster. Revisions rise across restores, so it belongs to that of the backup before it.
  const source = named ?? backups.findLast((backup) => backup.revision <= revision);
  if (source !== undefined && (latest.identity === source.identity || latest.createdAtMs < source.createdAtMs)) return;
  // If all backups are newer, they may all be from the cluster that an earlier restore of this snapshot created.
  const cause = source === undefined ? "it is older than every backup, such as" : "a later cluster has saved";
  throw new StartError(
    `failed to restore --initial-snapshot: ${cause} ${latest.url}. Restore that file; ` +
      `to return to ${url}, set another --backup-location`,
  );
}
