// Hand-written codecs for the messages of proto/internal/quoratepb/pipeline.proto, which are on the hot path.

import { putBytes, putVarint, varintLength } from "../../../lib/bytes/wire-put.ts";
import { WireError, WireReader } from "../../../lib/bytes/wire-reader.ts";
import type { RequestMetadata } from "../call-context.ts";
import { isValidMetadataValue } from "./metadata.ts";

export interface CallFields {
  slot: number;
  method: number;
  timeoutMs: number;
  metadata: RequestMetadata | undefined;
  /** A view of the request. */
  message: Buffer;
}

export interface ResultFields {
  readonly slot: number;
  /** The encoded fields other than the slot and the message. */
  readonly fields: Uint8Array | undefined;
  readonly message: readonly Uint8Array[];
  readonly messageBytes: number;
}

/** A pipeline keeps its last metadata without charging it to a budget. */
const maxMetadata = { bytes: 8 * 1024, headers: 32 } as const;

const noBytes = Buffer.alloc(0);
const varintTag = (field: number): number => field * 8;
const bytesTag = (field: number): number => field * 8 + 2;

/** Decodes a PipelineRequest. Throws a WireError if it is malformed. */
export function decodeRequest(bytes: Uint8Array): { cancels: number[]; calls: CallFields[] } {
  const reader = new WireReader(bytes);
  const cancels: number[] = [];
  const calls: CallFields[] = [];
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === bytesTag(2)) calls.push(readCall(reader));
    else if (tag === varintTag(1)) cancels.push(reader.readUint32());
    else if (tag === bytesTag(1)) {
      const outerEnd = reader.enter();
      while (reader.hasMore) cancels.push(reader.readUint32());
      reader.leave(outerEnd);
    } else reader.skip(tag);
  }
  return { cancels, calls };
}

function readCall(reader: WireReader): CallFields {
  const call: CallFields = { slot: 0, method: 0, timeoutMs: 0, metadata: undefined, message: noBytes };
  const outerEnd = reader.enter();
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === varintTag(1)) call.slot = reader.readUint32();
    else if (tag === varintTag(2)) call.method = reader.readUint32();
    else if (tag === varintTag(3)) call.timeoutMs = reader.readUint32();
    else if (tag === bytesTag(4)) call.metadata = readMetadata(reader.readBytes());
    else if (tag === bytesTag(5)) call.message = reader.readBytes();
    else reader.skip(tag);
  }
  reader.leave(outerEnd);
  return call;
}

/** As in request headers, values that are not printable ASCII are dropped. */
function readMetadata(bytes: Buffer): RequestMetadata {
  if (bytes.length > maxMetadata.bytes) throw new WireError(`the metadata exceeds ${maxMetadata.bytes} bytes`);
  const reader = new WireReader(bytes);
  const metadata = new Map<string, string>();
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag !== bytesTag(1)) {
      reader.skip(tag);
      continue;
    }
    let name = "";
    let value = "";
    const outerEnd = reader.enter();
    while (reader.hasMore) {
      const entryTag = reader.readTag();
      if (entryTag === bytesTag(1)) name = reader.readBytes().toString("latin1");
      else if (entryTag === bytesTag(2)) value = reader.readBytes().toString("latin1");
      else reader.skip(entryTag);
    }
    reader.leave(outerEnd);
    if (isValidMetadataValue(value)) metadata.set(name, value);
    if (metadata.size > maxMetadata.headers) throw new WireError(`the metadata exceeds ${maxMetadata.headers} headers`);
  }
  return metadata;
}

const lengthOf = ({ slot, fields, messageBytes }: ResultFields): number =>
  2 + varintLength(slot) + (fields?.length ?? 0) + varintLength(messageBytes) + messageBytes;

/** Encodes a PipelineResponse. It copies the messages, so that it keeps no large response alive. */
export function encodeResults(results: readonly ResultFields[]): Buffer {
  let sizeBytes = 0;
  for (const result of results) {
    const length = lengthOf(result);
    sizeBytes += 1 + varintLength(length) + length;
  }
  const bytes = Buffer.allocUnsafe(sizeBytes);
  let at = 0;
  for (const result of results) {
    bytes[at] = bytesTag(2);
    at = putVarint(bytes, at + 1, lengthOf(result));
    bytes[at] = varintTag(1);
    at = putVarint(bytes, at + 1, result.slot);
    if (result.fields !== undefined) at = putBytes(bytes, at, result.fields);
    bytes[at] = bytesTag(6);
    at = putVarint(bytes, at + 1, result.messageBytes);
    for (const chunk of result.message) at = putBytes(bytes, at, chunk);
  }
  return bytes;
}
