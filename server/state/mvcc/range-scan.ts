// Scans a key range at a fixed revision. The scan can run in steps, with commands applied in between. It reads only the
// `current` table until the store advances, and then merges in superseded versions from `history`.
import { type ByteString, uint48FromByteString, uint48ToByteString } from "../../lib/byte-string.ts";
import type { TableReader } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import type { KeyInterval } from "../key-range.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";
import { escapedKeyEnd } from "./key-escape.ts";
import { type KeySpace, type KeySpan, segmentBytes } from "./key-space.ts";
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
  readonly #spans: Iterator<KeySpan>;
  #span: KeySpan | undefined;
  #countOnlyRows = 0;
  #rowsSeen = 0;
  #isDone = false;
  /** Keys that changed since the scan's revision, and whether each existed then. Undefined if there are too many. */
  #changes: Map<ByteString, boolean> | undefined = new Map();
  #changesUntil: number;

  constructor(source: ScanSource, range: KeyInterval, revision: number, options: RangeScanOptions) {
    this.#source = source;
    this.#options = options;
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
    return this.#collectedRows + this.#countOnlyRows;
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
    while (this.#versions.length === 0) {
      if (this.#isDone) return undefined;
      const before = this.#rowsSeen;
      this.step(Math.min(budget.rowsLeft, maxPartRows));
      if (budget.spend(this.#rowsSeen - before) && !this.#isDone) yield;
    }
    return this.take();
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
      if (isPlainCount && (!isMoved || this.#knowsChanges(span))) budget -= this.#stepCount(span, budget);
      else if (isMoved) budget -= this.#stepMerged(span, budget);
      else budget -= this.#stepCurrent(span, budget);
      if (this.#isFull() && !this.#options.isCounted) this.#isDone = true;
    }
    this.#rowsSeen += maxRows - budget;
    return this.#isDone;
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
    else this.#versions.push(version);
  }

  #stepCurrent(span: KeySpan, budget: number): number {
    let rows = 0;
    const row = this.#source.reader.cursor(span.currentTable, span.currentFrom, span.currentTo);
    try {
      while (row.next()) {
        const key = span.keyOfCurrent(row.key);
        this.#collect(decodeVersionAt(key, row));
        rows++;
        // Once the limit is reached, switch to native counting, unless an incremental delete requires checking each key.
        if (rows < budget && (!this.#isFull() || (this.#source.deletion !== undefined && this.#options.isCounted)))
          continue;
        this.#span = after(span, key);
        return rows;
      }
    } finally {
      row.close();
    }
    this.#nextSpan();
    return rows + 1;
  }

  #stepCount(span: KeySpan, budget: number): number {
    // Counting rows natively is about ten times faster than reading them.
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
  #knowsChanges(span: KeySpan): boolean {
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
    // History is usually short, so `current` gets the budget that it leaves; opening a cursor costs as much as many
    // rows.
    const history = collectHistory(this.#source.reader, span, this.revision, Math.max(1, budget >>> 1));
    const maxCurrentRows = Math.max(1, budget - history.rowsSeen);
    const current = collectCurrent(this.#source.reader, span, this.revision, maxCurrentRows);
    // Keys past the nearer end were read from only one table. The next step reads them again.
    const decidedTo = smaller(current.decidedTo, history.decidedTo);
    checkSuperseded(current.superseded, history.versions, decidedTo);
    for (const version of mergeByKey(current.versions, history.versions)) {
      if (decidedTo !== undefined && version.key > decidedTo) break;
      this.#collect(version);
      if (this.#isFull() && !this.#options.isCounted) break;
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
  const row = reader.cursor(span.currentTable, span.currentFrom, span.currentTo);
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
  return { versions, superseded, decidedTo: undefined, rowsSeen };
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
function collectHistory(reader: TableReader, span: KeySpan, revision: number, maxRows: number): Collected {
  const versions: KeyVersion[] = [];
  let rowsSeen = 0;
  let from = span.historyFrom;
  search: for (;;) {
    let key: ByteString | undefined;
    let isDecided = false;
    let keyRows = 0;
    for (const row of reader.scan(span.historyTable, from, span.historyTo)) {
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

function smaller(a: ByteString | undefined, b: ByteString | undefined): ByteString | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return a < b ? a : b;
}

/** Merges two lists in key order. They are disjoint, because a key has only one live version at a revision. */
function* mergeByKey(a: readonly KeyVersion[], b: readonly KeyVersion[]): IterableIterator<KeyVersion> {
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const left = a[i];
    const right = b[j];
    if (right === undefined || (left !== undefined && left.key < right.key)) {
      yield left as KeyVersion;
      i++;
    } else {
      yield right;
      j++;
    }
  }
}
