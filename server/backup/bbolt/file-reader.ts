// Reads the buckets and rows of a bbolt file in key order, one page at a time. The file is untrusted: every page is
// validated, and errors include the page ID.
import type { DiskFile } from "../../../lib/files/disk.ts";
import {
  bucketFlag,
  bucketHeaderBytes,
  decodeMetaPage,
  elementBytes,
  getUint64,
  type Meta,
  maxPageBytes,
  minPageBytes,
  pageFlags,
  pageHeaderBytes,
} from "./page-layout.ts";

/** A random-access file. A short read means end of file. */
export type ReadableFile = Pick<DiskFile, "read" | "sizeBytes">;

export interface FileRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** The file is corrupt or is not a bbolt database. The message includes the location. */
export class CorruptFileError extends Error {
  override readonly name = "CorruptFileError";
}

/** A bucket: either the ID of its root page, or an inline leaf page stored in the parent's row. */
type Bucket = { readonly root: number } | { readonly leaf: Buffer };

interface Page {
  readonly id: number;
  readonly bytes: Buffer;
  readonly count: number;
  readonly isLeaf: boolean;
}

export class BboltReader {
  readonly #file: ReadableFile;
  readonly #meta: Meta;
  readonly #buckets = new Map<string, Bucket>();

  /** @throws CorruptFileError */
  constructor(file: ReadableFile) {
    this.#file = file;
    this.#meta = readMeta(file);
    const { pageBytes, pageCount, root } = this.#meta;
    if (pageCount * pageBytes > file.sizeBytes()) {
      throw new CorruptFileError(
        `truncated file: expected ${pageCount} pages of ${pageBytes} bytes, got ${file.sizeBytes()} bytes`,
      );
    }
    for (const { key, value } of this.#walk({ root }, bucketFlag)) {
      this.#buckets.set(key.toString("latin1"), bucketIn(key, value));
    }
  }

  /** The size of all pages in bytes. The file may be longer because of a digest or preallocated space. */
  get sizeBytes(): number {
    return this.#meta.pageCount * this.#meta.pageBytes;
  }

