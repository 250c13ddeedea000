// Scans a key range at a fixed revision. The scan can run in steps, with commands applied in between. It reads only the
// `current` table until the store advances, and then merges in superseded versions from `history`.
import { type ByteString, uint48FromByteString, uint48ToByteString } from "../../../../lib/bytes/byte-string.ts";
import type { TableReader } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import type { KeyInterval } from "../key-range.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { escapedKeyEnd } from "./key-escape.ts";
import { type KeySpace, type KeySpan, segmentBytes } from "./key-space.ts";
import type { PageCounts } from "./page-counts.ts";
import { decodeVersionAt, decodeVersionRow, type KeyVersion } from "./record.ts";

/** An incremental delete in progress. Its keys are deleted as of `revision`, although some rows still exist. */
export interface PendingDeletion {
  readonly revision: number;
  /** Whether a stored version is being deleted. */
  takes(version: KeyVersion): boolean;
}

export interface ScanSource {
  readonly reader: TableReader;
  readonly keySpace: KeySpace;
  /** The revision that the `current` table reflects. */
  readonly tableRevision: number;
  readonly deletion: PendingDeletion | undefined;
  /**
   * Maps each key that changed after `revision` to whether it existed at revision `existedAt`. Returns undefined if
   * that cannot be determined cheaply.
   */
  changedAfter?(revision: number, existedAt: number): ReadonlyMap<ByteString, boolean> | undefined;
}

/** Above this many changed keys, a count falls back to reading every row. */
const maxChanges = 2_000;

const maxPartRows = 256;

/** After a large delete, one step skips at most about this many removed rows that are not flushed yet. */
const maxTombstones = 256;

export interface RangeScanOptions {
  /** Maximum number of versions to collect; 0 for no limit. */
  readonly limit: number;
  /** Whether to count the keys beyond the limit. */
  readonly isCounted: boolean;
}

export class RangeScan {
  readonly revision: number;
  #versions: KeyVersion[] = [];
  /** The number of versions already returned by `take`. */
  #takenRows = 0;
  readonly #source: ScanSource;
  readonly #options: RangeScanOptions;
  readonly #pageCounts: PageCounts | undefined;
  readonly #spans: Iterator<KeySpan>;
  #span: KeySpan | undefined;
  #countOnlyRows = 0;
  readonly #to: ByteString | undefined;
  /** Whether the keys beyond the limit have to be counted. */
  #isCounting: boolean;
  /** The size of the range, if the scan of the previous page has recorded it. */
  #knownCount: number | undefined;
  #lastKey: ByteString = "";
  /** Limits the rows of `current` in a merged step to about as many as `history` can keep up with. */
  #maxMergedRows = Number.POSITIVE_INFINITY;
  #rowsSeen = 0;
  #isDone = false;
  /** Keys that changed since the scan's revision, and whether each existed then. Undefined if there are too many. */
  #changes: Map<ByteString, boolean> | undefined = new Map();
  #changesUntil: number;

  /** @param pageCounts Must be omitted if `revision` is still being written. */
  constructor(
    source: ScanSource,
    range: KeyInterval,
    revision: number,
    options: RangeScanOptions,
    pageCounts?: PageCounts,
  ) {
    this.#pageCounts = pageCounts;
    this.#source = source;
    this.#options = options;
    this.#to = range.to;
    this.#isCounting = options.isCounted;
    this.revision = revision;
    this.#changesUntil = revision;
    this.#spans = source.keySpace.spans(range.from, range.to);
    if (range.to !== undefined && range.to <= range.from) this.#isDone = true;
    else this.#nextSpan();
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** The number of keys found so far. For a finished scan with `isCounted`, the total number in the range. */
  get count(): number {
    return this.#knownCount ?? this.#collectedRows + this.#countOnlyRows;
  }

  get #collectedRows(): number {
    return this.#takenRows + this.#versions.length;
  }

