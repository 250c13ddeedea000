// Imports a snapshot written by Quorate or etcd into an empty store. See snapshot-export.ts for the mapping.

import { assert } from "../../lib/assert.ts";
import { byteStringFrom } from "../../lib/bytes/byte-string.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { nextTurn } from "../../lib/time/timers.ts";
import { AuthStore } from "../core/state/auth/auth-store.ts";
import { decodeRole, decodeUser, textOfName } from "../core/state/auth/user-role-codec.ts";
import { recoverySetting, SettingsTable } from "../core/state/cluster/settings-table.ts";
import { initialFeatureVersion } from "../core/state/feature-version.ts";
import { LeaseStore } from "../core/state/lease/lease-store.ts";
import { isLockKey } from "../core/state/lease/lock-leases.ts";
import { initialAuthPosition, writeAuthPosition, writeFeatureVersion, writePosition } from "../core/state/meta.ts";
import { HistoryImporter } from "../core/state/mvcc/history-importer.ts";
import { decodeKeyValue, type KeyValue } from "../core/state/mvcc/key-value.ts";
import { MvccStore } from "../core/state/mvcc/mvcc-store.ts";
import { initialRevision, type Revision } from "../core/state/mvcc/revision.ts";
import type { Backend } from "../core/storage/backend.ts";
import { type BboltReader, CorruptFileError, type FileRow } from "./bbolt/file-reader.ts";
import { type ChangeKey, compactRevisionOf, decodeChangeKey, decodeLease, decodeNumber } from "./bbolt/rows.ts";
import { importQuotas, importSettings, readLeaseOwners } from "./snapshot-extensions.ts";

