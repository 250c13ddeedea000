// Applies a namespace to protobuf messages, for raw calls and the gRPC proxy.

import type {
  DeleteRangeResponse,
  LeaseTimeToLiveResponse,
  PutResponse,
  RangeResponse,
  RequestOp,
  ResponseOp,
  TxnRequest,
  TxnResponse,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue } from "../../proto/gen/mvccpb/kv.ts";
import type { AttributeRequest } from "../../proto/gen/quoratepb/history.ts";
import type { TopPrefixesRequest, TopPrefixesResponse } from "../../proto/gen/quoratepb/quota.ts";
import { prefixEnd, type WireRange, withPrefix } from "./keys.ts";

/** Transformations of a call's messages. An absent one leaves the message unchanged. */
export interface NamespaceRule {
  request?(message: unknown): unknown;
  response?(message: unknown): unknown;
}

/** Adds a non-empty prefix to the keys of requests, and strips it from the keys of responses. */
export class WireNamespace {
  readonly #prefix: Uint8Array;

  constructor(prefix: Uint8Array) {
    this.#prefix = prefix;
  }

  readonly prefixKey = (key: Uint8Array): Uint8Array => withPrefix(this.#prefix, key);
  readonly stripKey = (key: Uint8Array): Uint8Array => key.subarray(this.#prefix.length);

  /** Leaves an empty key empty, so that the member rejects the request. */
  readonly withPrefixedKey = <Keyed extends { readonly key: Uint8Array }>(keyed: Keyed): Keyed =>
    keyed.key.length === 0 ? keyed : { ...keyed, key: this.prefixKey(keyed.key) };

  /** An unbounded range ends at the end of the namespace. */
  readonly prefixRange = <Range extends WireRange>(range: Range): Range => {
    const { key, rangeEnd } = range;
    if (key.length === 0 || rangeEnd.length === 0) return this.withPrefixedKey(range);
    const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
    return { ...this.withPrefixedKey(range), rangeEnd: isOpen ? prefixEnd(this.#prefix) : this.prefixKey(rangeEnd) };
  };

  readonly stripKeyValue = <Found extends KeyValue | undefined>(kv: Found): Found =>
    kv === undefined ? kv : { ...kv, key: this.stripKey(kv.key) };

  readonly stripRange = (response: RangeResponse): RangeResponse => ({
    ...response,
    kvs: response.kvs.map(this.stripKeyValue),
  });

  readonly #stripPut = (response: PutResponse): PutResponse => ({
    ...response,
    prevKv: this.stripKeyValue(response.prevKv),
  });

  readonly #stripDelete = (response: DeleteRangeResponse): DeleteRangeResponse => ({
    ...response,
    prevKvs: response.prevKvs.map(this.stripKeyValue),
  });

  readonly #prefixTxn = ({ compare, success, failure }: TxnRequest): TxnRequest => ({
    compare: compare.map(this.prefixRange),
    success: success.map(this.#prefixOperation),
    failure: failure.map(this.#prefixOperation),
  });

  readonly #prefixOperation = ({ request }: RequestOp): RequestOp => {
    switch (request?.$case) {
      case "requestRange":
        return { request: { ...request, value: this.prefixRange(request.value) } };
      case "requestPut":
        return { request: { ...request, value: this.withPrefixedKey(request.value) } };
      case "requestDeleteRange":
        return { request: { ...request, value: this.prefixRange(request.value) } };
      case "requestTxn":
        return { request: { ...request, value: this.#prefixTxn(request.value) } };
      case undefined:
        return { request };
    }
  };

  readonly #stripTxn = (response: TxnResponse): TxnResponse => ({
    ...response,
    responses: response.responses.map(this.#stripResult),
  });

  readonly #stripResult = ({ response }: ResponseOp): ResponseOp => {
    switch (response?.$case) {
      case "responseRange":
        return { response: { ...response, value: this.stripRange(response.value) } };
      case "responsePut":
        return { response: { ...response, value: this.#stripPut(response.value) } };
      case "responseDeleteRange":
        return { response: { ...response, value: this.#stripDelete(response.value) } };
      case "responseTxn":
        return { response: { ...response, value: this.#stripTxn(response.value) } };
      case undefined:
        return { response };
    }
  };

  /** A lease belongs to the cluster, so it can also have keys outside the namespace. They are omitted. */
  readonly stripLease = (response: LeaseTimeToLiveResponse): LeaseTimeToLiveResponse => ({
    ...response,
    keys: response.keys
      .filter((key) => Buffer.compare(key.subarray(0, this.#prefix.length), this.#prefix) === 0)
      .map(this.stripKey),
  });

  /** The unary calls that read or write keys, by gRPC path. */
  readonly rules: ReadonlyMap<string, NamespaceRule> = new Map<string, NamespaceRule>([
    ["/etcdserverpb.KV/Range", { request: this.prefixRange, response: this.stripRange }],
    ["/etcdserverpb.KV/Put", { request: this.withPrefixedKey, response: this.#stripPut }],
    ["/etcdserverpb.KV/DeleteRange", { request: this.prefixRange, response: this.#stripDelete }],
    ["/etcdserverpb.KV/Txn", { request: this.#prefixTxn, response: this.#stripTxn }],
    ["/etcdserverpb.Lease/LeaseTimeToLive", { response: this.stripLease }],
    [
      "/quoratepb.History/Attribute",
      {
        request: ({ changes }: AttributeRequest) => ({
          changes: changes.map((change) => ({ ...change, key: this.prefixKey(change.key) })),
        }),
      },
    ],
    [
      "/quoratepb.Quota/TopPrefixes",
      {
        request: ({ prefix, depth, from }: TopPrefixesRequest) => ({
          prefix: this.prefixKey(prefix),
          depth,
          from: from.length === 0 ? from : this.prefixKey(from),
        }),
        response: ({ header, groups, next }: TopPrefixesResponse) => ({
          header,
          groups: groups.map((group) => ({ ...group, prefix: this.stripKey(group.prefix) })),
          next: this.stripKey(next),
        }),
      },
    ],
  ]);
}
