// A typed client of the KV, Watch and Lease services, built on LocalCalls. Every call is authorized as the original
// caller.
import {
  Compare,
  Compare_CompareResult,
  Compare_CompareTarget,
  DeleteRangeRequest,
  DeleteRangeResponse,
  KVDefinition,
  LeaseDefinition,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  PutRequest,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  TxnRequest,
  TxnResponse,
  WatchCreateRequest,
  WatchDefinition,
  WatchRequest,
  WatchResponse,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import type { KeyValue } from "../../proto/gen/mvccpb/kv.ts";
import type { LocalCaller, LocalCalls } from "./local-calls.ts";

const kv = `/${KVDefinition.fullName}`;
const lease = `/${LeaseDefinition.fullName}`;

/** A partial request. Omitted fields have their protobuf defaults. */
type Parts<Request> = { readonly [Field in keyof Request]?: Request[Field] };

/** Builders for txn operations. */
export const operation = {
  put: (parts: Parts<PutRequest>): RequestOp => ({
    request: { $case: "requestPut", value: PutRequest.create(parts) },
  }),
  range: (parts: Parts<RangeRequest>): RequestOp => ({
    request: { $case: "requestRange", value: RangeRequest.create(parts) },
  }),
  deleteRange: (parts: Parts<DeleteRangeRequest>): RequestOp => ({
    request: { $case: "requestDeleteRange", value: DeleteRangeRequest.create(parts) },
  }),
} as const;

/** Returns the range response at `index` of a txn's responses. */
export function rangeIn(responses: readonly ResponseOp[], index: number): RangeResponse {
  const response = responses[index]?.response;
  if (response?.$case !== "responseRange") throw new Error(`txn response ${index} is not a range response`);
  return response.value;
}

/** Returns the first key-value of the range response at `index`, or undefined if it is empty. */
export const keyValueIn = (responses: readonly ResponseOp[], index: number): KeyValue | undefined =>
  rangeIn(responses, index).kvs[0];

/** KV and Lease responses always have a header. */
type WithHeader<Response> = Response & { readonly header: ResponseHeader };

function withHeader<Response extends { readonly header: ResponseHeader | undefined }>(
  response: Response,
): WithHeader<Response> {
  if (response.header === undefined) throw new Error("response has no header");
  return response as WithHeader<Response>;
}

export interface LeaseTime {
  readonly leftSeconds: number;
  readonly grantedSeconds: number;
}

/**
 * All methods throw the ServerError that a remote client would receive, or an AbortError if the caller's signal aborts.
 */
export class LocalStore {
  readonly #calls: LocalCalls;

  constructor(calls: LocalCalls) {
    this.#calls = calls;
  }

  async txn(request: Parts<TxnRequest>, caller: LocalCaller): Promise<WithHeader<TxnResponse>> {
    const bytes = TxnRequest.encode(TxnRequest.create(request)).finish();
    return withHeader(TxnResponse.decode(await this.#calls.unary(`${kv}/Txn`, bytes, caller)));
  }

  async range(request: Parts<RangeRequest>, caller: LocalCaller): Promise<WithHeader<RangeResponse>> {
    const bytes = RangeRequest.encode(RangeRequest.create(request)).finish();
    return withHeader(RangeResponse.decode(await this.#calls.unary(`${kv}/Range`, bytes, caller)));
  }

  async deleteRange(request: Parts<DeleteRangeRequest>, caller: LocalCaller): Promise<WithHeader<DeleteRangeResponse>> {
    const bytes = DeleteRangeRequest.encode(DeleteRangeRequest.create(request)).finish();
    return withHeader(DeleteRangeResponse.decode(await this.#calls.unary(`${kv}/DeleteRange`, bytes, caller)));
  }

  /** Streams a range in chunks, so that the whole result is never in memory. */
  async *rangeInParts(
    request: Parts<RangeRequest>,
    caller: LocalCaller,
  ): AsyncGenerator<RangeResponse, void, undefined> {
    const bytes = RangeRequest.encode(RangeRequest.create(request)).finish();
    for await (const part of this.#calls.stream(`${kv}/RangeStream`, bytes, caller)) {
      const { rangeResponse } = RangeStreamResponse.decode(part);
      if (rangeResponse !== undefined) yield rangeResponse;
    }
  }

  /** Grants a lease. If `id` is 0, the server generates one. */
  async grantLease(ttlSeconds: number, caller: LocalCaller, id = 0n): Promise<WithHeader<LeaseGrantResponse>> {
    const bytes = LeaseGrantRequest.encode({ TTL: BigInt(ttlSeconds), ID: id }).finish();
    return withHeader(LeaseGrantResponse.decode(await this.#calls.unary(`${lease}/LeaseGrant`, bytes, caller)));
  }

  async revokeLease(id: bigint, caller: LocalCaller): Promise<void> {
    await this.#calls.unary(`${lease}/LeaseRevoke`, LeaseRevokeRequest.encode({ ID: id }).finish(), caller);
  }

  /** Returns the remaining and granted TTL of a lease, or undefined if it does not exist. */
  async leaseTime(id: bigint, caller: LocalCaller): Promise<LeaseTime | undefined> {
    const request = LeaseTimeToLiveRequest.encode(LeaseTimeToLiveRequest.create({ ID: id })).finish();
    const bytes = await this.#calls.unary(`${lease}/LeaseTimeToLive`, request, caller);
    const { TTL, grantedTTL } = LeaseTimeToLiveResponse.decode(bytes);
    return TTL < 0n ? undefined : { leftSeconds: Number(TTL), grantedSeconds: Number(grantedTTL) };
  }

  /** Renews a lease. Returns false if it does not exist. */
  async renewLease(id: bigint, caller: LocalCaller): Promise<boolean> {
    const requests = each([LeaseKeepAliveRequest.encode({ ID: id }).finish()]);
    for await (const bytes of this.#calls.stream(`${lease}/LeaseKeepAlive`, requests, caller)) {
      return LeaseKeepAliveResponse.decode(bytes).TTL > 0n;
    }
    return false;
  }

  /**
   * Opens a watch stream with one watcher for each of `creations`. It ends when iteration stops or the signal aborts.
   */
  async *watch(
    creations: readonly Parts<WatchCreateRequest>[],
    caller: LocalCaller,
  ): AsyncGenerator<WatchResponse, void, undefined> {
    const requests = creations.map((creation) =>
      WatchRequest.encode({
        requestUnion: { $case: "createRequest", value: WatchCreateRequest.create(creation) },
      }).finish(),
    );
    const path = `/${WatchDefinition.fullName}/Watch`;
    for await (const response of this.#calls.stream(path, each(requests), caller)) yield WatchResponse.decode(response);
  }
}

async function* each(requests: readonly Uint8Array[]): AsyncIterable<Uint8Array> {
  yield* requests;
}

const compareTargets = {
  version: Compare_CompareTarget.VERSION,
  createRevision: Compare_CompareTarget.CREATE,
  modRevision: Compare_CompareTarget.MOD,
};

/** Builds a txn comparison for equality of a key's version or revision with `value`. */
export const compareKey = (key: Uint8Array, $case: keyof typeof compareTargets, value: bigint): Compare =>
  Compare.create({
    key,
    result: Compare_CompareResult.EQUAL,
    target: compareTargets[$case],
    targetUnion: { $case, value },
  });
