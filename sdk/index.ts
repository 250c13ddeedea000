// The public API of the SDK. Anything that is not exported here is internal.

// The declarations use Node's types, which TypeScript 6 and later load only on request.
/// <reference types="node" preserve="true" />

/** Types of etcd's protobuf messages, for {@link Raw}. */
/** @hidden Generated from the .proto files, which are their reference. */
export type * as wire from "../proto/gen/etcdserverpb/rpc.ts";
/** @hidden */
export type * as wireKv from "../proto/gen/mvccpb/kv.ts";
export type { Auth, AuthResponse, PermissionType, RolePermission, Roles, Users } from "./admin/auth.ts";
export type { Cluster, Member, MemberList } from "./admin/cluster.ts";
export type {
  Alarm,
  AlarmList,
  AlarmName,
  HashKvResult,
  HashResult,
  Maintenance,
  MemberStatus,
  SnapshotChunk,
} from "./admin/maintenance.ts";
export { methods, type Raw } from "./admin/raw.ts";
export type { Method } from "./call/methods.ts";
export { Client, type ClientEvents, type ClientStatus, type CloseOptions, connect } from "./client.ts";
export type { Metadata } from "./connection/connection.ts";
export { CallFailure } from "./connection/grpc-status.ts";
export type { StreamCall, StreamHandlers } from "./connection/stream-call.ts";
export { readTls } from "./connection/tls-source.ts";
export type {
  CallDiagnostics,
  ConnectionDiagnostics,
  LeaseDiagnostics,
  WatchDiagnostics,
} from "./diagnostics.ts";
export { type Duration, type DurationString, toMs } from "./duration.ts";
export { clientOptionsFromEnv } from "./environment.ts";
export {
  AbortError,
  AuthError,
  ClientError,
  type ClientErrorCode,
  type ClientErrorDetails,
  ClosedError,
  CodecError,
  CompactedError,
  ContentionError,
  DeadlineError,
  IndeterminateError,
  InvalidArgumentError,
  LeaseLostError,
  type LeaseLostReason,
  type Outcome,
  QuotaExceededError,
  RateLimitError,
  type StoreIdentity,
  StoreMismatchError,
  UnavailableError,
  WatchOverflowError,
} from "./errors.ts";
export type { Clock, Timer } from "./internal/clock.ts";
export {
  bytes,
  type Codec,
  type Decoded,
  decodeValue,
  encodeValue,
  json,
  protobuf,
  SchemaError,
  type SchemaInput,
  type SchemaOutput,
  type StandardIssue,
  type StandardResult,
  type StandardSchema,
  string,
  validate,
} from "./keys/codec.ts";
export { type Compare, type CompareBuilder, type CompareOperator, compare } from "./keys/compare.ts";
export type { Header, KeyInfo, KeyValue } from "./keys/key-value.ts";
export { type Key, type KeyOrRange, type KeyRange, prefixEnd } from "./keys/keys.ts";
export type {
  ConsistencyOptions,
  CreateResult,
  Kv,
  RangeOptions,
  ReadOptions,
  ScanOptions,
  UpdateOptions,
  UpdateResult,
} from "./keys/kv.ts";
export {
  type DeleteOptions,
  type DeleteResult,
  type GetOptions,
  type ListOptions,
  type ListResult,
  type Op,
  op,
  type PutFlags,
  type PutOptions,
  type PutResult,
  type Sort,
  type WithCodec,
} from "./keys/op.ts";
export type { OpResults, Txn, TxnResult } from "./keys/txn.ts";
export type { CollectionOptions, Keyspace } from "./keyspace.ts";
export { createDeadlineSignal, type DeadlineSignal } from "./lease/deadline-signal.ts";
export type { GrantOptions, LeaseGrant, LeaseInfo, Leases, OpenLeaseOptions } from "./lease/lease.ts";
export { formatLeaseId, type LeaseHandle, type LeaseState } from "./lease/lease-handle.ts";
export type { Logger, LogMethod } from "./logger.ts";
export type {
  CallOptions,
  ChannelOptions,
  ClientOptions,
  Credentials,
  LoadBalancingPolicy,
  TlsOptions,
  TlsSource,
} from "./options.ts";
export type { Collection, CollectionChange, CollectionDifference, CollectionEvents } from "./watch/collection.ts";
export type { Watch } from "./watch/watch.ts";
export type { BatchKind } from "./watch/watch-buffer.ts";
export type { DeleteEvent, InvalidEvent, PutEvent, WatchBatch, WatchEvent } from "./watch/watch-event.ts";
export type { WatchOptions } from "./watch/watch-options.ts";