  /** Versions that were collected but not yet returned by {@link take}. */
  get versions(): readonly KeyVersion[] {
    return this.#versions;
  }

  /** Returns and clears the collected versions. */
  take(): KeyVersion[] {
    const taken = this.#versions;
    this.#versions = [];
    this.#takenRows += taken.length;
    return taken;
  }

  /** Returns the next batch of versions, or undefined at the end. Batches are small, which bounds memory use. */
  *part(budget: WorkBudget): Steps<KeyVersion[] | undefined> {
    while (this.#versions.length < maxPartRows && !this.#isDone) {
      const before = this.#rowsSeen;
      this.step(Math.min(budget.rowsLeft, this.#isFull() ? maxPartRows : maxPartRows - this.#versions.length));
      if (budget.spend(this.#rowsSeen - before) && !this.#isDone) yield;
    }
    return this.#versions.length === 0 ? undefined : this.take();
  }

  /** Runs the scan to completion. */
  *walk(budget: WorkBudget): Steps<void> {
    while (!this.#isDone) {
      const before = this.#rowsSeen;
      this.step(budget.rowsLeft);
      if (budget.spend(this.#rowsSeen - before) && !this.#isDone) yield;
    }
  }

  /** Scans about `maxRows` more rows. Returns whether the scan is finished. */
  step(maxRows: number): boolean {
    let budget = maxRows;
    while (!this.#isDone && budget > 0) {
      const span = this.#span as KeySpan;
      const isMoved = this.#source.tableRevision !== this.revision;
      const isPlainCount = this.#isFull() && this.#source.deletion === undefined;
      if (isPlainCount && (!isMoved || this.#refreshChanges(span))) budget -= this.#stepCount(span, budget);
      else if (isMoved) budget -= this.#stepMerged(span, budget);
      else budget -= this.#stepCurrent(span, budget);
      if (this.#isFull() && !this.#isCounting) this.#isDone = true;
      if (this.#isDone) this.#cachePageCount();
    }
    this.#rowsSeen += maxRows - budget;
    return this.#isDone;
  }

  /** A read collects one key more than it returns, so the last collected key is the first of the next page. */
  #cachePageCount(): void {
    const { limit, isCounted } = this.#options;
    if (!isCounted || limit < 2 || !this.#isFull()) return;
    this.#pageCounts?.keep(this.revision, this.#lastKey, this.#to, this.count - limit + 1);
  }

  #findCount(firstKey: ByteString): void {
    if (!this.#isCounting || this.#options.limit === 0) return;
    this.#knownCount = this.#pageCounts?.find(this.revision, firstKey, this.#to);
    this.#isCounting = this.#knownCount === undefined;
  }

  #isFull(): boolean {
    return this.#options.limit > 0 && this.#collectedRows >= this.#options.limit;
  }

  #nextSpan(): void {
    const next = this.#spans.next();
    this.#span = next.done === true ? undefined : next.value;
    if (next.done === true) this.#isDone = true;
  }

  #collect(version: KeyVersion): void {
    const { deletion } = this.#source;
    if (deletion !== undefined && deletion.revision <= this.revision && deletion.takes(version)) return;
    if (this.#isFull()) this.#countOnlyRows++;
    else {
      if (this.#collectedRows === 0) this.#findCount(version.key);
      this.#versions.push(version);
      this.#lastKey = version.key;
    }
  }

  #stepCurrent(span: KeySpan, budget: number): number {
    let rows = 0;
    const row = this.#source.reader.cursor(span.currentTable, span.currentFrom, span.currentTo, maxTombstones);
    try {
      while (row.next()) {
        const key = span.keyOfCurrent(row.key);
        this.#collect(decodeVersionAt(key, row));
        rows++;
        // Once the limit is reached, switch to native counting, unless an incremental delete requires checking each key.
        if (rows < budget && (!this.#isFull() || (this.#source.deletion !== undefined && this.#isCounting))) continue;
        this.#span = after(span, key);
        return rows;
      }
    } finally {
      row.close();
    }
    if (row.stoppedAfter !== undefined) {
      this.#span = after(span, span.keyOfCurrent(row.stoppedAfter));
      return rows + maxTombstones;
    }
    this.#nextSpan();
    return rows + 1;
  }

  #stepCount(span: KeySpan, budget: number): number {
    // Counting rows by their pages is about ten times faster than reading them.
    const maxRows = Math.max(1, budget * 10);
    const { rows, next } = this.#source.reader.count(span.currentTable, span.currentFrom, span.currentTo, maxRows);
    this.#countOnlyRows += rows + this.#difference(span.currentFrom, next ?? span.currentTo);
    if (next === undefined) this.#nextSpan();
    // Advance the history bound too, so that counted keys are not counted again if the store advances.
    else this.#span = span.startingAt(span.keyOfCurrent(next));
    // Charge the full budget, because skipped tombstones took time but are not included in `rows`.
    return next === undefined ? Math.ceil(rows / 10) + 1 : budget;
  }

  /** Updates `#changes` and returns whether it can be used to correct a native count. Not supported for long keys. */
  #refreshChanges(span: KeySpan): boolean {
    const { tableRevision } = this.#source;
    if (span.currentTable !== "current" || this.#changes === undefined) return false;
    if (this.#changesUntil === tableRevision) return true;
    const more = this.#source.changedAfter?.(this.#changesUntil, this.revision);
    if (more === undefined || this.#changes.size + more.size > maxChanges) {
      this.#changes = undefined;
      return false;
    }
    for (const [key, existed] of more) this.#changes.set(key, existed);
    this.#changesUntil = tableRevision;
    return true;
  }

  /** Returns the correction to add to a count of the `current` table to get the count at the scan's revision. */
  #difference(from: ByteString, to: ByteString | undefined): number {
    let rows = 0;
    for (const [key, existed] of this.#changes ?? []) {
      if (key.length > segmentBytes || key < from || (to !== undefined && key >= to)) continue;
      rows += Number(existed) - Number(this.#source.reader.get("current", key) !== undefined);
    }
    return rows;
  }

  #stepMerged(span: KeySpan, budget: number): number {
    const { reader } = this.#source;
    const current = collectCurrent(reader, span, this.revision, Math.min(budget, this.#maxMergedRows));
    const historyTo = current.decidedTo === undefined ? span.historyTo : after(span, current.decidedTo).historyFrom;
    const history = collectHistory(reader, span, historyTo, this.revision, budget);
    // If `history` ran out of budget, the next step reads the rest of these rows of `current` again.
    const decidedTo = history.decidedTo ?? current.decidedTo;
    this.#maxMergedRows =
      history.decidedTo === undefined ? this.#maxMergedRows * 2 : Math.max(1, current.rowsSeen >>> 1);
    checkSuperseded(current.superseded, history.versions, decidedTo);
    for (const version of mergeByKey(current.versions, history.versions)) {
      if (decidedTo !== undefined && version.key > decidedTo) break;
      this.#collect(version);
      if (this.#isFull() && !this.#isCounting) break;
    }
    if (decidedTo === undefined) this.#nextSpan();
    else this.#span = after(span, decidedTo);
    return current.rowsSeen + history.rowsSeen + 1;
  }
}

function after(span: KeySpan, key: ByteString): KeySpan {
  return span.startingAt(`${key}\0`);
}

/**
 * Versions found in one table. `decidedTo` is the last key that was fully read, or undefined at the end of the span.
 */
interface Collected {
  readonly versions: readonly KeyVersion[];
  readonly decidedTo: ByteString | undefined;
  readonly rowsSeen: number;
}

interface CollectedCurrent extends Collected {
  /** Keys that existed at the revision but were modified since. Each must have a version in `history`. */
  readonly superseded: readonly ByteString[];
}

/** Collects the current versions that were written at or before `revision`. */
function collectCurrent(reader: TableReader, span: KeySpan, revision: number, maxRows: number): CollectedCurrent {
  const versions: KeyVersion[] = [];
  const superseded: ByteString[] = [];
  let rowsSeen = 0;
  const row = reader.cursor(span.currentTable, span.currentFrom, span.currentTo, maxTombstones);
  try {
    while (row.next()) {
      const version = decodeVersionAt(span.keyOfCurrent(row.key), row);
      if (version.modRevision <= revision) versions.push(version);
      else if (version.createRevision <= revision) superseded.push(version.key);
      if (++rowsSeen >= maxRows) return { versions, superseded, decidedTo: version.key, rowsSeen };
    }
  } finally {
    row.close();
  }
  if (row.stoppedAfter === undefined) return { versions, superseded, decidedTo: undefined, rowsSeen };
  return { versions, superseded, decidedTo: span.keyOfCurrent(row.stoppedAfter), rowsSeen: rowsSeen + maxTombstones };
}

/** Detects a lost history row: the key existed at the revision, but no version was found for it. */
function checkSuperseded(
  superseded: readonly ByteString[],
  history: readonly KeyVersion[],
  decidedTo: ByteString | undefined,
): void {
  let at = 0;
  for (const key of superseded) {
    if (decidedTo !== undefined && key > decidedTo) return;
    while (at < history.length && (history[at] as KeyVersion).key < key) at++;
    if (history[at]?.key !== key) throw new CorruptRecordError("history", key);
  }
}

// After this many history rows of one key, seek instead of continuing row by row.
const maxSkipRows = 16;

/** Collects the superseded versions that were live at `revision`. */
function collectHistory(
  reader: TableReader,
  span: KeySpan,
  to: ByteString | undefined,
  revision: number,
  maxRows: number,
): Collected {
  const versions: KeyVersion[] = [];
  let rowsSeen = 0;
  let from = span.historyFrom;
  search: for (;;) {
    let key: ByteString | undefined;
    let isDecided = false;
    let keyRows = 0;
    for (const row of reader.scan(span.historyTable, from, to)) {
      rowsSeen++;
      const rowKey = span.keyOfHistory(row.key);
      if (rowKey !== key) {
        if (key !== undefined && rowsSeen >= maxRows) return { versions, decidedTo: key, rowsSeen };
        key = rowKey;
        isDecided = false;
        keyRows = 0;
      }
      const keyEnd = escapedKeyEnd(row.key, span.historyKeyStart);
      const supersededAt = uint48FromByteString(row.key, keyEnd);
      if (!isDecided && supersededAt > revision) {
        // A key's history is ordered by superseding revision, so the first row after `revision` is the only candidate.
        const version = decodeVersionRow(rowKey, row.value, supersededAt);
        if (version.modRevision <= revision) versions.push(version);
        else if (version.createRevision <= revision) throw new CorruptRecordError(span.historyTable, row.key);
        isDecided = true;
      }
      if (++keyRows < maxSkipRows) continue;
      if (isDecided && rowsSeen >= maxRows) return { versions, decidedTo: rowKey, rowsSeen };
      from = isDecided ? after(span, rowKey).historyFrom : row.key.slice(0, keyEnd) + uint48ToByteString(revision + 1);
      continue search;
    }
    return { versions, decidedTo: undefined, rowsSeen };
  }
}

/** Merges two lists in key order. They are disjoint, because a key has only one live version at a revision. */
function mergeByKey(a: readonly KeyVersion[], b: readonly KeyVersion[]): readonly KeyVersion[] {
  if (b.length === 0) return a;
  const merged: KeyVersion[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const left = a[i];
    const right = b[j];
    if (right === undefined || (left !== undefined && left.key < right.key)) {
      merged.push(left as KeyVersion);
      i++;
    } else {
      merged.push(right);
      j++;
    }
  }
  return merged;
}
