// Bulk-loads a B+tree from sorted rows, bottom-up, filling each page before starting the next. It buffers at most two
// pages per level, so memory use barely depends on the size of the tree.
import { bucketFlag, elementBytes, pageFlags, pageHeaderBytes, putPageHeader, putUint64 } from "./page-layout.ts";

/** Receives pages. Page IDs are assigned in write order. */
export interface PageSink {
  readonly pageBytes: number;
  /** The ID of the next page. */
  readonly nextPage: number;
  /** Writes whole pages. The implementation must copy them before returning. */
  write(pages: Buffer): void;
}

interface Child {
  /** The first key of the child page. */
  readonly key: Uint8Array;
  readonly page: number;
}

export class TreeWriter {
  readonly #sink: PageSink;
  readonly #branches: BranchLevel;
  readonly #page: Buffer;
  /** The concatenated keys and values of the current leaf. */
  readonly #content: Buffer;
  #contentBytes = 0;
  readonly #sizes: number[] = [];
  /** The flags of every leaf element. A tree holds either only buckets or only rows. */
  readonly #elementFlags: number;

  constructor(sink: PageSink, holds: "rows" | "buckets" = "rows") {
    this.#sink = sink;
    this.#branches = new BranchLevel(sink);
    this.#page = Buffer.alloc(sink.pageBytes);
    this.#content = Buffer.alloc(sink.pageBytes);
    this.#elementFlags = holds === "buckets" ? bucketFlag : 0;
  }

  /** Appends a row, copying its bytes. Keys must be added in strictly ascending order. */
  add(key: Uint8Array, value: Uint8Array): void {
    const rowBytes = elementBytes + key.length + value.length;
    const usedBytes = pageHeaderBytes + (this.#sizes.length / 2) * elementBytes + this.#contentBytes;
    if (usedBytes + rowBytes > this.#sink.pageBytes) {
      this.#writeLeaf();
      if (pageHeaderBytes + rowBytes > this.#sink.pageBytes) {
        this.#writeLargeRow(key, value);
        return;
      }
    }
    this.#content.set(key, this.#contentBytes);
    this.#content.set(value, this.#contentBytes + key.length);
    this.#contentBytes += key.length + value.length;
    this.#sizes.push(key.length, value.length);
  }

  /** Writes the remaining pages and returns the ID of the root page. */
  finish(): number {
    this.#writeLeaf();
    return this.#branches.finish() ?? this.#writePage(0);
  }

  /** Writes the current leaf, unless it is empty. */
  #writeLeaf(): void {
    const sizes = this.#sizes;
    if (sizes.length === 0) return;
    const key = Buffer.from(this.#content.subarray(0, sizes[0]));
    this.#branches.add({ key, page: this.#writePage(sizes.length / 2) });
    sizes.length = 0;
    this.#contentBytes = 0;
  }

  #writePage(count: number): number {
    const [page, sizes] = [this.#page, this.#sizes];
    const id = this.#sink.nextPage;
    putPageHeader(page, id, pageFlags.leaf, count, 0);
    let contentAt = pageHeaderBytes + count * elementBytes;
    page.set(this.#content.subarray(0, this.#contentBytes), contentAt);
    page.fill(0, contentAt + this.#contentBytes);
    for (let index = 0; index < count; index++) {
      const at = pageHeaderBytes + index * elementBytes;
      const [keyBytes, valueBytes] = [sizes[2 * index] as number, sizes[2 * index + 1] as number];
      this.#putElement(page, at, contentAt - at, keyBytes, valueBytes);
      contentAt += keyBytes + valueBytes;
    }
    this.#sink.write(page);
    return id;
  }

  #putElement(page: Buffer, at: number, position: number, keyBytes: number, valueBytes: number): void {
    page.writeUInt32LE(this.#elementFlags, at);
    page.writeUInt32LE(position, at + 4);
    page.writeUInt32LE(keyBytes, at + 8);
    page.writeUInt32LE(valueBytes, at + 12);
  }

  /** Writes a row that exceeds the page size as a separate leaf with overflow pages. */
  #writeLargeRow(key: Uint8Array, value: Uint8Array): void {
    const { pageBytes, nextPage } = this.#sink;
    const contentAt = pageHeaderBytes + elementBytes;
    const pages = pagesFor(contentAt + key.length + value.length, pageBytes);
    putPageHeader(pages, nextPage, pageFlags.leaf, 1, pages.length / pageBytes - 1);
    this.#putElement(pages, pageHeaderBytes, elementBytes, key.length, value.length);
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
