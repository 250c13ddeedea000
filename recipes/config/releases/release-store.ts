// Reads and transactions of a publisher. Every step of a rollout is one transaction that compares the revision of
// `current`, so a publisher that is killed leaves a consistent state, and concurrent publishers cannot overwrite each
// other.

import { type Client, type Compare, compare, type KeyValue, type Op, op, QuorateError } from "../../../sdk/index.ts";
import type { OpResults } from "../../../sdk/internal.ts";
import { retry, retryRead, type WaitDeadline } from "../../internal/waiting.ts";
import { ConfigError } from "../config-error.ts";
import { noSecrets, remember, trim } from "./known-secrets.ts";
import {
  type Canary,
  type Current,
  codecs,
  earlierOf,
  emptyCurrent,
  format,
  infoOf,
  type ReleaseKeys,
  type Report,
  type Requirements,
  type SecretRecord,
  type StoredRelease,
  versionKey,
  versionRange,
  withJoined,
} from "./release-layout.ts";
import type { ReleaseInfo } from "./release-types.ts";

/** The keys of a configuration at one revision. */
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
  /** IDs of the canaries that have shut down. */
  readonly departed: readonly string[];
  /** Mod revision of the last join of the canary; 0 if there is none. */
  readonly joinRevision: bigint;
  /** Stand-ins for the processes that have joined the canary and have no report yet. */
  readonly placeholders: readonly Report[];
  /** By hash. Empty without `forDraft`. */
  readonly schemas: ReadonlyMap<string, KeyValue<Requirements | undefined>>;
  /** Covers all releases. Empty without `forDraft`. */
  readonly secrets: SecretRecord;
}

/** Keeps the transaction under etcd's limit of 128 operations. */
const maxSchemaDeletes = 50;
/**
 * Higher versions in reports are ignored. New versions continue after the reported ones, so a forged report could use
 * them up.
 */
const maxOrphanedVersion = 2 ** 31;
/** The number of reports that an error message names. */
const sampledReports = 3;
/** Limits a page of the history to 4 MiB. */
const releasesPerPage = 16;

/** Applications write these values, so invalid UTF-8 must not fail the read. */
const lenientText = { ...codecs.info, decode: (bytes: Uint8Array) => Buffer.from(bytes).toString() };

export class ReleaseStore {
  readonly #client: Client;
  readonly #keys: ReleaseKeys;
  readonly deadline: WaitDeadline;

  /** All requests are retried until `deadline`. */
  constructor(client: Client, keys: ReleaseKeys, deadline: WaitDeadline) {
    this.#client = client;
    this.#keys = keys;
    this.deadline = deadline;
  }

