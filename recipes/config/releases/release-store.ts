// Reads and transactions of a publisher. Every step of a rollout is one transaction that compares the revision of
// `current`, so a publisher that is killed leaves a consistent state, and concurrent publishers cannot overwrite each
// other.

import { readFittingPage } from "../../../sdk/for-recipes.ts";
import { type Client, type Compare, compare, type Op, type OpResults, op, QuorateError } from "../../../sdk/index.ts";
import { PathPatterns } from "../../config/config-tree.ts";
import { readVerifiedUsers } from "../../internal/authorship.ts";
import { readTxn, retry, retryRead, type WaitDeadline } from "../../internal/waiting.ts";
import { noSecrets, remember, trim, withoutValues } from "./known-secrets.ts";
import {
  type Canary,
  type Current,
  codecs,
  earlierOf,
  historyEntryOf,
  infoOf,
  lenientText,
  type ReleaseKeys,
  revocableVersion,
  type SecretRecord,
  type StoredRelease,
  undoFor,
  versionKey,
  versionRange,
} from "./release-layout.ts";
import { undoTargets } from "./release-secrets.ts";
import {
  allUndone,
  type DraftSnapshot,
  infoIn,
  malformedKeyError,
  type Snapshot,
  type StoredState,
  schemasInUse,
  snapshotOf,
} from "./release-snapshot.ts";
import type { ReleaseInfo } from "./release-types.ts";

/** A version that the history retains. */
export interface RetainedRelease {
  readonly release: StoredRelease;
  readonly info: ReleaseInfo;
}

/** Keeps the transaction under etcd's limit of 128 operations. */
const maxSchemaDeletes = 50;
/** The number of reports that an error message names. */
const sampledReports = 3;
const noLimit = 0;
/** Limits a page of the history to 4 MiB. */
const releasesPerPage = 16;

/** The reads that make up a {@link Snapshot}. They must run in one transaction. */
const stateReads = (keys: ReleaseKeys, maxReports: number) =>
  [
    op.get(keys.current, { codec: codecs.current }),
    op.keys(versionRange(keys.history), { sort: { by: "key", order: "descending" }, limit: 1 }),
    op.list({ prefix: keys.instances }, { codec: codecs.report, limit: maxReports }),
    op.list({ prefix: keys.verdicts }, { codec: lenientText }),
  ] as const;

