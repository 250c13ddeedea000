// The public API of the SDK. Anything that is not exported here is internal; see also internal.ts.

// The declarations use Node's types, which TypeScript 6 and later load only on request.
/// <reference types="node" preserve="true" />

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
export { Client, type ClientEvents, type ClientState, type CloseOptions, connect } from "./client.ts";
export type {
  CallDiagnostics,
  ConnectionDiagnostics,
  LeaseDiagnostics,
  WatchDiagnostics,
} from "./diagnostics.ts";
export type { Duration, DurationString } from "./duration.ts";
export { clientOptionsFromEnv } from "./environment.ts";
export {
  AbortError,
  AuthError,
  ClosedError,
  CodecError,
  CompactedError,
  ContentionError,
  type ErrorCode,
  type ErrorDetails,
  IndeterminateError,
  InvalidArgumentError,
  LeaseLostError,
  type LeaseLostReason,
  type Outcome,
  QuorateError,
  QuotaExceededError,
  RateLimitError,
  type StoreIdentity,
  StoreMismatchError,
  TimeoutError,
  UnavailableError,
  WatchOverflowError,
} from "./errors.ts";
export type { Clock, Timer } from "./internal/clock.ts";
export {
  bytesCodec,
  type Codec,
  type DecodedValue,
  jsonCodec,
  protobufCodec,
  SchemaError,
  type SchemaInput,
  type SchemaOutput,
  type StandardIssue,
  type StandardResult,
  type StandardSchema,
  stringCodec,
} from "./keys/codec.ts";
export { type Compare, type CompareBuilder, type CompareOperator, compare } from "./keys/compare.ts";
export type { Header, KeyInfo, KeyValue } from "./keys/key-value.ts";
export type { Key, KeyOrRange, KeyRange } from "./keys/keys.ts";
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
export type {
  GrantOptions,
  LeaseGrant,
  LeaseInfo,
  Leases,
  OpenLeaseOptions,
  RevokeOnDisconnect,
} from "./lease/lease.ts";
export type { LeaseHandle, LeaseState } from "./lease/lease-handle.ts";
export type { Logger, LogMethod } from "./logger.ts";
export type {
  CallOptions,
  ChannelOptions,
  ClientOptions,
  Credentials,
  LoadBalancingPolicy,
  RetryOptions,
  TlsOptions,
  TlsSource,
} from "./options.ts";
export type { Collection, CollectionChange, CollectionDifference, CollectionEvents } from "./watch/collection.ts";
export type { Watch } from "./watch/watch.ts";
export type { BatchKind } from "./watch/watch-buffer.ts";
export type { DeleteEvent, InvalidEvent, PutEvent, WatchBatch, WatchEvent } from "./watch/watch-event.ts";
export type { WatchOptions } from "./watch/watch-options.ts";
