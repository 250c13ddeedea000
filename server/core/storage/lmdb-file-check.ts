// Verifies the structure of a closed store without the library, which may crash on a corrupt file. This also covers
// what only a write uses: the free list, and the transaction numbers of pages. Sizes are in bytes.
//
//     meta page      := page header 24, magic 4, version 4, unused 16, free list's tree 48, root database's tree 48,
//                       last page 8, transaction 8
//     free list row  := number of pages 8, page numbers 8 each
//
// The first four bytes of the free list's tree are the page size. lmdb-page-reader.ts describes the other pages.
import { closeSync, fstatSync, openSync } from "node:fs";
import type { Clock } from "../../../lib/time/clock.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import { StorageError } from "./backend.ts";
import { Page, type Tree, treeAt } from "./lmdb-page.ts";
import { isLittleEndian, pageFlags, pageHeaderBytes, readFully, treeBytes, uint64At } from "./lmdb-page-reader.ts";

const metaBytes = 160;
const metaPages = 2;
const magic = 0xbeef_c0de;
const formatVersion = 2;
/** The flags of the free list's tree also describe the file. */
const encryptedFlag = 0x2000;
const integerKeyFlag = 8;
const pageSizes = [4096, 8192, 16_384, 32_768, 65_536];
/** The node flag of a row in the root database. */
const treeFlag = 2;
const pagesPerTurn = 4096;

/**
 * @param sampleBytes Of a larger file, about this much of the tables' leaves is read, evenly spread. A file that may be
 *   truncated is read whole.
 * @throws StorageError `corrupt`
 */
export async function checkStoreFile(path: string, clock: Clock, sampleBytes = Infinity): Promise<void> {
  const descriptor = openSync(path, "r");
  try {
    let pages = 0;
    for (const _ of new FileCheck(path, descriptor, sampleBytes).run())
      if (++pages % pagesPerTurn === 0) await nextTurn(clock);
  } finally {
    closeSync(descriptor);
  }
}

/** Visits a row, and yields once per page that it reads. */
type RowVisitor = (leaf: Page, index: number) => Iterable<void>;

class FileCheck {
  readonly #path: string;
  readonly #descriptor: number;
  readonly #pageBytes: number;
  /** The newer meta page. */
  readonly #meta: DataView;
  /** For each page of the file, whether a tree or the free list contains it. */
  readonly #isClaimed: Uint8Array;
  /** The file may end before pages that are free. */
  #pagesBeyondFile = 0;
  /** One in this many leaves of the tables is read. */
  readonly #leafStride: number;
  #leaves = 0;

  constructor(path: string, descriptor: number, sampleBytes: number) {
    this.#path = path;
    this.#descriptor = descriptor;
    const first = this.#read(0, metaBytes);
    const isMeta =
      first.getUint16(18, isLittleEndian) === pageFlags.meta &&
      first.getUint32(24, isLittleEndian) === magic &&
      first.getUint32(28, isLittleEndian) === formatVersion &&
      (first.getUint16(52, isLittleEndian) & encryptedFlag) === 0;
    this.#expect(isMeta, 0);
    this.#pageBytes = first.getUint32(48, isLittleEndian);
    this.#expect(pageSizes.includes(this.#pageBytes), 0);
    const second = this.#read(this.#pageBytes, metaBytes);
    this.#expect(second.getUint32(48, isLittleEndian) === this.#pageBytes, 1);
    this.#meta = uint64At(second, 152) > uint64At(first, 152) ? second : first;
    this.#isClaimed = new Uint8Array(Math.floor(fstatSync(descriptor).size / this.#pageBytes)).fill(1, 0, metaPages);
    const { length: pages } = this.#isClaimed;
    const isWhole = uint64At(this.#meta, 144) < pages;
    this.#leafStride = isWhole ? Math.max(1, Math.ceil((pages * this.#pageBytes) / sampleBytes)) : 1;
  }

  *run(): Iterable<void> {
    const meta = new Uint8Array(this.#meta.buffer);
    const [freeList, root] = [treeAt(meta, 48), treeAt(meta, 96)];
    this.#expect((freeList.flags & 0xff) === integerKeyFlag && root.flags === 0, "a tree's description");
    yield* this.#checkTree(root, (leaf, index) => this.#checkTable(leaf, index));
    yield* this.#checkTree(freeList, (leaf, index) => this.#checkFreePages(leaf, index));
    this.#expect(uint64At(this.#meta, 144) < this.#isClaimed.length + this.#pagesBeyondFile, 0);
  }

  #checkTable(leaf: Page, index: number): Iterable<void> {
    this.#expect(leaf.flagsOf(index) === treeFlag && leaf.valueBytes(index) === treeBytes, "a table");
    const tree = treeAt(leaf.bytes, leaf.valueAt(index));
    this.#expect(tree.flags === 0, "a table");
    return this.#checkTree(tree, (rows, row) => this.#checkValue(rows, row), this.#leafStride);
  }

  *#checkValue(leaf: Page, index: number): Iterable<void> {
    if (leaf.flagsOf(index) === 0) return;
    const pages = leaf.isOverflow(index) ? leaf.overflowOf(index) : undefined;
    if (pages === undefined) throw this.#corrupt("a row");
    const { first, count } = pages;
    const header = this.#read(first * this.#pageBytes, pageHeaderBytes);
    const isValid = uint64At(header, 0) === first && header.getUint32(20, isLittleEndian) === count;
    this.#expect(isValid && uint64At(header, 8) <= uint64At(this.#meta, 152), first);
    for (let number = first; number < first + count; number++) {
      this.#claim(number);
      // The page has no structure, but may contain a bad sector.
      this.#read(number * this.#pageBytes, this.#pageBytes);
      yield;
    }
  }

