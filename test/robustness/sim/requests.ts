// Converts the checker's requests to server commands, as the KV service would, and converts the results back.

import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import {
  DeleteRangeRequest,
  type RequestOp,
  PutRequest as WirePut,
  RangeRequest as WireRange,
  TxnRequest as WireTxn,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { WireCommand } from "../../../server/core/replica/options.ts";
import { type RangeOperation, sortTargets } from "../../../server/core/state/command.ts";
import type { StateError } from "../../../server/core/state/errors.ts";
import { decodeKeyValue } from "../../../server/core/state/mvcc/key-value.ts";
import type { CommandResult, OperationResult } from "../../../server/core/state/outcome.ts";
import type { RangeResult as ServerRange } from "../../../server/core/state/range-read.ts";
import {
  decodeCompaction,
  decodeDeleteRange,
  decodePut,
  decodeRange,
  decodeTxn,
  encodeCompaction,
} from "../../../server/core/state/request-codec.ts";
import type {
  Compare,
  Keys,
  KeyValue,
  RangeRequest,
  Refusal,
  Request,
  Result,
  TxnStep,
  TxnStepResult,
} from "../linearizability/operation.ts";

const bytesOf = (text: string): Uint8Array => Buffer.from(text, "latin1");
const noHeader = { key: "", rangeEnd: "" };

function keysOf(keys: Keys): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } {
  const { key, rangeEnd } =
    keys.kind === "key" ? { ...noHeader, key: keys.key } : { key: keys.from, rangeEnd: keys.to ?? "\0" };
  return { key: bytesOf(key), rangeEnd: bytesOf(rangeEnd) };
}

function wirePut(step: Extract<TxnStep, { kind: "put" }>): WirePut {
  return {
    key: bytesOf(step.key),
    value: bytesOf(step.value),
    lease: step.lease,
    prevKv: step.wantsPrevious ?? false,
    ignoreValue: step.ignoresValue ?? false,
    ignoreLease: step.ignoresLease ?? false,
  };
}

function wireRange(step: RangeRequest): WireRange {
  return WireRange.fromPartial({
    ...keysOf(step.keys),
    limit: BigInt(step.limit ?? 0),
    revision: BigInt(step.revision ?? 0),
    sortOrder: step.sort === undefined ? 0 : step.sort.isDescending ? 2 : 1,
    sortTarget: step.sort === undefined ? 0 : (sortTargets.indexOf(step.sort.target) as 0),
    serializable: step.isSerializable ?? false,
    keysOnly: step.isKeysOnly ?? false,
    countOnly: step.isCountOnly ?? false,
  });
}

const compareResults = ["equal", "greater", "less", "not-equal"];

function wireCompare(compare: Compare): WireTxn["compare"][number] {
  const { operand, keys } = compare;
  const result = compareResults.indexOf(compare.result) as 0;
  switch (operand.target) {
    case "version":
      return { ...keysOf(keys), result, target: 0, targetUnion: { $case: "version", value: BigInt(operand.number) } };
    case "create":
      return {
        ...keysOf(keys),
        result,
        target: 1,
        targetUnion: { $case: "createRevision", value: BigInt(operand.number) },
      };
    case "mod":
      return {
        ...keysOf(keys),
        result,
        target: 2,
        targetUnion: { $case: "modRevision", value: BigInt(operand.number) },
      };
    case "value":
      return { ...keysOf(keys), result, target: 3, targetUnion: { $case: "value", value: bytesOf(operand.value) } };
    case "lease":
      return { ...keysOf(keys), result, target: 4, targetUnion: { $case: "lease", value: operand.lease } };
  }
}

function wireOperation(step: TxnStep): RequestOp {
  switch (step.kind) {
    case "put":
      return { request: { $case: "requestPut", value: wirePut(step) } };
    case "delete":
      return {
        request: {
          $case: "requestDeleteRange",
          value: { ...keysOf(step.keys), prevKv: step.wantsPrevious ?? false },
        },
      };
    case "range":
      return { request: { $case: "requestRange", value: wireRange(step) } };
    case "txn":
      return { request: { $case: "requestTxn", value: wireTxn(step) } };
  }
}

