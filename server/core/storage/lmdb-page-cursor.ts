// Reads ranges from the pages of LMDB's file, and verifies that they are complete. A checksum protects only a row that
// is found: with a corrupt key or page, the library reports a row as absent. A range is complete, and a key is absent,
// if the rows on both sides are intact and adjacent in intact pages.
import { closeSync, openSync } from "node:fs";
import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { CorruptRecordError, type DumpPages, type RowCount, type RowSpan } from "./backend.ts";
import { BaseCursor } from "./cursors.ts";
import { Page, type Tree, treeAt } from "./lmdb-page.ts";
import { nodeHeaderBytes, pageHeaderBytes, readFully, treeBytes } from "./lmdb-page-reader.ts";
import type { TableName } from "./tables.ts";

/** Holds the `current` table of about 50,000 keys. */
const cacheBytes = 4 * 2 ** 20;
/** Enough for several million keys. */
const maxCountedBranches = 1024;
/** A system call costs about twice as much as copying one page, so a long scan reads adjacent leaves together. */
const maxPagesPerRead = 16;

class CachedPage extends Page {
  /** The page is verified for this position in its tree. `number` is -1 if it is not verified. */
  number = -1;
  parent = 0;
  indexInParent = 0;
  /** The page that was read ahead into this slot and has not been verified yet, or -1. */
  unverifiedNumber = -1;
  /** Whether the checksum of each row has been verified. */
  readonly verifiedRows = new Uint8Array(this.bytes.length / nodeHeaderBytes);
}

/** The tables as of one read transaction, with a cache in which each page and row is verified only once. */
export class PageView {
  /** @throws CorruptRecordError if the checksum of a row does not match. */
  readonly checkRow: ((table: TableName, key: ByteString, row: RowSpan) => void) | undefined;
  readonly #locate: () => DumpPages;
  #file: { readonly descriptor: number; readonly pageBytes: number; readonly trees: Map<TableName, Tree> } | undefined;
  /** Direct-mapped. A cursor holds page numbers, not pages, so any page may be replaced at any time. */
  readonly #cache: (CachedPage | undefined)[] = [];
  /** For each branch above leaves, the rows of each child that a count has verified, or 0. */
  readonly #leafRows = new Map<number, Uint16Array>();
  #overflow = Buffer.alloc(0);

  /** @param locate Called at the first read after each {@link PageView.reset}. */
  constructor(locate: () => DumpPages, checkRow: PageView["checkRow"]) {
    this.#locate = locate;
    this.checkRow = checkRow;
  }

