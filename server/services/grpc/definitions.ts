// Service definitions with hand-written codecs. Requests are decoded by the state machine's codec and keep their raw
// bytes, and responses are pre-encoded or encode themselves. They remain valid nice-grpc definitions.

import type { MethodDefinition } from "nice-grpc";
import {
  KVDefinition,
  LeaseDefinition,
  LeaseKeepAliveRequest,
  LeaseTimeToLiveRequest,
  WatchDefinition,
  WatchRequest,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { readInt64Field, WireReader } from "../../lib/wire-reader.ts";
import type { TxnOperation } from "../../state/command.ts";
import { decodeCompaction, decodeDeleteRange, decodePut, decodeRange, decodeTxn } from "../../state/request-codec.ts";
import { encodeResponse, responseHooks, type ServiceResponse } from "./wire-responses.ts";

/** A decoded request together with its raw bytes. */
export interface WireRequest<Operation> {
  readonly operation: Operation;
  readonly bytes: Uint8Array;
}

const passBytes = (bytes: Uint8Array): Uint8Array => bytes;

/**
 * Defines a method whose requests are decoded by `decode`. The client-side codecs are unused and pass bytes through.
 */
function wireMethod<Operation, ResponseStream extends boolean>(
  path: string,
  responseStream: ResponseStream,
  decode: (reader: WireReader) => Operation,
): MethodDefinition<Uint8Array, WireRequest<Operation>, Uint8Array, Uint8Array, false, ResponseStream> {
  return {
    path,
    requestStream: false,
    responseStream,
    requestSerialize: passBytes,
    requestDeserialize: (bytes) => ({ operation: decode(new WireReader(bytes)), bytes }),
    responseSerialize: passBytes,
    responseDeserialize: passBytes,
    options: {},
  };
}

/** Like {@link wireMethod}, for unary methods that return a ServiceResponse. */
function wireResponseMethod<Operation>(
  path: string,
  decode: (reader: WireReader) => Operation,
): MethodDefinition<Uint8Array, WireRequest<Operation>, ServiceResponse, Uint8Array, false, false> &
  typeof responseHooks {
  return { ...wireMethod(path, false, decode), ...responseHooks, responseSerialize: encodeResponse };
}

/** Approximate memory of a decoded comparison or operation. */
const operationBytes = 200;

function countOperations({ compares, success, failure }: TxnOperation): number {
  let count = compares.length + success.length + failure.length;
  for (const operation of success) if (operation.kind === "txn") count += countOperations(operation);
  for (const operation of failure) if (operation.kind === "txn") count += countOperations(operation);
  return count;
}

/** The part of a method definition that encodes a `ServiceResponse`. */
const wireResponses = {
  responseSerialize: encodeResponse,
  responseDeserialize: passBytes,
  options: {},
  ...responseHooks,
};

const kvPath = `/${KVDefinition.fullName}/`;

export const kvWireDefinition = {
  range: wireResponseMethod(`${kvPath}Range`, decodeRange),
  rangeStream: { ...wireMethod(`${kvPath}RangeStream`, true, decodeRange), ...wireResponses },
  put: wireResponseMethod(`${kvPath}Put`, decodePut),
  deleteRange: wireResponseMethod(`${kvPath}DeleteRange`, decodeDeleteRange),
  txn: {
    ...wireResponseMethod(`${kvPath}Txn`, (reader) => decodeTxn(reader)),
    requestDecodedBytes: ({ operation }: WireRequest<TxnOperation>) => countOperations(operation) * operationBytes,
  },
  compact: wireResponseMethod(`${kvPath}Compact`, decodeCompaction),
};

export const watchWireDefinition = {
  watch: {
    path: `/${WatchDefinition.fullName}/Watch`,
    requestStream: true,
    responseStream: true,
    requestSerialize: (request: WatchRequest) => WatchRequest.encode(request).finish(),
    requestDeserialize: (bytes: Uint8Array) => WatchRequest.decode(bytes),
    ...wireResponses,
  } as const,
};

/** Decodes a LeaseKeepAliveRequest to its lease ID. */
function decodeKeepAlive(bytes: Uint8Array, start = 0, end: number = bytes.length): bigint {
  return readInt64Field(new WireReader(bytes, start, end), 8);
}

export const keepAliveWireDefinition = {
  leaseKeepAlive: {
    path: `/${LeaseDefinition.fullName}/LeaseKeepAlive`,
    requestStream: true,
    responseStream: true,
    requestSerialize: (ID: bigint) => LeaseKeepAliveRequest.encode({ ID }).finish(),
    requestDeserialize: (bytes: Uint8Array) => decodeKeepAlive(bytes),
    requestDecode: decodeKeepAlive,
    ...wireResponses,
  } as const,
};

export const leaseTimeToLiveWireDefinition = {
  leaseTimeToLive: {
    path: `/${LeaseDefinition.fullName}/LeaseTimeToLive`,
    requestStream: false,
    responseStream: false,
    requestSerialize: (request: LeaseTimeToLiveRequest) => LeaseTimeToLiveRequest.encode(request).finish(),
    requestDeserialize: (bytes: Uint8Array) => LeaseTimeToLiveRequest.decode(bytes),
    ...wireResponses,
  } as const,
};

const { leaseKeepAlive: _, leaseTimeToLive: __, ...otherLeaseMethods } = LeaseDefinition.methods;

/** The Lease service without LeaseKeepAlive and LeaseTimeToLive, which are defined above. */
export const leaseDefinition = { ...LeaseDefinition, methods: otherLeaseMethods };