  /** The names of all buckets, in byte order. */
  get bucketNames(): readonly string[] {
    return [...this.#buckets.keys()];
  }

  /**
   * Iterates over a bucket's rows in key order. Yields nothing if the bucket does not exist. Each row is valid only
   * until the next is requested.
   * @throws CorruptFileError
   */
  *rows(bucket: string): IterableIterator<FileRow> {
    const found = this.#buckets.get(bucket);
    if (found !== undefined) yield* this.#walk(found, 0);
  }

  *#walk(bucket: Bucket, elementFlags: number): IterableIterator<FileRow> {
    const memory = { bytes: Buffer.alloc(this.#meta.pageBytes) };
    // A stack of the page IDs that remain to be read.
    const ahead: number[] = [];
    let page = "leaf" in bucket ? checkedPage(bucket.leaf, 0) : this.#readPage(bucket.root, memory);
    let last: Buffer | undefined;
    for (let pagesRead = 1; ; pagesRead++) {
      // Guard against cycles: a valid tree visits each page at most once.
      if (pagesRead > this.#meta.pageCount) throw corruptPage(page.id, "the page tree contains a cycle");
      if (page.isLeaf) {
        for (let index = 0; index < page.count; index++) {
          const row = rowAt(page, index, elementFlags);
          if (last !== undefined && last.compare(row.key) >= 0)
            throw corruptPage(page.id, `key ${index} is out of order`);
          last = row.key;
          yield row;
        }
        if (last !== undefined) last = Buffer.from(last);
      } else {
        for (let index = page.count - 1; index >= 0; index--) {
          ahead.push(getUint64(page.bytes, pageHeaderBytes + index * elementBytes + 8));
        }
      }
      const next = ahead.pop();
      if (next === undefined) return;
      page = this.#readPage(next, memory);
    }
  }

  #readPage(id: number, memory: { bytes: Buffer }): Page {
    const { pageBytes, pageCount } = this.#meta;
    if (id < 2 || id >= pageCount) throw new CorruptFileError(`reference to page ${id}, which is out of range`);
    const first = this.#read(id, 1, memory);
    const pages = first.readUInt32LE(12) + 1;
    if (id + pages > pageCount) throw corruptPage(id, `overflow pages extend past the last page (${pageCount - 1})`);
    if (first.readUInt32LE(0) !== id || first.readUInt32LE(4) !== 0) {
      throw corruptPage(id, `header has the wrong page ID ${getUint64(first, 0)}`);
    }
    if (pages * pageBytes > memory.bytes.length) memory.bytes = Buffer.alloc(pages * pageBytes);
    return checkedPage(pages === 1 ? first : this.#read(id, pages, memory), id);
  }

  #read(id: number, pages: number, memory: { readonly bytes: Buffer }): Buffer {
    const { pageBytes } = this.#meta;
    const bytes = this.#file.read(id * pageBytes, pages * pageBytes, memory.bytes);
    if (bytes.length < pages * pageBytes) throw corruptPage(id, "unexpected end of file");
    return bytes;
  }
}

/** Returns the valid meta page with the highest transaction ID. */
function readMeta(file: ReadableFile): Meta {
  const metas: Meta[] = [];
  const first = decodeMetaPage(file.read(0, minPageBytes));
  if (first !== undefined) metas.push(first);
  // If the first meta page is corrupt, the page size is unknown, so try each possible size.
  for (let pageBytes = minPageBytes; pageBytes <= maxPageBytes; pageBytes *= 2) {
    if (first !== undefined && first.pageBytes !== pageBytes) continue;
    const second = decodeMetaPage(file.read(pageBytes, minPageBytes));
    if (second?.pageBytes === pageBytes) metas.push(second);
  }
  const meta = metas.sort((a, b) => b.transactionId - a.transactionId)[0];
  if (meta === undefined) throw new CorruptFileError("not an etcd database: no valid meta page found");
  const { pageBytes } = meta;
  if (pageBytes < minPageBytes || pageBytes > maxPageBytes || !Number.isInteger(Math.log2(pageBytes))) {
    throw new CorruptFileError(`invalid page size ${pageBytes}`);
  }
  return meta;
}

/** Validates a page header. `bytes` is the whole page, including overflow pages. */
function checkedPage(bytes: Buffer, id: number): Page {
  const flags = bytes.length < pageHeaderBytes ? 0 : bytes.readUInt16LE(8);
  if (flags !== pageFlags.leaf && flags !== pageFlags.branch) throw corruptPage(id, "not a leaf or branch page");
  const count = bytes.readUInt16LE(10);
  const isLeaf = flags === pageFlags.leaf;
  if (pageHeaderBytes + count * elementBytes > bytes.length || (count === 0 && !isLeaf)) {
    throw corruptPage(id, `invalid element count ${count}`);
  }
  return { id, bytes, count, isLeaf };
}

function rowAt({ id, bytes, count }: Page, index: number, elementFlags: number): FileRow {
  const at = pageHeaderBytes + index * elementBytes;
  const keyAt = at + bytes.readUInt32LE(at + 4);
  const valueAt = keyAt + bytes.readUInt32LE(at + 8);
  const end = valueAt + bytes.readUInt32LE(at + 12);
  if (bytes.readUInt32LE(at) !== elementFlags) {
    throw corruptPage(id, `element ${index} is ${elementFlags === bucketFlag ? "not a bucket" : "not a row"}`);
  }
  if (keyAt < pageHeaderBytes + count * elementBytes || valueAt === keyAt || end > bytes.length) {
    throw corruptPage(id, `element ${index} is out of bounds`);
  }
  return { key: bytes.subarray(keyAt, valueAt), value: bytes.subarray(valueAt, end) };
}

function bucketIn(name: Buffer, value: Buffer): Bucket {
  if (value.length < bucketHeaderBytes)
    throw new CorruptFileError(`bucket ${name.toString("latin1")} has a truncated header`);
  const root = getUint64(value, 0);
  return root === 0 ? { leaf: Buffer.from(value.subarray(bucketHeaderBytes)) } : { root };
}

function corruptPage(id: number, what: string): CorruptFileError {
  return new CorruptFileError(`page ${id}: ${what}`);
}
