// Reads whole tables from the pages of LMDB's file, for dumps. A cursor costs a native call per row and a TLB miss per
// page of the memory map; reading runs of pages into one buffer is several times faster. It also turns a malformed page
// into an error, where the library may crash or end the table early.
//
// The caller holds a read transaction, so the pages that are reachable from its roots do not change. The layout is that
// of lmdb 2.9.4 on a 64-bit machine, in the machine's byte order. Sizes are in bytes.
//
//     page        := number 8, transaction 8, unused 2, flags 2, size of the offsets 2, start of the nodes 2,
//                    offsets 2 each, nodes
//     branch node := child page 4, its high bits 2, key size 2, key
//     leaf node   := value size 4, flags 2, key size 2, key, value or overflow
//     overflow    := first page 8, transaction 8, number of pages 8
//     tree        := unused 4, flags 2, depth 2, page counts 24, rows 8, root page 8
//
// Offsets count from the end of the page header. An overflow value follows the header of its first page.
import { readvSync } from "node:fs";
import { endianness } from "node:os";
import { putRange } from "../../../lib/bytes/wire-put.ts";
import { StorageError, UnreadablePageError } from "./backend.ts";
import type { BatchEncoder } from "./batch-codec.ts";
import { type TableName, tableNames } from "./tables.ts";

export const isLittleEndian = endianness() === "LE";
export const pageHeaderBytes = 24;
export const nodeHeaderBytes = 8;
export const treeBytes = 48;
export const pageFlags = { branch: 1, leaf: 2, meta: 8 } as const;
export const overflowFlag = 1;
/** Consecutive leaves are read with one system call, up to this size. It should fit the CPU's cache. */
const runBytes = 128 * 1024;

/** LMDB's data file, open for reading. */
export interface PageFile {
  readonly descriptor: number;
  readonly pageBytes: number;
  readonly sizeBytes: number;
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

export function uint64At(view: DataView, at: number): number {
  const first = view.getUint32(at, isLittleEndian);
  const second = view.getUint32(at + 4, isLittleEndian);
  return isLittleEndian ? first + second * 2 ** 32 : first * 2 ** 32 + second;
}

/** Consecutive pages. */
interface Run {
  readonly first: number;
  count: number;
}

function runsOf(pages: readonly number[], maxCount: number): Run[] {
  const runs: Run[] = [];
  for (const page of pages) {
    const last = runs.at(-1);
    if (last !== undefined && last.first + last.count === page && last.count < maxCount) last.count++;
    else runs.push({ first: page, count: 1 });
  }
  return runs;
}

/** Reads the rows of one table in key order. */
export class TableScan {
  readonly #file: PageFile;
  readonly #table: TableName;
  readonly #tableNumber: number;
  readonly #expectedRows: number;
  #rows = 0;
  readonly #run: Buffer;
  readonly #runView: DataView;
  /** The runs of leaves, in key order. */
  readonly #runs: Iterator<Run>;
  /** The page number of the current leaf, and of the last one in `#run`. */
  #leaf = 0;
  #lastLeaf = 0;
  /** The offset of the current leaf in `#run`. */
  #leafAt = 0;
  #nodeCount = 0;
  #nextNode = 0;

  /**
   * @param tree The table's row in the root database.
   * @throws StorageError `corrupt`
   */
  constructor(file: PageFile, table: TableName, tree: Uint8Array | undefined) {
    this.#file = file;
    this.#table = table;
    this.#tableNumber = tableNames.indexOf(table);
    if (tree?.length !== treeBytes) throw this.#corrupt("its root is missing");
    const view = viewOf(tree);
    const depth = view.getUint16(6, isLittleEndian);
    this.#expectedRows = uint64At(view, 32);
    this.#run = Buffer.allocUnsafe(depth > 1 ? Math.max(runBytes, file.pageBytes) : file.pageBytes);
    this.#runView = viewOf(this.#run);
    this.#runs = this.#runsBelow(depth === 0 ? [] : [uint64At(view, 40)], depth);
  }

