// Implements `snapshot restore`: creates a data directory with an identity file and a populated store, but no WAL yet.
// All initial members are restored from the same snapshot, so they start from the same state.

import { existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { fsyncParents, parentsToSync, systemDisk } from "../../../lib/files/system-disk.ts";
import { openForReading } from "../../../lib/files/system-read-file.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { BboltReader, CorruptFileError, type ReadableFile } from "../../backup/bbolt/file-reader.ts";
import { bumpOf, RevisionError } from "../../backup/restore-revision.ts";
import { digestOf, hasDigest } from "../../backup/snapshot-file.ts";
import { type ImportOptions, type ImportResult, importSnapshot, revisionOf } from "../../backup/snapshot-import.ts";
import { readOrigin, type SnapshotOrigin } from "../../backup/snapshot-origin.ts";
import type { MemberConfig } from "../../config.ts";
import { initialFeatureVersion, supportedFeatureVersions } from "../../core/state/feature-version.ts";
import { BufferedBackend } from "../../core/storage/buffered-backend.ts";
import { fsyncCurrentGeneration } from "../../core/storage/generations.ts";
import { LmdbStore } from "../../core/storage/lmdb-store.ts";
import { dataFiles, filesIn } from "../../lib/data-files.ts";
import { PkiDir } from "../../pki/pki-dir.ts";
import { caNames } from "../../pki/pki-paths.ts";
import { openCas } from "../../pki/recovery.ts";
import { endRetirement, settleRetirement } from "../../pki/retire.ts";
import { DataDirLockedError, lockDir } from "../datadir/dir-lock.ts";
import { type FirstMember, otherPeerUrls, StartError, writeOriginalIdentity } from "../datadir/identity.ts";
import { defaultSessionTtlMs, type RestoreRecord, waitMsFor, writeRestoreRecord } from "./restore-fence.ts";

export interface RestoreOptions extends Pick<ImportOptions, "clock" | "signal"> {
  /** Receives a line before each open of LMDB. Default: nothing is logged. */
  readonly logger?: StructuredLogger | undefined;
  readonly path: string;
  readonly member: FirstMember & Pick<MemberConfig, "dataDir" | "walDir">;
  /** The amount to add to the revision, or `"auto"` to choose it from the clock. See {@link ImportOptions}. */
  readonly bumpRevision: number | "auto";
  /**
   * Set if the new cluster takes over the clients of the old one, which requires a bump; see restore-fence.ts. Undefined
   * makes an independent copy with all leases, as etcdutl does.
   */
  readonly takeover: Takeover | undefined;
  /** Decrypts the CAs in the snapshot with `key`, and writes them to the PKI directory `pkiDir`. */
  readonly recovery?: { readonly key: string; readonly pkiDir: string } | undefined;
  /** Whether the member has CAs after the restore. It then fails to start without them. Default: false. */
  readonly keepsCas?: boolean;
  /** Accept a snapshot whose hash is missing or does not match. */
  readonly skipsHashCheck: boolean;
  /** Called periodically with the completed fraction, from 0 to 1. */
  readonly onProgress: (part: number) => void;
}

export interface Takeover {
  /** The longest session TTL in the old cluster. Default: a minute, or the longest TTL of a lock in the snapshot. */
  readonly maxSessionTtlMs: number | undefined;
  readonly skipsOldClusterCheck: boolean;
  /** Peer URLs that are not checked, because the members there have confirmed that they have no data. */
  readonly emptyPeerUrls?: readonly string[];
}

export interface RestoreResult extends ImportResult {
  /** What the member does at its first start. Undefined without a takeover. */
  readonly record: RestoreRecord | undefined;
  /** The encrypted CAs, if the snapshot contains them. */
  readonly sealedCas: string | undefined;
}

/** The restore failed, and its partial output was removed. */
export class RestoreError extends Error {
  override readonly name = "RestoreError";
}

/** @throws RestoreError, StorageError, or the signal's abort reason. */
export async function restoreMember(options: RestoreOptions): Promise<RestoreResult> {
  const { path, member } = options;
  // An interrupted restore leaves its output, and a start that found no data leaves its lock.
  checkEmpty("data-dir", member.dataDir, allowedIn("data"));
  if (member.walDir !== undefined)
    checkEmpty("wal-dir", member.walDir, [dataFiles.unfinishedRestore.name, ...allowedIn("wal")]);
  const file = openSnapshot(path);
  try {
    return await restoreFrom(file, options);
  } catch (cause) {
    if (cause instanceof CorruptFileError)
      throw new RestoreError(`snapshot ${path} is corrupt: ${cause.message}`, { cause });
    if (cause instanceof StartError || cause instanceof DataDirLockedError || cause instanceof RevisionError)
      throw new RestoreError(cause.message, { cause });
    throw cause;
  } finally {
    file.close();
  }
}

/** @throws RestoreError */
export function readRevision(path: string): number {
  const file = openSnapshot(path);
  try {
    return revisionOf(new BboltReader(file));
  } catch (cause) {
    if (!(cause instanceof CorruptFileError)) throw cause;
    throw new RestoreError(`snapshot ${path} is corrupt: ${cause.message}`, { cause });
  } finally {
    file.close();
  }
}

function openSnapshot(path: string): ReturnType<typeof openForReading> {
  try {
    return openForReading(path);
  } catch (cause) {
    throw new RestoreError(`failed to read the snapshot: ${(cause as Error).message}`, { cause });
  }
}

const allowedIn = (place: "data" | "wal"): string[] =>
  filesIn(place).flatMap(({ name, restore }) => (restore === "allows" ? [name] : []));

function checkEmpty(flag: string, dir: string, ignored: readonly string[]): void {
  let names: string[];
  try {
    names = existsSync(dir) ? readdirSync(dir) : [];
  } catch (cause) {
    throw new RestoreError(`${flag} "${dir}" not empty or could not be read`, { cause });
  }
  if (names.some((name) => !ignored.includes(name))) {
    const remedy = names.includes(dataFiles.backups.name)
      ? `stop its member, and move everything but ${dataFiles.backups.name} out of it`
      : "choose a directory that does not exist yet";
    throw new RestoreError(`${flag} "${dir}" not empty or could not be read; ${remedy}`);
  }
}

/** Reports read progress. The file is read twice: once to verify its hash and once to import it. */
function withProgress(file: ReadableFile, onProgress: RestoreOptions["onProgress"]): ReadableFile {
  let readBytes = 0;
  return {
    sizeBytes: () => file.sizeBytes(),
    read(offset, length, memory) {
      readBytes += length;
      onProgress(Math.min(1, readBytes / (2 * file.sizeBytes())));
      return file.read(offset, length, memory);
    },
  };
}

/** @throws RestoreError if several members would each choose their own bump. */
function chooseBump(snapshot: BboltReader, { bumpRevision, member, clock }: RestoreOptions): number {
  if (bumpRevision === 0) return 0;
  const bump = bumpOf(revisionOf(snapshot), bumpRevision, clock.wallMs());
  if (bumpRevision !== "auto" || member.initialCluster.length === 1) return bump;
  throw new RestoreError(
    "failed to choose a revision: all members in --initial-cluster must start at the same one. Restore only one member " +
      "and start the others with --join, or restore the same file on every member with these same flags: " +
      `--bump-revision=${bump} --mark-compacted`,
  );
}

function recordOf(
  origin: SnapshotOrigin,
  { member }: RestoreOptions,
  takeover: Takeover,
  imported: ImportResult,
): RestoreRecord {
  // The other restored members may reuse old addresses and start first. Each checks its own address and waits.
  const newPeerUrls = [...otherPeerUrls(member), ...(takeover.emptyPeerUrls ?? [])];
  const oldPeerUrls = origin.peerUrls.filter((url) => !newPeerUrls.includes(url));
  return {
    lineageId: origin.lineageId,
    oldPeerUrls: takeover.skipsOldClusterCheck ? [] : oldPeerUrls,
    waitMs: waitMsFor(takeover.maxSessionTtlMs ?? Math.max(defaultSessionTtlMs, imported.maxLockTtlMs)),
  };
}

async function restoreFrom(plainFile: ReadableFile, options: RestoreOptions): Promise<RestoreResult> {
  const { member, clock, signal, skipsHashCheck, takeover } = options;
  const file = withProgress(plainFile, options.onProgress);
  if (!hasDigest(file) && !skipsHashCheck) {
    throw new CorruptFileError(
      "snapshot missing hash but --skip-hash-check=false; " +
        "a copy of a member's db file has no hash and requires --skip-hash-check",
    );
  }
  const digest = await digestOf(file, { clock, signal, isCompared: !skipsHashCheck });
  const snapshot = new BboltReader(file);
  const bumpRevision = chooseBump(new BboltReader(plainFile), options);
  const sessionTtlMs = takeover && (takeover.maxSessionTtlMs ?? defaultSessionTtlMs);
  const origin = readOrigin(snapshot);
  const { sealedCas } = origin;
  // The imported rows need the snapshot's version. Of a newer release's snapshot, this build imports what it knows.
  const featureVersion = Math.min(origin.featureVersion ?? initialFeatureVersion, supportedFeatureVersions.max);
  if (options.recovery !== undefined) await restoreCas(sealedCas, options.recovery);
  const { dataDir } = member;
  const isOurs = !existsSync(dataDir);
  const parents = parentsToSync(resolve(dataDir));
  const memberDir = join(dataDir, dataFiles.member.name);
  let isRenamed = false;
  const dir = join(dataDir, dataFiles.unfinishedRestore.name);
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const lock = await lockDir(dir, { clock, logger: options.logger, onLost: () => undefined });
  try {
    for (const { name } of filesIn("member").filter(({ restore }) => restore === "writes"))
      rmSync(join(dir, name), { recursive: true, force: true });
    // The cluster ID depends on this, so members restored from different data cannot join each other.
    const settings = ` ${bumpRevision} ${bumpRevision > 0}${sessionTtlMs === undefined ? "" : ` ${sessionTtlMs}`}`;
    const version = featureVersion === initialFeatureVersion ? "" : ` v${featureVersion}`;
    const source = Buffer.concat([digest, Buffer.from(settings + version)]);
    await writeOriginalIdentity(systemDisk, dir, member, source, featureVersion);
    const imported = await fillStore(join(dir, dataFiles.store.name), snapshot, {
      bumpRevision,
      sessionTtlMs,
      sealedCas,
      featureVersion,
      clock,
      signal,
      logger: options.logger,
    });
    const record = takeover && recordOf(origin, options, takeover, imported);
    if (record !== undefined) await writeRestoreRecord(systemDisk, dir, record);
    if (options.keepsCas) await systemDisk.open(join(dir, dataFiles.requiresTls.name), "create").close();
    await lock.release();
    await fsyncCurrentGeneration(join(dir, dataFiles.store.name));
    await systemDisk.syncDir(dir);
    systemDisk.rename(dir, memberDir);
    isRenamed = true;
    await systemDisk.syncDir(dataDir);
    await fsyncParents(parents);
    return { ...imported, record, sealedCas };
  } catch (error) {
    await lock.release();
    // Undo the rename first, so that an interrupted removal cannot leave a partial `member` directory.
    if (isRenamed) systemDisk.rename(memberDir, dir);
    rmSync(isOurs ? dataDir : dir, { recursive: true, force: true });
    throw error;
  }
}

/** Runs before the data is restored, so that a wrong key leaves nothing behind. It can be repeated. */
async function restoreCas(
  sealedCas: string | undefined,
  { key, pkiDir }: NonNullable<RestoreOptions["recovery"]>,
): Promise<void> {
  const dir = new PkiDir(pkiDir);
  try {
    const files = await openCas(sealedCas, key);
    if (!dir.canSign) {
      await dir.writeCaFiles(files);
      // The machine may be that of a removed member.
      if (await settleRetirement(pkiDir)) await endRetirement(pkiDir);
    } else if (caNames.some((ca) => dir.readCaFiles()[ca].key !== files[ca].key)) {
      throw new Error(
        "that directory has other CAs. If they have replaced those of the snapshot, restore without the recovery key " +
          "to keep them. If they are older or belong to another cluster, move the directory away, or set --pki-dir",
      );
    }
  } catch (cause) {
    throw new RestoreError(`failed to restore the CAs into ${pkiDir}: ${(cause as Error).message}`, { cause });
  }
}

async function fillStore(
  dir: string,
  snapshot: BboltReader,
  { logger, ...options }: ImportOptions & Pick<RestoreOptions, "logger">,
): Promise<ImportResult> {
  const backend = new BufferedBackend(new LmdbStore({ dir, clock: options.clock, logger, metrics: noMetrics }));
  try {
    return await importSnapshot(snapshot, backend, options);
  } finally {
    await backend.close();
  }
}
