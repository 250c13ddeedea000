// Saves one verified backup per period and prunes old ones. The leader does so for the cluster, and any other member
// if its location does not get the leader's backups. See "Scheduled backups" in DESIGN.md.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { type BackupLedger, isSame, type Upload } from "./ledger.ts";
import type { LocalSpace } from "./local-space.ts";
import {
  type BackupInfo,
  type BackupLocation,
  BackupLocationError,
  formatIdentity,
  type StoredBackup,
} from "./location.ts";
import type { Chunks } from "./object-store.ts";
import { digestBytes, readDigest } from "./snapshot-file.ts";
import type { Snapshot } from "./snapshots.ts";

export interface BackupSchedulerOptions {
  readonly location: BackupLocation;
  /** Periods are multiples of this since the Unix epoch, so all members agree on them. */
  readonly intervalMs: number;
  readonly maxBackups: number;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly isLeader: () => boolean;
  /** Resolves with the current revision once the local state includes all committed writes. */
  readonly catchUp: () => Promise<number>;
  readonly takeSnapshot: (signal: AbortSignal) => Promise<Snapshot & { readonly revision: number }>;
  /** Changes whenever a user, a role, a quota or a cluster setting such as the encrypted CAs does. */
  readonly credentialsVersion: () => string;
  readonly currentRevision: () => number;
  readonly ledger: BackupLedger;
  /** Set if the location is on the data volume. */
  readonly space: LocalSpace | undefined;
}

export const maxCheckIntervalMs = 12_000;
const leaderCheckIntervalMs = 100;
/** How often the leader looks for foreign backups between two of its own. */
const refreshIntervalMs = 60_000;
/** The time that another copy of the data directory gets to find a backup of this member, and to save one of its own. */
const copyDetectionMs = 30 * 60_000;
/** After an extra backup, the next one waits for this long plus a multiple of the time that it took. */
const extraPause = { ms: 60_000, durations: 20 } as const;
/** A member waits this long for the leader's backup of a period before it saves one itself. */
const leaderGraceMs = 10 * 60_000;
const minRetryMs = 10_000;
const maxRetryMs = 10 * 60_000;
/** An attempt may take one interval, but at least this long. */
const minTimeoutMs = 60 * 60_000;

type Work = (signal: AbortSignal) => Promise<unknown>;
const always = (): boolean => true;

class VerificationError extends Error {
  override readonly name = "VerificationError";
}

export class BackupScheduler {
  readonly #options: BackupSchedulerOptions;
  readonly #closed = new AbortController();
  readonly #startedMs: number;
  /** The time of the last backup that this member has verified. */
  #verifiedMs: number | undefined;
  /** The version of the credentials in the last backup that this member has saved. */
  #savedCredentials: string | undefined;
  /** Until then, this member may be an undetected copy, with a lower `maxBackups` than the original. */
  #shrinkAtMs = Number.POSITIVE_INFINITY;
  #extraAtMs = Number.NEGATIVE_INFINITY;
  /** The cluster's last backup at the time when this member's location was known to be as recent. */
  #matched: Upload | undefined;
  /** Since when this member has waited for the leader's backup of the current period. */
  #waitingSinceMs: number | undefined;
  #yieldedCount = 0;
  #failures = 0;
  #retryAtMs = Number.NEGATIVE_INFINITY;
  #refreshAtMs = Number.NEGATIVE_INFINITY;
  #foreignCount = 0;
  /** The clusters whose backups the last listing found, so that each is logged once. */
  #foreignClusters = new Set<bigint>();

  /** Starts the schedule. */
  constructor(options: BackupSchedulerOptions) {
    this.#options = options;
    this.#startedMs = options.clock.nowMs();
    void this.#run();
  }

  /** The age of the last known backup, or the time since this member started. */
  get ageMs(): number {
    const { clock, ledger } = this.#options;
    // Ignore future times from a fast clock, which would keep the age at 0 while backups fail.
    const times = [ledger.last?.createdAtMs ?? 0, this.#verifiedMs ?? 0].filter(
      (ms) => ms <= clock.wallMs() || this.#isCurrent(ms),
    );
    const lastMs = Math.max(0, ...times);
    return lastMs === 0 ? clock.nowMs() - this.#startedMs : Math.max(0, clock.wallMs() - lastMs);
  }

