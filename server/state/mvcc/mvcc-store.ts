// The multi-version key-value store: which versions of which keys exist at which revision. Reads at any revision that
// was not compacted, one write transaction at a time, history for watchers. It knows nothing of leases, limits,
// requests or the log; commands become calls to it in apply-kv.ts and apply-txn.ts.
//
// A put of "k" at revision 7 over a version of revision 4 does this:
//
//   events   (7,0) := put, previous (4,0), the new KeyValue      the value's only copy
//   history  k,7   := what `current` said of k                   "valid until 7"
//   current  k     := mod 7, where its event is, create, version, lease
//
// A delete does the same but removes the row of `current`. A read at revision 5 finds in `history` the first version
// of k superseded after 5. Compaction to 9 walks the events up to 9 and removes what each of them superseded: its
// work is the garbage, not the store.
import { assert } from "../../lib/assert.ts";
import { type ByteString, uint48FromByteString } from "../../lib/byte-string.ts";
import type { Backend, Row, RowSpan } from "../../storage/backend.ts";
import { CorruptRecordError, StateError } from "../errors.ts";
import type { KeyInterval, KeyRange } from "../key-range.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { changedKeys } from "./changed-keys.ts";
import type { Event, EventBatch } from "./events.ts";
import { historyKeyOf, KeySpace } from "./key-space.ts";
import { decodeKeyValue } from "./key-value.ts";
import { PinnedRevisions } from "./pinned-revisions.ts";
import { initialMvccPosition, type MvccPosition } from "./position.ts";
import { RangeCache } from "./range-cache.ts";
import { type PendingDeletion, RangeScan, type RangeScanOptions } from "./range-scan.ts";
import {
  decodeEventRow,
  decodeVersionAt,
  decodeVersionRow,
  type KeyVersion,
  keyOfKeyValue,
  keyValueInEventRow,
  locateKeyValue,
} from "./record.ts";
import { eventKeyOf, initialRevision, type Revision, revisionOfEventKey } from "./revision.ts";
import { WriteTxn, type WriteTxnHost } from "./write-txn.ts";

// Above every revision that fits a table key.
const revisionEnd = 2 ** 48 - 1;

export class MvccStore {
  readonly #backend: Backend;
  readonly #eventsKeptMax: number;
  readonly #keySpace: KeySpace;
  /** Ranges as they are at {@link tableRevision}. */
  readonly rangeCache: RangeCache;
  #currentRevision: number;
  #compactRevision: number;
  #sweptRevision: number;
  #sweptSub: number;
  /** Up to where it is being swept, and the event to go on with; undefined when that begins anew. */
  #sweepTarget = 0;
  #sweepAt: ByteString | undefined;
  readonly #writeTxnHost: WriteTxnHost;
  readonly #deletionHost: WriteTxnHost;
  #writeTxn: WriteTxn | undefined;
  #deletion: PendingDeletion | undefined;
  readonly #pinned = new PinnedRevisions();
  #generation = 0;