  get file() {
    if (this.#file !== undefined) return this.#file;
    const { path, pageBytes, trees } = this.#locate();
    const found = trees.flatMap(({ table, root }) =>
      root?.length === treeBytes ? [[table, treeAt(root, 0)] as const] : [],
    );
    this.#file = { descriptor: openSync(path, "r"), pageBytes, trees: new Map(found) };
    return this.#file;
  }

  /** Returns the cache's slot for a page, which may hold another one. */
  slotOf(number: number): CachedPage {
    const { pageBytes } = this.file;
    const slot = number & (cacheBytes / pageBytes - 1);
    this.#cache[slot] ??= new CachedPage(pageBytes);
    return this.#cache[slot];
  }

  /** Reads `count` adjacent pages into their slots, unverified. Returns false if the file ends before them. */
  readPages(first: number, count: number): boolean {
    const { descriptor, pageBytes } = this.file;
    const targets: Buffer[] = [];
    for (let number = first; number < first + count; number++) {
      const page = this.slotOf(number);
      page.number = page.unverifiedNumber = -1;
      targets.push(page.bytes);
    }
    if (!readFully(descriptor, targets, first * pageBytes)) return false;
    for (let number = first; number < first + count; number++) this.slotOf(number).unverifiedNumber = number;
    return true;
  }

  leafRowsOf({ number, count }: CachedPage): Uint16Array {
    if (this.#leafRows.size > maxCountedBranches) this.#leafRows.clear();
    return this.#leafRows.getOrInsertComputed(number, () => new Uint16Array(count));
  }

  /** Returns an overflow value in a buffer that the next call overwrites, or undefined if it is outside the file. */
  readOverflow(leaf: Page, index: number): Buffer | undefined {
    const [pages, length] = [leaf.overflowOf(index), leaf.valueBytes(index)];
    if (pages === undefined) return undefined;
    if (length > this.#overflow.length) this.#overflow = Buffer.allocUnsafeSlow(length + (length >>> 2));
    const { descriptor, pageBytes } = this.file;
    const value = this.#overflow.subarray(0, length);
    return readFully(descriptor, [value], pages.first * pageBytes + pageHeaderBytes) ? value : undefined;
  }

  /** Call when the read transaction ends, after which LMDB may reuse its pages. */
  reset(): void {
    if (this.#file === undefined) return;
    closeSync(this.#file.descriptor);
    this.#file = undefined;
    this.#overflow = Buffer.alloc(0);
    this.#leafRows.clear();
    for (const page of this.#cache) if (page !== undefined) page.number = page.unverifiedNumber = -1;
  }
}

/** Every method throws a {@link CorruptRecordError} instead of omitting a row. */
export class PageCursor extends BaseCursor {
  readonly #view: PageView;
  readonly #table: TableName;
  readonly #tree: Tree;
  readonly #from: ByteString;
  readonly #to: ByteString | undefined;
  /** For each level from the root down, the page number and the index in that page. */
  readonly #numbers: number[];
  readonly #indexes: number[] = [];
  readonly #leafLevel: number;
  #isClosed: boolean;
  /** The leaves that this cursor has loaded. It reads no more ahead than that, so a lookup reads only what it needs. */
  #loadedLeaves = 0;

  constructor(view: PageView, table: TableName, from: ByteString, to: ByteString | undefined) {
    super();
    this.#view = view;
    this.#table = table;
    this.#from = from;
    this.#to = to;
    this.isVerified = view.checkRow !== undefined;
    const tree = view.file.trees.get(table);
    if (tree === undefined || (tree.depth === 0) !== (tree.rows === 0)) throw this.#corrupt();
    this.#tree = tree;
    this.#numbers = [tree.root];
    this.#leafLevel = tree.depth - 1;
    this.#isClosed = tree.depth === 0;
    if (!this.#isClosed) this.#moveBeforeRange();
  }

  #moveBeforeRange(): void {
    for (let level = 0; level < this.#leafLevel; level++) {
      const branch = this.#pageAt(level);
      const next = branch.search(this.#from, 1);
      const index = next < branch.count && branch.compare(next, this.#from) === 0 ? next : next - 1;
      this.#indexes.push(index);
      this.#numbers.push(branch.childOf(index));
    }
    this.#indexes.push(this.#pageAt(this.#leafLevel).search(this.#from, 0));
    const leaf = this.#move(-1);
    if (leaf === undefined) this.#index = -1;
    else this.#verifyRow(leaf);
  }

  next(): boolean {
    return this.#advance(true) !== undefined;
  }

  /** Like {@link PageCursor.next}, but does not read the row. */
  skip(): boolean {
    return this.#advance(false) !== undefined;
  }

  /** Moves to the next row and verifies it. Returns its leaf, or undefined at the end of the range. */
  #advance(isRead: boolean): CachedPage | undefined {
    const leaf = this.#isClosed ? undefined : this.#move(1);
    if (leaf !== undefined) this.#verifyRow(leaf, isRead);
    this.#isClosed = leaf === undefined || (this.#to !== undefined && leaf.compare(this.#index, this.#to) >= 0);
    return this.#isClosed ? undefined : leaf;
  }

  /** Counts the remaining rows, up to `maxRows`. Rows between two intact ones are counted without reading them. */
  count(maxRows: number): RowCount {
    let rows = 0;
    for (let leaf = this.#advance(false); leaf !== undefined; leaf = this.#advance(false)) {
      if (rows === maxRows) return { rows, next: leaf.keyOf(this.#index) };
      const end = this.#to === undefined ? leaf.count : leaf.search(this.#to, this.#index);
      const taken = Math.min(end - this.#index, maxRows - rows);
      rows += taken;
      this.#index += taken - 1;
      if (this.#leafLevel > 0 && this.#index === leaf.count - 1) rows += this.#skipCountedLeaves(maxRows - rows);
      this.#verifyRow(this.#pageAt(this.#leafLevel));
    }
    return { rows, next: undefined };
  }

  /** From the last row of a leaf, skips the siblings in the range that were counted before. Returns their rows. */
  #skipCountedLeaves(maxRows: number): number {
    const level = this.#leafLevel - 1;
    const parent = this.#pageAt(level);
    const leafRows = this.#view.leafRowsOf(parent);
    let child = this.#indexes[level] as number;
    leafRows[child] = this.#index + 1;
    // The child before the first separator that is not less than the end of the range may extend beyond it.
    const end = this.#to === undefined ? parent.count : parent.search(this.#to, 1) - 1;
    let rows = 0;
    for (; child + 1 < end; child++) {
      const next = leafRows[child + 1] as number;
      if (next === 0 || rows + next > maxRows) break;
      rows += next;
    }
    this.#indexes[level] = child;
    this.#numbers[level + 1] = parent.childOf(child);
    this.#index = (leafRows[child] as number) - 1;
    return rows;
  }

  override value(): Uint8Array {
    return Uint8Array.prototype.slice.call(this.bytes, this.at, this.at + this.length);
  }

  close(): void {
    this.#isClosed = true;
  }

  get #index(): number {
    return this.#indexes[this.#leafLevel] as number;
  }

  set #index(index: number) {
    this.#indexes[this.#leafLevel] = index;
  }

  /** Moves to the next or previous row of the table. Returns its leaf, or undefined if there is no such row. */
  #move(step: 1 | -1): CachedPage | undefined {
    for (let level = this.#leafLevel; level >= 0; level--) {
      let page = this.#pageAt(level);
      const index = (this.#indexes[level] as number) + step;
      if (index < 0 || index >= page.count) continue;
      this.#indexes[level] = index;
      for (let below = level + 1; below <= this.#leafLevel; below++) {
        this.#numbers[below] = page.childOf(this.#indexes[below - 1] as number);
        page = this.#pageAt(below);
        this.#indexes[below] = step === 1 ? 0 : page.count - 1;
      }
      return page;
    }
    return undefined;
  }

  /** @param isRead Whether to read the row even if it has been verified before. */
  #verifyRow(leaf: CachedPage, isRead = false): void {
    const index = this.#index;
    const wasVerified = leaf.verifiedRows[index] === 1;
    if (isRead || !wasVerified) this.#readRow(leaf, index);
    if (wasVerified) return;
    this.#view.checkRow?.(this.#table, this.key, this);
    leaf.verifiedRows[index] = 1;
  }

  #readRow(leaf: Page, index: number): void {
    const isOverflow = leaf.isOverflow(index);
    const bytes = isOverflow ? this.#view.readOverflow(leaf, index) : leaf.bytes;
    if (bytes === undefined) throw this.#corrupt();
    this.key = leaf.keyOf(index);
    this.bytes = bytes;
    this.at = isOverflow ? 0 : leaf.valueAt(index);
    this.length = leaf.valueBytes(index);
  }

  /** Returns a verified page of the current path. It is valid until the next call. */
  #pageAt(level: number): CachedPage {
    const number = this.#numbers[level] as number;
    const parent = level === 0 ? -1 : (this.#numbers[level - 1] as number);
    const indexInParent = level === 0 ? -1 : (this.#indexes[level - 1] as number);
    const page = this.#view.slotOf(number);
    if (page.number === number && page.parent === parent && page.indexInParent === indexInParent) return page;
    this.#load(page, level);
    page.number = number;
    page.parent = parent;
    page.indexInParent = indexInParent;
    return page;
  }

  /** Also verifies that the keys lie between the separators of the ancestors, which exposes a wrong pointer. */
  #load(page: CachedPage, level: number): void {
    let low: ByteString | undefined;
    let high: ByteString | undefined;
    for (let above = level - 1; above >= 0; above--) {
      const ancestor = this.#pageAt(above);
      const index = this.#indexes[above] as number;
      if (index > 0) low ??= ancestor.keyOf(index);
      if (index + 1 < ancestor.count) high ??= ancestor.keyOf(index + 1);
    }
    const isLeaf = level === this.#leafLevel;
    const first = isLeaf ? 0 : 1;
    const number = this.#numbers[level] as number;
    const isRead =
      page.unverifiedNumber === number ||
      this.#view.readPages(number, isLeaf && level > 0 ? this.#adjacentLeaves() : 1);
    if (isLeaf) this.#loadedLeaves++;
    page.number = page.unverifiedNumber = -1;
    page.verifiedRows.fill(0);
    const isIntact =
      isRead &&
      page.parse(number, isLeaf) &&
      page.isOrdered(first) &&
      (low === undefined || page.count === first || page.compare(first, low) >= 0) &&
      (high === undefined || page.count === first || page.compare(page.count - 1, high) < 0) &&
      (this.#leafLevel > 0 || page.count === this.#tree.rows);
    if (!isIntact) throw this.#corrupt();
  }

  /** Returns how many leaves to read at once: the current one, and the next siblings that follow it in the file and are not cached. */
  #adjacentLeaves(): number {
    const parent = this.#pageAt(this.#leafLevel - 1);
    const index = this.#indexes[this.#leafLevel - 1] as number;
    const first = this.#numbers[this.#leafLevel] as number;
    const maxCount = Math.min(this.#loadedLeaves, maxPagesPerRead, parent.count - index);
    let count = 1;
    while (
      count < maxCount &&
      parent.childOf(index + count) === first + count &&
      this.#view.slotOf(first + count).number !== first + count
    )
      count++;
    return count;
  }

  #corrupt(): CorruptRecordError {
    return new CorruptRecordError(this.#table, this.#from);
  }
}
