// What a cluster knows about its own backups: its identity, the uploads that it has begun, and the last verified one.
// See "Cluster identity" in DESIGN.md.

import { createHash } from "node:crypto";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { historyIdIn, lineageOf } from "../core/state/cluster/lineage.ts";
import { type BackupInfo, formatIdentity, type StoredBackup } from "./location.ts";

export interface BackupLedgerOptions {
  readonly historyId: () => bigint;
  readonly getSetting: (name: string) => string | undefined;
  readonly setSetting: (name: string, value: string) => Promise<void>;
  readonly randomId: () => bigint;
  readonly logger: StructuredLogger;
}

export type Upload = Pick<BackupInfo, "createdAtMs" | "revision">;

/** The setting `backup/last`. */
interface LastBackup extends Upload {
  readonly identity: string;
  /** The version of the credentials in it, if known. */
  readonly credentials?: string | undefined;
  /** Whether it was saved only because the credentials had changed. The next backup replaces it. */
  readonly isExtra?: boolean;
}

/** The setting `backup/ledger`. */
interface Ledger {
  /** The history that wrote the ledger. Settings survive `--force-new-cluster`, which needs a new identity. */
  readonly historyId: string;
  readonly identity: string;
  /** The latest uploads that were begun under the identity, oldest first. */
  readonly uploads: readonly Upload[];
}

const [lastSetting, ledgerSetting] = ["backup/last", "backup/ledger"];
const maxUploads = 16;

export const isSame = (a: Upload, b: Upload): boolean => a.createdAtMs === b.createdAtMs && a.revision === b.revision;

/** The identity of a cluster that has left `identity` because it found `upload`. The uploader can compute it too. */
function successorOf(identity: bigint, { createdAtMs, revision }: Upload): bigint {
  const digest = createHash("sha256").update(`${identity}/${createdAtMs}/${revision}`).digest();
  return historyIdIn(lineageOf(identity), digest.readBigUInt64BE());
}

export class BackupLedger {
  readonly #options: BackupLedgerOptions;
  /** Uploads that this member began although it could not write the setting, for example because its disk is full. */
  #unwritten: readonly Upload[] = [];

  constructor(options: BackupLedgerOptions) {
    this.#options = options;
  }

  /** The random identity in the names of this cluster's backups. */
  get identity(): bigint {
    return BigInt(`0x${this.#read().identity}`);
  }

  /** The last backup that a leader has verified under the current identity. */
  get last(): LastBackup | undefined {
    const last = this.#parse<LastBackup>(lastSetting);
    return last?.identity === this.#read().identity ? last : undefined;
  }

  /**
   * Whether this cluster saved the backup.
   *
   * @param revision The cluster's current revision.
   */
  isOwn(backup: BackupInfo, revision: number): boolean {
    return backup.revision <= revision && backup.identity === this.identity && !this.#isFromCopy(backup);
  }

  /** Returns the latest backup that shows that another cluster has this identity, or had it until it noticed this one. */
  findFromCopy(backups: readonly StoredBackup[]): StoredBackup | undefined {
    const successors = this.#read().uploads.map((upload) => successorOf(this.identity, upload));
    return backups.findLast((backup) => this.#isFromCopy(backup) || successors.includes(backup.identity));
  }

  /** Whether a backup has this cluster's identity, but was saved from a copy of its data directory. */
  #isFromCopy(backup: BackupInfo): boolean {
    if (backup.identity !== this.identity) return false;
    // Only a leader's uploads are listed. A copy has a leader too, whose backups reveal it.
    if (backup.memberId !== undefined) return false;
    const { uploads } = this.#read();
    const [oldest] = uploads;
    if (oldest === undefined) return true;
    // The ledger lists all own backups since its oldest entry, so a later unlisted one is from a copy of this cluster.
    // Revisions are compared first, because a clock may have been wrong.
    const isLater = (backup.revision - oldest.revision || backup.createdAtMs - oldest.createdAtMs) > 0;
    return isLater && !uploads.some((upload) => isSame(upload, backup));
  }

  /**
   * Replaces the identity. The backups under the previous one become foreign.
   *
   * @param fromCopy What {@link findFromCopy} has returned for `backups`.
   */
  async renewIdentity(fromCopy: BackupInfo, backups: readonly BackupInfo[]): Promise<void> {
    const successor = successorOf(this.identity, fromCopy);
    // A third copy may have found the same backup.
    const isTaken = backups.some((backup) => backup.identity === successor);
    const identity = formatIdentity(
      isTaken ? historyIdIn(lineageOf(this.identity), this.#options.randomId()) : successor,
    );
    const ledger: Ledger = { ...this.#read(), identity, uploads: [] };
    await this.#options.setSetting(ledgerSetting, JSON.stringify(ledger));
    this.#unwritten = [];
  }

  /**
   * Keeps the identity of an earlier history. A single member that is restarted with `--force-new-cluster` still set
   * begins a history each time, and would otherwise never prune the backups of its earlier runs. Never rejects.
   */
  async takeOverFrom(historyId: bigint): Promise<void> {
    const stored = this.#parse<Ledger>(ledgerSetting);
    if (stored?.historyId !== formatIdentity(historyId)) return;
    await this.#tryWrite(ledgerSetting, { ...stored, historyId: formatIdentity(this.#options.historyId()) });
  }

  /** Call before a backup is uploaded. Resolves with whether other members will recognize it. Never rejects. */
  async begin({ createdAtMs, revision }: Upload): Promise<boolean> {
    this.#unwritten = [...this.#unwritten, { createdAtMs, revision }].slice(-maxUploads);
    const isWritten = await this.#tryWrite(ledgerSetting, this.#read());
    if (isWritten) this.#unwritten = [];
    return isWritten;
  }

  /** Call when a backup has been verified. Never rejects. */
  async finish({ createdAtMs, revision }: Upload, details: Pick<LastBackup, "credentials" | "isExtra">): Promise<void> {
    await this.#tryWrite(lastSetting, { createdAtMs, revision, identity: this.#read().identity, ...details });
  }

  async #tryWrite(name: string, value: Ledger | LastBackup): Promise<boolean> {
    try {
      await this.#options.setSetting(name, JSON.stringify(value));
      return true;
    } catch (error) {
      this.#options.logger.log("warn", "failed to record the backup in the cluster", { error: String(error) });
      return false;
    }
  }

  #read(): Ledger {
    const historyId = formatIdentity(this.#options.historyId());
    const stored = this.#parse<Ledger>(ledgerSetting);
    const ledger = stored?.historyId === historyId ? stored : { historyId, identity: historyId, uploads: [] };
    return {
      ...ledger,
      uploads: [...ledger.uploads, ...this.#unwritten]
        .sort((a, b) => a.revision - b.revision || a.createdAtMs - b.createdAtMs)
        .slice(-maxUploads),
    };
  }

  #parse<T>(name: string): T | undefined {
    const value = this.#options.getSetting(name);
    return value === undefined ? undefined : JSON.parse(value);
  }
}
