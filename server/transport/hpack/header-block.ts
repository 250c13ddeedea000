// Assembles header blocks from HEADERS and CONTINUATION frames and decodes them. The last request head is cached,
// because most calls on a connection have byte-identical header blocks.

import { errorCode, headerTableBytesDefault } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";
import type { TransportLimits } from "../limits.ts";
import { HpackDecoder } from "./hpack-decoder.ts";
import { RequestHead, trailerProblem } from "./request-head.ts";

/** A decoded request head, "too-large" (respond with 431), or the reason why the request is malformed. */
export type HeaderBlockResult = RequestHead | "too-large" | { readonly problem: string };

/** Larger header blocks are rare and are not cached. */
const maxCachedBlockBytes = 512;

export class HeaderBlockReader {
  readonly #decoder: HpackDecoder;
  readonly #maxBlockBytes: number;
  readonly #maxContinuationFrames: number;
  /** The incomplete header block, while CONTINUATION frames are expected. */
  #open: { readonly streamId: number; readonly chunks: Buffer[]; sizeBytes: number; frames: number } | undefined;
  /** The block of `#cachedHead` is the first `#cachedBytes` of this buffer, which is reused. */
  #cachedBlock = new Uint8Array(0);
  #cachedBytes = 0;
  #cachedHead: RequestHead | undefined;

  constructor(limits: TransportLimits) {
    this.#decoder = new HpackDecoder(limits.maxHeaderListBytes);
    this.#maxBlockBytes = limits.maxHeaderBlockBytes;
    this.#maxContinuationFrames = limits.maxContinuationFrames;
  }

  /** The ID of the stream with an incomplete header block, or 0. If set, only its CONTINUATION frames may follow. */
  get openStreamId(): number {
    return this.#open?.streamId ?? 0;
  }

  /** Starts a header block from a HEADERS frame without END_HEADERS. */
  begin(streamId: number, bytes: Buffer, start: number, end: number): void {
    this.#open = { streamId, chunks: [], sizeBytes: 0, frames: -1 };
    this.continue(bytes, start, end);
  }

  /** Appends a fragment. Throws {@link ConnectionError} ENHANCE_YOUR_CALM if the block exceeds a limit. */
  continue(bytes: Buffer, start: number, end: number): void {
    const open = this.#open!;
    open.frames += 1;
    open.sizeBytes += end - start;
    if (open.sizeBytes > this.#maxBlockBytes || open.frames > this.#maxContinuationFrames) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "header block too large");
    }
    // Copy the fragment, so that it does not retain the whole socket read.
    open.chunks.push(Buffer.from(bytes.subarray(start, end)));
  }

  /** Returns the assembled header block and resets the reader. */
  complete(): Buffer {
    const block = Buffer.concat(this.#open!.chunks);
    this.#open = undefined;
    return block;
  }

  /** Decodes a request's header block. Throws {@link ConnectionError} COMPRESSION_ERROR if it is not valid HPACK. */
  readRequest(block: Buffer, start: number, end: number): HeaderBlockResult {
    const length = end - start;
    const cached = this.#cachedHead;
    if (cached !== undefined && this.#cachedBytes === length && this.#isCached(block, start)) return cached;
    const { fields, isTooLarge, changedTable } = this.#decoder.decode(block, start, end);
    // The cached block may reference dynamic table indexes that have now shifted.
    if (changedTable) this.#cachedHead = undefined;
    if (isTooLarge) return "too-large";
    const head = RequestHead.from(fields);
    if (typeof head === "string") return { problem: head };
    // A short block can expand to large headers, which are charged to the budget only while a call is open.
    if (!changedTable && length <= maxCachedBlockBytes && head.sizeBytes <= headerTableBytesDefault) {
      if (this.#cachedBlock.length < length) this.#cachedBlock = new Uint8Array(length);
      for (let i = 0; i < length; i++) this.#cachedBlock[i] = block[start + i]!;
      this.#cachedBytes = length;
      this.#cachedHead = head;
    }
    return head;
  }

  #isCached(block: Buffer, start: number): boolean {
    for (let i = 0; i < this.#cachedBytes; i++) if (this.#cachedBlock[i] !== block[start + i]) return false;
    return true;
  }

  /** Decodes trailers, or a header block on a closed stream. Returns the reason if the block is malformed. */
  readTrailers(block: Buffer, start: number, end: number): string | undefined {
    const { fields, isTooLarge, changedTable } = this.#decoder.decode(block, start, end);
    if (changedTable) this.#cachedHead = undefined;
    return isTooLarge ? "trailers too large" : trailerProblem(fields);
  }
}
