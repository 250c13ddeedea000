// The MVCC key-value store. It supports reads at any uncompacted revision, one write transaction at a time, and event
// history for watchers. It is independent of leases, limits and Raft; apply-kv.ts and apply-txn.ts translate commands
// into calls.
//
// A put of "k" at revision 7, replacing a version from revision 4, writes three rows:
//
//     events   (7,0) := put, previous (4,0), the new KeyValue      the only copy of the value
//     history  k,7   := the old row of `current`                   "superseded at 7"
//     current  k     := mod revision 7, sub revision, create revision, version, lease
//
// A delete is the same, except that it removes the row in `current`. A read at revision 5 finds the first version of k
// in `history` that was superseded after 5. Physical compaction ("sweeping") to revision 9 scans the events up to 9 and
// removes the versions they superseded, so its cost does not depend on the size of the store.

import { assert } from "../../../../lib/assert.ts";
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import { uint48FromByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Backend, Row, RowSpan } from "../../storage/backend.ts";
import { CorruptRecordError, StateError } from "../errors.ts";
import type { KeyInterval, KeyRange } from "../key-range.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { CompactedDeletes, defaultMaxSummaryBytes } from "./compacted-deletes.ts";
import { CreateOrderCache } from "./create-order-cache.ts";
import type { Event, EventBatch } from "./events.ts";
import { historyKeyOf, KeySpace } from "./key-space.ts";
import { decodeKeyValue, hasKey } from "./key-value.ts";
import { PageCounts } from "./page-counts.ts";
import { PinnedRevisions, type ReleaseRequest } from "./pinned-revisions.ts";
import { initialMvccPosition, type MvccPosition } from "./position.ts";
import { type PendingDeletion, RangeScan, type RangeScanOptions, type ScanSource } from "./range-scan.ts";
import type { KeyVersion } from "./record.ts";
import {
  decodeEventRow,
  decodeVersionAt,
  decodeVersionRow,
  keyOfKeyValue,
  keyValueInEventRow,
  locateKeyValue,
} from "./record.ts";
import { eventKeyOf, initialRevision, type Revision, revisionEnd, revisionOfEventKey } from "./revision.ts";
import { RevisionLog } from "./revision-log.ts";
import { WriteTxn, type WriteTxnHost } from "./write-txn.ts";

/** About how many tombstones {@link MvccStore.tryStoredIn} skips before it gives up. */
const maxSkippedRows = 512;
/** A step of {@link MvccStore.sweep} copies the events that it covers, with their values, and stops at this size. */
const maxSweptBytes = 1024 * 1024;
/** Limits on the history that is read to find changed keys. */
const maxChangedRevisions = 2_000;
const maxChangedBytes = 4 * 1024 * 1024;

export class MvccStore implements ScanSource {
  readonly backend: Backend;
  readonly #maxEventsKept: number;
  readonly keySpace: KeySpace;
  readonly revisionLog: RevisionLog;
  readonly compactedDeletes: CompactedDeletes;
  readonly pageCounts = new PageCounts();
  readonly createOrder = new CreateOrderCache();
  #currentRevision: number;
  #compactRevision: number;
  #sweptRevision: number;
  #sweptSub: number;
  /** The target revision of the current sweep, and the event key to resume from (undefined to restart). */
  #sweepTarget = 0;
  #sweepAt: ByteString | undefined;
  /** {@link summarizeCompacted} has read the events before this key. */
  #summarizedTo: ByteString = "";
  readonly #writeTxnHost: WriteTxnHost;
  readonly #deletionHost: WriteTxnHost;
  #writeTxn: WriteTxn | undefined;
  #deletion: PendingDeletion | undefined;
  readonly #pinned = new PinnedRevisions();
  #generation = 0;

