// Operations on keys, shared by `kv` and transactions. Each builds its request and decodes its response.

import { mapMaybe } from "../../lib/async/maybe-promise.ts";
import {
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type RequestOp,
  type ResponseOp,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { InvalidArgumentError, QuorateError } from "../errors.ts";
import { brand } from "../internal/copies.ts";
import { checkOptions } from "../internal/options.ts";
import { type Codec, encodeForWrite, stringCodec, type WithCodec } from "./codec.ts";
import { type Header, type KeyInfo, type KeyValue, toKeyInfo, toKeyValue, toKeyValues } from "./key-value.ts";
import { copyOfKeys, type Key, type KeyOrRange, type KeyRange, keyName, toWireRange } from "./keys.ts";

/** Options for reading one key. */
export interface GetOptions<T> {
  /** Decodes the values. Default: UTF-8 strings. */
  readonly codec?: Codec<T, never> | undefined;
  /** The revision to read at. Default: the current one. */
  readonly revision?: bigint | undefined;
}

/** Options for reading a range. */
export interface ListOptions<T> extends GetOptions<T> {
  /** Maximum number of keys. Default: no limit. For large ranges use `kv.scan`. */
  readonly limit?: number | undefined;
  /** Default: by key, ascending. */
  readonly sort?:
    | {
        readonly by: "key" | "version" | "createRevision" | "modRevision" | "value";
        readonly order?: "ascending" | "descending" | undefined;
      }
    | undefined;
  /** Returns only keys whose mod revision is within these inclusive bounds. */
  readonly modRevision?: { readonly min?: bigint | undefined; readonly max?: bigint | undefined } | undefined;
  /** Returns only keys whose create revision is within these inclusive bounds. */
  readonly createRevision?: { readonly min?: bigint | undefined; readonly max?: bigint | undefined } | undefined;
}

/** The result of reading a range. */
export interface ListResult<T> {
  /** @internal */
  readonly header: Header;
  /** The revision of the result. A watch from `revision + 1n` misses no change. */
  readonly revision: bigint;
  readonly items: readonly KeyValue<T>[];
  /** Number of keys in the range, ignoring `limit`. */
  readonly count: number;
  /** True if `limit` truncated the result. */
  readonly more: boolean;
}

/** Options of a put. A value that is not a string also needs a `codec`. */
export interface PutOptions {
  /** The lease to attach. Default: none, which detaches the key from its current lease. */
  readonly leaseId?: bigint | undefined;
  /** Keeps the current lease (etcd's `ignore_lease`). The key must exist. */
  readonly keepLease?: boolean | undefined;
  /** Returns the previous version (etcd's `prev_kv`). */
  readonly previous?: boolean | undefined;
}

/** The result of a put. */
export interface PutResult<T> {
  /** @internal */
  readonly header: Header;
  /** The revision of the put. */
  readonly revision: bigint;
  /** The previous version, if the `previous` option was set and the key existed. */
  readonly previous: KeyValue<T> | undefined;
}

/** Options of a delete. */
export interface DeleteOptions<T> {
  /** Decodes the values. Default: UTF-8 strings. */
  readonly codec?: Codec<T, never> | undefined;
  /** Returns the deleted versions (etcd's `prev_kv`). */
  readonly previous?: boolean | undefined;
}

/** The result of a delete. */
export interface DeleteResult<T> {
  /** @internal */
  readonly header: Header;
  readonly revision: bigint;
  /** Number of keys deleted. */
  readonly deleted: number;
  /** The deleted versions, if the `previous` option was set. */
  readonly previous: readonly KeyValue<T>[];
}

/** The namespace in which an operation runs. */
export interface OpContext {
  readonly namespace: Uint8Array;
}

/** A txn operation, created by {@link op}. `Result` is the type of its response. It is immutable and can be reused. */
export class Op<Result> {
  static {
    brand(Op, "Op");
  }

  /** Carries the result type, and keeps other objects from passing as operations. It has no value. */
  declare protected readonly result: Result;
  /** @internal True if the operation does not modify the store and is therefore safe to retry. */
  readonly isReadOnly: boolean;
  /** @internal */
  readonly toWire: (context: OpContext) => RequestOp;
  /** @internal */
  readonly fromWire: (response: ResponseOp, header: Header, context: OpContext) => Result | Promise<Result>;
  /** @internal Rejects if an asynchronous schema refuses a value of the operation. */
  readonly validation: Promise<unknown> | undefined;

  /** @internal */
  constructor(
    isReadOnly: boolean,
    toWire: (context: OpContext) => RequestOp,
    fromWire: (response: ResponseOp, header: Header, context: OpContext) => Result | Promise<Result>,
    validation?: Promise<unknown>,
  ) {
    this.isReadOnly = isReadOnly;
    this.toWire = toWire;
    this.fromWire = fromWire;
    this.validation = validation;
  }
}

/** Valid option names of each operation, which `kv` shares. */
export const opOptionNames = {
  get: ["codec", "revision"],
  list: ["codec", "revision", "limit", "sort", "modRevision", "createRevision"],
  put: ["codec", "leaseId", "keepLease", "previous"],
  delete: ["codec", "previous"],
} as const;

const noValue = new Uint8Array(0);

type Case = NonNullable<ResponseOp["response"]>["$case"];
type ValueOf<C extends Case> = Extract<NonNullable<ResponseOp["response"]>, { $case: C }>["value"];

/** Unwraps a txn response of the expected type. Responses match requests by position. */
export function unwrapResponse<C extends Case>(response: ResponseOp, expected: C): ValueOf<C> {
  const result = response.response;
  if (result?.$case !== expected) {
    throw new QuorateError("INTERNAL", `invalid txn response: expected ${expected}, got ${result?.$case ?? "none"}`);
  }
  return result.value as ValueOf<C>;
}

export const readContext = <T>(codec: Codec<T, never> | undefined, context: OpContext) => ({
  codec: (codec ?? stringCodec) as Codec<T, never>,
  namespaceLength: context.namespace.length,
});

const sortTargets = {
  key: RangeRequest_SortTarget.KEY,
  version: RangeRequest_SortTarget.VERSION,
  createRevision: RangeRequest_SortTarget.CREATE,
  modRevision: RangeRequest_SortTarget.MOD,
  value: RangeRequest_SortTarget.VALUE,
} as const;

export interface RangeFlags {
  readonly serializable?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
}

export function rangeRequest(
  keys: KeyOrRange,
  options: ListOptions<unknown>,
  flags: RangeFlags,
  context: OpContext,
): RangeRequest {
  const { sort, limit = 0 } = options;
  if (!Number.isSafeInteger(limit) || limit < 0) {
    throw new InvalidArgumentError(`invalid limit: expected a non-negative integer, got ${limit}`);
  }
  const order = sort?.order === "descending" ? RangeRequest_SortOrder.DESCEND : RangeRequest_SortOrder.ASCEND;
  // Here and in the other hot paths: an object literal that starts with a spread and adds fields takes microseconds.
  const { key, rangeEnd } = toWireRange(keys, context.namespace);
  return {
    key,
    rangeEnd,
    limit: BigInt(limit),
    revision: options.revision ?? 0n,
    sortOrder: sort === undefined ? RangeRequest_SortOrder.NONE : order,
    sortTarget: sortTargets[sort?.by ?? "key"],
    serializable: flags.serializable ?? false,
    keysOnly: flags.keysOnly ?? false,
    countOnly: flags.countOnly ?? false,
    minModRevision: options.modRevision?.min ?? 0n,
    maxModRevision: options.modRevision?.max ?? 0n,
    minCreateRevision: options.createRevision?.min ?? 0n,
    maxCreateRevision: options.createRevision?.max ?? 0n,
  };
}

/** Builds a put request. An undefined `value` keeps the stored value. */
export function putRequest(
  key: Key,
  value: Uint8Array | undefined,
  options: PutOptions,
  context: OpContext,
): PutRequest {
  return {
    key: toWireRange(key, context.namespace).key,
    value: value ?? noValue,
    lease: options.leaseId ?? 0n,
    prevKv: options.previous ?? false,
    ignoreValue: value === undefined,
    ignoreLease: options.keepLease ?? false,
  };
}

export function deleteRequest(
  keys: KeyOrRange,
  options: DeleteOptions<unknown>,
  context: OpContext,
): DeleteRangeRequest {
  const { key, rangeEnd } = toWireRange(keys, context.namespace);
  return { key, rangeEnd, prevKv: options.previous ?? false };
}

function putOp(key: Key, value: string, options?: PutOptions): Op<PutResult<string>>;
function putOp<Out, In>(
  key: Key,
  value: NoInfer<In>,
  options: PutOptions & { readonly codec: Codec<Out, In> },
): Op<PutResult<Out>>;
function putOp<Out, In>(
  key: Key,
  value: In,
  options: Partial<PutOptions & { readonly codec: Codec<Out, In> }> = {},
): Op<PutResult<Out>> {
  checkOptions(options, opOptionNames.put);
  const codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<Out, In>);
  const own = copyOfKeys(key);
  // Encode now, so that an invalid value throws here and later mutations have no effect.
  const { bytes, validation } = encodeForWrite(codec, value, keyName(key));
  return new Op(
    false,
    (context) => ({ request: { $case: "requestPut", value: putRequest(own, bytes, options, context) } }),
    (response, header, context) => toPutResult(unwrapResponse(response, "responsePut").prevKv, codec, header, context),
    validation,
  );
}