  /** The number of attempts by this member that have failed since its last success. */
  get consecutiveFailures(): number {
    return this.#failures;
  }

  /** The number of backups in the location that this cluster did not save. Only the leader knows it. */
  get foreignCount(): number {
    return this.#options.isLeader() ? this.#foreignCount : 0;
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, intervalMs, isLeader, space } = this.#options;
    const { signal } = this.#closed;
    while (!signal.aborted) {
      // The latest backup may have given way to the store.
      if (space !== undefined && space.yieldedCount !== this.#yieldedCount)
        [this.#matched, this.#yieldedCount] = [undefined, space.yieldedCount];
      this.#waitingSinceMs = this.#isPeriodDone() ? undefined : (this.#waitingSinceMs ?? clock.nowMs());
      if (clock.nowMs() >= this.#retryAtMs) {
        if (isLeader() && this.#isDue()) await this.#attempt(isLeader, (signal) => this.#backUp(signal));
        else if (this.#isOverdue() || this.#isUnmatched()) await this.#attempt(always, (signal) => this.#match(signal));
      }
      if (isLeader() && clock.nowMs() >= this.#refreshAtMs) await this.#refreshBackups();
      await sleepUnref(clock, Math.min(maxCheckIntervalMs, intervalMs / 4), signal);
    }
  }

  #isDue(): boolean {
    return !this.#isPeriodDone() || this.#isExtraDue();
  }

  /** Whether the leader has failed to save this period's backup, or has no location. */
  #isOverdue(): boolean {
    return this.#waitingSinceMs !== undefined && this.#options.clock.nowMs() >= this.#waitingSinceMs + leaderGraceMs;
  }

  /** Whether the cluster has a backup that this member has not yet looked for in its own location. */
  #isUnmatched(): boolean {
    const { last } = this.#options.ledger;
    return last !== undefined && (this.#matched === undefined || !isSame(last, this.#matched));
  }

  #isPeriodDone(): boolean {
    return this.#isCurrent(this.#verifiedMs) || this.#isCurrent(this.#options.ledger.last?.createdAtMs);
  }

  /**
   * A backup with outdated credentials would lock clients out after a restore, or admit revoked ones. And the first backup of
   * a cluster is empty, which the sparse default schedule would leave as the only one for hours.
   */
  #isExtraDue(): boolean {
    const { ledger, clock, credentialsVersion, currentRevision, space } = this.#options;
    const { last } = ledger;
    if (last?.credentials === undefined || clock.nowMs() < this.#extraAtMs) return false;
    // Within the same second, the new backup could get the name of the last one.
    if (Math.floor(clock.wallMs() / 1000) * 1000 === last.createdAtMs) return false;
    if (space !== undefined && currentRevision() >= 2 * last.revision) return true;
    return ![last.credentials, this.#savedCredentials].includes(credentialsVersion());
  }

  /**
   * Whether a backup from this time covers the current period. The next period counts too, because the previous leader's
   * clock may be slightly ahead. A later time comes from a wrong clock, and must not suspend backups.
   */
  #isCurrent(timeMs: number | undefined): boolean {
    const { clock, intervalMs } = this.#options;
    if (timeMs === undefined) return false;
    const periodsAhead = Math.floor(timeMs / intervalMs) - Math.floor(clock.wallMs() / intervalMs);
    return periodsAhead === 0 || periodsAhead === 1;
  }

  /** Runs `work` with a signal that aborts when the time is up, this member closes, or it loses the role for the work. */
  async #whileInRole(hasRole: () => boolean, timeoutMs: number, work: Work): Promise<void> {
    const { clock } = this.#options;
    const abort = new AbortController();
    const signal = AbortSignal.any([abort.signal, this.#closed.signal]);
    const deadlineMs = clock.nowMs() + timeoutMs;
    const watch = async (): Promise<void> => {
      while (!signal.aborted && hasRole() && clock.nowMs() < deadlineMs)
        await sleepUnref(clock, leaderCheckIntervalMs, signal);
      abort.abort(new Error(hasRole() ? "timed out" : "this member is no longer the leader"));
    };
    void watch();
    try {
      await work(signal);
    } catch (cause) {
      throw signal.aborted ? signal.reason : cause;
    } finally {
      abort.abort();
    }
  }

  async #attempt(hasRole: () => boolean, work: Work): Promise<void> {
    const { clock, logger, metrics, intervalMs } = this.#options;
    try {
      await this.#whileInRole(hasRole, Math.max(intervalMs, minTimeoutMs), work);
      this.#failures = 0;
    } catch (cause) {
      if (this.#closed.signal.aborted) return;
      const error = (cause as Error).message;
      if (!hasRole()) return logger.log("info", "left the backup to the next leader", { error });
      const retryMs = Math.min(minRetryMs * 2 ** this.#failures++, maxRetryMs, intervalMs);
      this.#retryAtMs = clock.nowMs() + retryMs;
      metrics.counter("quorate_backup_failures_total").add(1);
      logger.log("error", "failed to save backup", { audit: "backup.save", error, "retry-in": `${retryMs / 1000}s` });
    }
  }

  async #refreshBackups(): Promise<void> {
    const { clock, logger, catchUp, isLeader } = this.#options;
    this.#refreshAtMs = clock.nowMs() + refreshIntervalMs;
    await this.#whileInRole(isLeader, refreshIntervalMs, async (signal) =>
      this.#listOwn(await catchUp(), signal),
    ).catch(
      // If the cause persists, the next backup fails and reports it.
      (error: Error) => logger.log("debug", "failed to check the backup location", { error: error.message }),
    );
  }

  /** Returns this cluster's backups, oldest first, and reports the others. */
  async #listOwn(revision: number, signal: AbortSignal): Promise<StoredBackup[]> {
    const { location, ledger, clock, logger } = this.#options;
    this.#refreshAtMs = clock.nowMs() + refreshIntervalMs;
    const backups = await location.list(signal).catch(ignoreMissingDir);
    const fromCopy = ledger.findFromCopy(backups);
    if (fromCopy !== undefined) {
      await ledger.renewIdentity(fromCopy, backups);
      this.#verifiedMs = undefined;
      logger.log("warn", "another copy of this cluster's data directory has saved a backup; chose a new identity", {
        url: fromCopy.url,
        identity: formatIdentity(ledger.identity),
      });
    }
    const own: StoredBackup[] = [];
    const latestForeign = new Map<bigint, StoredBackup>();
    for (const backup of backups) {
      if (ledger.isOwn(backup, revision)) own.push(backup);
      else latestForeign.set(backup.identity, backup);
    }
    signal.throwIfAborted();
    for (const [cluster, { url }] of latestForeign) {
      if (this.#foreignClusters.has(cluster)) continue;
      logger.log("warn", "the backup location holds backups of another cluster", {
        latest: url,
        "own-identity": formatIdentity(ledger.identity),
        advice:
          "They are never pruned. Give each cluster its own --backup-location, and archive the files from before a restore or --force-new-cluster.",
      });
    }
    this.#foreignClusters = new Set(latestForeign.keys());
    this.#foreignCount = backups.length - own.length;
    return own;
  }

  async #backUp(signal: AbortSignal): Promise<void> {
    const { ledger, clock, catchUp, credentialsVersion } = this.#options;
    const revision = await catchUp();
    if (!this.#isDue()) return;
    const startedMs = clock.nowMs();
    const own = await this.#listOwn(revision, signal);
    await this.#removeIncomplete(clock.wallMs(), signal);
    // Decided only now, because the period may have ended during the listing.
    const isExtra = this.#isPeriodDone();
    const existing = own.findLast(({ createdAtMs }) => !isExtra && this.#isCurrent(createdAtMs));
    const isAdopted = existing !== undefined && (await this.#verifyExisting(existing, signal));
    // Read before the snapshot, so that a concurrent change causes another backup. Those of an adopted one are unknown.
    const [previous, credentials] = isAdopted ? [undefined, ""] : [ledger.last, credentialsVersion()];
    const backup = isAdopted ? existing : await this.#save(signal);
    this.#verifiedMs = backup.createdAtMs;
    this.#savedCredentials = credentials;
    await ledger.finish(backup, { credentials, isExtra });
    this.#matched = backup;
    const others = own.filter((other) => other !== existing).sort(byRevision);
    const ownExtra = this.#extraAmong(others);
    const replaced = others.filter((other) =>
      other.memberId === undefined ? previous?.isExtra === true && isSame(other, previous) : other === ownExtra,
    );
    const pauseMs = isExtra ? extraPause.ms + extraPause.durations * (clock.nowMs() - startedMs) : 0;
    this.#extraAtMs = clock.nowMs() + pauseMs;
    await this.#prune(others, { replaced, isExtra, startedMs }, signal);
  }

  /** Saves a backup unless this member's location has one as recent as the cluster's last, or as the period requires. */
  async #match(signal: AbortSignal): Promise<void> {
    const { location, ledger, clock, memberId, catchUp } = this.#options;
    const [{ last, identity }, isOverdue, startedMs] = [ledger, this.#isOverdue(), clock.nowMs()];
    const listed = (await location.list(signal).catch(ignoreMissingDir)).filter((one) => one.identity === identity);
    const isRecent = ({ revision, createdAtMs }: BackupInfo): boolean =>
      isOverdue || last === undefined
        ? this.#isCurrent(createdAtMs)
        : revision >= last.revision && createdAtMs >= last.createdAtMs;
    let backup: BackupInfo | undefined = listed.findLast(isRecent);
    if (backup === undefined) {
      const revision = await catchUp();
      const others = listed.filter((one) => ledger.isOwn(one, revision)).sort(byRevision);
      // In a shared location, the upload of a slow leader may still be running.
      await this.#removeIncomplete(isOverdue ? 0 : (last?.createdAtMs ?? 0), signal);
      // If this clock is slightly behind the leader's, an earlier time would cause another backup after each restart.
      const minMs = last !== undefined && this.#isCurrent(last.createdAtMs) ? last.createdAtMs : 0;
      backup = await this.#save(signal, { memberId, minMs });
      const isExtra = last?.isExtra === true && others.some(({ createdAtMs }) => this.#isCurrent(createdAtMs));
      const extra = this.#extraAmong(others);
      await this.#prune(others, { replaced: extra === undefined ? [] : [extra], isExtra, startedMs }, signal);
    }
    if (isOverdue) this.#verifiedMs = backup.createdAtMs;
    this.#matched = last;
  }

  /** Returns the latest backup if it is the second of its period. The ledger does not say which of a member's are extra. */
  #extraAmong(sorted: readonly StoredBackup[]): StoredBackup | undefined {
    const [before, latest] = sorted
      .slice(-2)
      .map(({ createdAtMs }) => Math.floor(createdAtMs / this.#options.intervalMs));
    return latest !== undefined && latest === before ? sorted.at(-1) : undefined;
  }

  /** Call before an upload, because interrupted ones may occupy the space that it needs. */
  async #removeIncomplete(beforeMs: number, signal: AbortSignal): Promise<void> {
    const { location, ledger, logger } = this.#options;
    await location
      .removeIncomplete(ledger.identity, beforeMs, signal)
      .catch(ignoreMissingDir)
      .catch((error: Error) => {
        signal.throwIfAborted();
        logger.log("warn", "failed to delete incomplete uploads", { error: error.message });
      });
  }

  /** Verifies a backup whose writer may have stopped before doing so. Deletes it if it is corrupt. */
  async #verifyExisting(backup: StoredBackup, signal: AbortSignal): Promise<boolean> {
    const { location, logger } = this.#options;
    try {
      await location.verify(backup, async (stored) => void (await verifyDigest(stored)), signal);
      return true;
    } catch (error) {
      if (!(error instanceof BackupLocationError && error.cause instanceof VerificationError)) throw error;
      logger.log("warn", "replacing a corrupt backup", { error: error.message });
      await location.remove(backup, signal);
      return false;
    }
  }

  /** @param asMember Set for a backup that is not the leader's. */
  async #save(
    signal: AbortSignal,
    asMember?: { readonly memberId: bigint; readonly minMs: number },
  ): Promise<BackupInfo> {
    const { location, ledger, clusterId, clock, logger, takeSnapshot, space } = this.#options;
    const startedMs = clock.nowMs();
    const createdAtMs = Math.max(Math.floor(clock.wallMs() / 1000) * 1000, asMember?.minMs ?? 0);
    const snapshot = await takeSnapshot(signal);
    await space?.makeRoom(snapshot.sizeBytes + digestBytes, signal).catch(async (error: unknown) => {
      await snapshot.close();
      throw error;
    });
    const { revision } = snapshot;
    const backup = {
      clusterId,
      identity: ledger.identity,
      createdAtMs,
      revision,
      ...(asMember && { memberId: asMember.memberId }),
    };
    // The next leader would mistake an unrecorded upload for a backup from a copy of this cluster, so the first attempt
    // fails. A retry uploads anyway, because a cluster that cannot write still needs its backup.
    if (asMember === undefined && !(await ledger.begin(backup)) && this.#failures === 0) {
      await snapshot.close();
      throw new Error("the cluster did not record the upload");
    }
    let lastChunk: Uint8Array = new Uint8Array();
    async function* copies(): Chunks {
      for await (const chunk of snapshot.chunks()) {
        lastChunk = Buffer.from(chunk);
        yield lastChunk;
      }
    }
    const verify = async (stored: Chunks): Promise<void> => {
      if (!(await verifyDigest(stored)).equals(lastChunk)) throw new VerificationError("another file was read back");
    };
    const url = await location.upload(backup, copies(), verify, signal).finally(() => snapshot.close());
    this.#shrinkAtMs = Math.min(this.#shrinkAtMs, clock.nowMs() + copyDetectionMs);
    logger.log("info", "saved backup", {
      audit: "backup.save",
      url,
      revision,
      "size-bytes": snapshot.sizeBytes + digestBytes,
      took: `${Math.round(clock.nowMs() - startedMs)}ms`,
    });
    return backup;
  }

  /** Deletes `replaced`, and the oldest of `others` that the new backup displaces. An extra one displaces none. */
  async #prune(
    others: readonly StoredBackup[],
    { replaced, isExtra, startedMs }: { replaced: readonly StoredBackup[]; isExtra: boolean; startedMs: number },
    signal: AbortSignal,
  ): Promise<void> {
    const { location, logger, metrics, maxBackups } = this.#options;
    const kept = others.filter((other) => !replaced.includes(other));
    const limit = startedMs < this.#shrinkAtMs ? Math.max(maxBackups, kept.length) : maxBackups;
    // `kept` excludes the backup just verified, so a wrong clock cannot get that deleted.
    const oldest = isExtra ? [] : kept.slice(0, Math.max(0, kept.length + 1 - limit));
    try {
      for (const backup of [...replaced, ...oldest]) {
        await location.remove(backup, signal);
        logger.log("info", "pruned backup", { audit: "backup.prune", url: backup.url });
      }
    } catch (error) {
      if (signal.aborted) return;
      // An extra backup that cannot be deleted counts as a regular one, so none is saved until the next period.
      this.#extraAtMs = Number.POSITIVE_INFINITY;
      metrics.counter("quorate_backup_failures_total").add(1);
      logger.log("error", "failed to prune backups; the next backup will retry", { error: (error as Error).message });
    }
  }

  /** Aborts a running backup, but does not wait for it: a hung file system must not block shutdown. Idempotent. */
  close(): void {
    this.#closed.abort();
  }
}

/** Oldest first. Sorting by time would let backups that a fast clock has named outlast all newer ones. */
const byRevision = (a: BackupInfo, b: BackupInfo): number => a.revision - b.revision;

/** The first backup creates the directory. */
function ignoreMissingDir(error: Error): StoredBackup[] {
  if ((error.cause as NodeJS.ErrnoException | undefined)?.code !== "ENOENT") throw error;
  return [];
}

/** Checks that a snapshot file ends with the SHA-256 of its contents, and returns that. */
async function verifyDigest(chunks: Chunks): Promise<Buffer> {
  const { digest, isValid } = await readDigest(chunks);
  if (!isValid) throw new VerificationError("the stored file does not match its SHA-256 checksum");
  return digest;
}
