// The way back: makes a store's rows out of a snapshot, ours or etcd's. See snapshot-export.ts for which becomes which.
import { DamagedFileError, type EtcdFileReader, type FileRow } from "../bbolt/file-reader.ts";
import { compactRevisionOf, decodeChangeKey, decodeLease, decodeNumber, readCompaction } from "../bbolt/rows.ts";
import { byteStringFrom } from "../lib/byte-string.ts";
import type { Clock } from "../lib/clock.ts";
import { decodeRole, decodeUser } from "../state/auth/user-role-codec.ts";
import { AuthStore } from "../state/auth/auth-store.ts";
import { LeaseStore } from "../state/lease/lease-store.ts";
import { initialAuthPosition, writeAuthPosition, writePosition } from "../state/meta.ts";
import { HistoryWriter } from "../state/mvcc/history-importer.ts";
import { decodeKeyValue } from "../state/mvcc/key-value.ts";
import { MvccStore } from "../state/mvcc/mvcc-store.ts";
import { initialRevision, type Revision } from "../state/mvcc/revision.ts";
import type { Backend } from "../storage/backend.ts";

export interface UnpackOptions {
  /** How far the new store's revision is ahead of the snapshot's. */
  readonly bumpRevision: number;
  /** Give up all history: clients that know it from elsewhere must not take what follows for its continuation. */
  readonly isCompacted: boolean;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** What there is afterwards. */
export interface Unpacked {
  readonly revision: number;
  readonly isAuthEnabled: boolean;
  /** Alarms of the old cluster, which are left behind: their members are not in the new one. */
  readonly alarmCount: number;
}

/** More than this does not wait for the disk. */
const waitingBytesMax = 32 * 1024 * 1024;
/** So many rows, and whoever waits for a signal gets his turn. */
const turnRows = 2000;

/**
 * Fills an empty store, as if nothing had been applied to it yet: its log begins with the new cluster.
 * @throws DamagedFileError StorageError, and what the signal was aborted with
 */
export async function unpack(file: EtcdFileReader, backend: Backend, options: UnpackOptions): Promise<Unpacked> {
  const compaction = readCompaction(file);
  const mvcc = new MvccStore(backend);
  const leases = new LeaseStore(backend, mvcc.keySpace);
  takeLeases(file, leases);
  const isAuthEnabled = takeAccounts(file, backend);
  const lastRevision = await takeChanges(file, mvcc, leases, options);
  const compactRevision = compactRevisionOf(compaction) ?? -1;
  const revision = Math.max(initialRevision, lastRevision, compactRevision) + options.bumpRevision;
  writePosition(backend, {
    appliedIndex: 0,
    appliedTerm: 0,
    mvcc: {
      currentRevision: revision,
      compactRevision: options.isCompacted ? revision : compactRevision,
      // Where rows are left that compaction should have removed, they go when the member runs.
      sweptRevision: 0,
      sweptSub: 0,
    },
  });
  await backend.flush(() => undefined);
  return { revision, isAuthEnabled, alarmCount: [...file.rows("alarm")].length };
}

function takeLeases(file: EtcdFileReader, leases: LeaseStore): void {
  for (const row of file.rows("lease")) {
    const { id, ttlSeconds, remainingTtlSeconds } = decoded("lease", row, decodeLease);
    if (leases.has(id)) throw damagedRow("lease", row, "the lease is there twice");
    leases.grant(id, ttlSeconds);
    if (remainingTtlSeconds > 0) leases.checkpoint(id, remainingTtlSeconds);
  }
}

/** Returns whether accounts count. */
function takeAccounts(file: EtcdFileReader, backend: Backend): boolean {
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

/** Returns the revision of the last change. */
async function takeChanges(
  file: EtcdFileReader,
  mvcc: MvccStore,
  leases: LeaseStore,
  { clock, signal }: UnpackOptions,
): Promise<number> {
  const { backend } = mvcc;
  const history = new HistoryWriter(mvcc, leases);
  let last: Revision = { main: 0, sub: 0 };
  let rows = 0;
  for (const row of file.rows("key")) {
    const change = decodeChangeKey(row.key);
    if (change.main === last.main && change.sub === last.sub) {
      throw damagedRow("key", row, "two changes have the same revision");
    }
    last = change;
    takeChange(history, change, row);
    if (backend.bufferedBytes > waitingBytesMax) await backend.flush(() => undefined);
    if (++rows % turnRows !== 0) continue;
    await new Promise<void>((resolve) => clock.nextTurn(resolve));
    signal.throwIfAborted();
  }
  return last.main;
}

function takeChange(history: HistoryWriter, change: ReturnType<typeof decodeChangeKey>, row: FileRow): void {
  const keyValue = decoded("key", row, decodeKeyValue);
  // What `etcdutl snapshot restore --bump-revision` leaves to say how far the revision is.
  if (keyValue.key === "") return;
  if (change.isDelete) {
    history.delete(change, keyValue.key);
    return;
  }
  const { modRevision, createRevision, version } = keyValue;
  if (modRevision !== change.main || createRevision < 1 || createRevision > modRevision || version < 1) {
    throw damagedRow("key", row, `it holds version ${version} of revisions ${createRevision} to ${modRevision}`);
  }
  history.put(change, keyValue);
}

function decoded<T>(bucket: string, row: FileRow, decode: (value: Buffer) => T): T {
  try {
    return decode(row.value);
  } catch (cause) {
    throw damagedRow(bucket, row, (cause as Error).message);
  }
}

function damagedRow(bucket: string, { key }: FileRow, what: string): DamagedFileError {
  return new DamagedFileError(`bucket ${bucket}, row ${key.toString("hex", 0, 64)}: ${what}`);
}