function wireTxn(txn: Extract<TxnStep, { kind: "txn" }>): WireTxn {
  return {
    compare: txn.compares.map(wireCompare),
    success: txn.success.map(wireOperation),
    failure: txn.failure.map(wireOperation),
  };
}

/** Converts a request that goes through Raft to the command that the replica receives. */
export function toCommand(request: Extract<Request, { kind: "put" | "delete" | "txn" | "compact" }>): {
  readonly command: WireCommand;
  readonly bytes: Uint8Array;
} {
  switch (request.kind) {
    case "put": {
      const bytes = WirePut.encode(wirePut(request)).finish();
      return { command: decodePut(new WireReader(bytes)), bytes };
    }
    case "delete": {
      const wire = { ...keysOf(request.keys), prevKv: request.wantsPrevious ?? false };
      const bytes = DeleteRangeRequest.encode(wire).finish();
      return { command: decodeDeleteRange(new WireReader(bytes)), bytes };
    }
    case "txn": {
      const bytes = WireTxn.encode(wireTxn(request)).finish();
      return { command: decodeTxn(new WireReader(bytes)), bytes };
    }
    case "compact": {
      // Simulated members do not compact by themselves, so most of the clients' compactions stand in for theirs.
      const { revision } = request;
      const reason = revision % 4 > 0 ? ({ reason: "retention" } as const) : {};
      const bytes = encodeCompaction({ kind: "compact", revision, isPhysical: false, ...reason });
      return { command: decodeCompaction(new WireReader(bytes)), bytes };
    }
  }
}

export function toRange(request: RangeRequest): RangeOperation {
  return decodeRange(new WireReader(WireRange.encode(wireRange(request)).finish()));
}

/** Decodes a stored key-value pair into the checker's type. */
export function toKeyValue(bytes: Uint8Array): KeyValue {
  const { key, value, ...rest } = decodeKeyValue(bytes);
  return { key, value: Buffer.from(value).toString("latin1"), ...rest };
}

export function fromRange(result: ServerRange): Extract<Result, { kind: "range" }> {
  const { revision, keyValues, count, hasMore } = result;
  return { kind: "range", revision, keyValues: [...keyValues].map(toKeyValue), count, hasMore };
}

function fromOperation(result: OperationResult): TxnStepResult {
  switch (result.kind) {
    case "put":
      return {
        kind: "put",
        revision: result.revision,
        previous: result.previous === undefined ? undefined : toKeyValue(result.previous),
      };
    case "delete-range":
      return {
        kind: "delete",
        revision: result.revision,
        deleted: result.deleted,
        previous: [...result.previous].map(toKeyValue),
      };
    case "range":
      return fromRange(result);
    case "txn":
      return {
        kind: "txn",
        revision: result.revision,
        succeeded: result.succeeded,
        results: result.results.map(fromOperation),
      };
  }
}

const refusals: readonly string[] = [
  "key-not-found",
  "lease-not-found",
  "lease-exists",
  "compacted",
  "future-revision",
] satisfies Refusal[];

/** Returns undefined for a rejection that the store model does not cover. */
export function fromRefusal(error: StateError): Result | undefined {
  return refusals.includes(error.code) ? { kind: "refused", reason: error.code as Refusal } : undefined;
}

/** Returns undefined for a result that the checker cannot represent. */
export function fromResult(result: CommandResult): Result | undefined {
  switch (result.kind) {
    case "put":
    case "delete-range":
    case "txn":
      return fromOperation(result);
    case "compact":
    case "lease-grant":
    case "lease-revoke":
      return { kind: result.kind, revision: result.revision };
    case "rejected":
      return fromRefusal(result.error);
    default:
      return undefined;
  }
}