export interface ImportOptions {
  /**
   * The amount to add to the snapshot's revision. Unless it is 0, all history is marked as compacted, so that watchers of
   * the old cluster cannot resume.
   */
  readonly bumpRevision: number;
  /**
   * Revokes the sessions of the old cluster: leases with at most this TTL, and those that have held a lock. Requires a
   * bump. Undefined keeps all leases.
   */
  readonly sessionTtlMs: number | undefined;
  /** The encrypted CAs that the new cluster's snapshots contain. */
  readonly sealedCas?: string | undefined;
  /** The feature version at which the new cluster starts. Default: the initial one. */
  readonly featureVersion?: number;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** A summary of the imported state. */
export interface ImportResult {
  readonly revision: number;
  /** The number of keys that exist after the import. */
  readonly keyCount: number;
  readonly isAuthEnabled: boolean;
  /** The imported users, in the order of their names. */
  readonly users: readonly { readonly name: string; readonly roles: readonly string[] }[];
  /** The number of alarms in the snapshot. They are not imported, because their members are not in the new cluster. */
  readonly alarmCount: number;
  readonly revokedLeaseCount: number;
  readonly keptLeaseCount: number;
  /** The longest TTL among the leases that have held a lock; 0 if there is none or all leases were kept. */
  readonly maxLockTtlMs: number;
}

/** Flush when the write buffer exceeds this size. */
const maxBufferedBytes = 32 * 1024 * 1024;
/** Yield to the event loop and check the abort signal after this many rows. */
const turnRows = 2000;

/**
 * Returns the store's revision at the time of the snapshot.
 * @throws CorruptFileError
 */
export function revisionOf(file: BboltReader): number {
  let last = initialRevision;
  for (const { key } of file.rows("key")) last = decodeChangeKey(key).main;
  return Math.max(last, compactRevisionOf(file));
}

/**
 * Fills an empty store from a snapshot. The applied index is 0, because the new cluster starts a new Raft log.
 * @throws CorruptFileError, StorageError, or the signal's abort reason.
 */
export async function importSnapshot(
  file: BboltReader,
  backend: Backend,
  options: ImportOptions,
): Promise<ImportResult> {
  const compactRevision = compactRevisionOf(file);
  const mvcc = new MvccStore(backend);
  const leases = new LeaseStore(backend, mvcc.keySpace);
  importLeases(file, leases);
  const auth = importAuth(file, backend);
  const history = new HistoryImporter(mvcc, leases);
  const lockLeases = new Set<bigint>();
  const pause = createThrottle(backend, options);
  const lastRevision = await importChanges(file, history, pause, ({ key, lease }) => {
    if (lease !== 0n && leases.has(lease) && isLockKey(key, lease)) lockLeases.add(lease);
  });
  const revision = Math.max(initialRevision, lastRevision, compactRevision) + options.bumpRevision;
  const { sessionTtlMs } = options;
  const sessions =
    sessionTtlMs === undefined
      ? []
      : [...leases.list()].filter(({ id, ttlSeconds }) => ttlSeconds * 1000 <= sessionTtlMs || lockLeases.has(id));
  assert(sessions.length === 0 || options.bumpRevision > 0, "revoking sessions requires a new revision");
  let sub = 0;
  let maxLockTtlMs = 0;
  for (const { id, ttlSeconds } of sessions) {
    for (const key of leases.tryKeysOf(id, Number.MAX_SAFE_INTEGER) ?? []) {
      history.delete({ main: revision, sub: sub++ }, key);
      await pause();
    }
    leases.remove(id);
    if (lockLeases.has(id)) maxLockTtlMs = Math.max(maxLockTtlMs, ttlSeconds * 1000);
  }
  const position = {
    currentRevision: revision,
    compactRevision: options.bumpRevision > 0 ? revision : compactRevision,
    // The member resumes any unfinished physical compaction when it starts.
    sweptRevision: 0,
    sweptSub: 0,
  };
  writePosition(backend, { appliedIndex: 0, appliedTerm: 0, mvcc: position });
  const { featureVersion = initialFeatureVersion } = options;
  if (featureVersion > initialFeatureVersion) writeFeatureVersion(backend, featureVersion);
  await importQuotas(file, backend, new MvccStore(backend, position), () => yieldTurn(options));
  importSettings(file, backend);
  // The first backup of the new cluster is taken at once, and must be as complete as this one. A snapshot without
  // extensions has this setting only in its origin.
  if (options.sealedCas !== undefined)
    new SettingsTable(backend).apply({ kind: "setting", name: recoverySetting, value: options.sealedCas });
  await backend.flush(() => undefined);
  const alarmCount = [...file.rows("alarm")].length;
  const leaseCounts = { revokedLeaseCount: sessions.length, keptLeaseCount: leases.size };
  const keyCount = backend.rowCount("current") + backend.rowCount("longCurrent");
  return { revision, keyCount, ...auth, alarmCount, ...leaseCounts, maxLockTtlMs };
}

async function yieldTurn({ clock, signal }: ImportOptions): Promise<void> {
  await nextTurn(clock);
  signal.throwIfAborted();
}

/** Returns a function to call after each row. It bounds the write buffer and keeps the import abortable. */
function createThrottle(backend: Backend, options: ImportOptions): () => Promise<void> | undefined {
  let rows = 0;
  const pause = async (): Promise<void> => {
    if (backend.bufferedBytes > maxBufferedBytes) await backend.flush(() => undefined);
    await yieldTurn(options);
  };
  return () => (++rows % turnRows === 0 || backend.bufferedBytes > maxBufferedBytes ? pause() : undefined);
}

function importLeases(file: BboltReader, leases: LeaseStore): void {
  const owners = readLeaseOwners(file);
  for (const row of file.rows("lease")) {
    const { id, ttlSeconds, remainingTtlSeconds } = decoded("lease", row, decodeLease);
    if (leases.has(id)) throw corruptRow("lease", row, "duplicate lease ID");
    leases.grant(id, ttlSeconds, owners.get(id));
    if (remainingTtlSeconds > 0) leases.checkpoint(id, remainingTtlSeconds);
  }
}

/** Imports users, roles and whether auth is enabled. */
function importAuth(file: BboltReader, backend: Backend): Pick<ImportResult, "isAuthEnabled" | "users"> {
  const auth = new AuthStore(backend);
  for (const row of file.rows("authRoles")) auth.setRole(decoded("authRoles", row, decodeRole));
  const users = Array.from(file.rows("authUsers"), (row) => {
    const user = decoded("authUsers", row, decodeUser);
    auth.setUser(user);
    return { name: textOfName(user.name), roles: user.roles.map(textOfName) };
  });
  let { isEnabled, revision } = initialAuthPosition;
  for (const row of file.rows("auth")) {
    const name = byteStringFrom(row.key);
    if (name === "authEnabled") isEnabled = row.value[0] === 1;
    else if (name === "authRevision") revision = decoded("auth", row, decodeNumber);
  }
  writeAuthPosition(backend, { isEnabled, revision });
  return { isAuthEnabled: isEnabled, users };
}

/** Imports the key history, and returns the revision of its last event. */
async function importChanges(
  file: BboltReader,
  history: HistoryImporter,
  pause: () => Promise<void> | undefined,
  onKeyValue: (keyValue: KeyValue) => void,
): Promise<number> {
  let last: Revision = { main: 0, sub: 0 };
  for (const row of file.rows("key")) {
    const change = decodeChangeKey(row.key);
    if (change.main === last.main && change.sub === last.sub) {
      throw corruptRow("key", row, "duplicate revision");
    }
    last = change;
    const keyValue = decoded("key", row, decodeKeyValue);
    importChange(history, change, row, keyValue);
    onKeyValue(keyValue);
    const paused = pause();
    if (paused !== undefined) await paused;
  }
  return last.main;
}

function importChange(history: HistoryImporter, change: ChangeKey, row: FileRow, keyValue: KeyValue): void {
  // Skip the placeholder row with which the exporter and `etcdutl snapshot restore` record a bumped revision.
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
