// Assembles header blocks from HEADERS and CONTINUATION frames and decodes them.

import { errorCode } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";
import type { TransportLimits } from "../limits.ts";
import { HpackDecoder } from "./hpack-decoder.ts";
import { RequestHead, trailerProblem } from "./request-head.ts";

/** A decoded request head, "too-large" (respond with 431), or the reason why the request is malformed. */
export type HeaderBlockResult = RequestHead | "too-large" | { readonly problem: string };

export class HeaderBlockReader {
  readonly #decoder: HpackDecoder;
  readonly #maxBlockBytes: number;
  readonly #maxContinuationFrames: number;
  /** The incomplete header block, while CONTINUATION frames are expected. */
  #open: { readonly streamId: number; readonly chunks: Buffer[]; sizeBytes: number; frames: number } | undefined;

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
    const { fields, isTooLarge } = this.#decoder.decode(block, start, end);
    if (isTooLarge) return "too-large";
    const head = RequestHead.from(fields);
    return typeof head === "string" ? { problem: head } : head;
  }

  /** Decodes trailers, or a header block on a closed stream. Returns the reason if the block is malformed. */
  readTrailers(block: Buffer, start: number, end: number): string | undefined {
    const { fields, isTooLarge } = this.#decoder.decode(block, start, end);
    return isTooLarge ? "trailers too large" : trailerProblem(fields);
  }
}
