// Writes a bbolt file as one stream of pages: buckets with rows in order, in bounded memory. The first two pages are known
// last, and go to the start of the file then.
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
/** A list of free pages that is there, and empty: whoever opens the file need not look for them in the whole tree. */
const freelistPage = 2;

export interface BucketWriter {
  /** Adds a row whose key is greater than those before. The bytes are copied. */
  add(key: Uint8Array, value: Uint8Array): void;
}

/** Takes the rows of a database. */
export interface BucketsWriter {
  /** The bucket of this name, made at the first call. Several may be written to in turn. */
  bucket(name: string): BucketWriter;
}

export class BboltWriter implements BucketsWriter {
  readonly #sink: { -readonly [K in keyof PageSink]: PageSink[K] };
  readonly #buckets = new Map<string, TreeWriter>();

  /**
   * @param write Takes pages one after the other, the first for offset 2 * `pageBytes`. They are to be copied before it
   *   returns.
   */
  constructor(write: (pages: Buffer) => void, pageBytes = pageBytesDefault) {
    this.#sink = {
      pageBytes,
      nextPage: metaPages,
      write: (pages) => {
        this.#sink.nextPage += pages.length / pageBytes;
        write(pages);
      },
    };
    const freelist = Buffer.alloc(pageBytes);
    putPageHeader(freelist, freelistPage, pageFlags.freelist, 0, 0);
    this.#sink.write(freelist);
  }

  bucket(name: string): BucketWriter {
    let writer = this.#buckets.get(name);
    if (writer === undefined) {
      writer = new TreeWriter(this.#sink);
      this.#buckets.set(name, writer);
    }
    return writer;
  }

  /** Writes what is left, and returns the first two pages. Nothing more may be written then. */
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
    // The next transaction writes the page that its number says, which must be the one with the lower number here.
    const head = [2, 1].map((transactionId, page) => encodeMetaPage(page, { ...meta, transactionId }));
    return { head: Buffer.concat(head), sizeBytes: pageCount * pageBytes };
  }
}
