// Encodes KV, Watch and Lease responses in one pass. Key-values are stored already encoded, so they are only copied or
// referenced. Fields are written in reverse order, because WireWriter writes back to front.

import { WireWriter } from "../../../lib/bytes/wire-writer.ts";
import type { LeaseTime } from "../../core/replica/lessor.ts";
import { KeyValueBlocks, type KeyValueList, sizeBytesOf } from "../../core/state/mvcc/key-value-blocks.ts";
import type { DeleteRangeResult, OperationResult, PutResult, TxnResult } from "../../core/state/outcome.ts";
import type { RangeResult } from "../../core/state/range-read.ts";
import type { EventsMessage, WatchMessage } from "../../core/watch/watch-stream.ts";
import { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Header } from "./header.ts";

const headerHintBytes = 64;

function writeRangeFields(writer: WireWriter, result: RangeResult): void {
  writeRangeTail(writer, result);
  writeKeyValues(writer, 2, result.keyValues);
}

/** KeyValueBlocks already include their field tags. */
function writeKeyValues(writer: WireWriter, field: number, keyValues: KeyValueList): void {
  if (keyValues instanceof KeyValueBlocks) {
    const { chunks } = keyValues;
    for (let i = chunks.length - 1; i >= 0; i--) writer.reference(chunks[i] as Uint8Array);
  } else for (let i = keyValues.length - 1; i >= 0; i--) writer.bytesField(field, keyValues[i] as Uint8Array);
}

function writeRangeTail(writer: WireWriter, { count, hasMore }: RangeResult): void {
  writer.uintField(4, count);
  writer.boolField(3, hasMore);
}

function sizeHintOf(keyValues: KeyValueList): number {
  if (keyValues instanceof KeyValueBlocks) return headerHintBytes;
  return headerHintBytes + sizeBytesOf(keyValues) + keyValues.length * 6;
}

/** A shorter KeyValue is cheaper to copy than to send as a chunk of its own. */
const minOwnChunkBytes = 512;
/** A response that waits for its client must not retain more than this beside its KeyValue, as in a block of the write buffer. */
const maxRetainedBytes = 8192;
/** The end of a RangeResponse whose `count` is 1. */
const countOfOne = Buffer.from([0x20, 1]);

/** Encodes the response to a get around its KeyValue, which saves a buffer and a copy. */
function toSingleKeyResponse(header: Header, revision: number, keyValue: Uint8Array): EncodedMessage {
  const writer = new WireWriter(headerHintBytes);
  writer.header(2, keyValue.length);
  header.write(writer, revision);
  return new EncodedMessage([writer.finish(), keyValue, countOfOne]);
}

export function toRangeResponse(header: Header, result: RangeResult): EncodedMessage {
  const { keyValues, count, hasMore } = result;
  const only = count === 1 && !hasMore && !(keyValues instanceof KeyValueBlocks) ? keyValues[0] : undefined;
  if (only !== undefined && only.length >= minOwnChunkBytes && only.buffer.byteLength - only.length <= maxRetainedBytes)
    return toSingleKeyResponse(header, result.revision, only);
  const writer = new WireWriter(sizeHintOf(result.keyValues));
  writeRangeFields(writer, result);
  header.write(writer, result.revision);
  return new EncodedMessage(writer.finishChunks());
}

/** Encodes one RangeStream chunk. The last chunk also carries the header, `more` and `count`. */
export function encodeRangeStreamResponse(
  header: Header,
  keyValues: KeyValueList,
  end: RangeResult | undefined,
): EncodedMessage {
  const writer = new WireWriter(sizeHintOf(keyValues) + 8);
  if (end !== undefined) writeRangeTail(writer, end);
  writeKeyValues(writer, 2, keyValues);
  if (end !== undefined) header.write(writer, end.revision);
  writer.header(1, writer.length);
  return new EncodedMessage(writer.finishChunks());
}

function writePutFields(writer: WireWriter, result: PutResult): void {
  if (result.previous !== undefined) writer.bytesField(2, result.previous);
}

/** Also used for responses that contain only a header. */
export function toPutResponse(header: Header, result: PutResult): EncodedMessage {
  const writer = new WireWriter(headerHintBytes + (result.previous?.length ?? 0));
  writePutFields(writer, result);
  header.write(writer, result.revision);
  return new EncodedMessage([writer.finish()]);
}

function writeDeleteRangeFields(writer: WireWriter, result: DeleteRangeResult): void {
  writeKeyValues(writer, 3, result.previous);
  writer.uintField(2, result.deleted);
}

export function toDeleteRangeResponse(header: Header, result: DeleteRangeResult): EncodedMessage {
  const writer = new WireWriter(sizeHintOf(result.previous));
  writeDeleteRangeFields(writer, result);
  header.write(writer, result.revision);
  return new EncodedMessage(writer.finishChunks());
}

