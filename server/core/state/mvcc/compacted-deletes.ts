// A bounded summary of the deletes that automatic compaction has removed. A put leaves its revision in its key until a delete
// removes that, so the keys and this summary together show whether a range has changed since a compacted revision. See
// "Watches below the compact revision" in ../DESIGN.md. It is local to a member, and has two rows in `meta`:
//
//     compactedDeletes       := for each mark: revision (6 bytes), then `first` and `last`, each after a length byte.
//                               `last` is empty if it equals `first`.
//     compactedDeletesState  := `State` as JSON
import { type ByteString, byteStringFrom, bytesOf, writeByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import type { KeyRange } from "../key-range.ts";
import type { Steps } from "../work-budget.ts";
import { type Mark, markOverheadBytes, mergeMarks, sizeOfMark } from "./merge-marks.ts";
import type { MvccPosition } from "./position.ts";

interface State {
  /** The progress of compaction when the rows were written. */
  readonly coverage: string;
  readonly floor: number;
}

export const defaultMaxSummaryBytes = 2 * 1024 * 1024;

/** No compaction frees the summary, so it may take only a small part of the quota, which is unlimited unless positive. */
export const maxSummaryBytesFor = (quotaBytes: number): number =>
  quotaBytes > 0 ? Math.min(defaultMaxSummaryBytes, quotaBytes / 64) : defaultMaxSummaryBytes;

const marksKey = "compactedDeletes";
const stateKey = "compactedDeletesState";
/** Longer keys are truncated, which keeps their order. */
const maxKeyBytes = 255;
/** New deletes are sorted into the marks in batches of this size. */
const maxUnsorted = 1024;
/** A merge stops at this fraction of the size limit. */
const mergedShare = 3 / 4;

const coverageOf = ({ compactRevision, sweptRevision, sweptSub }: MvccPosition): string =>
  `${compactRevision}/${sweptRevision}/${sweptSub}`;

export class CompactedDeletes {
  readonly #backend: Backend;
  readonly #maxBytes: number;
  /** Ascending. Neighbors share at most the key at which they touch. */
  #marks: readonly Mark[] = [];
  readonly #unsorted = new Map<ByteString, number>();
  #bytes = 0;
  #floor = 0;
  #merge: Steps<readonly Mark[]> | undefined;
  #hasUnsavedMarks = false;
  #savedState: string | undefined;

  /** @throws CorruptRecordError */
  constructor(backend: Backend, position: MvccPosition, maxBytes: number) {
    this.#backend = backend;
    this.#maxBytes = maxBytes;
    this.reload(position);
  }

  /** Loads the state from the tables. Called at startup and after a snapshot is installed. */
  reload(position: MvccPosition): void {
    const [marks, state] = [this.#read(marksKey), this.#read(stateKey)];
    this.#unsorted.clear();
    this.#setMarks(marks === undefined ? [] : decodeMarks(marks));
    this.#hasUnsavedMarks = false;
    this.#savedState = state?.toString();
    const saved: State | undefined = this.#savedState === undefined ? undefined : JSON.parse(this.#savedState);
    this.#floor = saved?.floor ?? 0;
    // A restore, or a release that keeps no summary, has compacted without recording what it removed.
    if (saved?.coverage !== coverageOf(position)) this.raiseFloor(position.compactRevision);
  }

  #read(key: ByteString): Buffer | undefined {
    const row = this.#backend.get("meta", key);
    return row && Buffer.from(decodeCheckedRow("meta", key, row));
  }

  /** Writes what has changed. Call this when a flush seals the write buffer. */
  persist(position: MvccPosition): void {
    // Without rows, `reload` arrives at the same state.
    if (this.#savedState === undefined && this.#floor >= position.compactRevision && this.#bytes === 0) return;
    this.#sort();
    if (this.#hasUnsavedMarks)
      this.#backend.set("meta", marksKey, encodeCheckedRow(marksKey, encodeMarks(this.#marks, this.#bytes)));
    this.#hasUnsavedMarks = false;
    const state = JSON.stringify({ coverage: coverageOf(position), floor: this.#floor } satisfies State);
    if (state !== this.#savedState) this.#backend.set("meta", stateKey, encodeCheckedRow(stateKey, Buffer.from(state)));
    this.#savedState = state;
  }

  /** No watch may start below this revision: a client has compacted it, or earlier deletes are unknown. */
  get floor(): number {
    return this.#floor;
  }

  /** The size of the summary. It exceeds the limit by at most what was added since {@link makeRoom} last returned true. */
  get bytes(): number {
    return this.#bytes;
  }

  raiseFloor(floor: number): void {
    if (floor <= this.#floor) return;
    this.#floor = floor;
    this.#sort();
    const kept = this.#marks.filter(({ revision }) => revision >= floor);
    if (kept.length < this.#marks.length) this.#setMarks(kept);
  }

  /** Runs one step of merging if the summary is too large. Returns whether deletes may be added. */
  makeRoom(): boolean {
    if (this.#bytes <= this.#maxBytes) return true;
    this.#sort();
    if (this.#bytes <= this.#maxBytes || this.#marks.length === 1) return true;
    this.#merge ??= mergeMarks(this.#marks, this.#maxBytes * mergedShare, this.#backend);
    const { done, value } = this.#merge.next();
    if (done === true) this.#setMarks(value);
    return false;
  }

  /** Records a delete. Deletes may be repeated, and may come in any order. */
  add(key: ByteString, revision: number): void {
    if (revision < this.#floor) return;
    // A slice would keep the whole key in memory.
    const kept = key.length > maxKeyBytes ? byteStringFrom(bytesOf(key.slice(0, maxKeyBytes))) : key;
    const known = this.#unsorted.get(kept);
    if (known === undefined) this.#bytes += markOverheadBytes + kept.length;
    this.#unsorted.set(kept, Math.max(revision, known ?? 0));
    if (this.#unsorted.size >= maxUnsorted) this.#sort();
  }

  /** False only if no delete that was added has a key in `range` and a revision of at least `from`, which is not below the floor. */
  mayHaveDeleted(range: KeyRange, from: number): boolean {
    this.#sort();
    const marks = this.#marks;
    const [start, end] = range.kind === "key" ? [range.key, `${range.key}\0`] : [range.from, range.to];
    for (let at = firstEndingFrom(marks, start.slice(0, maxKeyBytes)); at < marks.length; at++) {
      const { first, revision } = marks[at] as Mark;
      if (end !== undefined && first >= end) break;
      if (revision >= from) return true;
    }
    return false;
  }

  /** Inserts the new deletes into the marks. One that falls into a merged mark splits it, so that the rest keeps its revision. */
  #sort(): void {
    if (this.#unsorted.size === 0) return;
    const sorted: Mark[] = [];
    let at = 0;
    let mark = this.#marks[at];
    for (const key of [...this.#unsorted.keys()].sort()) {
      let revision = this.#unsorted.get(key) as number;
      for (; mark !== undefined && mark.last <= key; mark = this.#marks[++at]) {
        if (mark.first === key) revision = Math.max(revision, mark.revision);
        else sorted.push(mark);
      }
      if (mark !== undefined && mark.first < key) {
        if (mark.revision >= revision) continue;
        sorted.push({ ...mark, last: key });
        mark = { ...mark, first: key };
      }
      sorted.push({ first: key, last: key, revision });
    }
    this.#unsorted.clear();
    this.#setMarks(mark === undefined ? sorted : sorted.concat(mark, this.#marks.slice(at + 1)));
  }

  #setMarks(marks: readonly Mark[]): void {
    this.#marks = marks;
    this.#bytes = marks.reduce((sum, mark) => sum + sizeOfMark(mark), 0);
    this.#merge = undefined;
    this.#hasUnsavedMarks = true;
  }
}

/** Returns the index of the first mark whose `last` is at least `key`. */
function firstEndingFrom(marks: readonly Mark[], key: ByteString): number {
  let [low, high] = [0, marks.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((marks[middle] as Mark).last < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

function encodeMarks(marks: readonly Mark[], maxBytes: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(maxBytes);
  let at = 0;
  const writeKey = (key: ByteString): void => {
    at = writeByteString(bytes, key, bytes.writeUInt8(key.length, at));
  };
  for (const { first, last, revision } of marks) {
    at = bytes.writeUIntBE(revision, at, 6);
    writeKey(first);
    writeKey(last === first ? "" : last);
  }
  return bytes.subarray(0, at);
}

function decodeMarks(bytes: Buffer): Mark[] {
  const marks: Mark[] = [];
  let at = 0;
  const readKey = (): ByteString => {
    const start = at + 1;
    at = start + bytes.readUInt8(at);
    return byteStringFrom(bytes, start, at);
  };
  while (at < bytes.length) {
    const revision = bytes.readUIntBE(at, 6);
    at += 6;
    const first = readKey();
    marks.push({ first, last: readKey() || first, revision });
  }
  return marks;
}
