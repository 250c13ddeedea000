// Hand-written decoders for KV requests, which are on the hot path. Field numbers are those of
// proto/etcd/etcdserverpb/rpc.proto. As protobuf specifies, unknown fields are skipped and the last occurrence of a
// singular field wins.

import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { WireError, type WireReader } from "../../../lib/bytes/wire-reader.ts";
import { WireWriter } from "../../../lib/bytes/wire-writer.ts";
import {
  type CompactCommand,
  type Compare,
  type CompareOperand,
  compareResults,
  type DeleteRangeOperation,
  type Operation,
  type PutOperation,
  type RangeOperation,
  sortOrders,
  sortTargets,
  type TxnOperation,
} from "./command.ts";
import { keyRangeOf } from "./key-range.ts";

// Each nesting level takes only a few bytes, so without a limit one request could overflow the stack.
const maxTxnDepth = 128;

const noBytes = new Uint8Array(0);

export function decodePut(reader: WireReader): PutOperation {
  let key: ByteString = "";
  let value: Uint8Array = noBytes;
  let lease = 0n;
  let wantsPrevious = false;
  let ignoresValue = false;
  let ignoresLease = false;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 10) key = readByteString(reader);
    else if (tag === 18) value = reader.readBytes();
    else if (tag === 24) lease = reader.readInt64AsBigint();
    else if (tag === 32) wantsPrevious = reader.readBool();
    else if (tag === 40) ignoresValue = reader.readBool();
    else if (tag === 48) ignoresLease = reader.readBool();
    else reader.skip(tag);
  }
  return { kind: "put", key, value, lease, wantsPrevious, ignoresValue, ignoresLease };
}

export function decodeDeleteRange(reader: WireReader): DeleteRangeOperation {
  let key: ByteString = "";
  let rangeEnd: ByteString = "";
  let wantsPrevious = false;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 10) key = readByteString(reader);
    else if (tag === 18) rangeEnd = readByteString(reader);
    else if (tag === 24) wantsPrevious = reader.readBool();
    else reader.skip(tag);
  }
  return { kind: "delete-range", range: keyRangeOf(key, rangeEnd), wantsPrevious };
}

export function decodeRange(reader: WireReader): RangeOperation {
  let key: ByteString = "";
  let rangeEnd: ByteString = "";
  let limit = 0;
  let revision = 0;
  let sortOrder = 0;
  let sortTarget = 0;
  let isSerializable = false;
  let isKeysOnly = false;
  let isCountOnly = false;
  let minModRevision = 0;
  let maxModRevision = 0;
  let minCreateRevision = 0;
  let maxCreateRevision = 0;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 10) key = readByteString(reader);
    else if (tag === 18) rangeEnd = readByteString(reader);
    else if (tag === 24) limit = reader.readInt64();
    else if (tag === 32) revision = reader.readInt64();
    else if (tag === 40) sortOrder = reader.readEnum();
    else if (tag === 48) sortTarget = reader.readEnum();
    else if (tag === 56) isSerializable = reader.readBool();
    else if (tag === 64) isKeysOnly = reader.readBool();
    else if (tag === 72) isCountOnly = reader.readBool();
    else if (tag === 80) minModRevision = reader.readInt64();
    else if (tag === 88) maxModRevision = reader.readInt64();
    else if (tag === 96) minCreateRevision = reader.readInt64();
    else if (tag === 104) maxCreateRevision = reader.readInt64();
    else reader.skip(tag);
  }
  return {
    kind: "range",
    range: keyRangeOf(key, rangeEnd),
    limit,
    revision,
    sortOrder: sortOrders[sortOrder] ?? "unknown",
    sortTarget: sortTargets[sortTarget] ?? "unknown",
    isSerializable,
    isKeysOnly,
    isCountOnly,
    minModRevision,
    maxModRevision,
    minCreateRevision,
    maxCreateRevision,
  };
}

