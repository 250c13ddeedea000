// Every file and directory that a member creates directly in its data directory, its member directory and its WAL
// directory. The names are a stored format. The table is in the lowest layer, because its owners are in several.
//
// Two kinds of temporary names have no row: `NAME.tmp` while a JSON file is replaced, and `holder-half` while the lock is
// created. The contents of a subdirectory belong to its owner.

/**
 * - `data`: `--data-dir`.
 * - `member`: its subdirectory `member`.
 * - `wal`: `--wal-dir`, or else `member/log`.
 * - `locked`: both `member` and `--wal-dir`.
 */
export type Place = "data" | "member" | "wal" | "locked";

export interface DataFile {
  readonly place: Place;
  /** For a numbered file, the part of its name that is not the number. */
  readonly name: string;
  /** Matches the names of a numbered file. */
  readonly pattern?: RegExp;
  /** The source that writes it, relative to `server/`. */
  readonly owner: string;
  /** What the loss of `--data-dir` does. Besides a `--wal-dir`, the rejoin file and the PKI directory outlive it. */
  readonly wipe: "deletes" | "keeps in --wal-dir";
  /** A repair moves what belongs to the member ID, and keeps what belongs to the machine. */
  readonly repair: "moves" | "keeps";
  /** A restore writes it, allows it in the directories that it is given, or rejects directories that have it. */
  readonly restore: "writes" | "allows" | "rejects";
}

function row(
  place: Place,
  name: string,
  owner: string,
  repair: DataFile["repair"],
  restore: DataFile["restore"],
  pattern?: RegExp,
): DataFile {
  const wipe = place === "wal" || place === "locked" ? "keeps in --wal-dir" : "deletes";
  return { place, name, owner, wipe, repair, restore, ...(pattern && { pattern }) };
}

export const dataFiles = {
  member: row("data", "member", "lifecycle/datadir/data-dir.ts", "keeps", "writes"),
  /** The output of a restore. It is renamed to `member` when complete. */
  unfinishedRestore: row("data", "member.restoring", "lifecycle/bootstrap/restore.ts", "keeps", "allows"),
  /** The default backup location. */
  backups: row("data", "backups", "backup/directory-store.ts", "keeps", "allows"),

  // A first start writes these four in this order, so each implies the earlier ones.
  identity: row("member", "identity.json", "lifecycle/datadir/identity.ts", "moves", "writes"),
  store: row("member", "store", "core/storage/generations.ts", "moves", "writes"),
  /** The IDs of this directory and of the peers' directories. */
  directories: row("member", "directories.json", "peers/known-directories.ts", "moves", "rejects"),
  defaultWal: row("member", "log", "lifecycle/datadir/wal-dir.ts", "moves", "rejects"),

  /** Exists while the WAL has its own directory. Otherwise an omitted `--wal-dir` would look like a deleted WAL. */
  separateWal: row("member", "separate-wal", "lifecycle/datadir/wal-dir.ts", "moves", "rejects"),
  /** Snapshots in transit, to peers and to clients. */
  snapshots: row("member", "snapshots", "core/wal/snapshot-store.ts", "moves", "rejects"),
  compactor: row("member", "compactor.json", "member/auto-maintenance.ts", "moves", "rejects"),
  /** One for each run that has not been stable yet. */
  run: row("member", "run-", "lifecycle/datadir/crash-count.ts", "moves", "rejects", /^run-/),
  quarantine: row("member", "quarantine.json", "lifecycle/datadir/quarantine.ts", "moves", "rejects"),

  /** The ID under which the member has asked to join. */
  pendingJoin: row("member", "join.json", "lifecycle/bootstrap/join.ts", "moves", "rejects"),
  /** The members that dialed a founder without data. */
  formerCluster: row("member", "former-cluster.json", "lifecycle/bootstrap/former-cluster.ts", "moves", "rejects"),
  /** A copy of the rejoin file, in a cluster that is large enough for a repair. */
  rejoin: row("member", "rejoin.json", "lifecycle/bootstrap/rejoin-file.ts", "keeps", "rejects"),
  copyMarker: row("member", "is-copy", "lifecycle/bootstrap/copy-marker.ts", "moves", "rejects"),

  /** The data that a repair has moved. */
  setAside: row("member", "previous", "lifecycle/datadir/set-aside.ts", "keeps", "rejects"),
  /** These two exist while only part of the data has been moved, or deleted. */
  settingAside: row("member", "setting-aside", "lifecycle/datadir/set-aside.ts", "keeps", "rejects"),
  discarding: row("member", "discarding", "lifecycle/datadir/set-aside.ts", "keeps", "rejects"),

  /**
   * An operator creates it. It acts as the flag, for one start of one member: where all members get their flags from one
   * manifest, the flag would reach them all, and would return with a rollback.
   */
  forceRequest: row("member", "force-new-cluster", "lifecycle/bootstrap/force-new-cluster.ts", "moves", "rejects"),
  /** These two exist until the sessions of the old cluster have expired. */
  forceFence: row("member", "force.json", "lifecycle/bootstrap/force-fence.ts", "moves", "rejects"),
  restoreFence: row("member", "restore.json", "lifecycle/bootstrap/restore-fence.ts", "moves", "writes"),

  /** A start with managed certificates creates it, and so does a restore that keeps the CAs. */
  requiresTls: row("member", "requires-tls", "lifecycle/managed-pki.ts", "keeps", "writes"),
  /** The self-signed certificates of `--auto-tls` and `--peer-auto-tls`. */
  clientCertificate: row("member", "client-certificate", "member/certificates.ts", "keeps", "rejects"),
  peerCertificate: row("member", "peer-certificate", "member/certificates.ts", "keeps", "rejects"),

  /** A released lock leaves these two. */
  lock: row("locked", "holder", "lifecycle/datadir/dir-lock.ts", "keeps", "allows"),
  lockHeartbeat: row("locked", "holder.txt", "lifecycle/datadir/dir-lock.ts", "keeps", "allows"),
  /** Exists while a process takes the lock. */
  lockGuard: row("locked", "door", "lifecycle/datadir/dir-lock.ts", "keeps", "rejects"),

  segment: row("wal", ".log", "core/wal/segment.ts", "moves", "rejects", /^\d{12}\.log$/),
  spareSegment: row("wal", "spare.tmp", "core/wal/segment-pool.ts", "moves", "rejects"),
  /** The ID of the data directory that the WAL belongs to. */
  walOwner: row("wal", "owner.json", "lifecycle/datadir/wal-dir.ts", "moves", "rejects"),
  walSetAside: row("wal", "quorate-previous-wal", "lifecycle/datadir/set-aside.ts", "keeps", "rejects"),
} as const;

export const isNameOf = (file: DataFile, name: string): boolean => file.pattern?.test(name) ?? name === file.name;

export const filesIn = (place: Exclude<Place, "locked">): DataFile[] =>
  Object.values(dataFiles).filter((file) => file.place === place || (file.place === "locked" && place !== "data"));

/** Returns the row of a directory entry, or undefined if no member creates that name there. */
export const findDataFile = (place: Exclude<Place, "locked">, name: string): DataFile | undefined =>
  filesIn(place).find((file) => isNameOf(file, name));
