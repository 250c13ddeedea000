// The public API of the SDK. Anything that is not exported here is internal; see also internal.ts.

// The declarations use Node's types, which TypeScript 6 and later load only on request.
/// <reference types="node" preserve="true" />

export type { Clock } from "../lib/time/clock.ts";
export type { Auth, RolePermission, Roles, Users } from "./admin/auth.ts";
export type { Cluster, Member, MemberList } from "./admin/cluster.ts";
export type { Alarm, Maintenance, MemberStatus } from "./admin/maintenance.ts";
export { Client, type ClientState } from "./client.ts";
export type { CloseOptions } from "./client-shutdown.ts";
export { connect } from "./connect.ts";
export type { ClientDiagnostics } from "./diagnostics.ts";
export type { Duration, DurationString } from "./duration.ts";
export { clientOptionsFromEnv } from "./environment.ts";
export {
  AbortError,
  AuthError,
  ClosedError,
  CodecError,
  CompactedError,
  type ErrorCode,
  type ErrorDetails,
  IndeterminateError,
  InvalidArgumentError,
  type Outcome,
  QuorateError,
  RateLimitError,
  type SessionLostReason,
  StoreMismatchError,
  TimeoutError,
} from "./errors.ts";
export {
  bytesCodec,
  type Codec,
  jsonCodec,
  type SchemaInput,
  type SchemaOutput,
  type StandardIssue,
  type StandardSchema,
  stringCodec,
} from "./keys/codec.ts";
export { type Compare, type CompareOperator, compare } from "./keys/compare.ts";
export type { Header, KeyInfo, KeyValue } from "./keys/key-value.ts";
export type { Key, KeyOrRange, KeyRange } from "./keys/keys.ts";
export type { ConsistencyOptions, CreateResult, Kv, UpdateOptions, UpdateResult } from "./keys/kv.ts";
export {
  type DeleteOptions,
  type DeleteResult,
  type GetOptions,
  type ListOptions,
  type ListResult,
  type Op,
  op,
  type PutOptions,
  type PutResult,
} from "./keys/op.ts";
export type { OpResults, Txn, TxnResult } from "./keys/txn.ts";
export type { GrantOptions, Leases } from "./lease/lease.ts";
export type { Logger } from "./logger.ts";
export type { CallOptions, ClientOptions, RetryOptions, SessionOptions, TlsOptions } from "./options.ts";
export type { Collection } from "./watch/collection.ts";
export type { Watch } from "./watch/watch.ts";
export type { WatchBatch, WatchEvent } from "./watch/watch-event.ts";
export type { WatchOptions } from "./watch/watch-options.ts";
