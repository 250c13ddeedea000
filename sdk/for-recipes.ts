// The parts of the SDK that the recipes and the server use, but that are not public. The packages do not export it.

export { isPromiseLike } from "../lib/async/maybe-promise.ts";
export type * as wire from "../proto/gen/etcdserverpb/rpc.ts";
export type * as wireKv from "../proto/gen/mvccpb/kv.ts";
export { rpcMethods } from "./admin/raw.ts";
export { readRevisionMetadata } from "./admin/revision-metadata.ts";
export type { RpcMethod } from "./call/methods.ts";
export type { Metadata } from "./connection/connection.ts";
export { CallFailure, grpcStatus } from "./connection/grpc-status.ts";
export type { StreamCall, StreamHandlers } from "./connection/stream-call.ts";
export { readTls } from "./connection/tls-source.ts";
export type { CallDiagnostics, ConnectionDiagnostics, LeaseDiagnostics, WatchDiagnostics } from "./diagnostics.ts";
export { toMs } from "./duration.ts";
export { ignoreDenial, isDenied, LeaseLostError } from "./errors.ts";
export { checkOptions } from "./internal/options.ts";
export { ttlToMs } from "./internal/ttl.ts";
export { decodeValue, type EncodedValue, encodeForWrite, plainIssues, validate } from "./keys/codec.ts";
export { keyIdentity, prefixEnd } from "./keys/keys.ts";
export { nextPageLimit, readFittingPage } from "./keys/page-limit.ts";
export { untilValidated, validationOf } from "./keys/validation.ts";
export { WireNamespace } from "./keys/wire-namespace.ts";
export { createDeadlineSignal, type DeadlineSignal } from "./lease/deadline-signal.ts";
export type { LeaseInfo } from "./lease/lease.ts";
export { formatLeaseId, type LeaseHandle } from "./lease/lease-handle.ts";
export type { Credentials, TlsSource } from "./options.ts";
export type { DeletionWatch, DeletionWatchEnd } from "./watch/deletion-watch.ts";
export { RangeMirror } from "./watch/range-mirror.ts";
export type { InvalidEvent } from "./watch/watch-event.ts";
