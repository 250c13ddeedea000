// Writes a bbolt file as a stream of pages, from sorted rows and in bounded memory. The two meta pages at the start of
// the file are produced last.
import {
  bucketHeaderBytes,
  encodeMetaPage,
  type Meta,
  pageBytesDefault,
  pageFlags,
  putPageHeader,
  putUint64,
} from "./page-layout.ts";
import { type PageSink, TreeWriter } from "./tree-writer.ts";

const metaPages = 2;
/** The file has an empty freelist page, so that bbolt does not have to scan the whole tree to rebuild it on open. */
const freelistPage = 2;

export interface BucketWriter {
  /** Appends a row with the value [start, end), copying its bytes. Keys must be added in strictly ascending order. */
  add(key: Uint8Array, value: Uint8Array, start?: number, end?: number): void;
}

/** A sink for the rows of a database. */
export interface BucketsWriter {
  /** Returns the writer for a bucket, creating it on first use. Writes to different buckets may be interleaved. */
  bucket(name: string): BucketWriter;
}

export class BboltWriter implements BucketsWriter {
  readonly #sink: { -readonly [K in keyof PageSink]: PageSink[K] };
  readonly #buckets = new Map<string, TreeWriter>();

  /**
   * @param write Receives consecutive pages, starting at file offset 2 * `pageBytes`. It must copy them before
   *   returning. Without it, the writer only computes the meta pages and the size.
   */
  constructor(write: ((pages: Buffer) => void) | undefined, pageBytes = pageBytesDefault) {
    this.#sink = {
      pageBytes,
      nextPage: metaPages,
      needsValues: write !== undefined,
      write: (pages) => {
        this.#sink.nextPage += pages.length / pageBytes;
        write?.(pages);
      },
    };
    const freelist = Buffer.alloc(pageBytes);
    putPageHeader(freelist, freelistPage, pageFlags.freelist, 0, 0);
    this.#sink.write(freelist);
  }

  bucket(name: string): BucketWriter {
    return this.#buckets.getOrInsertComputed(name, () => new TreeWriter(this.#sink));
  }

  /** Writes the remaining pages, and returns the two meta pages as `head`. The writer must not be used afterwards. */
  finish(): { readonly head: Buffer; readonly sizeBytes: number } {
    const top = new TreeWriter(this.#sink, "buckets");
    const buckets = [...this.#buckets].map(([name, writer]) => ({ name: Buffer.from(name), root: writer.finish() }));
    for (const { name, root } of buckets.sort((a, b) => Buffer.compare(a.name, b.name))) {
      const value = Buffer.alloc(bucketHeaderBytes);
      putUint64(value, root, 0);
      top.add(name, value);
    }
    const { pageBytes } = this.#sink;
    const root = top.finish();
    const pageCount = this.#sink.nextPage;
    const meta: Omit<Meta, "transactionId"> = { pageBytes, root, freelist: freelistPage, pageCount };
    // bbolt writes a transaction's meta to page (txid % 2), so the next one must overwrite the older meta page.
    const head = [2, 1].map((transactionId, page) => encodeMetaPage(page, { ...meta, transactionId }));
    return { head: Buffer.concat(head), sizeBytes: pageCount * pageBytes };
  }
}
