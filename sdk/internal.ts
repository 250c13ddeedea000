// The parts of the SDK that the recipes and the server use, but that are not public. The packages do not export it.
export type * as wire from "../proto/gen/etcdserverpb/rpc.ts";
export type * as wireKv from "../proto/gen/mvccpb/kv.ts";
export { rpcMethods } from "./admin/raw.ts";
export type { RpcMethod } from "./call/methods.ts";
export type { Metadata } from "./connection/connection.ts";
export { CallFailure } from "./connection/grpc-status.ts";
export type { StreamCall, StreamHandlers } from "./connection/stream-call.ts";
export { readTls } from "./connection/tls-source.ts";
export { toMs } from "./duration.ts";
export { decodeValue, encodeValue, validate } from "./keys/codec.ts";
export { prefixEnd } from "./keys/keys.ts";
export { WireNamespace } from "./keys/wire-namespace.ts";
export { createDeadlineSignal, type DeadlineSignal } from "./lease/deadline-signal.ts";
export { graceMsOf } from "./lease/lease.ts";
export { formatLeaseId } from "./lease/lease-handle.ts";