export function toTxnResponse(header: Header, result: TxnResult): EncodedMessage {
  const writer = new WireWriter();
  writeTxnFields(writer, result);
  header.write(writer, result.revision);
  return new EncodedMessage(writer.finishChunks());
}

function writeTxnFields(writer: WireWriter, result: TxnResult): void {
  for (let i = result.results.length - 1; i >= 0; i--) {
    const before = writer.length;
    writeOperationResult(writer, result.results[i] as OperationResult);
    writer.header(3, writer.length - before);
  }
  writer.boolField(2, result.succeeded);
}

const responseOpFields = { range: 1, put: 2, "delete-range": 3, txn: 4 } as const;

/** As in etcd, an operation's header contains only the revision, and a nested txn's header is empty. */
function writeOperationResult(writer: WireWriter, result: OperationResult): void {
  const before = writer.length;
  if (result.kind === "range") writeRangeFields(writer, result);
  else if (result.kind === "put") writePutFields(writer, result);
  else if (result.kind === "delete-range") writeDeleteRangeFields(writer, result);
  else writeTxnFields(writer, result);
  const headerStart = writer.length;
  if (result.kind !== "txn") writer.uintField(3, result.revision);
  writer.header(1, writer.length - headerStart);
  writer.header(responseOpFields[result.kind], writer.length - before);
}

/** Encodes a watch message that has no events. */
export function toWatchResponse(header: Header, message: Exclude<WatchMessage, EventsMessage>): EncodedMessage {
  const writer = new WireWriter(headerHintBytes);
  if (message.kind === "canceled") {
    if (message.reason !== "") writer.bytesField(6, Buffer.from(message.reason));
    writer.uintField(5, message.compactRevision);
    writer.boolField(4, true);
    writer.boolField(3, message.isCreation);
  } else if (message.kind === "created") writer.boolField(3, true);
  writer.int64Field(2, message.watchId);
  header.write(writer, message.revision);
  return new EncodedMessage([writer.finish()]);
}

/** Encodes a watch message around its events' `fields`, whose memory the watch stream accounts for. */
export function toSharedEventsResponse(header: Header, message: EventsMessage, fields: Uint8Array[]): EncodedMessage {
  const writer = new WireWriter(headerHintBytes);
  writer.int64Field(2, message.watchId);
  header.write(writer, message.revision);
  return new EncodedMessage([writer.finish(), ...fields], true);
}

/** Encodes a watch message with a copy of its events, or of those of one fragment. */
export function toEventsResponse(
  header: Header,
  message: EventsMessage,
  events = message.events,
  isFragment = false,
): EncodedMessage {
  const writer = new WireWriter(sizeHintOf(events));
  writeKeyValues(writer, 11, events);
  writer.boolField(7, isFragment);
  writer.int64Field(2, message.watchId);
  header.write(writer, message.revision);
  return new EncodedMessage([writer.finish()]);
}

/** Splits events into fragments of about `fragmentBytes`, without copying them. */
export function fragmentsOf(events: readonly Uint8Array[], fragmentBytes: number): Uint8Array[][] {
  const fragments: Uint8Array[][] = [];
  let bytes = fragmentBytes;
  for (const event of events) {
    if (bytes + event.length >= fragmentBytes) {
      fragments.push([]);
      bytes = headerHintBytes;
    }
    fragments.at(-1)!.push(event);
    bytes += event.length;
  }
  return fragments;
}

/** Encodes a LeaseKeepAliveResponse. `revision` is the store's revision when the request arrived. */
export function toKeepAliveResponse(header: Header, revision: number, id: bigint, ttlSeconds: number): EncodedMessage {
  const writer = new WireWriter(headerHintBytes);
  writer.uintField(3, Math.max(0, ttlSeconds));
  writer.int64Field(2, id);
  header.write(writer, revision);
  return new EncodedMessage([writer.finish()]);
}

/** Encodes a LeaseTimeToLiveResponse. `time` is undefined if the lease does not exist. */
export function toLeaseTimeResponse(
  header: Header,
  id: bigint,
  time: LeaseTime | undefined,
  keys: KeyValueBlocks | undefined,
): EncodedMessage {
  const writer = new WireWriter(headerHintBytes);
  if (keys !== undefined) writeKeyValues(writer, 5, keys);
  writer.uintField(4, time?.grantedTtlSeconds ?? 0);
  writer.int64Field(3, BigInt(time?.remainingSeconds ?? -1));
  writer.int64Field(2, id);
  header.write(writer, header.currentRevision);
  return new EncodedMessage(writer.finishChunks());
}