  /**
   * Adds rows to `encoder` until it holds `maxBytes`. Returns false at the end of the table.
   * @throws StorageError `corrupt`
   */
  readInto(encoder: BatchEncoder, maxBytes: number): boolean {
    while (encoder.length < maxBytes) {
      if (this.#nextNode < this.#nodeCount) this.#addRow(encoder, this.#nextNode++);
      else if (!this.#moveToNextLeaf()) return false;
    }
    return true;
  }

  #moveToNextLeaf(): boolean {
    if (this.#leaf < this.#lastLeaf) {
      this.#leaf++;
      this.#leafAt += this.#file.pageBytes;
    } else if (!this.#readNextRun()) return false;
    this.#nodeCount = this.#checkPage(this.#runView, this.#leafAt, this.#leaf, pageFlags.leaf);
    this.#nextNode = 0;
    this.#rows += this.#nodeCount;
    return true;
  }

  #readNextRun(): boolean {
    const run = this.#runs.next();
    if (run.done ? this.#rows !== this.#expectedRows : this.#rows > this.#expectedRows)
      throw this.#corrupt(`expected ${this.#expectedRows} rows, found ${this.#rows}`);
    if (run.done) return false;
    const { first, count } = run.value;
    this.#read(this.#run, 0, count * this.#file.pageBytes, first * this.#file.pageBytes);
    this.#leaf = first;
    this.#lastLeaf = first + count - 1;
    this.#leafAt = 0;
    return true;
  }

  #addRow(encoder: BatchEncoder, index: number): void {
    const view = this.#runView;
    const nodeAt = this.#nodeAt(view, this.#leafAt, index);
    const valueBytes = view.getUint32(nodeAt, isLittleEndian);
    const isOverflow = view.getUint16(nodeAt + 4, isLittleEndian) === overflowFlag;
    const keyBytes = view.getUint16(nodeAt + 6, isLittleEndian);
    const keyAt = nodeAt + nodeHeaderBytes;
    const valueAt = keyAt + keyBytes;
    const end = valueAt + (isOverflow ? 8 : valueBytes);
    if (end > this.#leafAt + this.#file.pageBytes || valueBytes > this.#file.sizeBytes)
      throw this.#corrupt("a row exceeds its page");
    const at = encoder.addSpace(this.#tableNumber, keyBytes, valueBytes);
    // The key is followed by the value, both in a node and in a batch.
    putRange(encoder.bytes, at, this.#run, keyAt, isOverflow ? valueAt : end);
    if (!isOverflow) return;
    const offset = uint64At(view, valueAt) * this.#file.pageBytes + pageHeaderBytes;
    this.#read(encoder.bytes, at + keyBytes, valueBytes, offset);
  }

  /** @param depth 1 if `pages` are leaves. */
  *#runsBelow(pages: readonly number[], depth: number): Generator<Run> {
    if (depth <= 1) yield* runsOf(pages, this.#run.length / this.#file.pageBytes);
    else for (const page of pages) yield* this.#runsBelow(this.#childrenOf(page), depth - 1);
  }

  #childrenOf(page: number): number[] {
    const { pageBytes } = this.#file;
    const bytes = Buffer.allocUnsafe(pageBytes);
    const view = viewOf(bytes);
    this.#read(bytes, 0, pageBytes, page * pageBytes);
    return Array.from({ length: this.#checkPage(view, 0, page, pageFlags.branch) }, (_, index) => {
      const at = this.#nodeAt(view, 0, index);
      return view.getUint32(at, isLittleEndian) + view.getUint16(at + 4, isLittleEndian) * 2 ** 32;
    });
  }

  /** Returns the number of nodes. */
  #checkPage(view: DataView, at: number, page: number, flag: number): number {
    const offsetsBytes = view.getUint16(at + 20, isLittleEndian);
    const isValid =
      uint64At(view, at) === page &&
      (view.getUint16(at + 18, isLittleEndian) & 0xff) === flag &&
      offsetsBytes >= 2 &&
      pageHeaderBytes + offsetsBytes <= this.#file.pageBytes;
    if (!isValid) throw this.#corrupt(`page ${page} is malformed`);
    return offsetsBytes >>> 1;
  }

  #nodeAt(view: DataView, pageAt: number, index: number): number {
    const offset = pageHeaderBytes + view.getUint16(pageAt + pageHeaderBytes + 2 * index, isLittleEndian);
    if (offset + nodeHeaderBytes > this.#file.pageBytes) throw this.#corrupt("a node is outside its page");
    return pageAt + offset;
  }

  #read(target: Buffer, at: number, length: number, offset: number): void {
    const { descriptor, sizeBytes } = this.#file;
    if (offset >= sizeBytes || !readFully(descriptor, [target.subarray(at, at + length)], offset))
      throw this.#corrupt("a page is outside the file");
  }

  #corrupt(cause: string): StorageError {
    return new StorageError("corrupt", `failed to read table ${this.#table}: ${cause}`);
  }
}

/**
 * Fills `targets` from consecutive bytes of a file. Returns false if the file ends before that.
 * @throws UnreadablePageError
 */
export function readFully(descriptor: number, targets: readonly Uint8Array[], position: number): boolean {
  const bytes = targets.reduce((sum, { length }) => sum + length, 0);
  if (!Number.isSafeInteger(position + bytes)) return false;
  try {
    return readvSync(descriptor, targets, position) === bytes;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EIO") throw new UnreadablePageError();
    throw error;
  }
}
