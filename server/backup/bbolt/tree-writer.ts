// Bulk-loads a B+tree from sorted rows, bottom-up, filling each page before starting the next. It buffers one leaf and
// two pages per level, so memory use barely depends on the size of the tree.
import { putBytes, putRange } from "../../../lib/bytes/wire-put.ts";
import { bucketFlag, elementBytes, pageFlags, pageHeaderBytes, putPageHeader, putUint64 } from "./page-layout.ts";

/** Receives pages. Page IDs are assigned in write order. */
export interface PageSink {
  readonly pageBytes: number;
  /** The ID of the next page. */
  readonly nextPage: number;
  /** False if the pages are only counted. */
  readonly needsValues: boolean;
  /** Writes whole pages. The implementation must copy them before returning. */
  write(pages: Buffer): void;
}

interface Child {
  /** The first key of the child page. */
  readonly key: Uint8Array;
  readonly page: number;
}

/**
 * A leaf may continue over this many pages. With one page, rows of 1 KiB would leave a fifth of the file empty. bbolt
 * splits a large leaf when it first changes it.
 */
const maxLeafPages = 8;

export class TreeWriter {
  readonly #sink: PageSink;
  readonly #branches: BranchLevel;
  readonly #maxLeafBytes: number;
  /**
   * The current leaf. Its keys and values start at `#maxLeafBytes`. The header and the elements are put in front of
   * them once their number is known.
   */
  readonly #leaf: Buffer;
  readonly #leafView: DataView;
  #contentBytes = 0;
  /** The key size and value size of each row. */
  readonly #sizes: Uint32Array;
  #count = 0;
  /** The flags of every leaf element. A tree holds either only buckets or only rows. */
  readonly #elementFlags: number;

  constructor(sink: PageSink, holds: "rows" | "buckets" = "rows") {
    this.#sink = sink;
    this.#branches = new BranchLevel(sink);
    this.#maxLeafBytes = sink.pageBytes * maxLeafPages;
    this.#leaf = Buffer.alloc(2 * this.#maxLeafBytes);
    this.#leafView = new DataView(this.#leaf.buffer, this.#leaf.byteOffset, this.#leaf.length);
    this.#sizes = new Uint32Array((2 * this.#maxLeafBytes) / elementBytes);
    this.#elementFlags = holds === "buckets" ? bucketFlag : 0;
  }

