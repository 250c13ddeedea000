// Imports a snapshot written by Quorate or etcd into an empty store. See snapshot-export.ts for the mapping.
import { type BboltReader, CorruptFileError, type FileRow } from "../bbolt/file-reader.ts";
import { compactRevisionOf, decodeChangeKey, decodeLease, decodeNumber, readCompaction } from "../bbolt/rows.ts";
import { byteStringFrom } from "../lib/byte-string.ts";
import type { Clock } from "../lib/clock.ts";
import { AuthStore } from "../state/auth/auth-store.ts";
import { decodeRole, decodeUser } from "../state/auth/user-role-codec.ts";
import { LeaseStore } from "../state/lease/lease-store.ts";
import { initialAuthPosition, writeAuthPosition, writePosition } from "../state/meta.ts";
import { HistoryImporter } from "../state/mvcc/history-importer.ts";
import { decodeKeyValue } from "../state/mvcc/key-value.ts";
import { MvccStore } from "../state/mvcc/mvcc-store.ts";
import { initialRevision, type Revision } from "../state/mvcc/revision.ts";
import type { Backend } from "../storage/backend.ts";

export interface ImportOptions {
  /** The amount to add to the snapshot's revision (`--bump-revision`). */
  readonly bumpRevision: number;
  /**
   * Whether to mark all history as compacted (`--mark-compacted`), so that watchers of the old cluster cannot resume.
   */
  readonly isCompacted: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** A summary of the imported state. */
export interface ImportResult {
  readonly revision: number;
  readonly isAuthEnabled: boolean;
  /** The number of alarms in the snapshot. They are not imported, because their members are not in the new cluster. */
  readonly alarmCount: number;
}

/** Flush when the write buffer exceeds this size. */
const maxBufferedBytes = 32 * 1024 * 1024;
/** Yield to the event loop and check the abort signal after this many rows. */
const turnRows = 2000;

/**
 * Fills an empty store from a snapshot. The applied index is 0, because the new cluster starts a new Raft log.
 * @throws CorruptFileError, StorageError, or the signal's abort reason.
 */
export async function importSnapshot(
  file: BboltReader,
  backend: Backend,
  options: ImportOptions,
): Promise<ImportResult> {
  const compaction = readCompaction(file);
  const mvcc = new MvccStore(backend);
  const leases = new LeaseStore(backend, mvcc.keySpace);
  importLeases(file, leases);
  const isAuthEnabled = importAuth(file, backend);
  const lastRevision = await importChanges(file, mvcc, leases, options);
  const compactRevision = compactRevisionOf(compaction) ?? -1;
  const revision = Math.max(initialRevision, lastRevision, compactRevision) + options.bumpRevision;
  writePosition(backend, {
    appliedIndex: 0,
    appliedTerm: 0,
    mvcc: {
      currentRevision: revision,
      compactRevision: options.isCompacted ? revision : compactRevision,
      // The member resumes any unfinished physical compaction when it starts.
      sweptRevision: 0,
      sweptSub: 0,
    },
  });
  await backend.flush(() => undefined);
  return { revision, isAuthEnabled, alarmCount: [...file.rows("alarm")].length };
}

function importLeases(file: BboltReader, leases: LeaseStore): void {
  for (const row of file.rows("lease")) {
    const { id, ttlSeconds, remainingTtlSeconds } = decoded("lease", row, decodeLease);
    if (leases.has(id)) throw corruptRow("lease", row, "duplicate lease ID");
    leases.grant(id, ttlSeconds);
    if (remainingTtlSeconds > 0) leases.checkpoint(id, remainingTtlSeconds);
  }
}

/** Imports users and roles, and returns whether auth is enabled. */
function importAuth(file: BboltReader, backend: Backend): boolean {
  const auth = new AuthStore(backend);
  for (const row of file.rows("authRoles")) auth.setRole(decoded("authRoles", row, decodeRole));
  for (const row of file.rows("authUsers")) auth.setUser(decoded("authUsers", row, decodeUser));
  let { isEnabled, revision } = initialAuthPosition;
  for (const row of file.rows("auth")) {
    const name = byteStringFrom(row.key);
    if (name === "authEnabled") isEnabled = row.value[0] === 1;
    else if (name === "authRevision") revision = decoded("auth", row, decodeNumber);
  }
  writeAuthPosition(backend, { isEnabled, revision });
  return isEnabled;
}

/** Imports the key history, and returns the revision of its last event. */
async function importChanges(
  file: BboltReader,
  mvcc: MvccStore,
  leases: LeaseStore,
  { clock, signal }: ImportOptions,
): Promise<number> {
  const { backend } = mvcc;
  const history = new HistoryImporter(mvcc, leases);
  let last: Revision = { main: 0, sub: 0 };
  let rows = 0;
  for (const row of file.rows("key")) {
    const change = decodeChangeKey(row.key);
    if (change.main === last.main && change.sub === last.sub) {
      throw corruptRow("key", row, "duplicate revision");
    }
    last = change;
    importChange(history, change, row);
    if (backend.bufferedBytes > maxBufferedBytes) await backend.flush(() => undefined);
    if (++rows % turnRows !== 0) continue;
    await new Promise<void>((resolve) => clock.nextTurn(resolve));
    signal.throwIfAborted();
  }
  return last.main;
}

function importChange(history: HistoryImporter, change: ReturnType<typeof decodeChangeKey>, row: FileRow): void {
  const keyValue = decoded("key", row, decodeKeyValue);
  // Skip the placeholder row that `etcdutl snapshot restore --bump-revision` writes to record the revision.
  if (keyValue.key === "") return;
  if (change.isDelete) {
    history.delete(change, keyValue.key);
    return;
  }
  const { modRevision, createRevision, version } = keyValue;
  if (modRevision !== change.main || createRevision < 1 || createRevision > modRevision || version < 1) {
    throw corruptRow(
      "key",
      row,
      `inconsistent KeyValue: version ${version}, create revision ${createRevision}, mod revision ${modRevision}`,
    );
  }
  history.put(change, keyValue);
}

function decoded<T>(bucket: string, row: FileRow, decode: (value: Buffer) => T): T {
  try {
    return decode(row.value);
  } catch (cause) {
    throw corruptRow(bucket, row, (cause as Error).message);
  }
}

function corruptRow(bucket: string, { key }: FileRow, what: string): CorruptFileError {
  return new CorruptFileError(`bucket ${bucket}, row ${key.toString("hex", 0, 64)}: ${what}`);
}
