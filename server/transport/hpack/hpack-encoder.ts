// HPACK encoder (RFC 7541) for responses. Only `content-type: application/grpc` and `grpc-status: 0` are added to the
// dynamic table, after which each takes one octet. Other fields are sent as literals without Huffman coding. Blocks are
// written directly to the output buffer, so the client decodes them in encoding order, as HPACK requires.

import { putFrameHeader } from "../frame-writer.ts";
import {
  frameBytesDefault,
  frameFlag,
  frameHeaderBytes,
  frameType,
  headerTableBytesDefault,
} from "../http2-constants.ts";
import type { OutputBuffer } from "../output-buffer.ts";
import { headerFieldOverheadBytes } from "./header-field.ts";
import { dynamicIndexFirst, staticNameIndex } from "./hpack-static-table.ts";

/** Response header fields other than `:status`. Names must be lowercase, and values Latin-1. */
export type ResponseFields = readonly (readonly [name: string, value: string])[];

const grpcContentType = ["content-type", "application/grpc"] as const;
const grpcStatusOk = ["grpc-status", "0"] as const;
const sizeOf = ([name, value]: readonly [string, string]): number =>
  name.length + value.length + headerFieldOverheadBytes;
/** The dynamic table size needed to hold both indexed fields. */
const requiredTableBytes = sizeOf(grpcContentType) + sizeOf(grpcStatusOk);

/** The index of `:status: 200` in the static table. */
const statusOkIndex = 8;

/** Upper bound for a block of `:status`, the two indexed fields and pending table size updates. */
const maxSmallBlockBytes = 64;

export class HpackEncoder {
  readonly #output: OutputBuffer;
  #isTableUsable = true;
  /** Number of insertions so far. The next two fields hold its value when each indexed field was inserted. */
  #insertions = 0;
  #contentTypeAt: number | undefined;
  #statusOkAt: number | undefined;
  /** The current maximum table size. `#sizeUpdates` lists the updates that must start the next block. */
  #tableBytes = headerTableBytesDefault;
  #sizeUpdates: number[] = [];
  #at = 0;

  constructor(output: OutputBuffer) {
    this.#output = output;
  }