  /**
   * @param maxEventsKept Maximum number of events of one revision that are kept in memory or returned at once.
   * @param maxSummaryBytes The size limit of {@link compactedDeletes}.
   */
  constructor(
    backend: Backend,
    position: MvccPosition = initialMvccPosition,
    maxEventsKept = Number.POSITIVE_INFINITY,
    maxSummaryBytes = defaultMaxSummaryBytes,
  ) {
    this.#maxEventsKept = maxEventsKept;
    this.backend = backend;
    this.keySpace = new KeySpace(backend);
    this.revisionLog = new RevisionLog(backend, this);
    this.compactedDeletes = new CompactedDeletes(backend, position, maxSummaryBytes);
    this.#currentRevision = position.currentRevision;
    this.#compactRevision = position.compactRevision;
    this.#sweptRevision = position.sweptRevision;
    this.#sweptSub = position.sweptSub;
    this.#writeTxnHost = {
      backend,
      keySpace: this.keySpace,
      createOrder: this.createOrder,
      maxEventsKept,
      onEnd: (batch) => {
        this.#writeTxn = undefined;
        if (batch !== undefined) this.#currentRevision = batch.revision;
      },
    };
    this.#deletionHost = {
      ...this.#writeTxnHost,
      onEnd: () => {
        this.#deletion = undefined;
      },
    };
  }

  /** Resets the store after a snapshot has replaced the tables. */
  reload(position: MvccPosition): void {
    assert(this.isAtCommandBoundary, "snapshot installed during a write transaction");
    this.#generation++;
    this.#currentRevision = position.currentRevision;
    this.#compactRevision = position.compactRevision;
    this.#sweptRevision = position.sweptRevision;
    this.#sweptSub = position.sweptSub;
    this.#sweepAt = undefined;
    this.keySpace.reload();
    this.revisionLog.reload();
    this.compactedDeletes.reload(position);
    this.#summarizedTo = "";
    this.pageCounts.clear();
    this.createOrder.clear();
  }

  /** Incremented whenever a snapshot replaces the tables. A scan cannot continue across generations. */
  get generation(): number {
    return this.#generation;
  }

  get position(): MvccPosition {
    return {
      currentRevision: this.#currentRevision,
      compactRevision: this.#compactRevision,
      sweptRevision: this.#sweptRevision,
      sweptSub: this.#sweptSub,
    };
  }

  get currentRevision(): number {
    return this.#currentRevision;
  }

  /**
   * The revision that the `current` table reflects: that of the open write transaction once it has written, and
   * otherwise the current revision. A command reads at this revision, so that it sees its own writes. All other readers
   * use `currentRevision`.
   */
  get tableRevision(): number {
    return this.#writeTxn?.hasChanges === true ? this.#writeTxn.revision : this.#currentRevision;
  }

  /** Whether no command is partially applied. The tables may be flushed only then. */
  get isAtCommandBoundary(): boolean {
    return this.#writeTxn === undefined && this.#deletion === undefined;
  }

  /** The latest revision up to which all events have been written. Watchers must not read past it. */
  get completeRevision(): number {
    return this.#deletion === undefined ? this.#currentRevision : this.#deletion.revision - 1;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  /**
   * Validates the revision of a read. A value <= 0 resolves to `newest`.
   * @throws StateError `future-revision`, `compacted`
   */
  resolveRevision(revision: number, newest = this.#currentRevision): number {
    if (revision > newest) throw new StateError("future-revision");
    if (revision <= 0) return newest;
    if (revision < this.#compactRevision) throw new StateError("compacted");
    return revision;
  }

  /**
   * Prevents physical compaction from removing the rows needed to read at `revision`, so that an incremental read can
   * finish even if its revision is compacted meanwhile. Returns an idempotent function that unpins the revision.
   */
  pin(revision: number, onRequest: ReleaseRequest): () => void {
    return this.#pinned.pin(revision, onRequest);
  }

  /** Asks the holders of compacted revisions to unpin them, so that {@link sweep} can continue. */
  requestUnpin(isForced: boolean): void {
    this.#pinned.requestRelease(this.#compactRevision, isForced);
  }

  /** Returns the latest version of `key`, as seen by the command that is being applied. */
  current(key: ByteString): KeyVersion | undefined {
    const version = this.stored(key);
    return version !== undefined && this.isBeingDeleted(version) ? undefined : version;
  }

  /** Whether a stored version is hidden by the incremental delete in progress. */
  isBeingDeleted(version: KeyVersion): boolean {
    return this.#deletion?.takes(version) === true;
  }

  /** Like {@link current}, but includes keys that an incremental delete has not removed yet. */
  stored(key: ByteString): KeyVersion | undefined {
    const location = this.keySpace.find(key);
    if (location === undefined) return undefined;
    const row = this.backend.locate(location.currentTable, location.currentKey);
    return row === undefined ? undefined : decodeVersionAt(key, row);
  }

  /** Returns the version of `key` at a revision validated by {@link resolveRevision}. */
  versionAt(key: ByteString, revision: number): KeyVersion | undefined {
    const current = this.stored(key);
    if (revision === this.tableRevision || (current !== undefined && current.modRevision <= revision)) {
      const isGone = current !== undefined && this.#deletion !== undefined && this.#deletion.revision <= revision;
      return isGone && this.#deletion?.takes(current) === true ? undefined : current;
    }
    const location = this.keySpace.find(key);
    if (location === undefined) return undefined;
    // A key's history is ordered by superseding revision, so the first row after `revision` is the only candidate.
    const row = this.backend.first(
      location.historyTable,
      historyKeyOf(location, revision + 1),
      historyKeyOf(location, revisionEnd),
    );
    const version =
      row === undefined ? current : decodeVersionRow(key, row.value, uint48FromByteString(row.key, row.key.length - 6));
    if (version === undefined || version.modRevision <= revision) return version;
    // This version is newer than `revision`. If the key already existed then, its history row is missing.
    if (version.createRevision <= revision) throw new CorruptRecordError(location.historyTable, key);
    return undefined;
  }

  /** Starts a scan of a key interval at a revision validated by {@link resolveRevision}. */
  scan(range: KeyInterval, revision: number, options: RangeScanOptions): RangeScan {
    return new RangeScan(
      this,
      range,
      revision,
      options,
      revision <= this.#currentRevision ? this.pageCounts : undefined,
    );
  }

  /** See {@link ScanSource}. */
  get reader(): Backend {
    return this.backend;
  }

  /** The incremental delete in progress, if any. */
  get deletion(): PendingDeletion | undefined {
    return this.#deletion;
  }

  /** See {@link ScanSource.changedAfter}. It lets a count at an older revision be corrected without reading every row. */
  changedAfter(revision: number, existedAt: number): ReadonlyMap<ByteString, boolean> | undefined {
    // The events are incomplete during a partially applied command, and below the swept revision.
    if (!this.isAtCommandBoundary || revision < this.#sweptRevision) return undefined;
    const batches = this.readEvents(revision + 1, maxChangedRevisions, maxChangedBytes);
    if (batches.at(-1)?.revision !== this.#currentRevision) return undefined;
    const changed = new Map<ByteString, boolean>();
    for (const { events } of batches) {
      if (events === undefined) return undefined;
      for (const { key } of events) {
        if (!changed.has(key)) changed.set(key, this.versionAt(key, existedAt) !== undefined);
      }
    }
    return changed;
  }

  /**
   * Returns the first `maxVersions` stored versions in a range, including keys that an incremental delete has not
   * removed yet.
   */
  *storedIn(range: KeyRange, maxVersions: number, budget: WorkBudget): Steps<readonly KeyVersion[]> {
    return this.tryStoredIn(range, maxVersions) ?? (yield* this.walkStoredIn(range, maxVersions, budget));
  }

  /** Like {@link storedIn}, after {@link tryStoredIn} has given up. That attempt has used up the current step. */
  *walkStoredIn(range: KeyRange, maxVersions: number, budget: WorkBudget): Steps<readonly KeyVersion[]> {
    yield;
    const scan = this.#scanStored(range as KeyInterval, maxVersions);
    yield* scan.walk(budget);
    return scan.take();
  }

  /**
   * Like {@link storedIn}, in one step. Returns undefined if there are too many tombstones to skip. That depends on when
   * this member last flushed, so it must not affect the outcome of a command.
   */
  tryStoredIn(range: KeyRange, maxVersions: number): readonly KeyVersion[] | undefined {
    if (range.kind === "key") {
      const version = this.stored(range.key);
      return version === undefined ? [] : [version];
    }
    const scan = this.#scanStored(range, maxVersions);
    return scan.step(maxVersions + maxSkippedRows) ? scan.take() : undefined;
  }

  #scanStored(range: KeyInterval, limit: number): RangeScan {
    const source = { reader: this.backend, keySpace: this.keySpace, tableRevision: 0, deletion: undefined };
    return new RangeScan(source, range, 0, { limit, isCounted: false });
  }

  /** Returns the first `limit` versions (0 for all) in a range, at a revision validated by {@link resolveRevision}. */
  *versionsIn(range: KeyRange, revision: number, budget: WorkBudget, limit = 0): Steps<readonly KeyVersion[]> {
    if (range.kind === "key") {
      const version = this.versionAt(range.key, revision);
      return version === undefined ? [] : [version];
    }
    const scan = this.scan(range, revision, { limit, isCounted: false });
    yield* scan.walk(budget);
    return scan.take();
  }

  /**
   * Returns the encoded mvccpb.KeyValue of a version.
   * @throws StateError `compacted` if the version was compacted during an incremental read.
   */
  keyValueOf(version: KeyVersion): Uint8Array {
    const eventKey = eventKeyOf(version.modRevision, version.sub);
    const row = this.backend.get("events", eventKey);
    if (row === undefined) throw this.#missing(version, eventKey);
    const keyValue = keyValueInEventRow(eventKey, row);
    if (keyOfKeyValue(keyValue) !== version.key) throw new CorruptRecordError("events", eventKey);
    return keyValue;
  }

  /** Zero-copy variant of {@link keyValueOf}. The result is valid only until the next call to the store. */
  locateKeyValue(version: Pick<KeyVersion, "key" | "modRevision" | "sub">): RowSpan {
    const eventKey = eventKeyOf(version.modRevision, version.sub);
    const row = this.backend.locate("events", eventKey);
    if (row === undefined) throw this.#missing(version, eventKey);
    const keyValue = locateKeyValue(eventKey, row);
    if (!hasKey(keyValue, version.key)) throw new CorruptRecordError("events", eventKey);
    return keyValue;
  }

  /** Returns the error for a version whose event is missing: it was either compacted, or the store is corrupt. */
  #missing(version: Pick<KeyVersion, "key" | "modRevision" | "sub">, eventKey: ByteString): Error {
    const { modRevision, sub } = this.current(version.key) ?? { modRevision: 0, sub: 0 };
    const isCurrent = modRevision === version.modRevision && sub === version.sub;
    if (!isCurrent && version.modRevision < this.#compactRevision) return new StateError("compacted");
    return new CorruptRecordError("events", eventKey);
  }

  valueOf(version: KeyVersion): Uint8Array {
    return decodeKeyValue(this.keyValueOf(version)).value;
  }

  /**
   * Returns the encoded `prev_kv` of an event: the key's version before the event's revision. Returns undefined if the
   * key did not exist, or if the preceding revision is compacted. The result is a view that is valid only until the
   * next call to the store.
   * @param floor A lower compact revision to assume, for callers that have pinned it.
   */
  previousKeyValueOf(event: Event, eventRevision: number, floor = this.#compactRevision): Uint8Array | undefined {
    if (eventRevision <= Math.min(floor, this.#compactRevision)) return undefined;
    let { previous } = event;
    while (previous !== undefined) {
      const eventKey = eventKeyOf(previous.main, previous.sub);
      const row = this.backend.locate("events", eventKey);
      if (row === undefined) throw new CorruptRecordError("events", eventKey);
      const stored = decodeEventRow(eventKey, row.bytes.subarray(row.at, row.at + row.length));
      if (previous.main < eventRevision) return stored.keyValue;
      // The previous version was written by the same transaction; follow the chain to the one before it.
      previous = stored.previous;
      if (previous !== undefined || event.kind === "put") continue;
      // The transaction created the key that it deletes here, but it may have deleted an older version first.
      const version = this.versionAt(event.key, eventRevision - 1);
      return version === undefined ? undefined : this.keyValueOf(version);
    }
    return undefined;
  }

  /** Begins a write transaction. Only one may be open; end it with {@link WriteTxn.end}. */
  beginWrite(): WriteTxn {
    assert(this.#writeTxn === undefined, "a write transaction is already open");
    this.#writeTxn = new WriteTxn(this.#writeTxnHost, this.#currentRevision + 1);
    return this.#writeTxn;
  }

  /**
   * Begins an incremental delete. It takes effect for readers immediately: the current revision advances and the
   * affected keys are hidden. Other transactions may run before it ends, and may write those keys once they are removed.
   * Until it ends, its events are incomplete and the tables must not be flushed.
   * @param takes Whether an existing version is being deleted.
   */
  beginDeletion(takes: (version: KeyVersion) => boolean): WriteTxn {
    assert(this.isAtCommandBoundary, "incremental delete started while another command is partially applied");
    this.#currentRevision++;
    const revision = this.#currentRevision;
    this.#deletion = { revision, takes: (version) => version.modRevision < revision && takes(version) };
    return new WriteTxn(this.#deletionHost, revision);
  }

  /**
   * Reads the events of complete revisions from `fromRevision` on, oldest first. Returns at least one revision if there
   * is one, and stops after `maxRevisions` revisions or once `maxBytes` is reached. A revision with too many events is
   * returned alone and without them; use {@link readEventsOf} for it.
   *
   * `fromRevision` must not be below the compact revision unless it is pinned.
   * @throws CorruptRecordError if a row is corrupt or missing.
   */
  readEvents(fromRevision: number, maxRevisions: number, maxBytes: number): EventBatch[] {
    assert(
      fromRevision >= this.#sweptRevision,
      `events requested from revision ${fromRevision}, but the store is compacted to ${this.#compactRevision}`,
    );
    const batches: EventBatch[] = [];
    let events: Event[] = [];
    let main = fromRevision - 1;
    let bytes = 0;
    const complete = this.completeRevision;
    if (fromRevision > complete) return [];
    // A scan would also copy the row that ends the read, which may be as large as all the others.
    const row = this.backend.cursor("events", eventKeyOf(fromRevision, 0), eventKeyOf(complete + 1, 0));
    try {
      while (row.next()) {
        const revision = revisionOfEventKey(row.key);
        if (revision.main !== main) {
          this.#checkNextRevision(main, revision.main);
          if (batches.length >= maxRevisions || bytes >= maxBytes) return batches;
          main = revision.main;
          events = [];
          batches.push({ revision: main, events });
        }
        this.#checkSub(revision, events.length);
        if (events.length === this.#maxEventsKept) {
          batches.pop();
          return batches.length > 0 ? batches : [{ revision: main, events: undefined }];
        }
        events.push(eventOf({ key: row.key, value: row.value() }));
        bytes += row.length;
      }
    } finally {
      row.close();
    }
    this.#checkNextRevision(main, complete + 1);
    return batches;
  }

  /**
   * Reads up to `maxEvents` events of one revision, starting at sub-revision `fromSub`. `nextSub` is where to resume,
   * or undefined at the end.
   * @throws CorruptRecordError if a row is corrupt or missing.
   */
  readEventsOf(
    revision: number,
    fromSub: number,
    maxEvents: number,
  ): { readonly events: readonly Event[]; readonly nextSub: number | undefined } {
    const events: Event[] = [];
    for (const row of this.backend.scan("events", eventKeyOf(revision, fromSub), eventKeyOf(revision + 1, 0))) {
      const position = revisionOfEventKey(row.key);
      if (events.length === maxEvents) return { events, nextSub: position.sub };
      this.#checkSub(position, fromSub + events.length);
      events.push(eventOf(row));
    }
    return { events, nextSub: undefined };
  }

  /** Above the compact revision, sub-revisions are contiguous. A gap means that an event is missing. */
  #checkSub({ main, sub }: Revision, due: number): void {
    if (main > this.#compactRevision && sub !== due) throw new CorruptRecordError("events", eventKeyOf(main, due));
  }

  /** Above the compact revision, every revision has at least one event. A gap means that events are missing. */
  #checkNextRevision(main: number, next: number): void {
    const due = Math.max(main, this.#compactRevision, initialRevision) + 1;
    if (next > due) throw new CorruptRecordError("events", eventKeyOf(due, 0));
  }

  /**
   * Compacts logically: reads below `revision` are rejected from now on. {@link sweep} removes the rows later.
   * @throws StateError `compacted` if `revision` is already compacted, `future-revision`
   */
  compact(revision: number): void {
    if (revision <= this.#compactRevision) throw new StateError("compacted");
    if (revision > this.#currentRevision) throw new StateError("future-revision");
    this.#compactRevision = revision;
  }

  /** Advances to a later revision. It also compacts, because every revision above the compact revision must have an event. */
  skipTo(revision: number): void {
    assert(this.isAtCommandBoundary, "revisions skipped while a command is partially applied");
    assert(revision > this.#currentRevision, `cannot skip from revision ${this.#currentRevision} to ${revision}`);
    this.#currentRevision = revision;
    this.#compactRevision = revision;
    this.compactedDeletes.raiseFloor(revision);
  }

  /**
   * Adds the deletes among up to `maxRows` compacted events to {@link compactedDeletes}, ahead of {@link sweep}, which a pin can
   * delay for long. Returns true once the summary covers all revisions up to the compact revision.
   * @throws CorruptRecordError
   */
  summarizeCompacted(maxRows: number): boolean {
    const unswept = eventKeyOf(Math.max(this.#sweptRevision, this.compactedDeletes.floor), 0);
    const from = unswept > this.#summarizedTo ? unswept : this.#summarizedTo;
    const to = eventKeyOf(this.#compactRevision + 1, 0);
    if (from >= to) return true;
    if (!this.compactedDeletes.makeRoom()) return false;
    const { rows, next } = this.#readEventRows(from, to, maxRows);
    for (const row of rows) {
      const { kind, key } = eventOf(row);
      if (kind === "delete") this.compactedDeletes.add(key, revisionOfEventKey(row.key).main);
    }
    this.#summarizedTo = next ?? to;
    return next === undefined;
  }

  /** Copies up to `maxRows` events and about 1 MiB from [from, to). `next` is the key of the following one, if there is any. */
  #readEventRows(from: ByteString, to: ByteString, maxRows: number): { rows: Row[]; next: ByteString | undefined } {
    const rows: Row[] = [];
    let bytes = 0;
    for (const row of this.backend.scan("events", from, to)) {
      if (rows.length === maxRows || bytes >= maxSweptBytes) return { rows, next: row.key };
      rows.push(row);
      bytes += row.value.length;
    }
    return { rows, next: undefined };
  }

  /**
   * Runs one step of physical compaction, covering up to `maxRows` events and about 1 MiB. Returns true if nothing more
   * can be removed for now; rows of pinned revisions are left for later. Call it only between commands. A crash between
   * steps is safe, because the position is flushed atomically with the rows.
   */
  sweep(maxRows: number): boolean {
    assert(this.isAtCommandBoundary, "physical compaction started while a command is partially applied");
    const target = this.#pinned.oldestUpTo(this.#compactRevision);
    if (this.#sweptRevision >= target) return true;
    if (!this.compactedDeletes.makeRoom()) return false;
    // Restart when the target changes, because the delete events at the previous target can now be removed.
    if (target !== this.#sweepTarget) this.#sweepAt = undefined;
    this.#sweepTarget = target;
    const from = this.#sweepAt ?? eventKeyOf(this.#sweptRevision, 0);
    const { rows, next } = this.#readEventRows(from, eventKeyOf(target + 1, 0), maxRows);
    for (const row of rows) this.#sweepEvent(row, target);
    this.#sweepAt = next;
    const reached = next === undefined ? { main: target + 1, sub: 0 } : revisionOfEventKey(next);
    if (!this.#isSwept(reached)) {
      this.#sweptRevision = reached.main - 1;
      this.#sweptSub = reached.sub;
    }
    this.revisionLog.sweep(this.#sweptRevision);
    return next === undefined;
  }

  /** Whether an earlier sweep has processed this event, even if the event itself was kept. */
  #isSwept({ main, sub }: Revision): boolean {
    return main <= this.#sweptRevision || (main === this.#sweptRevision + 1 && sub < this.#sweptSub);
  }

  #sweepEvent({ key: eventKey, value }: Row, target: number): void {
    const revision = revisionOfEventKey(eventKey);
    const { main } = revision;
    const { kind, previous, keyValue } = decodeEventRow(eventKey, value);
    if (previous !== undefined && !this.#isSwept(revision)) {
      // A version that was overwritten within its own transaction has no history row.
      if (previous.main !== main) this.#sweepHistory(keyOfKeyValue(keyValue), main);
      else if (kind === "delete") this.#releasePrefixOf(keyOfKeyValue(keyValue));
      this.backend.remove("events", eventKeyOf(previous.main, previous.sub));
    }
    if (kind !== "delete") return;
    this.compactedDeletes.add(keyOfKeyValue(keyValue), main);
    // Keep deletes at the compact revision itself, because a watch may start there.
    if (main < target) this.backend.remove("events", eventKey);
  }

  #sweepHistory(key: ByteString, supersededAt: number): void {
    const location = this.keySpace.find(key);
    assert(location !== undefined, () => `a long key modified at revision ${supersededAt} has no prefix row`);
    this.backend.remove(location.historyTable, historyKeyOf(location, supersededAt));
    this.keySpace.releaseIfUnused(location.prefix);
  }

  /** Releases the prefix of a key that was created and deleted in one transaction, and therefore has no history row. */
  #releasePrefixOf(key: ByteString): void {
    const location = this.keySpace.find(key);
    if (location !== undefined) this.keySpace.releaseIfUnused(location.prefix);
  }
}

function eventOf({ key, value }: Row): Event {
  const { kind, keyValue, previous } = decodeEventRow(key, value);
  return { kind, key: keyOfKeyValue(keyValue), keyValue, previous };
}
