// Definitions of the services whose messages we read and write ourselves: requests arrive decoded by our own codec,
// together with the bytes they came as; responses leave as bytes or write themselves. They are ordinary nice-grpc
// definitions, so that any server that carries nice-grpc services carries these.
import type { MethodDefinition } from "nice-grpc";
import {
  KVDefinition,
  LeaseDefinition,
  LeaseKeepAliveRequest,
  LeaseTimeToLiveRequest,
  WatchDefinition,
  WatchRequest,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { WireReader } from "../../lib/wire-reader.ts";
import type { TxnOperation } from "../../state/command.ts";
import { decodeCompaction, decodeDeleteRange, decodePut, decodeRange, decodeTxn } from "../../state/request-codec.ts";
import type { FastMethodHooks } from "../../transport/grpc/grpc-method.ts";
import { encodeResponse, responseHooks, type ServiceResponse } from "./wire-responses.ts";

/** A request and the bytes it was decoded from. */
export interface WireRequest<Operation> {
  readonly operation: Operation;
  readonly bytes: Uint8Array;
}

const passBytes = (bytes: Uint8Array): Uint8Array => bytes;

/** Decodes requests with `decode`; the client side of the definition, which is never used, passes bytes through. */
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

/** The same for methods that answer with what writes itself. */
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

const kvPath = `/${KVDefinition.fullName}/`;

export const kvWireDefinition = {
  range: wireResponseMethod(`${kvPath}Range`, decodeRange),
  rangeStream: wireMethod(`${kvPath}RangeStream`, true, decodeRange),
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
    responseSerialize: encodeResponse,
    responseDeserialize: passBytes,
    options: {},
    ...responseHooks,
  } satisfies MethodDefinition<WatchRequest, WatchRequest, ServiceResponse, Uint8Array, true, true> &
    typeof responseHooks,
};

/** The id of the lease that a LeaseKeepAliveRequest names. */
function decodeKeepAlive(bytes: Uint8Array, start = 0, end: number = bytes.length): bigint {
  const reader = new WireReader(bytes, start, end);
  let id = 0n;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 8) id = reader.readInt64AsBigint();
    else reader.skip(tag);
  }
  return id;
}

export const keepAliveWireDefinition = {
  leaseKeepAlive: {
    path: `/${LeaseDefinition.fullName}/LeaseKeepAlive`,
    requestStream: true,
    responseStream: true,
    requestSerialize: (ID: bigint) => LeaseKeepAliveRequest.encode({ ID }).finish(),
    requestDeserialize: (bytes: Uint8Array) => decodeKeepAlive(bytes),
    requestDecode: decodeKeepAlive,
    responseSerialize: encodeResponse,
    responseDeserialize: passBytes,
    options: {},
    ...responseHooks,
  } satisfies MethodDefinition<bigint, bigint, ServiceResponse, Uint8Array, true, true> &
    typeof responseHooks &
    Pick<FastMethodHooks<bigint, ServiceResponse>, "requestDecode">,
};

export const leaseTimeToLiveWireDefinition = {
  leaseTimeToLive: {
    path: `/${LeaseDefinition.fullName}/LeaseTimeToLive`,
    requestStream: false,
    responseStream: false,
    requestSerialize: (request: LeaseTimeToLiveRequest) => LeaseTimeToLiveRequest.encode(request).finish(),
    requestDeserialize: (bytes: Uint8Array) => LeaseTimeToLiveRequest.decode(bytes),
    responseSerialize: encodeResponse,
    responseDeserialize: passBytes,
    options: {},
    ...responseHooks,
  } satisfies MethodDefinition<
    LeaseTimeToLiveRequest,
    LeaseTimeToLiveRequest,
    ServiceResponse,
    Uint8Array,
    false,
    false
  > &
    typeof responseHooks,
};

const { leaseKeepAlive: _, leaseTimeToLive: __, ...otherLeaseMethods } = LeaseDefinition.methods;

/** The Lease service without its keepalives, and the method that may have to list many keys. */
export const leaseDefinition = { ...LeaseDefinition, methods: otherLeaseMethods };