  /**
   * Applies the client's SETTINGS_HEADER_TABLE_SIZE, capped at the default. A change must be signalled in the next
   * block (RFC 7541 section 4.2). Indexing is disabled if the two fields no longer fit.
   */
  onTableSize(sizeBytes: number): void {
    const chosen = Math.min(sizeBytes, headerTableBytesDefault);
    if (chosen === this.#tableBytes) return;
    // Only the smallest and the final size need to be signalled.
    if (this.#sizeUpdates.length > 0 && Math.min(...this.#sizeUpdates) >= chosen) this.#sizeUpdates = [];
    this.#sizeUpdates = [...this.#sizeUpdates.slice(0, 1), chosen];
    this.#tableBytes = chosen;
    if (chosen < requiredTableBytes) this.#isTableUsable = false;
  }

  /** Writes the HEADERS frame that starts a gRPC response. */
  writeGrpcHeaders(streamId: number): void {
    const start = this.#begin(maxSmallBlockBytes);
    this.#put(0x88);
    this.#contentTypeAt = this.#putIndexed(grpcContentType, this.#contentTypeAt);
    this.#finish(start, streamId, false);
  }

  /** Writes trailers that contain only `grpc-status: 0`. */
  writeGrpcOk(streamId: number): void {
    const start = this.#begin(maxSmallBlockBytes);
    this.#statusOkAt = this.#putIndexed(grpcStatusOk, this.#statusOkAt);
    this.#finish(start, streamId, true);
  }

  /** Writes a HEADERS frame, followed by CONTINUATION frames if needed. `status` is undefined for trailers. */
  write(streamId: number, status: number | undefined, fields: ResponseFields, endsStream: boolean): void {
    let sizeBytes = maxSmallBlockBytes;
    // A literal takes its name and value plus at most 1 + 6 + 6 octets of type and lengths.
    for (const [name, value] of fields) sizeBytes += name.length + value.length + 13;
    const start = this.#begin(sizeBytes);
    if (status !== undefined) this.#putStatus(status);
    for (const field of fields) {
      if (field[0] === grpcContentType[0] && field[1] === grpcContentType[1]) {
        this.#contentTypeAt = this.#putIndexed(grpcContentType, this.#contentTypeAt);
      } else this.#putLiteral(field, 0x00, 4);
    }
    if (this.#at - start - frameHeaderBytes <= frameBytesDefault) this.#finish(start, streamId, endsStream);
    else this.#finishLong(start, streamId, endsStream);
  }

  #begin(maxBlockBytes: number): number {
    const start = this.#output.reserve(frameHeaderBytes + maxBlockBytes);
    this.#at = start + frameHeaderBytes;
    if (this.#sizeUpdates.length > 0) {
      for (const sizeBytes of this.#sizeUpdates) this.#putInteger(0x20, 5, sizeBytes);
      this.#sizeUpdates = [];
    }
    return start;
  }

  #finish(start: number, streamId: number, endsStream: boolean): void {
    const flags = frameFlag.endHeaders | (endsStream ? frameFlag.endStream : 0);
    const length = this.#at - start - frameHeaderBytes;
    putFrameHeader(this.#output.bytes, start, length, frameType.headers, flags, streamId);
    this.#output.endAt(this.#at);
  }

  /** Splits a block that exceeds the frame size into HEADERS and CONTINUATION frames. */
  #finishLong(start: number, streamId: number, endsStream: boolean): void {
    const block = Buffer.from(this.#output.bytes.subarray(start + frameHeaderBytes, this.#at));
    this.#output.endAt(start);
    for (let from = 0; from < block.length; from += frameBytesDefault) {
      const chunk = block.subarray(from, from + frameBytesDefault);
      const isLast = from + chunk.length === block.length;
      const type = from === 0 ? frameType.headers : frameType.continuation;
      const flags = (isLast ? frameFlag.endHeaders : 0) | (from === 0 && endsStream ? frameFlag.endStream : 0);
      const at = this.#output.reserve(frameHeaderBytes + chunk.length);
      putFrameHeader(this.#output.bytes, at, chunk.length, type, flags, streamId);
      this.#output.bytes.set(chunk, at + frameHeaderBytes);
    }
  }

  #put(byte: number): void {
    this.#output.bytes[this.#at++] = byte;
  }

  #putStatus(status: number): void {
    if (status === 200) this.#put(0x80 | statusOkIndex);
    else this.#putLiteral([":status", String(status)], 0x00, 4);
  }

  /** Writes an indexed field, or a literal with incremental indexing on first use. Returns its insertion number. */
  #putIndexed(field: readonly [string, string], insertedAt: number | undefined): number | undefined {
    if (!this.#isTableUsable) {
      this.#putLiteral(field, 0x00, 4);
      return undefined;
    }
    if (insertedAt !== undefined) {
      this.#put(0x80 | (dynamicIndexFirst + this.#insertions - insertedAt));
      return insertedAt;
    }
    this.#putLiteral(field, 0x40, 6);
    this.#insertions += 1;
    return this.#insertions;
  }

  #putLiteral([name, value]: readonly [string, string], pattern: number, prefixBits: number): void {
    const nameIndex = staticNameIndex.get(name) ?? 0;
    this.#putInteger(pattern, prefixBits, nameIndex);
    if (nameIndex === 0) this.#putString(name);
    this.#putString(value);
  }

  #putString(text: string): void {
    this.#putInteger(0x00, 7, text.length);
    this.#at += this.#output.bytes.write(text, this.#at, "latin1");
  }

  #putInteger(pattern: number, prefixBits: number, value: number): void {
    const mask = (1 << prefixBits) - 1;
    if (value < mask) {
      this.#put(pattern | value);
      return;
    }
    this.#put(pattern | mask);
    let rest = value - mask;
    while (rest >= 0x80) {
      this.#put((rest & 0x7f) | 0x80);
      rest >>>= 7;
    }
    this.#put(rest);
  }
}