function getOp<T>(key: Key, options: GetOptions<T> & WithCodec<T>): Op<KeyValue<T> | undefined>;
function getOp(key: Key, options?: GetOptions<string>): Op<KeyValue<string> | undefined>;
function getOp<T>(key: Key, options: GetOptions<T> = {}): Op<KeyValue<T> | undefined> {
  checkOptions(options, opOptionNames.get);
  return rangeOp(key, options, {}, ({ kvs: [first] }, _header, context) =>
    first === undefined ? undefined : toKeyValue(first, readContext(options.codec, context)),
  );
}

function listOp<T>(keys: KeyOrRange, options: ListOptions<T> & WithCodec<T>): Op<ListResult<T>>;
function listOp(keys: KeyOrRange, options?: ListOptions<string>): Op<ListResult<string>>;
function listOp<T>(keys: KeyOrRange, options: ListOptions<T> = {}): Op<ListResult<T>> {
  checkOptions(options, opOptionNames.list);
  return rangeOp(keys, options, {}, ({ kvs, count, more }, header, context) => {
    const items = toKeyValues(kvs, readContext(options.codec, context));
    const revision = options.revision ?? header.revision;
    return mapMaybe(items, (list) => ({ header, revision, items: list, count: Number(count), more }));
  });
}

function deleteOp<T>(keys: KeyOrRange, options: DeleteOptions<T> & WithCodec<T>): Op<DeleteResult<T>>;
function deleteOp(keys: KeyOrRange, options?: DeleteOptions<string>): Op<DeleteResult<string>>;
function deleteOp<T>(keys: KeyOrRange, options: DeleteOptions<T> = {}): Op<DeleteResult<T>> {
  checkOptions(options, opOptionNames.delete);
  const own = copyOfKeys(keys);
  return new Op(
    false,
    (context) => ({ request: { $case: "requestDeleteRange", value: deleteRequest(own, options, context) } }),
    (response, header, context) => {
      const { deleted, prevKvs } = unwrapResponse(response, "responseDeleteRange");
      const previous = toKeyValues(prevKvs, readContext(options.codec, context));
      return mapMaybe(previous, (list) => ({
        header,
        revision: header.revision,
        deleted: Number(deleted),
        previous: list,
      }));
    },
  );
}