  *#checkFreePages(leaf: Page, index: number): Iterable<void> {
    yield* this.#checkValue(leaf, index);
    const length = leaf.valueBytes(index);
    const first = leaf.isOverflow(index) ? leaf.overflowOf(index)?.first : undefined;
    const list =
      first === undefined
        ? new DataView(leaf.bytes.buffer, leaf.valueAt(index), length)
        : this.#read(first * this.#pageBytes + pageHeaderBytes, length);
    this.#expect(length >= 8 && uint64At(list, 0) < length / 8, "the free list");
    for (let entry = uint64At(list, 0); entry > 0; entry--) {
      const number = uint64At(list, 8 * entry);
      if (number >= this.#isClaimed.length && number <= uint64At(this.#meta, 144)) this.#pagesBeyondFile++;
      else this.#claim(number);
    }
  }

  *#checkTree({ depth, rows, root }: Tree, visit: RowVisitor, stride = 1): Iterable<void> {
    const found = depth === 0 ? 0 : yield* this.#checkPage(root, depth, visit, stride);
    // The root of an empty tree has all bits set.
    this.#expect((found === rows || stride > 1) && (depth > 0 || root === 2 ** 64), "a tree");
  }

  /** Returns the number of rows below the page, in the leaves that were read. */
  *#checkPage(number: number, depth: number, visit: RowVisitor, stride: number): Generator<void, number> {
    this.#claim(number);
    if (depth === 1 && this.#leaves++ % stride !== 0) return 0;
    const page = new Page(this.#pageBytes);
    // LMDB takes a page of a later transaction for its own copy, and writes to the read-only map.
    this.#expect(
      page.read(this.#descriptor, number, depth === 1) && page.transaction <= uint64At(this.#meta, 152),
      number,
    );
    yield;
    let rows = depth === 1 ? page.count : 0;
    for (let index = 0; index < page.count; index++) {
      if (depth === 1) yield* visit(page, index);
      else rows += yield* this.#checkPage(page.childOf(index), depth - 1, visit, stride);
    }
    return rows;
  }

  #claim(number: number): void {
    this.#expect(this.#isClaimed[number] === 0 && number <= uint64At(this.#meta, 144), `a pointer to page ${number}`);
    this.#isClaimed[number] = 1;
  }

  #read(position: number, length: number): DataView {
    const bytes = new Uint8Array(length);
    this.#expect(readFully(this.#descriptor, [bytes], position), `the content at byte ${position}`);
    return new DataView(bytes.buffer);
  }

  /** @param where A page number or a description. */
  #expect(isTrue: boolean, where: number | string): void {
    if (!isTrue) throw this.#corrupt(typeof where === "number" ? `page ${where}` : where);
  }

  #corrupt(where: string): StorageError {
    return new StorageError("corrupt", `failed to verify ${this.#path}: ${where} is malformed`);
  }
}