export function decodeTxn(reader: WireReader, depth = 0): TxnOperation {
  if (depth > maxTxnDepth) throw new WireError(`txn is nested more than ${maxTxnDepth} levels deep`);
  const compares: Compare[] = [];
  const success: Operation[] = [];
  const failure: Operation[] = [];
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag !== 10 && tag !== 18 && tag !== 26) {
      reader.skip(tag);
      continue;
    }
    const outerEnd = reader.enter();
    if (tag === 10) compares.push(decodeCompare(reader));
    else if (tag === 18) success.push(decodeOperation(reader, depth));
    else failure.push(decodeOperation(reader, depth));
    reader.leave(outerEnd);
  }
  return { kind: "txn", compares, success, failure };
}

const emptyOperation: Operation = { kind: "empty" };

function decodeOperation(reader: WireReader, depth: number): Operation {
  let operation = emptyOperation;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag !== 10 && tag !== 18 && tag !== 26 && tag !== 34) {
      reader.skip(tag);
      continue;
    }
    const outerEnd = reader.enter();
    if (tag === 10) operation = decodeRange(reader);
    else if (tag === 18) operation = decodePut(reader);
    else if (tag === 26) operation = decodeDeleteRange(reader);
    else operation = decodeTxn(reader, depth + 1);
    reader.leave(outerEnd);
  }
  return operation;
}

const compareTargets = ["version", "create", "mod", "value", "lease"] as const;

function decodeCompare(reader: WireReader): Compare {
  let result = 0;
  let target = 0;
  let key: ByteString = "";
  let rangeEnd: ByteString = "";
  // `target_union` is a oneof. If its value does not match `target`, the operand is zero or empty.
  let version = 0;
  let create = 0;
  let mod = 0;
  let value: Uint8Array = noBytes;
  let lease = 0n;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 8) result = reader.readEnum();
    else if (tag === 16) target = reader.readEnum();
    else if (tag === 26) key = readByteString(reader);
    else if (tag === 32) version = reader.readInt64();
    else if (tag === 40) create = reader.readInt64();
    else if (tag === 48) mod = reader.readInt64();
    else if (tag === 58) value = reader.readBytes();
    else if (tag === 64) lease = reader.readInt64AsBigint();
    else if (tag === 514) rangeEnd = readByteString(reader);
    else reader.skip(tag);
  }
  const name = compareTargets[target];
  let operand: CompareOperand;
  if (name === undefined) operand = { target: "unknown" };
  else if (name === "value") operand = { target: name, value };
  else if (name === "lease") operand = { target: name, lease };
  else operand = { target: name, number: name === "version" ? version : name === "create" ? create : mod };
  return { range: keyRangeOf(key, rangeEnd), result: compareResults[result] ?? "unknown", operand };
}

export function decodeCompaction(reader: WireReader): CompactCommand {
  let reason: CompactCommand["reason"];
  let revision = 0;
  let isPhysical = false;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 8) revision = reader.readInt64();
    else if (tag === 16) isPhysical = reader.readBool();
    else if (tag === reasonField * 8) reason = compactionReasons[reader.readInt64()];
    else reader.skip(tag);
  }
  return { kind: "compact", revision, isPhysical, ...(reason && { reason }) };
}

/**
 * The reason is a field that `etcdserverpb.CompactionRequest` does not define. The log has always stored requests with
 * their unknown fields, and every build skips them, so it needs no feature version.
 */
const reasonField = 1000;
const compactionReasons = [undefined, "retention", "quota", "schedule"] as const;

/** Encodes a compaction that a member proposes. KV commands are stored in the log in their wire format. */
export function encodeCompaction({ revision, reason }: CompactCommand): Uint8Array {
  const writer = new WireWriter(16);
  writer.uintField(1, revision);
  if (reason !== undefined) writer.uintField(reasonField, compactionReasons.indexOf(reason));
  return writer.finish();
}

function readByteString(reader: WireReader): ByteString {
  const length = reader.readLength();
  const start = reader.position;
  reader.position += length;
  return byteStringFrom(reader.bytes, start, reader.position);
}
