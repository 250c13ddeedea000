// A publisher's view of a configuration at one revision, and how it follows from the stored keys.
import type { KeyValue } from "../../../sdk/index.ts";
import { ConfigError } from "../../config/config-error.ts";
import { withRestoredSecrets } from "../../config/config-tree.ts";
import {
  type Current,
  codecs,
  emptyCurrent,
  format,
  type ReleaseKeys,
  type Report,
  type Requirements,
  revocableVersion,
  type SecretRecord,
  type StoredRelease,
  withJoined,
  withoutFailed,
} from "./release-layout.ts";
import type { ReleaseInfo } from "./release-types.ts";

/** What decides the verdict on a rollout. */
export interface Snapshot {
  /** Its canary includes the instances that have joined. */
  readonly current: Current;
  /** Mod revision of `current`. */
  readonly revision: bigint;
  /** The highest version that has been published. */
  readonly latest: number;
  /** Sorted by ID. */
  readonly reports: readonly Report[];
  readonly instanceCount: number;
  /** The first failure of the rollout. */
  readonly failure: string | undefined;
  /** Its first failure that only a publisher acts on. */
  readonly lateFailure: string | undefined;
  /** IDs of the canaries that have shut down. */
  readonly departed: readonly string[];
  /** Mod revision of the last join of the canary; 0 if there is none. */
  readonly joinRevision: bigint;
  /** Stand-ins for the processes that have joined the canary and have no report yet. */
  readonly placeholders: readonly Report[];
  /** Set if a failure has rolled a release back and no publisher has recorded that. `current` is then without it. */
  readonly undone?: Undone | undefined;
}

interface Undone {
  readonly release: StoredRelease;
  readonly reason: string;
  /** The snapshot that still has the release. */
  readonly stored: Snapshot;
  /** Set if the release before it has failed too. */
  readonly next: Undone | undefined;
}

/** Returns the rollbacks that no publisher has recorded, newest first. */
export const allUndone = (undone: Undone | undefined): Undone[] => (undone ? [undone, ...allUndone(undone.next)] : []);

/** Returns the snapshot with the release that has failed, for the steps of its rollout. */
export const asStored = <S extends Snapshot>(snapshot: S): S => ({
  ...snapshot,
  ...snapshot.undone?.stored,
  undone: undefined,
});

/** Corrects a history entry for a rollback that is not recorded yet. */
export function infoIn(snapshot: Snapshot, info: ReleaseInfo): ReleaseInfo {
  const undone = allUndone(snapshot.undone).find(({ release }) => release.version === info.version);
  return undone === undefined ? info : { ...info, state: "rolledBack", reason: undone.reason };
}

/** A snapshot with what it takes to draft, validate and mask values. */
export interface DraftSnapshot extends Snapshot {
  /** By hash. */
  readonly schemas: ReadonlyMap<string, KeyValue<Requirements | undefined>>;
  /** Covers all releases. */
  readonly secrets: SecretRecord;
}

/** The keys that a {@link Snapshot} is made of. A malformed record has the value `undefined`. */
export interface StoredState {
  readonly current: KeyValue<Current | undefined> | undefined;
  /** The version of the last history entry; 0 if there is none. */
  readonly lastVersion: number;
  readonly reports: readonly KeyValue<Report | undefined>[];
  /** Exceeds the length of `reports` if some were omitted. */
  readonly instanceCount: number;
  readonly verdicts: readonly KeyValue<string>[];
}

/**
 * Higher versions in reports are ignored. New versions continue after the reported ones, so a forged report could use
 * them up.
 */
const maxOrphanedVersion = 2 ** 31;

/** Returns 0 if there is no stable release. */
export const stableVersionOf = ({ current }: Snapshot): number => current.stable?.version ?? 0;

export function malformedKeyError(key: string): ConfigError {
  const message = `${key} is not in the format ${format}; upgrade this client, or delete the key if it is corrupt`;
  return ConfigError.of([{ path: "", message }]);
}