  /**
   * With `forDraft`, the schemas and the known secrets are read too. With `mayOmitReports`, only a few reports are read
   * if all instances have the same schema. Decoding a large fleet's reports would take almost as long as delivering the
   * release.
   */
  async read({ forDraft = false, mayOmitReports = false } = {}): Promise<Snapshot> {
    const keys = this.#keys;
    const [stored, [last], instances, verdicts, schemas, record] = await this.#read(
      op.get(keys.current, { codec: codecs.current }),
      op.keys(versionRange(keys.history), { sort: { by: "key", order: "descending" }, limit: 1 }),
      op.list({ prefix: keys.instances }, { codec: codecs.report, limit: mayOmitReports ? sampledReports : 0 }),
      op.list({ prefix: keys.verdicts }, { codec: lenientText }),
      op.list(forDraft ? { prefix: keys.schemas } : keys.schemas, { codec: codecs.requirements }),
      op.get(forDraft ? keys.secrets : keys.schemas, { codec: codecs.secrets }),
    );
    if (instances.more && (schemas.count !== 1 || stored === undefined)) return this.read({ forDraft });
    const current = stored === undefined ? emptyCurrent : stored.value;
    const listed = last === undefined ? 0 : Number(last.key.slice(keys.history.length));
    const secrets = record === undefined ? noSecrets : record.value;
    if (current === undefined || secrets === undefined || !Number.isSafeInteger(listed)) {
      const key = current === undefined ? keys.current : secrets === undefined ? keys.secrets : last?.key;
      const message = `${key} is not in the format ${format}; upgrade this client, or delete the key if it is corrupt`;
      throw ConfigError.of([{ path: "", message }]);
    }
    const version = current.rollout?.version ?? 0;
    const below = (prefix: string) =>
      verdicts.items.flatMap((item) =>
        item.key.startsWith(prefix) ? { ...item, id: item.key.slice(prefix.length) } : [],
      );
    const joins = below(keys.joins(version));
    const reportKeys = new Set(instances.items.map(({ key }) => key));
    const placeholders = (current.canary === undefined ? [] : below(keys.placeholders(version)))
      .filter(({ id }) => !reportKeys.has(keys.instances + id))
      .flatMap(({ value }) => (codecs.report.decode(Buffer.from(value)) as Report | undefined) ?? []);
    const reports = instances.items.flatMap(({ value }) => value ?? []);
    // An instance may still run a release whose keys were deleted. Its version must not be reused, or the instance's
    // report would count as having applied the new release.
    const orphaned =
      stored === undefined ? reports.map((report) => report.version).filter((v) => v < maxOrphanedVersion) : [];
    return {
      current: withJoined(
        current,
        joins.map(({ id }) => id),
      ),
      revision: stored?.modRevision ?? 0n,
      latest: orphaned.reduce((a, b) => Math.max(a, b), Math.max(listed, current.stable?.version ?? 0, version)),
      reports,
      instanceCount: instances.count,
      failure: verdicts.items.find(({ key }) => key === keys.failure(version))?.value,
      departed: below(keys.departures(version)).map(({ id }) => id),
      joinRevision: joins.reduce((last, { modRevision }) => (modRevision > last ? modRevision : last), 0n),
      placeholders,
      schemas: new Map(schemas.items.map((item) => [item.key.slice(keys.schemas.length), item])),
      secrets: forDraft ? await this.#completeSecrets(secrets, current, listed) : noSecrets,
    };
  }

  /** Adds the releases that a publisher of 0.3 has written, and the values of the stable one, which may be trimmed. */
  async #completeSecrets(stored: SecretRecord, { stable }: Current, latest: number): Promise<SecretRecord> {
    const { releases } = this.#keys;
    // If the other keys were deleted, versions have started again, and the record's version refers to an old release.
    let record = stored.version > latest ? { ...stored, version: 0 } : stored;
    const to = versionKey(releases, latest + 1);
    for (let from = record.version < latest && versionKey(releases, record.version + 1); from !== false; ) {
      const [{ items, more }] = await this.#read(
        op.list({ from, to }, { codec: codecs.release, limit: releasesPerPage }),
      );
      for (const { value } of items) if (value !== undefined) record = remember(record, value);
      from = more && `${items.at(-1)!.key}\0`;
    }
    return stable === undefined ? record : remember(record, { version: stable.version, values: stable.values });
  }

  /** Returns `undefined` if the version does not exist or is no longer retained. */
  async release(version: number): Promise<{ release: StoredRelease; info: ReleaseInfo } | undefined> {
    const [release, info] = await this.#read(
      op.get(versionKey(this.#keys.releases, version), { codec: codecs.release }),
      op.get(versionKey(this.#keys.history, version), { codec: codecs.info }),
    );
    return release?.value && info?.value && { release: release.value, info: info.value };
  }

  async requireRelease(version: number): Promise<{ release: StoredRelease; info: ReleaseInfo }> {
    const found = await this.release(version);
    if (found !== undefined) return found;
    throw new QuorateError(
      "CONFLICT",
      `failed to read version ${version} of ${this.#keys.name}: it is not in the history`,
    );
  }

  async history(limit: number): Promise<readonly ReleaseInfo[]> {
    const options = { codec: codecs.info, sort: { by: "key", order: "descending" }, limit } as const;
    const [{ items }] = await this.#read(op.list(versionRange(this.#keys.history), options));
    return items.flatMap(({ value }) => value ?? []);
  }

  /**
   * Adds `release`, which is the canary or the stable release of `next`. With `reason`, the stable release is recorded
   * as rolled back. Returns `false` if another publisher has written first.
   */
  async add(
    snapshot: Snapshot,
    next: Current,
    release: StoredRelease,
    secrets: SecretRecord,
    reason?: string,
  ): Promise<boolean> {
    const { stable } = snapshot.current;
    const key = versionKey(this.#keys.releases, release.version);
    const ops = [
      op.put(key, JSON.stringify(release)),
      op.put(this.#keys.secrets, JSON.stringify(trim(secrets))),
      this.#record(release, next.canary === undefined ? "released" : "canary"),
      ...(stable === undefined || reason === undefined ? [] : [this.#record(stable, "rolledBack", reason)]),
      op.delete({ prefix: this.#keys.verdicts }),
      ...this.#expiredReleases(release.version - next.maxHistory + 1, [stable?.version, next.stable?.previous]),
      ...this.#unusedSchemas(snapshot),
    ];
    if (await this.#commit(snapshot, next, [], ops)) return true;
    // An earlier attempt whose response was lost may have been applied.
    return (await this.release(release.version))?.release.id === release.id;
  }

  /** Makes the canary stable. Unless forced, this fails if an instance has failed or joined in the meantime. */
  promote(snapshot: Snapshot, options: { readonly isForced: boolean; readonly isAwaited: boolean }): Promise<boolean> {
    const { current } = snapshot;
    const { release, earlierVersions = [] } = current.canary!;
    const releases = [...(current.stable === undefined ? [] : [current.stable]), ...earlierOf(current)]
      .filter(({ version }) => earlierVersions.includes(version))
      .map(({ version, previous, values }) => ({ version, previous, values }));
    // A forced release must not be rolled back for the failure that was overridden.
    const forget = options.isForced ? [op.delete(this.#keys.failure(release.version))] : [];
    const rollout = options.isAwaited ? { version: release.version, bakeTimeMs: 0 } : undefined;
    const next = {
      ...current,
      stable: release,
      canary: undefined,
      rollout,
      earlier: { of: release.version, releases },
    };
    const guards = options.isForced ? [] : this.#verdictHolds(snapshot);
    return this.#commit(snapshot, next, guards, [this.#record(release, "released"), ...forget]);
  }

  /** Replaces the canary by a wider one, unless an instance has failed or joined in the meantime. */
  widen(snapshot: Snapshot, canary: Canary): Promise<boolean> {
    return this.#commit(snapshot, { ...snapshot.current, canary }, this.#verdictHolds(snapshot), []);
  }

  withdrawCanary(snapshot: Snapshot, reason: string): Promise<boolean> {
    const next = { ...snapshot.current, canary: undefined, rollout: undefined };
    return this.#commit(snapshot, next, [], [this.#record(snapshot.current.canary!.release, "rolledBack", reason)]);
  }

  /** Ends the rollout of the stable release, unless an instance has reported a failure in the meantime. */
  complete(snapshot: Snapshot): Promise<boolean> {
    const guard = this.#hasNotFailed(snapshot.current.rollout!.version);
    return this.#commit(snapshot, { ...snapshot.current, rollout: undefined }, [guard], []);
  }

  #verdictHolds({ current, joinRevision }: Snapshot): Compare[] {
    const { version } = current.canary!.release;
    const hasNoNewJoin = compare({ prefix: this.#keys.joins(version) }).modRevision("<", joinRevision + 1n);
    return [this.#hasNotFailed(version), hasNoNewJoin];
  }

  #hasNotFailed(version: number): Compare {
    return compare(this.#keys.failure(version)).missing();
  }

  #record(release: StoredRelease, state: ReleaseInfo["state"], reason?: string): Op<unknown> {
    return op.put(versionKey(this.#keys.history, release.version), JSON.stringify(infoOf(release, state, reason)));
  }

  /** Deletes the releases before `oldest`, except `needed`: the stable release, and what a rollback would restore. */
  #expiredReleases(oldest: number, needed: readonly (number | undefined)[]): Op<unknown>[] {
    const kept = needed
      .map((version) => version ?? 0)
      .filter((version) => version < oldest)
      .sort((a, b) => a - b);
    return [...kept, oldest].flatMap((end, index) => {
      const start = (kept[index - 1] ?? 0) + 1;
      const range = (prefix: string) => ({ from: versionKey(prefix, start), to: versionKey(prefix, end) });
      return start < end ? [op.delete(range(this.#keys.releases)), op.delete(range(this.#keys.history))] : [];
    });
  }

  /**
   * Deletes the schemas that no instance uses. An instance that starts meanwhile rewrites its schema, so the compare
   * keeps that one.
   */
  #unusedSchemas(snapshot: Snapshot): Op<unknown>[] {
    const used = schemasInUse(snapshot);
    return [...snapshot.schemas]
      .filter(([hash]) => !used.has(hash))
      .slice(0, maxSchemaDeletes)
      .map(([, { keyBytes: key, modRevision }]) =>
        this.#client.txn().if(compare(key).modRevision("==", modRevision)).then(op.delete(key)).asOp(),
      );
  }

  async #commit(
    snapshot: Snapshot,
    next: Current,
    guards: readonly Compare[],
    ops: readonly Op<unknown>[],
  ): Promise<boolean> {
    const value = JSON.stringify({ ...next, instanceCount: snapshot.instanceCount } satisfies Current);
    const txn = this.#client
      .txn()
      .if(compare(this.#keys.current).modRevision("==", snapshot.revision), ...guards)
      .then(op.put(this.#keys.current, value), ...ops);
    return (await retry(this.deadline, (signal) => txn.commit({ signal }))).succeeded;
  }

  async #read<const Ops extends readonly Op<unknown>[]>(...ops: Ops): Promise<OpResults<Ops>> {
    const txn = this.#client.txn().then(...ops);
    return (await retryRead(this.deadline, (signal) => txn.commit({ signal }))).responses as OpResults<Ops>;
  }
}

/**
 * Returns the instance IDs by schema hash. Without running instances, the schema that was registered last applies, with
 * no IDs: the next instance to start is likely to have it.
 */
export function schemasInUse({ reports, schemas }: Snapshot): ReadonlyMap<string, readonly string[]> {
  const used = new Map<string, string[]>();
  for (const { id, schema } of reports) {
    if (!used.has(schema)) used.set(schema, []);
    used.get(schema)?.push(id);
  }
  const [newest] = [...schemas].sort(([, a], [, b]) => Number(b.modRevision - a.modRevision));
  if (used.size === 0 && newest !== undefined) used.set(newest[0], []);
  return used;
}