/** Builds txn operations. Names and options match the methods of `kv`. */
export const op = {
  /** Reads one key. The result is `undefined` if it does not exist. */
  get: getOp,

  /** Reads a range of keys. */
  list: listOp,

  /** Reads the keys of a range without their values or lease IDs. See {@link KeyInfo}. */
  keys(keys: KeyOrRange, options: Omit<ListOptions<never>, "codec"> = {}): Op<readonly KeyInfo[]> {
    checkOptions(options, opOptionNames.list);
    return rangeOp(keys, options, { keysOnly: true }, ({ kvs }, _header, context) =>
      kvs.map((kv) => toKeyInfo(kv, context.namespace.length)),
    );
  },

  /** Counts the keys of a range. */
  count(keys: KeyRange): Op<number> {
    return rangeOp(keys, {}, { countOnly: true }, ({ count }) => Number(count));
  },

  /** Writes one key. */
  put: putOp,

  /** Deletes one key or a range of them. */
  delete: deleteOp,
} as const;

/** Builds the result of a put, decoding the previous value with the same codec. */
export function toPutResult<Out>(
  previous: WireKeyValue | undefined,
  codec: Codec<Out, never>,
  header: Header,
  context: OpContext,
): PutResult<Out> | Promise<PutResult<Out>> {
  const { revision } = header;
  if (previous === undefined) return { header, revision, previous: undefined };
  return mapMaybe(toKeyValue(previous, readContext(codec, context)), (kv) => ({ header, revision, previous: kv }));
}

function rangeOp<Result>(
  keys: KeyOrRange,
  options: ListOptions<unknown>,
  flags: RangeFlags,
  toResult: (response: ValueOf<"responseRange">, header: Header, context: OpContext) => Result | Promise<Result>,
): Op<Result> {
  const own = copyOfKeys(keys);
  return new Op(
    true,
    (context) => ({ request: { $case: "requestRange", value: rangeRequest(own, options, flags, context) } }),
    (response, header, context) => toResult(unwrapResponse(response, "responseRange"), header, context),
  );
}
