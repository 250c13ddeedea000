// Resolves the argument of `snapshot restore` to a local file: a file, a backup directory, or an S3 object or prefix.
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { goDuration } from "../../lib/text/go-text.ts";
import { describeClusters, groupByCluster } from "./clusters.ts";
import {
  BackupLocationError,
  isS3Url,
  parseBackupName,
  parseLocation,
  type StoredBackup,
  splitBackupUrl,
  withLocation,
} from "./location.ts";

export interface RestoreSource extends Disposable {
  /** The path or URL of the chosen snapshot. */
  readonly url: string;
  /** A local file with its content. A download is deleted on disposal. */
  readonly path: string;
}

/**
 * A directory or an S3 prefix stands for its latest backup, if all of them are from one cluster. An S3 URL is an object
 * if its name has an extension, unless there are backups under it.
 *
 * @param onProgress Receives the bytes downloaded, and the total if it is known.
 * @throws BackupLocationError, or the signal's abort reason.
 */
export async function openRestoreSource(
  url: string,
  signal: AbortSignal,
  onProgress: (bytes: number, totalBytes: number | undefined) => void,
): Promise<RestoreSource> {
  const local = (path: string): RestoreSource => ({ url: path, path, [Symbol.dispose]: () => undefined });
  if (parseLocation(url) === undefined) {
    if (!isDirectory(url)) return local(url);
    return local((await choose(url, await withLocation(url, (location) => location.list(signal)), signal)).url);
  }
  const name = /^s3:\/\/[^/?]+\//.test(url) ? splitBackupUrl(url).name : "";
  // Reading a named snapshot must not require permission to list the bucket.
  const backups = name.endsWith(".db") ? [] : await withLocation(url, (location) => location.list(signal));
  const latest = backups.length === 0 && name.includes(".") ? undefined : await choose(url, backups, signal);
  const object = splitBackupUrl(latest?.url ?? url);
  return withLocation(latest === undefined ? object.location : url, async (location) => {
    const dir = createDownloadDir();
    const [path, remove] = [join(dir, "snapshot.db"), () => rmSync(dir, { recursive: true, force: true })];
    try {
      await location.download(object.name, path, signal, (bytes) => onProgress(bytes, latest?.sizeBytes));
      return { url: latest?.url ?? url, path, [Symbol.dispose]: remove };
    } catch (error) {
      remove();
      throw error;
    }
  });
}

/** Picks the latest backup. Fails if a manual snapshot is newer, since its cluster and revision are unknown. */
async function choose(url: string, backups: readonly StoredBackup[], signal: AbortSignal): Promise<StoredBackup> {
  const fail = (cause: string): Error => new BackupLocationError(`failed to choose a backup: ${cause}`);
  const manuals = await withLocation(url, async (location) => {
    const clusters = groupByCluster(backups);
    // Never guess between clusters. Even one that began after the other ended may be a staging copy of it.
    if (clusters.length > 1) {
      const choices = await describeClusters(location, clusters, signal);
      throw fail(`${url} holds backups of ${clusters.length} clusters. Name the file to restore.\n${choices}`);
    }
    return location.listManual(signal);
  });
  const [manual, latest] = [manuals.at(-1), backups.at(-1)];
  if (latest === undefined) {
    if (manual === undefined) throw fail(`there is none in ${url}`);
    throw fail(`${url} has no scheduled backup, but it has ${manual.url}. Name the file to restore`);
  }
  if (manual !== undefined && manual.modifiedAtMs >= latest.createdAtMs)
    throw fail(`${manual.url} was written after the latest scheduled backup, ${latest.url}. Name the file to restore`);
  const ahead = backups.findLast(({ revision }) => revision > latest.revision);
  if (ahead === undefined) return latest;
  throw fail(
    `the latest, ${latest.url}, has a lower revision than ${ahead.url}, ` +
      "so it is from a copy of the data directory or from a wrong clock. Name the file to restore",
  );
}

/** Says how old a snapshot is, since a restore loses all that was written later. Only a backup's name records the time. */
export function describeAge({ url, path }: RestoreSource, nowMs: number): string {
  const agoOf = (timeMs: number): string => {
    const age = goDuration(Math.max(0, Math.round((nowMs - timeMs) / 1000)) * 1e9);
    return `${age} ago, at ${new Date(timeMs).toISOString().replace(/\.\d+/, "")}`;
  };
  const backup = parseBackupName(splitBackupUrl(url).name);
  if (backup !== undefined) return `The backup was saved ${agoOf(backup.createdAtMs)}.`;
  if (isS3Url(url)) return "The age of the snapshot is unknown, because it is not named like a scheduled backup.";
  return `The file was written ${agoOf(statSync(path).mtimeMs)}. If it is a copy, its data is older.`;
}

function createDownloadDir(): string {
  try {
    return mkdtempSync(join(tmpdir(), "quorate-restore-"));
  } catch (cause) {
    const text = `failed to download the snapshot: ${(cause as Error).message}. Set TMPDIR to a writable directory`;
    throw new BackupLocationError(text, { cause });
  }
}

/** A path that cannot be read counts as a file, so that opening it reports the cause. */
function isDirectory(path: string): boolean {
  try {
    return statSync(path).isDirectory();
  } catch {
    return false;
  }
}
