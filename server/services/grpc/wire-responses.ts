// Responses of hot-path RPCs that encode themselves directly into the connection's output buffer, without an
// intermediate buffer. Other transports get the same bytes from `encodeResponse`.
import {
  maxVarint64Bytes,
  maxVarintBytes,
  putBytes,
  putVarint,
  putVarint64,
  varintLength,
} from "../../lib/wire-put.ts";
import { KeyValueBlocks, sizeBytesOf } from "../../state/mvcc/key-value-blocks.ts";
import type { PutResult, TxnResult } from "../../state/outcome.ts";
import type { RangeResult } from "../../state/range-read.ts";
import { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { FastMethodHooks } from "../../transport/grpc/grpc-method.ts";
import type { EventsMessage } from "../../watch/watch-stream.ts";
import type { Header } from "./header.ts";

/** A response that encodes itself into a caller-provided buffer. */
export interface WireResponse {
  /** An upper bound of the encoded size. */
  readonly maxSizeBytes: number;
  /** Encodes the message into `target` at offset `at` and returns the end offset. */
  writeTo(target: Uint8Array, at: number): number;
}

/** The response type of hot-path handlers. */
export type ServiceResponse = WireResponse | EncodedMessage;

/** Encodes a response into a buffer, for transports that do not support in-place encoding. */
export function encodeResponse(response: ServiceResponse): Uint8Array {
  if (response instanceof EncodedMessage) return response.toBytes();
  const bytes = Buffer.allocUnsafe(response.maxSizeBytes);
  return bytes.subarray(0, response.writeTo(bytes, 0));
}

/** The FastMethodHooks for methods that return a WireResponse. */
export const responseHooks: Required<
  Pick<FastMethodHooks<never, WireResponse>, "responseSizeBytes" | "responseEncodeInto">
> = {
  responseSizeBytes: (response) => response.maxSizeBytes,
  responseEncodeInto: (response, target, start) => response.writeTo(target, start),
};

/** Maximum size of the tag and length of a length-delimited field. */
const maxFieldBytes = 1 + maxVarintBytes;

function putField(target: Uint8Array, at: number, tag: number, bytes: Uint8Array): number {
  target[at] = tag;
  return putBytes(target, putVarint(target, at + 1, bytes.length), bytes);
}

/** Encodes a PutResponse. Also used for responses that contain only a header. */
export class PutWireResponse implements WireResponse {
  readonly maxSizeBytes: number;
  readonly #header: Header;
  readonly #result: PutResult;

  constructor(header: Header, result: PutResult) {
    this.#header = header;
    this.#result = result;
    const { previous } = result;
    this.maxSizeBytes = header.maxSizeBytes + (previous === undefined ? 0 : maxFieldBytes + previous.length);
  }

  writeTo(target: Uint8Array, at: number): number {
    const { revision, previous } = this.#result;
    const end = this.#header.writeTo(target, at, revision);
    return previous === undefined ? end : putField(target, end, 0x12, previous);
  }
}

/** Encodes a TxnResponse that contains only puts. Other txns are encoded by response-encoder.ts. */
export class PutTxnWireResponse implements WireResponse {
  readonly maxSizeBytes: number;
  readonly #header: Header;
  readonly #result: TxnResult;

  /** @param result Must contain only puts without `prev_kv`. */
  constructor(header: Header, result: TxnResult) {
    this.#header = header;
    this.#result = result;
    this.maxSizeBytes = header.maxSizeBytes + 2 + result.results.length * (7 + maxVarintBytes);
  }

  writeTo(target: Uint8Array, at: number): number {
    const { revision, succeeded, results } = this.#result;
    let end = this.#header.writeTo(target, at, revision);
    if (succeeded) {
      target[end++] = 0x10;
      target[end++] = 1;
    }
    // Each result is ResponseOp { PutResponse { header { revision } } }, so every length fits in one byte.
    for (let i = 0; i < results.length; i++) {
      const { revision: putRevision } = results[i] as PutResult;
      const length = varintLength(putRevision);
      target[end] = 0x1a;
      target[end + 1] = length + 5;
      target[end + 2] = 0x12;
      target[end + 3] = length + 3;
      target[end + 4] = 0x0a;
      target[end + 5] = length + 1;
      target[end + 6] = 0x18;
      end = putVarint(target, end + 7, putRevision);
    }
    return end;
  }
}

/** Encodes a small or single-key RangeResponse. Large ones are encoded by response-encoder.ts. */
export class RangeWireResponse implements WireResponse {
  readonly maxSizeBytes: number;
  readonly #header: Header;
  readonly #result: RangeResult;

  constructor(header: Header, result: RangeResult) {
    this.#header = header;
    this.#result = result;
    const { keyValues } = result;
    const bytes = header.maxSizeBytes + 2 + 1 + maxVarintBytes + sizeBytesOf(keyValues);
    this.maxSizeBytes = keyValues instanceof KeyValueBlocks ? bytes : bytes + keyValues.length * maxFieldBytes;
  }

  writeTo(target: Uint8Array, at: number): number {
    const { revision, keyValues, hasMore, count } = this.#result;
    let end = this.#header.writeTo(target, at, revision);
    if (keyValues instanceof KeyValueBlocks) {
      for (const chunk of keyValues.chunks) end = putBytes(target, end, chunk);
    } else for (const keyValue of keyValues) end = putField(target, end, 0x12, keyValue);
    if (hasMore) {
      target[end++] = 0x18;
      target[end++] = 1;
    }
    if (count > 0) {
      target[end++] = 0x20;
      end = putVarint(target, end, count);
    }
    return end;
  }
}

/** Encodes a LeaseKeepAliveResponse. `revision` is the store's revision when the request arrived. */
export class KeepAliveWireResponse implements WireResponse {
  readonly maxSizeBytes: number;
  readonly #header: Header;
  readonly #revision: number;
  readonly #id: bigint;
  readonly #ttlSeconds: number;

  constructor(header: Header, revision: number, id: bigint, ttlSeconds: number) {
    this.#header = header;
    this.#revision = revision;
    this.#id = id;
    this.#ttlSeconds = ttlSeconds;
    this.maxSizeBytes = header.maxSizeBytes + 1 + maxVarint64Bytes + 1 + maxVarintBytes;
  }

  writeTo(target: Uint8Array, at: number): number {
    let end = this.#header.writeTo(target, at, this.#revision);
    if (this.#id !== 0n) {
      target[end++] = 0x10;
      end = putVarint64(target, end, this.#id);
    }
    if (this.#ttlSeconds > 0) {
      target[end++] = 0x18;
      end = putVarint(target, end, this.#ttlSeconds);
    }
    return end;
  }
}

/** Encodes a WatchResponse with the events `[from, to)` of a watch message. */
export class EventsWireResponse implements WireResponse {
  readonly maxSizeBytes: number;
  readonly #header: Header;
  readonly #message: EventsMessage;
  readonly #from: number;
  readonly #to: number;
  readonly #isFragment: boolean;

  constructor(header: Header, message: EventsMessage, from: number, to: number, isFragment: boolean) {
    this.#header = header;
    this.#message = message;
    this.#from = from;
    this.#to = to;
    this.#isFragment = isFragment;
    let bytes = header.maxSizeBytes + 1 + maxVarint64Bytes + 2;
    for (let i = from; i < to; i++) bytes += (message.events[i] as Uint8Array).length + maxFieldBytes;
    this.maxSizeBytes = bytes;
  }

  writeTo(target: Uint8Array, at: number): number {
    const { revision, watchId, events } = this.#message;
    let end = this.#header.writeTo(target, at, revision);
    if (watchId !== 0n) {
      target[end++] = 0x10;
      end = putVarint64(target, end, watchId);
    }
    if (this.#isFragment) {
      target[end++] = 0x38;
      target[end++] = 1;
    }
    for (let i = this.#from; i < this.#to; i++) end = putField(target, end, 0x5a, events[i] as Uint8Array);
    return end;
  }
}