  /** @param eventsKeptMax Events of one revision that are handed out, or read, in one go. */
  constructor(
    backend: Backend,
    position: MvccPosition = initialMvccPosition,
    eventsKeptMax = Number.POSITIVE_INFINITY,
    rangeCacheBytes?: number,
  ) {
    this.rangeCache = new RangeCache(rangeCacheBytes);
    this.#eventsKeptMax = eventsKeptMax;
    this.#backend = backend;
    this.#keySpace = new KeySpace(backend);
    this.#currentRevision = position.currentRevision;
    this.#compactRevision = position.compactRevision;
    this.#sweptRevision = position.sweptRevision;
    this.#sweptSub = position.sweptSub;
    this.#writeTxnHost = {
      backend,
      keySpace: this.#keySpace,
      rangeCache: this.rangeCache,
      eventsKeptMax,
      onEnd: (batch) => {
        this.#writeTxn = undefined;
        if (batch !== undefined) this.#currentRevision = batch.revision;
      },
    };
    this.#deletionHost = {
      backend,
      keySpace: this.#keySpace,
      // What goes was taken out of the answers that are kept when the deletion began.
      rangeCache: new RangeCache(),
      eventsKeptMax,
      onEnd: () => {
        this.#deletion = undefined;
      },
    };
  }

  /** Takes up tables that a snapshot has replaced. */
  reload(position: MvccPosition): void {
    assert(this.isAtCommandBoundary, "a snapshot came in the middle of a write transaction");
    this.#generation++;
    this.#currentRevision = position.currentRevision;
    this.#compactRevision = position.compactRevision;
    this.#sweptRevision = position.sweptRevision;
    this.#sweptSub = position.sweptSub;
    this.#sweepAt = undefined;
    this.#keySpace.reload();
    this.rangeCache.clear();
  }

  /** Counts how often a snapshot replaced the tables: a walk begun before cannot go on after. */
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
   * The revision that the tables show without a look at history: the current one, or that of the open write transaction
   * once it changed something. A command reads here, since its later operations see the earlier ones; everybody else
   * reads at the current revision, also while a command is half done.
   */
  get tableRevision(): number {
    return this.#writeTxn?.hasChanges === true ? this.#writeTxn.revision : this.#currentRevision;
  }

  /** Whether the tables stand between two commands. Only then may they be flushed. */
  get isAtCommandBoundary(): boolean {
    return this.#writeTxn === undefined && this.#deletion === undefined;
  }

  /** The last revision whose events are all there: watchers must not read beyond it. */
  get completeRevision(): number {
    return this.#deletion === undefined ? this.#currentRevision : this.#deletion.revision - 1;
  }

  get compactRevision(): number {
    return this.#compactRevision;
  }

  get keySpace(): KeySpace {
    return this.#keySpace;
  }

  get backend(): Backend {
    return this.#backend;
  }

  /**
   * The revision that a read at `revision` means: 0 and less mean the newest one that the reader may see.
   * @throws StateError `future-revision`, `compacted`
   */
  resolveRevision(revision: number, newest = this.#currentRevision): number {
    if (revision > newest) throw new StateError("future-revision");
    if (revision <= 0) return newest;
    if (revision < this.#compactRevision) throw new StateError("compacted");
    return revision;
  }

  /**
   * Keeps what reads at `revision` need, also when it is compacted meanwhile, until the function returned is called. For
   * reads that are cut into steps: whoever was let in gets its answer. Calling it twice is fine.
   */
  pin(revision: number): () => void {
    return this.#pinned.pin(revision);
  }

  /** The newest version of `key`, as the command sees it that is being applied. */
  current(key: ByteString): KeyVersion | undefined {
    const version = this.stored(key);
    return version !== undefined && this.#deletion?.takes(version) === true ? undefined : version;
  }

  /** The same with what a deletion under way has still to remove. */
  stored(key: ByteString): KeyVersion | undefined {
    const location = this.#keySpace.find(key);
    if (location === undefined) return undefined;
    const row = this.#backend.locate(location.currentTable, location.currentKey);
    return row === undefined ? undefined : decodeVersionAt(key, row);
  }

  /** The version of `key` at a revision that {@link resolveRevision} gave. */
  versionAt(key: ByteString, revision: number): KeyVersion | undefined {
    const current = this.stored(key);
    if (revision === this.tableRevision || (current !== undefined && current.modRevision <= revision)) {
      const isGone = current !== undefined && this.#deletion !== undefined && this.#deletion.revision <= revision;
      return isGone && this.#deletion?.takes(current) === true ? undefined : current;
    }
    const location = this.#keySpace.find(key);
    if (location === undefined) return undefined;
    // Rows of a key's history are ordered by when they were superseded: the first one after the revision decides.
    const row = this.#backend.first(
      location.historyTable,
      historyKeyOf(location, revision + 1),
      historyKeyOf(location, revisionEnd),
    );
    const version =
      row === undefined ? current : decodeVersionRow(key, row.value, uint48FromByteString(row.key, row.key.length - 6));
    if (version === undefined || version.modRevision <= revision) return version;
    // The oldest version after the revision: if the key existed by then, the one that was valid has been lost.
    if (version.createRevision <= revision) throw new CorruptRecordError(location.historyTable, key);
    return undefined;
  }

  /** A walk over an interval of keys at a revision that {@link resolveRevision} gave. */
  scan(range: KeyInterval, revision: number, options: RangeScanOptions): RangeScan {
    const store = this;
    const source = {
      reader: this.#backend,
      keySpace: this.#keySpace,
      get tableRevision() {
        return store.tableRevision;
      },
      get deletion() {
        return store.#deletion;
      },
      changedAfter: (after: number, existedAt: number) => store.changedAfter(after, existedAt),
    };
    return new RangeScan(source, range, revision, options);
  }

  /** See {@link ScanSource.changedAfter}. */
  changedAfter(revision: number, existedAt: number): ReadonlyMap<ByteString, boolean> | undefined {
    // Half a command is in the tables, and not among the events.
    if (!this.isAtCommandBoundary || revision < this.#sweptRevision) return undefined;
    return changedKeys(this, revision, existedAt);
  }

  /** The first versions of a range as the tables have them, with what a deletion under way has still to remove. */
  storedIn(range: KeyRange, versionsMax: number): readonly KeyVersion[] {
    if (range.kind === "key") {
      const version = this.stored(range.key);
      return version === undefined ? [] : [version];
    }
    const source = { reader: this.#backend, keySpace: this.#keySpace, tableRevision: 0, deletion: undefined };
    const scan = new RangeScan(source, range, 0, { limit: versionsMax, isCounted: false });
    while (!scan.step(versionsMax));
    return scan.take();
  }

  /** The first `limit` versions (0: all) that a range has at a revision that {@link resolveRevision} gave. */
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
   * mvccpb.KeyValue of a version in wire form.
   * @throws StateError `compacted` when compaction overtook a read that was cut into steps.
   */
  keyValueOf(version: KeyVersion): Uint8Array {
    const eventKey = eventKeyOf(version.modRevision, version.sub);
    const row = this.#backend.get("events", eventKey);
    if (row === undefined) throw this.#missing(version, eventKey);
    const keyValue = keyValueInEventRow(eventKey, row);
    if (keyOfKeyValue(keyValue) !== version.key) throw new CorruptRecordError("events", eventKey);
    return keyValue;
  }

  /** {@link keyValueOf} in its place, where it is good until anything else is asked of the store. */
  locateKeyValue(version: Pick<KeyVersion, "key" | "modRevision" | "sub">): RowSpan {
    const eventKey = eventKeyOf(version.modRevision, version.sub);
    const row = this.#backend.locate("events", eventKey);
    if (row === undefined) throw this.#missing(version, eventKey);
    const keyValue = locateKeyValue(eventKey, row);
    if (keyOfKeyValue(keyValue.bytes, keyValue.at) !== version.key) throw new CorruptRecordError("events", eventKey);
    return keyValue;
  }

  /** What it means that a version's event is not there. */
  #missing(version: Pick<KeyVersion, "key" | "modRevision" | "sub">, eventKey: ByteString): Error {
    const { modRevision, sub } = this.current(version.key) ?? { modRevision: 0, sub: 0 };
    const isCurrent = modRevision === version.modRevision && sub === version.sub;
    if (!isCurrent && version.modRevision < this.#compactRevision) return new StateError("compacted");
    return new CorruptRecordError("events", eventKey);
  }

  /** The value of a version. */
  valueOf(version: KeyVersion): Uint8Array {
    return decodeKeyValue(this.keyValueOf(version)).value;
  }

  /**
   * The key as it was before an event's revision, in wire form, for `prev_kv`. Undefined when there was nothing or it
   * was compacted: a version is gone to readers once the revision before the event is below the compact revision.
   * @param floor Compaction counts as if it had gone no further; for who holds what is needed.
   */
  previousKeyValueOf(event: Event, eventRevision: number, floor = this.#compactRevision): Uint8Array | undefined {
    if (eventRevision <= Math.min(floor, this.#compactRevision)) return undefined;
    let { previous } = event;
    while (previous !== undefined) {
      const eventKey = eventKeyOf(previous.main, previous.sub);
      const row = this.#backend.get("events", eventKey);
      if (row === undefined) throw new CorruptRecordError("events", eventKey);
      const stored = decodeEventRow(eventKey, row);
      if (previous.main < eventRevision) return stored.keyValue;
      // Written by the same transaction: what counts is what was there before it.
      previous = stored.previous;
      if (previous !== undefined || event.kind === "put") continue;
      // The transaction made what it deletes here, perhaps after it had deleted what was there before.
      const version = this.versionAt(event.key, eventRevision - 1);
      return version === undefined ? undefined : this.keyValueOf(version);
    }
    return undefined;
  }

  /** Begins the one write transaction. It ends by {@link WriteTxn.end}; nothing else may write meanwhile. */
  beginWrite(): WriteTxn {
    assert(this.#writeTxn === undefined, "a write transaction is open already");
    this.#writeTxn = new WriteTxn(this.#writeTxnHost, this.#currentRevision + 1);
    return this.#writeTxn;
  }

  /**
   * Begins a deletion of more keys than one turn has time for. For readers it has happened at once: the revision counts
   * from now on, and they no longer see what it takes. Other transactions may be made before it ends, as long as they
   * change none of those keys. Until then its events are incomplete, and so is what could be flushed.
   * @param takes Whether a version of before is among those that go.
   * @param range Where they all are; undefined where that is not known.
   */
  beginDeletion(takes: (version: KeyVersion) => boolean, range: KeyRange | undefined): WriteTxn {
    assert(this.isAtCommandBoundary, "a deletion begins while something else is half done");
    this.rangeCache.dropWithin(range);
    this.#currentRevision++;
    const revision = this.#currentRevision;
    this.#deletion = { revision, takes: (version) => version.modRevision < revision && takes(version) };
    return new WriteTxn(this.#deletionHost, revision);
  }

  /**
   * Events of the revisions from `fromRevision` on, oldest first, whole revisions only: at least one revision if there
   * is one, at most `revisionsMax`, and no further one once `bytesMax` is reached. A revision of too many changes comes
   * alone and without them, see {@link readEventsOf}.
   * `fromRevision` must not be below the compact revision, unless it is pinned: what lies there is no longer complete.
   * @throws CorruptRecordError also when a row is missing.
   */
  readEvents(fromRevision: number, revisionsMax: number, bytesMax: number): EventBatch[] {
    assert(fromRevision >= this.#sweptRevision, `events from ${fromRevision}, compacted at ${this.#compactRevision}`);
    const batches: EventBatch[] = [];
    let events: Event[] = [];
    let main = fromRevision - 1;
    let bytes = 0;
    const complete = this.completeRevision;
    if (fromRevision > complete) return [];
    for (const row of this.#backend.scan("events", eventKeyOf(fromRevision, 0), eventKeyOf(complete + 1, 0))) {
      const revision = revisionOfEventKey(row.key);
      if (revision.main !== main) {
        this.#checkNextRevision(main, revision.main);
        if (batches.length >= revisionsMax || bytes >= bytesMax) return batches;
        main = revision.main;
        events = [];
        batches.push({ revision: main, events });
      }
      this.#checkSub(revision, events.length);
      if (events.length === this.#eventsKeptMax) {
        batches.pop();
        return batches.length > 0 ? batches : [{ revision: main, events: undefined }];
      }
      events.push(eventOf(row));
      bytes += row.value.length;
    }
    this.#checkNextRevision(main, complete + 1);
    return batches;
  }

  /**
   * Some events of one revision, from position `fromSub` on, and where to go on; undefined at its end.
   * @throws CorruptRecordError also when a row is missing.
   */
  readEventsOf(
    revision: number,
    fromSub: number,
    eventsMax: number,
  ): { readonly events: readonly Event[]; readonly nextSub: number | undefined } {
    const events: Event[] = [];
    for (const row of this.#backend.scan("events", eventKeyOf(revision, fromSub), eventKeyOf(revision + 1, 0))) {
      const position = revisionOfEventKey(row.key);
      if (events.length === eventsMax) return { events, nextSub: position.sub };
      this.#checkSub(position, fromSub + events.length);
      events.push(eventOf(row));
    }
    return { events, nextSub: undefined };
  }

  /** Above the compact revision no event of a revision is missing. */
  #checkSub({ main, sub }: Revision, due: number): void {
    if (main > this.#compactRevision && sub !== due) throw new CorruptRecordError("events", eventKeyOf(main, due));
  }

  /** Above the compact revision every revision has its changes; one without has lost them. */
  #checkNextRevision(main: number, next: number): void {
    const due = Math.max(main, this.#compactRevision, initialRevision) + 1;
    if (next > due) throw new CorruptRecordError("events", eventKeyOf(due, 0));
  }

  /**
   * Refuses reads below `revision` from now on. What they needed goes by and by through {@link sweep}.
   * @throws StateError `compacted` when that was done already, `future-revision`
   */
  compact(revision: number): void {
    if (revision <= this.#compactRevision) throw new StateError("compacted");
    if (revision > this.#currentRevision) throw new StateError("future-revision");
    this.#compactRevision = revision;
  }

  /**
   * Removes what compaction made unreachable, about `rowsMax` rows at a time. Returns whether nothing is left that can go
   * now; what open reads hold goes later. To be called between commands only.
   * A crash between two calls does no harm: the position moves with the rows, in one flush.
   */
  sweep(rowsMax: number): boolean {
    assert(this.isAtCommandBoundary, "a sweep in the middle of a command");
    const target = this.#pinned.oldestUpTo(this.#compactRevision);
    if (this.#sweptRevision >= target) return true;
    // The deletes of the revision that was the target until now can go.
    if (target !== this.#sweepTarget) this.#sweepAt = undefined;
    this.#sweepTarget = target;
    const from = this.#sweepAt ?? eventKeyOf(this.#sweptRevision, 0);
    const rows: Row[] = [];
    let next: ByteString | undefined;
    for (const row of this.#backend.scan("events", from, eventKeyOf(target + 1, 0))) {
      if (rows.length === rowsMax) {
        next = row.key;
        break;
      }
      rows.push(row);
    }
    for (const row of rows) this.#sweepEvent(row, target);
    this.#sweepAt = next;
    const reached = next === undefined ? { main: target + 1, sub: 0 } : revisionOfEventKey(next);
    if (!this.#isSwept(reached)) {
      this.#sweptRevision = reached.main - 1;
      this.#sweptSub = reached.sub;
    }
    return next === undefined;
  }

  /** Whether an event was swept before, be it that it is a delete which had to be left. */
  #isSwept({ main, sub }: Revision): boolean {
    return main <= this.#sweptRevision || (main === this.#sweptRevision + 1 && sub < this.#sweptSub);
  }

  #sweepEvent({ key: eventKey, value }: Row, target: number): void {
    const revision = revisionOfEventKey(eventKey);
    const { main } = revision;
    const { kind, previous, keyValue } = decodeEventRow(eventKey, value);
    if (previous !== undefined && !this.#isSwept(revision)) {
      // What the same transaction wrote and overwrote was never current, so history has nothing of it.
      if (previous.main !== main) this.#sweepHistory(keyOfKeyValue(keyValue), main);
      else if (kind === "delete") this.#releasePrefixOf(keyOfKeyValue(keyValue));
      this.#backend.remove("events", eventKeyOf(previous.main, previous.sub));
    }
    // A delete at the compact revision itself stays, since watchers may start there.
    if (kind === "delete" && main < target) this.#backend.remove("events", eventKey);
  }

  #sweepHistory(key: ByteString, supersededAt: number): void {
    const location = this.#keySpace.find(key);
    assert(location !== undefined, () => `no table rows for a key that changed at revision ${supersededAt}`);
    this.#backend.remove(location.historyTable, historyKeyOf(location, supersededAt));
    this.#keySpace.releaseIfUnused(location.prefix);
  }

  /** For a key that came and went in one transaction, and may have left nothing but its prefix. */
  #releasePrefixOf(key: ByteString): void {
    const location = this.#keySpace.find(key);
    if (location !== undefined) this.#keySpace.releaseIfUnused(location.prefix);
  }
}

function eventOf({ key, value }: Row): Event {
  const { kind, keyValue, previous } = decodeEventRow(key, value);
  return { kind, key: keyOfKeyValue(keyValue), keyValue, previous };
}
