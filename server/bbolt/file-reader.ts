// Reads a bbolt file: buckets, and the rows of each in order, with one page of each level in memory. Nothing that it says is
// taken on trust: a page that cannot be what it should be ends the reading, with its number.
import type { DiskFile } from "../lib/disk.ts";
import {
  bucketFlag,
  bucketHeaderBytes,
  decodeMetaPage,
  elementBytes,
  getUint64,
  type Meta,
  pageBytesMax,
  pageBytesMin,
  pageFlags,
  pageHeaderBytes,
} from "./page-layout.ts";

/** A file that may be read at any place. Fewer bytes than asked for mean that it ends there. */
export type ReadableFile = Pick<DiskFile, "read" | "sizeBytes">;

export interface FileRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** The file is not what it should be. The message says where. */
export class CorruptFileError extends Error {
  override readonly name = "CorruptFileError";
}

/** A bucket is the page of its root, or so small that it lies in the row that names it. */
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
        `the file has ${file.sizeBytes()} bytes, and ${pageCount} pages of ${pageBytes} bytes should be in it`,
      );
    }
    for (const { key, value } of this.#walk({ root }, bucketFlag)) {
      this.#buckets.set(key.toString("latin1"), bucketIn(key, value));
    }
  }

  /** Bytes of all pages; a checksum, or room for more, may follow them. */
  get sizeBytes(): number {
    return this.#meta.pageCount * this.#meta.pageBytes;
  }

  /** Names of all buckets, in order. */
  get bucketNames(): readonly string[] {
    return [...this.#buckets.keys()];
  }

  /**
   * Rows of a bucket in the order of their keys; none where there is no such bucket. Each is good until the next is asked
   * for.
   * @throws CorruptFileError
   */
  *rows(bucket: string): IterableIterator<FileRow> {
    const found = this.#buckets.get(bucket);
    if (found !== undefined) yield* this.#walk(found, 0);
  }

  *#walk(bucket: Bucket, elementFlags: number): IterableIterator<FileRow> {
    const memory = { bytes: Buffer.alloc(this.#meta.pageBytes) };
    // Pages that are still to be read, the next one last.
    const ahead: number[] = [];
    let page = "leaf" in bucket ? checkedPage(bucket.leaf, 0) : this.#readPage(bucket.root, memory);
    let last: Buffer | undefined;
    for (let pagesRead = 1; ; pagesRead++) {
      // A page that is in a tree twice would make it endless.
      if (pagesRead > this.#meta.pageCount) throw corruptPage(page.id, "the pages of a tree form a circle");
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
    if (id < 2 || id >= pageCount) throw new CorruptFileError(`there is no page ${id}, to which a tree leads`);
    const first = this.#read(id, 1, memory);
    const pages = first.readUInt32LE(12) + 1;
    if (id + pages > pageCount) throw corruptPage(id, `it would end behind the file's last page, ${pageCount - 1}`);
    if (first.readUInt32LE(0) !== id || first.readUInt32LE(4) !== 0) {
      throw corruptPage(id, `it says that it is page ${getUint64(first, 0)}`);
    }
    if (pages * pageBytes > memory.bytes.length) memory.bytes = Buffer.alloc(pages * pageBytes);
    return checkedPage(pages === 1 ? first : this.#read(id, pages, memory), id);
  }

  #read(id: number, pages: number, memory: { readonly bytes: Buffer }): Buffer {
    const { pageBytes } = this.#meta;
    const bytes = this.#file.read(id * pageBytes, pages * pageBytes, memory.bytes);
    if (bytes.length < pages * pageBytes) throw corruptPage(id, "the file ends within it");
    return bytes;
  }
}

/** The newer one of the two metas that is whole. */
function readMeta(file: ReadableFile): Meta {
  const metas: Meta[] = [];
  const first = decodeMetaPage(file.read(0, pageBytesMin));
  if (first !== undefined) metas.push(first);
  // Where the first one is damaged it is not known how large pages are.
  for (let pageBytes = pageBytesMin; pageBytes <= pageBytesMax; pageBytes *= 2) {
    if (first !== undefined && first.pageBytes !== pageBytes) continue;
    const second = decodeMetaPage(file.read(pageBytes, pageBytesMin));
    if (second?.pageBytes === pageBytes) metas.push(second);
  }
  const meta = metas.sort((a, b) => b.transactionId - a.transactionId)[0];
  if (meta === undefined)
    throw new CorruptFileError("neither of the first two pages says that this is an etcd database");
  const { pageBytes } = meta;
  if (pageBytes < pageBytesMin || pageBytes > pageBytesMax || !Number.isInteger(Math.log2(pageBytes))) {
    throw new CorruptFileError(`pages of ${pageBytes} bytes`);
  }
  return meta;
}

/** @param bytes The whole page. */
function checkedPage(bytes: Buffer, id: number): Page {
  const flags = bytes.length < pageHeaderBytes ? 0 : bytes.readUInt16LE(8);
  if (flags !== pageFlags.leaf && flags !== pageFlags.branch) throw corruptPage(id, "it is neither leaf nor branch");
  const count = bytes.readUInt16LE(10);
  const isLeaf = flags === pageFlags.leaf;
  if (pageHeaderBytes + count * elementBytes > bytes.length || (count === 0 && !isLeaf)) {
    throw corruptPage(id, `it cannot have ${count} elements`);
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
    throw corruptPage(id, `element ${index} lies outside of it`);
  }
  return { key: bytes.subarray(keyAt, valueAt), value: bytes.subarray(valueAt, end) };
}

function bucketIn(name: Buffer, value: Buffer): Bucket {
  if (value.length < bucketHeaderBytes) throw new CorruptFileError(`bucket ${name.toString("latin1")} has no root`);
  const root = getUint64(value, 0);
  return root === 0 ? { leaf: Buffer.from(value.subarray(bucketHeaderBytes)) } : { root };
}

function corruptPage(id: number, what: string): CorruptFileError {
  return new CorruptFileError(`page ${id}: ${what}`);
}
