// From HEADERS and CONTINUATION frames to header lists: puts the chunks of a block together within limits, decodes each
// block exactly once, and remembers the latest request head, since most calls of a client repeat it byte for byte.

import { errorCode } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";
import type { TransportLimits } from "../limits.ts";
import { HpackDecoder } from "./hpack-decoder.ts";
import { RequestHead, trailerProblem } from "./request-head.ts";

/** What a request's header block came to: a head, "too-large" (answer 431), or why it is malformed. */
export type HeaderBlockResult = RequestHead | "too-large" | { readonly problem: string };

/** Heads with longer blocks are rare and not worth remembering. */
const maxCachedBlockBytes = 512;

export class HeaderBlockReader {
  readonly #decoder: HpackDecoder;
  readonly #maxBlockBytes: number;
  readonly #maxContinuationFrames: number;
  /** The block that CONTINUATION frames are still to complete. */
  #open: { readonly streamId: number; readonly chunks: Buffer[]; sizeBytes: number; frames: number } | undefined;
  #cachedBlock: Buffer | undefined;
  #cachedHead: RequestHead | undefined;

  constructor(limits: TransportLimits) {
    this.#decoder = new HpackDecoder(limits.maxHeaderListBytes);
    this.#maxBlockBytes = limits.maxHeaderBlockBytes;
    this.#maxContinuationFrames = limits.maxContinuationFrames;
  }

  /** The stream whose header block is incomplete, 0 where there is none: only its CONTINUATION may come next. */
  get openStreamId(): number {
    return this.#open?.streamId ?? 0;
  }

  /** Starts a block whose HEADERS frame did not end it. */
  begin(streamId: number, bytes: Buffer, start: number, end: number): void {
    this.#open = { streamId, chunks: [], sizeBytes: 0, frames: -1 };
    this.continue(bytes, start, end);
  }

  /** Adds a chunk. Throws {@link ConnectionError} ENHANCE_YOUR_CALM at the limits. */
  continue(bytes: Buffer, start: number, end: number): void {
    const open = this.#open!;
    open.frames += 1;
    open.sizeBytes += end - start;
    if (open.sizeBytes > this.#maxBlockBytes || open.frames > this.#maxContinuationFrames) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "header block too large");
    }
    // A copy: the reads that the chunks lie in need not be kept alive.
    open.chunks.push(Buffer.from(bytes.subarray(start, end)));
  }

  /** Ends the block that CONTINUATION completed and returns all of it. */
  complete(): Buffer {
    const block = Buffer.concat(this.#open!.chunks);
    this.#open = undefined;
    return block;
  }

  /** Decodes a request's block. Throws {@link ConnectionError} COMPRESSION_ERROR. */
  readRequest(block: Buffer, start: number, end: number): HeaderBlockResult {
    const length = end - start;
    const cached = this.#cachedBlock;
    if (cached !== undefined && cached.length === length && isSame(cached, block, start)) {
      return this.#cachedHead!;
    }
    const { fields, isTooLarge, changedTable } = this.#decoder.decode(block, start, end);
    // Whatever was remembered may name entries that are elsewhere in the table now.
    if (changedTable) this.#cachedBlock = undefined;
    if (isTooLarge) return "too-large";
    const head = RequestHead.from(fields);
    if (typeof head === "string") return { problem: head };
    if (!changedTable && length <= maxCachedBlockBytes) {
      this.#cachedBlock = Buffer.from(block.subarray(start, end));
      this.#cachedHead = head;
    }
    return head;
  }

  /** Decodes a block that is not a request's: trailers, or one for a stream that is refused. Returns a problem, if any. */
  readTrailers(block: Buffer, start: number, end: number): string | undefined {
    const { fields, isTooLarge, changedTable } = this.#decoder.decode(block, start, end);
    if (changedTable) this.#cachedBlock = undefined;
    return isTooLarge ? "trailers too large" : trailerProblem(fields);
  }
}

function isSame(cached: Buffer, block: Buffer, start: number): boolean {
  for (let i = 0; i < cached.length; i++) {
    if (cached[i] !== block[start + i]) return false;
  }
  return true;
}
