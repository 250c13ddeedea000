// The bbolt file format: fixed-size pages, of which the first two are meta pages and the rest are leaf, branch or
// freelist pages. Integers are little-endian, and sizes below are in bytes.
//
//     page           := id 8, flags 2, count 2, overflow 4, content
//     leaf element   := flags 4, pos 4, key size 4, value size 4
//     branch element := pos 4, key size 4, page 8
//     meta           := magic 4, version 4, page size 4, flags 4, root 8, sequence 8, freelist 8, pages 8, txid 8, FNV-1a 8
//
// A page's content continues over `overflow` further pages, which have no header. Keys and values follow the array of
// elements, and `pos` is relative to the start of its element.

export const pageHeaderBytes = 16;
export const elementBytes = 16;
/** The size of the header of a bucket's value: root page ID 8, sequence 8. */
export const bucketHeaderBytes = 16;

export const pageFlags = { branch: 1, leaf: 2, meta: 4, freelist: 16 } as const;
/** Flag of a leaf element whose value is a bucket. */
export const bucketFlag = 1;

export const pageBytesDefault = 4096;
export const minPageBytes = 1024;
export const maxPageBytes = 65_536;

const magic = 0xed0cdaed;
const version = 2;
const metaBytes = 64;
const checksumAt = 56;

export interface Meta {
  readonly pageBytes: number;
  /** The root page of the top-level tree, whose rows are the buckets. */
  readonly root: number;
  readonly freelist: number;
  /** The number of pages in the file, including the meta pages. */
  readonly pageCount: number;
  /** If both meta pages are valid, the one with the higher transaction ID is used. */
  readonly transactionId: number;
}

/** Writes the header of a page at the start of `page`. */
export function putPageHeader(page: Buffer, id: number, flags: number, count: number, overflow: number): void {
  putUint64(page, id, 0);
  page.writeUInt16LE(flags, 8);
  page.writeUInt16LE(count, 10);
  page.writeUInt32LE(overflow, 12);
}

export function putUint64(target: Buffer, value: number, at: number): void {
  target.writeUInt32LE(value % 0x1_0000_0000, at);
  target.writeUInt32LE(Math.floor(value / 0x1_0000_0000), at + 4);
}

/** Values above 2^53 lose precision, but still fail every bounds check on page IDs. */
export function getUint64(source: Buffer, at: number): number {
  return source.readUInt32LE(at) + source.readUInt32LE(at + 4) * 0x1_0000_0000;
}

export function encodeMetaPage(id: number, meta: Meta): Buffer {
  const page = Buffer.alloc(meta.pageBytes);
  putPageHeader(page, id, pageFlags.meta, 0, 0);
  const body = page.subarray(pageHeaderBytes);
  body.writeUInt32LE(magic, 0);
  body.writeUInt32LE(version, 4);
  body.writeUInt32LE(meta.pageBytes, 8);
  putUint64(body, meta.root, 16);
  putUint64(body, meta.freelist, 32);
  putUint64(body, meta.pageCount, 40);
  putUint64(body, meta.transactionId, 48);
  body.writeBigUInt64LE(fnv1a(body.subarray(0, checksumAt)), checksumAt);
  return page;
}

/** Decodes a meta page. Returns undefined if its magic number, version or checksum is wrong. */
export function decodeMetaPage(page: Buffer): Meta | undefined {
  const body = page.subarray(pageHeaderBytes, pageHeaderBytes + metaBytes);
  if (body.length < metaBytes || body.readUInt32LE(0) !== magic || body.readUInt32LE(4) !== version) return undefined;
  if (body.readBigUInt64LE(checksumAt) !== fnv1a(body.subarray(0, checksumAt))) return undefined;
  return {
    pageBytes: body.readUInt32LE(8),
    root: getUint64(body, 16),
    freelist: getUint64(body, 32),
    pageCount: getUint64(body, 40),
    transactionId: getUint64(body, 48),
  };
}

function fnv1a(bytes: Uint8Array): bigint {
  let hash = 0xcbf29ce484222325n;
  for (const byte of bytes) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}