export function snapshotOf(keys: ReleaseKeys, state: StoredState): Snapshot {
  const stored = storedSnapshotOf(keys, state);
  const { failure } = stored;
  if (failure === undefined || revocableVersion(stored.current) === undefined) return stored;
  const { stable, canary, undo } = stored.current;
  const rest = snapshotOf(keys, { ...state, current: { ...state.current!, value: withoutFailed(stored.current) } });
  const reason = withRestoredSecrets(failure, undo?.oldSecrets ?? []);
  const undone = { release: canary?.release ?? stable!, reason, stored, next: rest.undone };
  return { ...rest, latest: stored.latest, undone };
}

function storedSnapshotOf(keys: ReleaseKeys, stored: StoredState): Snapshot {
  const current = stored.current === undefined ? emptyCurrent : stored.current.value;
  if (current === undefined) throw malformedKeyError(keys.current);
  const { verdicts } = stored;
  const version = current.rollout?.version ?? revocableVersion(current) ?? 0;
  const reports = stored.reports.flatMap(({ value }) => value ?? []);
  const joins = entriesUnder(keys.joins(version), verdicts);
  const joinedIds = joins.map(({ id }) => id);
  const orphaned = stored.current === undefined ? highestVersionIn(reports) : 0;
  return {
    current: withJoined(current, joinedIds),
    revision: stored.current?.modRevision ?? 0n,
    latest: Math.max(stored.lastVersion, current.stable?.version ?? 0, version, orphaned),
    reports,
    instanceCount: stored.instanceCount,
    failure: verdicts.find(({ key }) => key === keys.failure(version))?.value,
    lateFailure: verdicts.find(({ key }) => key === keys.lateFailure(version))?.value,
    departed: entriesUnder(keys.departures(version), verdicts).map(({ id }) => id),
    joinRevision: joins.reduce((last, { modRevision }) => (modRevision > last ? modRevision : last), 0n),
    placeholders: current.canary === undefined ? [] : placeholdersOf(keys, version, stored),
  };
}

/** Returns the verdicts under `prefix`. `id` is the rest of the key. */
const entriesUnder = (prefix: string, verdicts: readonly KeyValue<string>[]) =>
  verdicts.filter(({ key }) => key.startsWith(prefix)).map((kv) => ({ ...kv, id: kv.key.slice(prefix.length) }));

/** A process does not delete its placeholder when it writes its first report, so the report takes precedence. */
function placeholdersOf(keys: ReleaseKeys, version: number, { reports, verdicts }: StoredState): Report[] {
  const reportKeys = new Set(reports.map(({ key }) => key));
  return entriesUnder(keys.placeholders(version), verdicts)
    .filter(({ id }) => !reportKeys.has(keys.instances + id))
    .flatMap(({ value }) => (codecs.report.decode(Buffer.from(value)) as Report | undefined) ?? []);
}

/**
 * An instance may still run a release whose keys were deleted. Its version must not be reused, or the instance's report
 * would count as having applied the new release.
 */
const highestVersionIn = (reports: readonly Report[]): number =>
  reports
    .filter(({ version }) => version < maxOrphanedVersion)
    .reduce((highest, { version }) => Math.max(highest, version), 0);

/**
 * Returns the instance IDs by schema hash. Without running instances, the schema that was registered last applies, with
 * no IDs: the next instance to start is likely to have it.
 */
export function schemasInUse({ reports, schemas }: DraftSnapshot): ReadonlyMap<string, readonly string[]> {
  const used = new Map<string, string[]>();
  for (const { id, schema } of reports) {
    used.getOrInsert(schema, []).push(id);
  }
  const [newest] = [...schemas].sort(([, a], [, b]) => Number(b.modRevision - a.modRevision));
  if (used.size === 0 && newest !== undefined) used.set(newest[0], []);
  return used;
}
