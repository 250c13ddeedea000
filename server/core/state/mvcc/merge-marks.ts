// Shrinks the summary of compacted deletes by merging neighboring marks. A merged mark covers both and has the later revision,
// so any choice of merges is safe. The choice only decides which watches are cancelled although they have missed nothing.
import { type ByteString, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import type { TableReader } from "../../storage/backend.ts";
import type { Steps } from "../work-budget.ts";

/** The keys from `first` to `last`, inclusive, may have been deleted at `revision` or earlier. */
export interface Mark {
  readonly first: ByteString;
  readonly last: ByteString;
  readonly revision: number;
}

/** Charged for each mark beside its keys, so that the size also bounds the number of objects. */
export const markOverheadBytes = 24;

export const sizeOfMark = ({ first, last }: Mark): number =>
  markOverheadBytes + first.length + (last === first ? 0 : last.length);

/** How much less likely a range is to be watched if it has no keys, and again if it is not a whole directory. */
const unlikely = 1 / 64;
const separator = /[/:]/;
const stepGaps = 128;
/** A merge saves a varying number of bytes, so their number is estimated again after this fraction of the marks. */
const passShare = 1 / 16;

/**
 * Returns marks that cover `marks` and take at most `maxBytes`, or a single one. Gap `i` lies between marks `i` and `i + 1`, and
 * the gaps that are least likely to separate a watched range from its neighbors are closed first.
 */
export function* mergeMarks(marks: readonly Mark[], maxBytes: number, reader: TableReader): Steps<readonly Mark[]> {
  const harms = yield* harmsOf(marks, reader);
  const ascending = harms.toSorted();
  let merged = marks;
  for (let count = 0; count < harms.length && merged.reduce((sum, mark) => sum + sizeOfMark(mark), 0) > maxBytes;) {
    yield;
    count = Math.min(harms.length, count + Math.ceil(harms.length * passShare));
    const maxHarm = ascending[count - 1] as number;
    merged = closeGaps(marks, harms, maxHarm, count - ascending.indexOf(maxHarm));
  }
  return merged;
}

/** Closes the gaps whose harm is below `maxHarm`, and the first `ties` of those that equal it. */
function closeGaps(marks: readonly Mark[], harms: Float64Array, maxHarm: number, ties: number): Mark[] {
  const merged: Mark[] = [];
  let open = marks[0] as Mark;
  let tiesLeft = ties;
  for (const [gap, harm] of harms.entries()) {
    const next = marks[gap + 1] as Mark;
    if (harm < maxHarm || (harm === maxHarm && tiesLeft-- > 0))
      open = { first: open.first, last: next.last, revision: Math.max(open.revision, next.revision) };
    else {
      merged.push(open);
      open = next;
    }
  }
  merged.push(open);
  return merged;
}

/**
 * Estimates for each gap how likely a watched prefix begins or ends in it. A directory is a prefix that ends with a slash or a
 * colon. It divides its likelihood among its gaps, so a directory with very many loses precision before any other does.
 */
function* harmsOf(marks: readonly Mark[], reader: TableReader): Steps<Float64Array> {
  const harms = new Float64Array(marks.length - 1);
  const gapCounts = new Map<ByteString, number>();
  const firstLiveKey = createKeyFinder(reader);
  for (const gap of harms.keys()) {
    const { first, last, shared } = hullOf(marks, gap);
    const directory = directoriesOf(first, shared).at(-1) as ByteString;
    gapCounts.set(directory, (gapCounts.get(directory) ?? 0) + 1);
    // A prefix that contains only a part of the hull is longer than what its ends share.
    const live = firstLiveKey(subdirectoryOf(first, shared), endOfPrefix(subdirectoryOf(last, shared)));
    const spansDirectories = [first, last, live ?? ""].some((key) => separator.test(key.slice(shared)));
    // Among otherwise equal gaps, those between the most similar keys are closed first.
    const dissimilarity = 1 - shared / 1024;
    harms[gap] = dissimilarity * (live === undefined ? unlikely : 1) * (spansDirectories ? 1 : unlikely);
    if (gap % stepGaps === stepGaps - 1) yield;
  }
  for (const gap of harms.keys()) {
    const { first, shared } = hullOf(marks, gap);
    const counts = directoriesOf(first, shared).map((directory) => gapCounts.get(directory) ?? 0);
    harms[gap] = counts.reduce((harm, count) => harm / (1 + count), harms[gap] as number);
    if (gap % (4 * stepGaps) === 0) yield;
  }
  return harms;
}

/** The directories of `key` that have at most `maxLength` bytes, from the empty one on. */
function directoriesOf(key: ByteString, maxLength: number): ByteString[] {
  const directories = [""];
  for (let at = 0; at < maxLength; at++) if (separator.test(key[at] as string)) directories.push(key.slice(0, at + 1));
  return directories;
}

/** The shortest directory of `key` that has more than `length` bytes, or else the key. */
function subdirectoryOf(key: ByteString, length: number): ByteString {
  const at = key.slice(length).search(separator);
  return at < 0 ? key : key.slice(0, length + at + 1);
}

/** The keys that a gap's merged mark would span, and the length of their common prefix. */
function hullOf(marks: readonly Mark[], gap: number): { first: ByteString; last: ByteString; shared: number } {
  const [{ first }, { last }] = [marks[gap] as Mark, marks[gap + 1] as Mark];
  let shared = 0;
  while (shared < first.length && first[shared] === last[shared]) shared++;
  return { first, last, shared };
}

/** Returns a function that finds the first live key in [from, to). It reads once for a stretch without any, as a large delete leaves. */
function createKeyFinder(
  reader: TableReader,
): (from: ByteString, to: ByteString | undefined) => ByteString | undefined {
  let known: { readonly from: ByteString; readonly key: ByteString | undefined } | undefined;
  return (from, to) => {
    if (known === undefined || from < known.from || (known.key !== undefined && from > known.key))
      known = { from, key: reader.first("current", from, undefined)?.key };
    return known.key !== undefined && (to === undefined || known.key < to) ? known.key : undefined;
  };
}