function storedStateOf(keys: ReleaseKeys, responses: OpResults<ReturnType<typeof stateReads>>): StoredState {
  const [current, [lastEntry], reports, verdicts] = responses;
  const lastVersion = lastEntry === undefined ? 0 : Number(lastEntry.key.slice(keys.history.length));
  if (!Number.isSafeInteger(lastVersion)) throw malformedKeyError(lastEntry!.key);
  return { current, lastVersion, reports: reports.items, instanceCount: reports.count, verdicts: verdicts.items };
}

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

  async read(): Promise<Snapshot> {
    const keys = this.#keys;
    return snapshotOf(keys, storedStateOf(keys, await this.#read(...stateReads(keys, noLimit))));
  }

  /**
   * Also reads the schemas and the known secrets. With `mayOmitReports`, only a few reports are read if all instances have
   * the same schema: decoding a large fleet's reports would take almost as long as delivering the release.
   */
  async readForDraft({ mayOmitReports = false } = {}): Promise<DraftSnapshot> {
    const keys = this.#keys;
    const [schemas, record, ...responses] = await this.#read(
      op.list({ prefix: keys.schemas }, { codec: codecs.requirements }),
      op.get(keys.secrets, { codec: codecs.secrets }),
      ...stateReads(keys, mayOmitReports ? sampledReports : noLimit),
    );
    const stored = storedStateOf(keys, responses);
    // Only the reports show which of several schemas are in use and, without `current`, which versions are taken.
    const needsAllReports = schemas.count !== 1 || stored.current === undefined;
    if (needsAllReports && stored.reports.length < stored.instanceCount) return this.readForDraft();

    const snapshot = snapshotOf(keys, stored);
    const secrets = record === undefined ? noSecrets : record.value;
    if (secrets === undefined) throw malformedKeyError(keys.secrets);
    return {
      ...snapshot,
      schemas: new Map(schemas.items.map((item) => [item.key.slice(keys.schemas.length), item])),
      secrets: await this.#completeSecrets(secrets, snapshot.current, stored.lastVersion),
    };
  }

  /**
   * Adds the releases that the record does not cover: an operator may have deleted it, and that must not turn secrets into
   * plain text. Also adds the values of the stable release, which may have been trimmed.
   */
  async #completeSecrets(stored: SecretRecord, { stable }: Current, lastVersion: number): Promise<SecretRecord> {
    // If the other keys were deleted, versions have started again, and the record's version refers to an old release.
    let record = stored.version > lastVersion ? { ...stored, version: 0 } : stored;
    for await (const release of this.#releases(record.version + 1, lastVersion)) record = remember(record, release);
    return stable === undefined ? record : remember(record, { version: stable.version, values: stable.values });
  }

  /** Yields the retained releases from `first` to `last`, inclusive. */
  async *#releases(first: number, last: number): AsyncIterable<StoredRelease> {
    if (first > last) return;
    const to = versionKey(this.#keys.releases, last + 1);
    let from = versionKey(this.#keys.releases, first);
    for (;;) {
      const read = (limit: number) => this.#read(op.list({ from, to }, { codec: codecs.release, limit }));
      const [page] = (await readFittingPage(releasesPerPage, read)).page;
      for (const { value } of page.items) if (value !== undefined) yield value;
      if (!page.more) return;
      from = `${page.items.at(-1)!.key}\0`;
    }
  }

  /** Returns `undefined` if the version does not exist or is no longer retained. */
  async release(version: number): Promise<RetainedRelease | undefined> {
    const [release, entry] = await this.#read(
      op.get(versionKey(this.#keys.releases, version), { codec: codecs.release }),
      op.get(versionKey(this.#keys.history, version), { codec: codecs.history }),
    );
    if (release?.value === undefined || entry?.value === undefined) return undefined;
    return { release: release.value, info: infoOf(entry.value) };
  }

  async requireRelease(version: number): Promise<RetainedRelease> {
    const found = await this.release(version);
    if (found !== undefined) return found;
    throw new QuorateError(
      "NOT_FOUND",
      `failed to read version ${version} of ${this.#keys.name}: it is not in the history`,
    );
  }

  async history(limit: number): Promise<readonly ReleaseInfo[]> {
    const options = { codec: codecs.history, sort: { by: "key", order: "descending" }, limit } as const;
    const keys = this.#keys;
    const [{ items }, ...state] = await this.#read(
      op.list(versionRange(keys.history), options),
      ...stateReads(keys, sampledReports),
    );
    // Later steps of a rollout rewrite an entry, so only its creation is the publisher's.
    const writes = items.map(({ key, createRevision }) => ({ key, revision: createRevision }));
    const userAt = await retryRead(this.deadline, (signal) => readVerifiedUsers(this.#client, writes, signal));
    const entries = items.flatMap(({ value, createRevision }) =>
      value === undefined ? [] : [{ ...infoOf(value), ...userAt(createRevision) }],
    );
    const stored = storedStateOf(keys, state);
    // The history helps to repair a malformed `current`, so it must not depend on it.
    if (stored.current?.value === undefined) return entries;
    const snapshot = snapshotOf(keys, stored);
    return entries.map((info) => infoIn(snapshot, info));
  }

  /**
   * Adds `release`, which is the canary or the stable release of `next`. With `reason`, the stable release is recorded
   * as rolled back. Returns `false` if another publisher has written first.
   */
  async add(
    snapshot: DraftSnapshot,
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
    // The new release must not build on one that has been rolled back since the snapshot.
    const revocable = snapshot.failure === undefined ? revocableVersion(snapshot.current) : undefined;
    const guards = revocable === undefined ? [] : [this.#hasNotFailed(revocable)];
    if (await this.#commit(snapshot, next, guards, ops)) return true;
    // An earlier attempt whose response was lost may have been applied.
    return (await this.release(release.version))?.release.id === release.id;
  }

  /** Makes the canary stable. Unless forced, this fails if an instance has failed or joined in the meantime. */
  promote(snapshot: Snapshot, options: { readonly isForced: boolean; readonly isAwaited: boolean }): Promise<boolean> {
    const { current } = snapshot;
    const { release, earlierVersions = [], oldSecrets = [] } = current.canary!;
    const releases = [...(current.stable === undefined ? [] : [current.stable]), ...earlierOf(current)]
      .filter(({ version }) => earlierVersions.includes(version))
      .map(({ version, previous, values }) => ({ version, previous, values }));
    // A forced release must not be rolled back for the failure that was overridden.
    const forget = options.isForced ? [op.delete(this.#keys.failure(release.version))] : [];
    const rollout = { version: release.version, bakeTimeMs: 0 };
    const targets = undoTargets(releases, release, new PathPatterns(oldSecrets), options.isAwaited);
    const next = {
      ...current,
      stable: release,
      canary: undefined,
      rollout: options.isAwaited ? rollout : undefined,
      undo: options.isForced ? undefined : undoFor(rollout, current.stable, targets, oldSecrets),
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
    const { version } = snapshot.current.rollout!;
    const guards = [this.#hasNotFailed(version), compare(this.#keys.lateFailure(version)).missing()];
    return this.#commit(snapshot, { ...snapshot.current, rollout: undefined, undo: undefined }, guards, []);
  }

  /** Records the rollback in `snapshot.undone`, as every other write does too. */
  recordUndone(snapshot: Snapshot): Promise<boolean> {
    return this.#commit(snapshot, snapshot.current, [], []);
  }

  /**
   * Deletes the keys of this configuration, but not those of another one below its name. Running instances keep their
   * reports and schemas, so that a new first release is validated for them. Returns `false` after a lost race.
   */
  async deleteAll({ revision, instanceCount, secrets }: DraftSnapshot): Promise<boolean> {
    const keys = this.#keys;
    const ranges = [keys.current, versionRange(keys.releases), versionRange(keys.history), { prefix: keys.verdicts }];
    // The secret paths stay, because a deployment that publishes the same file again relies on them.
    const kept = withoutValues(secrets);
    const keepPaths = kept.patterns.length === 0 ? op.delete(keys.secrets) : op.put(keys.secrets, JSON.stringify(kept));
    const isUnused = instanceCount === 0;
    const guards = isUnused ? [compare({ prefix: keys.instances }).modRevision("<", 1n)] : [];
    const txn = this.#client
      .txn()
      .if(compare(keys.current).modRevision("==", revision), ...guards)
      .then(
        ...ranges.map((range) => op.delete(range)),
        keepPaths,
        ...(isUnused ? [op.delete({ prefix: keys.schemas })] : []),
      );
    return (await retry(this.deadline, (signal) => txn.commit({ signal }))).succeeded;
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
    return op.put(
      versionKey(this.#keys.history, release.version),
      JSON.stringify(historyEntryOf(release, state, reason)),
    );
  }

  /** Deletes the releases before `oldest`, except `needed`: the stable release, and what a rollback would restore. */
  #expiredReleases(oldest: number, needed: readonly (number | undefined)[]): Op<unknown>[] {
    const kept = needed.filter((version) => version !== undefined).filter((version) => version < oldest);
    const deletes: Op<unknown>[] = [];
    let start = 1;
    // Each version to keep ends one range of expired versions.
    for (const end of [...kept.sort((a, b) => a - b), oldest]) {
      const range = (prefix: string) => ({ from: versionKey(prefix, start), to: versionKey(prefix, end) });
      if (start < end) deletes.push(op.delete(range(this.#keys.releases)), op.delete(range(this.#keys.history)));
      start = end + 1;
    }
    return deletes;
  }

  /**
   * Deletes the schemas that no instance uses. An instance that starts meanwhile rewrites its schema, so the compare
   * keeps that one.
   */
  #unusedSchemas(snapshot: DraftSnapshot): Op<unknown>[] {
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
    const records = allUndone(snapshot.undone).map(({ release, reason }) =>
      this.#record(release, "rolledBack", reason),
    );
    const txn = this.#client
      .txn()
      .if(compare(this.#keys.current).modRevision("==", snapshot.revision), ...guards)
      .then(op.put(this.#keys.current, value), ...records, ...ops);
    return (await retry(this.deadline, (signal) => txn.commit({ signal }))).succeeded;
  }

  async #read<const Ops extends readonly Op<unknown>[]>(...ops: Ops): Promise<OpResults<Ops>> {
    return (await readTxn(this.#client, this.deadline, ops)).responses;
  }
}
