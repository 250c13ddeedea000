// A private copy of a branch or leaf page of LMDB's file, which cannot change after it has been verified.
// lmdb-page-reader.ts describes the layout.
import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import {
  isLittleEndian,
  nodeHeaderBytes,
  overflowFlag,
  pageFlags,
  pageHeaderBytes,
  readFully,
  uint64At,
} from "./lmdb-page-reader.ts";

/** A node refers to an overflow value by its first page, its transaction and its number of pages. */
const overflowReferenceBytes = 24;
/** The type of a page, and two flags that exist only within a write transaction. With one of those, each write fails. */
const checkedFlags = 0xc0ff;

/** The description of a B-tree, from a row of the root database or from a meta page. */
export interface Tree {
  readonly flags: number;
  /** 0 if the tree is empty, and 1 if its root is a leaf. */
  readonly depth: number;
  readonly rows: number;
  readonly root: number;
}

export function treeAt(bytes: Uint8Array, at: number): Tree {
  const view = new DataView(bytes.buffer, bytes.byteOffset + at);
  const [flags, depth] = [view.getUint16(4, isLittleEndian), view.getUint16(6, isLittleEndian)];
  return { flags, depth, rows: uint64At(view, 32), root: uint64At(view, 40) };
}

export class Page {
  readonly bytes: Buffer;
  readonly #view: DataView;
  /** Nodes are aligned to two bytes. */
  readonly #words: Uint16Array;
  /** The number of nodes. */
  count = 0;

  constructor(pageBytes: number) {
    this.bytes = Buffer.allocUnsafeSlow(pageBytes);
    this.#view = new DataView(this.bytes.buffer);
    this.#words = new Uint16Array(this.bytes.buffer);
  }

  /** Reads a page, and returns whether its structure is intact. */
  read(descriptor: number, number: number, isLeaf: boolean): boolean {
    return readFully(descriptor, [this.bytes], number * this.bytes.length) && this.parse(number, isLeaf);
  }

  /**
   * Returns whether `bytes` hold an intact page with this number. LMDB leaves no gaps between nodes, so they must cover the
   * end of the page exactly. That exposes a wrong count, offset or size.
   */
  parse(number: number, isLeaf: boolean): boolean {
    const { length } = this.bytes;
    const offsetsBytes = this.#uint16At(20);
    const nodesAt = pageHeaderBytes + this.#uint16At(22);
    const isHeaderValid =
      uint64At(this.#view, 0) === number &&
      (this.#uint16At(18) & checkedFlags) === (isLeaf ? pageFlags.leaf : pageFlags.branch) &&
      offsetsBytes > 0 &&
      offsetsBytes % 2 === 0 &&
      pageHeaderBytes + offsetsBytes <= nodesAt;
    if (!isHeaderValid || nodesAt > length) return false;
    this.count = offsetsBytes / 2;
    // If each node starts where another ends, all terms but the outermost cancel. Unlike sizes, squares also differ
    // when an offset points to another node of the same size.
    let squares = 0;
    for (let index = 0; index < this.count; index++) {
      const start = this.#nodeAt(index);
      if (start < nodesAt || start + nodeHeaderBytes > length || (start & 1) !== 0) return false;
      let end = start + nodeHeaderBytes + this.#uint16At(start + 6);
      if (isLeaf) {
        const isOverflow = this.#uint16At(start + 4) === overflowFlag;
        end += isOverflow ? overflowReferenceBytes : this.#view.getUint32(start, isLittleEndian);
      }
      end += end & 1;
      squares += end * end - start * start;
    }
    return squares === length * length - nodesAt * nodesAt;
  }

  /** Whether the keys from index `first` on ascend strictly. The first key of a branch is not used. */
  isOrdered(first: number): boolean {
    const view = this.#view;
    for (let index = first + 1; index < this.count; index++) {
      let left = this.#keyAt(index - 1);
      let right = this.#keyAt(index);
      const rightEnd = right + this.#uint16At(right - 2);
      const commonEnd = left + Math.min(this.#uint16At(left - 2), rightEnd - right);
      for (; left + 4 <= commonEnd && view.getInt32(left) === view.getInt32(right); left += 4) right += 4;
      for (; left < commonEnd && view.getUint8(left) === view.getUint8(right); left++) right++;
      if (left < commonEnd ? view.getUint8(left) > view.getUint8(right) : right === rightEnd) return false;
    }
    return true;
  }

  /** The transaction that wrote the page. */
  get transaction(): number {
    return uint64At(this.#view, 8);
  }

  keyOf(index: number): ByteString {
    return byteStringFrom(this.bytes, this.#keyAt(index), this.valueAt(index));
  }

  /** Returns a negative number, 0 or a positive number if the node's key is less than, equal to or greater than `key`. */
  compare(index: number, key: ByteString): number {
    return this.#compareFrom(0, index, key);
  }

  /** Like {@link Page.compare}, if the first `start` bytes are equal. The magnitude is 1 + the common length. */
  #compareFrom(start: number, index: number, key: ByteString): number {
    const { bytes } = this;
    const at = this.#keyAt(index);
    const keyBytes = this.#uint16At(at - 2);
    const end = Math.min(keyBytes, key.length);
    let offset = start;
    while (offset < end && bytes[at + offset] === key.charCodeAt(offset)) offset++;
    const order = offset < end ? (bytes[at + offset] as number) - key.charCodeAt(offset) : keyBytes - key.length;
    return Math.sign(order) * (offset + 1);
  }

  /**
   * Returns the first index from `first` on whose key is not less than `key`, or the number of nodes. The keys must be
   * ordered: a prefix that `key` shares with both bounds is not compared again.
   */
  search(key: ByteString, first: number): number {
    let low = first;
    let lowCommonBytes = 0;
    let highCommonBytes = 0;
    for (let high = this.count; low < high;) {
      const middle = (low + high) >>> 1;
      const order = this.#compareFrom(Math.min(lowCommonBytes, highCommonBytes), middle, key);
      if (order === 0) return middle;
      if (order < 0) {
        low = middle + 1;
        lowCommonBytes = -order - 1;
      } else {
        high = middle;
        highCommonBytes = order - 1;
      }
    }
    return low;
  }

  /** Returns the page number of a branch's child. */
  childOf(index: number): number {
    return this.valueBytes(index) + this.flagsOf(index) * 2 ** 32;
  }

  flagsOf(index: number): number {
    return this.#uint16At(this.#nodeAt(index) + 4);
  }

  isOverflow(index: number): boolean {
    return this.flagsOf(index) === overflowFlag;
  }

  /** Returns the offset of a leaf's value, or of the reference to an overflow value. */
  valueAt(index: number): number {
    const at = this.#keyAt(index);
    return at + this.#uint16At(at - 2);
  }

  valueBytes(index: number): number {
    return this.#view.getUint32(this.#nodeAt(index), isLittleEndian);
  }

  /** Returns the pages of an overflow value, or undefined if they are too few for its size. */
  overflowOf(index: number): { readonly first: number; readonly count: number } | undefined {
    const at = this.valueAt(index);
    const first = uint64At(this.#view, at);
    const count = uint64At(this.#view, at + 16);
    return pageHeaderBytes + this.valueBytes(index) <= count * this.bytes.length ? { first, count } : undefined;
  }

  #keyAt(index: number): number {
    return this.#nodeAt(index) + nodeHeaderBytes;
  }

  #nodeAt(index: number): number {
    return pageHeaderBytes + this.#uint16At(pageHeaderBytes + 2 * index);
  }

  #uint16At(at: number): number {
    return this.#words[at >>> 1] as number;
  }
}