  /** Appends a row with the value [start, end), copying its bytes. Keys must be added in strictly ascending order. */
  add(key: Uint8Array, value: Uint8Array, start = 0, end = value.length): void {
    const valueBytes = Math.max(0, end - start);
    const rowBytes = elementBytes + key.length + valueBytes;
    if (pageHeaderBytes + this.#count * elementBytes + this.#contentBytes + rowBytes > this.#maxLeafBytes) {
      this.#writeLeaf();
      if (pageHeaderBytes + rowBytes > this.#maxLeafBytes) {
        this.#writeLargeRow(key, value.subarray(start, end));
        return;
      }
    }
    const valueAt = putBytes(this.#leaf, this.#maxLeafBytes + this.#contentBytes, key);
    if (this.#sink.needsValues) putRange(this.#leaf, valueAt, value, start, end);
    this.#contentBytes += key.length + valueBytes;
    this.#sizes[2 * this.#count] = key.length;
    this.#sizes[2 * this.#count++ + 1] = valueBytes;
  }

  /** Writes the remaining pages and returns the ID of the root page. */
  finish(): number {
    this.#writeLeaf();
    return this.#branches.finish() ?? this.#writePage();
  }

  /** Writes the current leaf, unless it is empty. */
  #writeLeaf(): void {
    if (this.#count === 0) return;
    const key = Buffer.from(this.#leaf.subarray(this.#maxLeafBytes, this.#maxLeafBytes + (this.#sizes[0] as number)));
    this.#branches.add({ key, page: this.#writePage() });
    this.#count = 0;
    this.#contentBytes = 0;
  }

  #writePage(): number {
    const { pageBytes, nextPage: id } = this.#sink;
    const start = this.#maxLeafBytes - this.#count * elementBytes - pageHeaderBytes;
    let contentAt = this.#maxLeafBytes;
    for (let index = 0; index < this.#count; index++) {
      const at = start + pageHeaderBytes + index * elementBytes;
      const keyBytes = this.#sizes[2 * index] as number;
      const valueBytes = this.#sizes[2 * index + 1] as number;
      this.#putElement(this.#leafView, at, contentAt - at, keyBytes, valueBytes);
      contentAt += keyBytes + valueBytes;
    }
    const pageCount = Math.ceil((contentAt - start) / pageBytes);
    const pages = this.#leaf.subarray(start, start + pageCount * pageBytes);
    putPageHeader(pages, id, pageFlags.leaf, this.#count, pageCount - 1);
    pages.fill(0, contentAt - start);
    this.#sink.write(pages);
    return id;
  }

  #putElement(page: DataView, at: number, position: number, keyBytes: number, valueBytes: number): void {
    page.setUint32(at, this.#elementFlags, true);
    page.setUint32(at + 4, position, true);
    page.setUint32(at + 8, keyBytes, true);
    page.setUint32(at + 12, valueBytes, true);
  }

  /** Writes a row that exceeds the size of a leaf as a separate leaf with overflow pages. */
  #writeLargeRow(key: Uint8Array, value: Uint8Array): void {
    const { pageBytes, nextPage } = this.#sink;
    const contentAt = pageHeaderBytes + elementBytes;
    const pages = pagesFor(contentAt + key.length + value.length, pageBytes);
    putPageHeader(pages, nextPage, pageFlags.leaf, 1, pages.length / pageBytes - 1);
    this.#putElement(
      new DataView(pages.buffer, pages.byteOffset),
      pageHeaderBytes,
      elementBytes,
      key.length,
      value.length,
    );
    pages.set(key, contentAt);
    pages.set(value, contentAt + key.length);
    this.#sink.write(pages);
    this.#branches.add({ key: Buffer.from(key), page: nextPage });
  }
}

function pagesFor(contentBytes: number, pageBytes: number): Buffer {
  return Buffer.alloc(Math.ceil(contentBytes / pageBytes) * pageBytes);
}

/**
 * One level of branch pages. bbolt requires at least two children per branch page, including the last one. A full page
 * is therefore held back until the next has two children, so that they can be rebalanced at the end.
 */
class BranchLevel {
  readonly #sink: PageSink;
  #above: BranchLevel | undefined;
  #held: Child[] = [];
  #open: Child[] = [];
  #openBytes = pageHeaderBytes;

  constructor(sink: PageSink) {
    this.#sink = sink;
  }

  add(child: Child): void {
    const childBytes = elementBytes + child.key.length;
    // Always keep at least two children on a page, even if their keys need overflow pages.
    if (this.#open.length >= 2 && this.#openBytes + childBytes > this.#sink.pageBytes) {
      this.#held = this.#open;
      this.#open = [];
      this.#openBytes = pageHeaderBytes;
    }
    this.#open.push(child);
    this.#openBytes += childBytes;
    if (this.#open.length === 2 && this.#held.length > 0) {
      this.#pass(this.#held);
      this.#held = [];
    }
  }

  /** Writes the remaining pages. Returns the ID of the root page, or undefined if no child was added. */
  finish(): number | undefined {
    const [held, open] = [this.#held, this.#open];
    if (held.length > 0) {
      // The open page has only one child, so borrow one from the held page or merge into it.
      if (held.length > 2) open.unshift(held.pop() as Child);
      else held.push(open.pop() as Child);
    }
    if (this.#above === undefined && (held.length === 0 || open.length === 0)) {
      const children = held.length === 0 ? open : held;
      return children.length > 1 ? this.#write(children) : children[0]?.page;
    }
    for (const children of [held, open]) if (children.length > 0) this.#pass(children);
    return this.#above?.finish();
  }

  #pass(children: readonly Child[]): void {
    this.#above ??= new BranchLevel(this.#sink);
    this.#above.add({ key: (children[0] as Child).key, page: this.#write(children) });
  }

  #write(children: readonly Child[]): number {
    const { pageBytes, nextPage } = this.#sink;
    let contentAt = pageHeaderBytes + children.length * elementBytes;
    const pages = pagesFor(
      children.reduce((bytes, { key }) => bytes + key.length, contentAt),
      pageBytes,
    );
    putPageHeader(pages, nextPage, pageFlags.branch, children.length, pages.length / pageBytes - 1);
    for (const [index, { key, page }] of children.entries()) {
      const at = pageHeaderBytes + index * elementBytes;
      pages.writeUInt32LE(contentAt - at, at);
      pages.writeUInt32LE(key.length, at + 4);
      putUint64(pages, page, at + 8);
      pages.set(key, contentAt);
      contentAt += key.length;
    }
    this.#sink.write(pages);
    return nextPage;
  }
}
