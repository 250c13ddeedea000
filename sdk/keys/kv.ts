// The KV service: reading and writing keys.

import { backoffMs } from "../../lib/time/backoff.ts";
import { sleep } from "../../lib/time/timers.ts";
import { kvMethods } from "../call/methods.ts";
import { abortError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { timeoutMsOf } from "../call/unary-invoker.ts";
import { CompactedError, InvalidArgumentError, QuorateError, TimeoutError } from "../errors.ts";
import { checkCallOptions, checkOptions } from "../internal/options.ts";
import type { CallOptions, RetryOptions } from "../options.ts";
import { type Codec, encodeForWrite, stringCodec, type WithCodec } from "./codec.ts";
import { compare } from "./compare.ts";
import { type Header, type KeyInfo, type KeyValue, toHeader, toKeyInfo, toKeyValue, toKeyValues } from "./key-value.ts";
import { copyOfKeys, type Key, type KeyOrRange, type KeyRange, keyName } from "./keys.ts";
import {
  type DeleteOptions,
  type DeleteResult,
  deleteRequest,
  type GetOptions,
  type ListOptions,
  type ListResult,
  type OpContext,
  op,
  opOptionNames,
  type PutOptions,
  type PutResult,
  putRequest,
  type RangeFlags,
  rangeRequest,
  readContext,
  toPutResult,
} from "./op.ts";
import { pagesOf } from "./scan.ts";
import { Txn } from "./txn.ts";
import { untilValidated } from "./validation.ts";

/** The consistency level of a read. */
export interface ConsistencyOptions {
  /**
   * With `true`, the member serves the read from its local state, without a quorum. This is faster but may return stale
   * data. A result older than a revision this client has seen is discarded, and the read is repeated as linearizable.
   * Default `false` (linearizable).
   */
  readonly serializable?: boolean | undefined;
}

/** The result of {@link Kv.create}. If the key already exists, `existing` is its current version. */
export type CreateResult<T> =
  | {
      readonly created: true;
      /** @internal */
      readonly header: Header;
      readonly revision: bigint;
    }
  | {
      readonly created: false;
      /** @internal */
      readonly header: Header;
      readonly revision: bigint;
      readonly existing: KeyValue<T>;
    };

/** Options of {@link Kv.update}. `timeout` limits all attempts together. */
export interface UpdateOptions extends CallOptions {
  /** `maxAttempts` is the number of conflicts after which the call fails with `CONTENTION`. Default 16. */
  readonly retry?: Pick<RetryOptions, "maxAttempts"> | undefined;
  /** The lease to attach. Default: keep the current lease. */
  readonly leaseId?: bigint | undefined;
}

/** The result of {@link Kv.update}. */
export interface UpdateResult<In> {
  /** False if `change` returned `undefined`. */
  readonly updated: boolean;
  /** The revision of the write. If nothing was written, the highest revision that the client has seen. */
  readonly revision: bigint;
  /** The value that was written. */
  readonly value: In | undefined;
  /** How often `change` was called. */
  readonly attempts: number;
}

const getOptionNames = [...opOptionNames.get, "serializable"];
const listOptionNames = [...opOptionNames.list, "serializable"];

const updateBackoff = { initialMs: 5, maxMs: 500 };
const updateAttempts = 16;

/**
 * Key-value operations of a client or namespace. Reads are linearizable by default.
 *
 * @example
 * await client.kv.put("greeting", "hello");
 * const greeting = await client.kv.get("greeting");
 * console.log(greeting?.value, greeting?.modRevision);
 *
 * const port = jsonCodec(z.number());
 * await client.kv.put("port", 8080, { codec: port });
 */
export class Kv {
  readonly #invoker: UnaryInvoker;
  readonly #context: OpContext;

  /** @internal */
  constructor(invoker: UnaryInvoker, context: OpContext) {
    this.#invoker = invoker;
    this.#context = context;
  }

  /** Reads one key. Returns `undefined` if it does not exist. */
  get<T>(
    key: Key,
    options: GetOptions<T> & ConsistencyOptions & CallOptions & WithCodec<T>,
  ): Promise<KeyValue<T> | undefined>;
  get(key: Key, options?: GetOptions<string> & ConsistencyOptions & CallOptions): Promise<KeyValue<string> | undefined>;
  /** @internal For callers that pass on an optional codec. */
  get<T>(key: Key, options: GetOptions<T> & ConsistencyOptions & CallOptions): Promise<KeyValue<T> | undefined>;
  async get<T>(
    key: Key,
    options: GetOptions<T> & ConsistencyOptions & CallOptions = {},
  ): Promise<KeyValue<T> | undefined> {
    const response = await this.#range(key, options, getOptionNames, {});
    const first = response.kvs[0];
    return first === undefined ? undefined : toKeyValue(first, readContext(options.codec, this.#context));
  }

  /** Reads a range of keys in one response. For large ranges use {@link scan}. */
  list<T>(
    keys: KeyOrRange,
    options: ListOptions<T> & ConsistencyOptions & CallOptions & WithCodec<T>,
  ): Promise<ListResult<T>>;
  list(keys: KeyOrRange, options?: ListOptions<string> & ConsistencyOptions & CallOptions): Promise<ListResult<string>>;
  async list<T>(
    keys: KeyOrRange,
    options: ListOptions<T> & ConsistencyOptions & CallOptions = {},
  ): Promise<ListResult<T>> {
    const { header, kvs, count, more } = await this.#range(keys, options, listOptionNames, {});
    const result = toHeader(header);
    const items = await toKeyValues(kvs, readContext(options.codec, this.#context));
    const revision = options.revision ?? result.revision;
    return { header: result, revision, items, count: Number(count), more };
  }

  /** Reads the keys of a range without their values or lease IDs. See {@link KeyInfo}. */
  async keys(
    keys: KeyOrRange,
    options: Omit<ListOptions<never>, "codec"> & ConsistencyOptions & CallOptions = {},
  ): Promise<readonly KeyInfo[]> {
    const { kvs } = await this.#range(keys, options, listOptionNames, { keysOnly: true });
    return kvs.map((kv) => toKeyInfo(kv, this.#context.namespace.length));
  }

  /** Counts the keys of a range. */
  async count(
    keys: KeyOrRange,
    options: Omit<GetOptions<never>, "codec"> & ConsistencyOptions & CallOptions = {},
  ): Promise<number> {
    const { count } = await this.#range(keys, options, getOptionNames, { countOnly: true });
    return Number(count);
  }

  /**
   * Iterates over a range of any size in key order. All pages are read at one revision, so the result is a
   * consistent snapshot. Throws `CompactedError` if that revision is compacted before the last page. `timeout` applies to
   * each page.
   *
   * @example
   * for await (const { key, value } of client.kv.scan({ prefix: "users/" })) console.log(key, value);
   */
  scan<T>(
    keys: KeyRange,
    options: GetOptions<T> & CallOptions & WithCodec<T>,
  ): AsyncGenerator<KeyValue<T>, void, undefined>;
  scan(keys: KeyRange, options?: GetOptions<string> & CallOptions): AsyncGenerator<KeyValue<string>, void, undefined>;
  async *scan<T>(
    keys: KeyRange,
    options: GetOptions<T> & CallOptions = {},
  ): AsyncGenerator<KeyValue<T>, void, undefined> {
    checkCallOptions(options, opOptionNames.get);
    const context = readContext(options.codec, this.#context);
    for await (const page of pagesOf(this.#invoker, keys, this.#context, options)) {
      yield* await toKeyValues(page.kvs, context);
    }
  }

  /**
   * @internal Reads a range, or its first `limit` keys, in as many requests as the size of their values needs. Returns
   * those that pass `filter`.
   */
  async listInPages<T>(
    keys: KeyRange,
    options: { readonly limit?: number } & CallOptions & WithCodec<T>,
    filter: (item: KeyValue<T>) => boolean = () => true,
  ): Promise<{ readonly revision: bigint; readonly items: readonly KeyValue<T>[] }> {
    const context = readContext(options.codec, this.#context);
    const items: KeyValue<T>[] = [];
    let revision = 0n;
    for await (const page of pagesOf(this.#invoker, keys, this.#context, options)) {
      revision = page.revision;
      items.push(...(await toKeyValues(page.kvs, context)).filter(filter));
    }
    return { revision, items };
  }

  /** Writes one key. Without `leaseId` or `keepLease`, the key is detached from its lease. */
  put(key: Key, value: string, options?: PutOptions & CallOptions): Promise<PutResult<string>>;
  put<Out, In>(
    key: Key,
    value: NoInfer<In>,
    options: PutOptions & { readonly codec: Codec<Out, In> } & CallOptions,
  ): Promise<PutResult<Out>>;
  async put<Out, In>(
    key: Key,
    value: In,
    options: Partial<PutOptions & { readonly codec: Codec<Out, In> }> & CallOptions = {},
  ): Promise<PutResult<Out>> {
    const codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<Out, In>);
    const { bytes, validation } = encodeForWrite(codec, value, keyName(key));
    const request = putRequest(validation === undefined ? key : copyOfKeys(key), bytes, options, this.#context);
    const call = checkCallOptions(options, opOptionNames.put);
    if (validation === undefined) return this.#put(request, codec, call);
    const { clock, deadlineMs } = this.#invoker;
    return this.#put(request, codec, await untilValidated(validation, clock, call, deadlineMs));
  }

  /** Attaches an existing key to `leaseId`, or detaches it with `0n`, and keeps its value. */
  async setLease(key: Key, leaseId: bigint, options: CallOptions = {}): Promise<PutResult<string>> {
    return this.#put(putRequest(key, undefined, { leaseId }, this.#context), stringCodec, options);
  }

  async #put<Out>(
    request: ReturnType<typeof putRequest>,
    codec: Codec<Out, never>,
    options: CallOptions,
  ): Promise<PutResult<Out>> {
    const response = await this.#invoker.unary(kvMethods.put, request, options, { isLinearizable: true });
    return toPutResult(response.prevKv, codec, toHeader(response.header), this.#context);
  }

  /** Deletes a key or a range atomically. */
  delete<T>(keys: KeyOrRange, options: DeleteOptions<T> & CallOptions & WithCodec<T>): Promise<DeleteResult<T>>;
  delete(keys: KeyOrRange, options?: DeleteOptions<string> & CallOptions): Promise<DeleteResult<string>>;
  async delete<T>(keys: KeyOrRange, options: DeleteOptions<T> & CallOptions = {}): Promise<DeleteResult<T>> {
    const request = deleteRequest(keys, options, this.#context);
    const response = await this.#invoker.unary(
      kvMethods.deleteRange,
      request,
      checkCallOptions(options, opOptionNames.delete),
      { isLinearizable: true },
    );
    const header = toHeader(response.header);
    const previous = await toKeyValues(response.prevKvs, readContext(options.codec, this.#context));
    return { header, revision: header.revision, deleted: Number(response.deleted), previous };
  }

  /**
   * Creates a key if it does not exist. Otherwise returns `created: false` and the existing version.
   *
   * @example
   * const result = await client.kv.create("owner", "me");
   * if (!result.created) console.log("taken by", result.existing.value);
   */
  create(
    key: Key,
    value: string,
    options?: { readonly leaseId?: bigint | undefined } & CallOptions,
  ): Promise<CreateResult<string>>;
  create<Out, In>(
    key: Key,
    value: NoInfer<In>,
    options: { readonly leaseId?: bigint | undefined; readonly codec: Codec<Out, In> } & CallOptions,
  ): Promise<CreateResult<Out>>;
  async create<Out, In>(
    key: Key,
    value: In,
    options: { readonly leaseId?: bigint | undefined; readonly codec?: Codec<Out, In> } & CallOptions = {},
  ): Promise<CreateResult<Out>> {
    const codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<Out, In>);
    const call = checkCallOptions(options, ["codec", "leaseId"]);
    const result = await new Txn(this.#invoker, this.#context)
      .if(compare(key).missing())
      .then(op.put(key, value, { leaseId: options.leaseId ?? 0n, codec }))
      .else(op.get(key, { codec }))
      .commit(call);
    const { header, revision } = result;
    if (result.succeeded) return { created: true, header, revision };
    // The condition failed, so the key exists at this revision.
    return { created: false, header, revision, existing: result.responses[0]! };
  }

  /**
   * Updates a key with compare-and-swap. Reads the key, calls `change` with its current version (`undefined` if it
   * does not exist), and writes the result unless the key was modified meanwhile. Conflicts are retried with
   * backoff, so `change` may run several times. It can return `undefined` to write nothing. Throws `CONTENTION`
   * after `retry.maxAttempts` conflicts, and `IndeterminateError`, without retrying, if the response to a write is lost.
   *
   * @example
   * await client.kv.update("visits", (current) => String(Number(current?.value ?? 0) + 1));
   */
  update(
    key: Key,
    change: (current: KeyValue<string> | undefined) => string | undefined | Promise<string | undefined>,
    options?: UpdateOptions,
  ): Promise<UpdateResult<string>>;
  update<Out, In>(
    key: Key,
    change: (current: KeyValue<Out> | undefined) => NoInfer<In> | undefined | Promise<NoInfer<In> | undefined>,
    options: UpdateOptions & { readonly codec: Codec<Out, In> },
  ): Promise<UpdateResult<In>>;
  async update<Out, In>(
    key: Key,
    change: (current: KeyValue<Out> | undefined) => In | undefined | Promise<In | undefined>,
    options: UpdateOptions & { readonly codec?: Codec<Out, In> } = {},
  ): Promise<UpdateResult<In>> {
    checkCallOptions(options, ["codec", "leaseId", "retry"]);
    checkOptions(options.retry, ["maxAttempts"], "retry");
    const own = copyOfKeys(key);
    const codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<Out, In>);
    const { signal, leaseId } = options;
    const maxAttempts = options.retry?.maxAttempts ?? updateAttempts;
    if (!(maxAttempts >= 1))
      throw new InvalidArgumentError(`invalid retry.maxAttempts: expected at least 1, got ${maxAttempts}`);
    const { clock, random } = this.#invoker;
    const endMs = clock.nowMs() + timeoutMsOf(options.timeout, Number.POSITIVE_INFINITY);
    const callOptions = (): CallOptions => {
      const leftMs = endMs - clock.nowMs();
      if (leftMs <= 0) throw new TimeoutError("update timed out between attempts");
      return { signal, timeout: Number.isFinite(leftMs) ? leftMs : undefined };
    };
    for (let attempts = 1; ; attempts++) {
      const { generation } = this.#invoker.guard;
      const current = await this.get(own, { codec, ...callOptions() });
      const value = await change(current);
      if (value === undefined) return { updated: false, revision: this.#invoker.guard.revision, value, attempts };
      // The read must not be used for a write to a replaced store, where the same revision may mean other data.
      this.#invoker.guard.checkGeneration(generation, "notApplied");
      const keepLease = leaseId === undefined && current !== undefined;
      const flags: PutOptions = leaseId === undefined ? { keepLease } : { leaseId };
      const result = await new Txn(this.#invoker, this.#context)
        .if(compare(own).modRevision("==", current?.modRevision ?? 0n))
        .then(op.put(own, value, { ...flags, codec }))
        .commit(callOptions());
      if (result.succeeded) return { updated: true, revision: result.revision, value, attempts };
      if (attempts >= maxAttempts) {
        throw new QuorateError(
          "CONTENTION",
          `failed to update the key: conflicting writes in all ${attempts} attempts`,
        );
      }
      await sleep(clock, Math.min(backoffMs(updateBackoff, attempts, random), endMs - clock.nowMs()), signal, {
        ref: false,
      });
      if (signal?.aborted) throw abortError(signal, "notApplied");
    }
  }

  /** Yields the versions of a key, newest first, back to its creation or to the last compaction. */
  history<T>(
    key: Key,
    options: Pick<GetOptions<T>, "codec"> & CallOptions & WithCodec<T>,
  ): AsyncGenerator<KeyValue<T>, void, undefined>;
  history(
    key: Key,
    options?: Pick<GetOptions<string>, "codec"> & CallOptions,
  ): AsyncGenerator<KeyValue<string>, void, undefined>;
  async *history<T>(
    key: Key,
    options: Pick<GetOptions<T>, "codec"> & CallOptions = {},
  ): AsyncGenerator<KeyValue<T>, void, undefined> {
    let current = await this.get(key, options);
    while (current !== undefined) {
      yield current;
      if (current.version === 1n) return;
      try {
        current = await this.get(key, { ...options, revision: current.modRevision - 1n });
      } catch (error) {
        if (error instanceof CompactedError) return;
        throw error;
      }
    }
  }

  /**
   * Discards the versions that were superseded at or before `revision`. With `physical`, waits until they are removed
   * from disk.
   *
   * @throws {QuorateError} `COMPACTED` if `revision` is already compacted; `FUTURE_REVISION` if it does not exist yet.
   */
  async compact(
    revision: bigint,
    options: { readonly physical?: boolean | undefined } & CallOptions = {},
  ): Promise<{ readonly header: Header }> {
    const request = { revision, physical: options.physical ?? false };
    const response = await this.#invoker.unary(kvMethods.compact, request, checkCallOptions(options, ["physical"]));
    return { header: toHeader(response.header) };
  }

  async #range(
    keys: KeyOrRange,
    options: ListOptions<unknown> & ConsistencyOptions & CallOptions,
    names: readonly string[],
    flags: RangeFlags,
  ) {
    const call = checkCallOptions(options, names);
    const { serializable = false } = options;
    const request = rangeRequest(keys, options, serializable ? { ...flags, serializable } : flags, this.#context);
    const revisionMin = this.#invoker.guard.revision;
    const isBatchable = request.rangeEnd.length === 0 && request.revision === 0n;
    if (!serializable)
      return this.#invoker.unary(kvMethods.range, request, call, { isLinearizable: true, isBatchable });
    const response = await this.#invoker.unary(kvMethods.range, request, call);
    if ((response.header?.revision ?? 0n) >= revisionMin) return response;
    // The member is behind a revision that this client has seen. Repeat as linearizable to keep reads monotonic.
    const fresh = { ...request, serializable: false };
    return this.#invoker.unary(kvMethods.range, fresh, call, { isLinearizable: true });
  }
}
