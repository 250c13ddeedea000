// The store as a client sees it, for services that are built on the KV, Watch and Lease services: typed calls that take a
// client's way (local-calls.ts), so that nothing is allowed here that the caller could not do by itself.
import {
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

/** What a request leaves out has proto's default. */
type Parts<Request> = { readonly [Field in keyof Request]?: Request[Field] };

/** Operations of a txn. */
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

/** The answer of a txn's range. */
export function rangeIn(responses: readonly ResponseOp[], index: number): RangeResponse {
  const response = responses[index]?.response;
  if (response?.$case !== "responseRange") throw new Error(`answer ${index} of the txn is no range`);
  return response.value;
}

/** The key-value of a txn's read of one key; undefined where there is none. */
export const keyValueIn = (responses: readonly ResponseOp[], index: number): KeyValue | undefined =>
  rangeIn(responses, index).kvs[0];

/** Answers of the KV and Lease services always have a header. */
type WithHeader<Response> = Response & { readonly header: ResponseHeader };

function withHeader<Response extends { readonly header: ResponseHeader | undefined }>(
  response: Response,
): WithHeader<Response> {
  if (response.header === undefined) throw new Error("an answer without a header");
  return response as WithHeader<Response>;
}

export interface LeaseTime {
  readonly leftSeconds: number;
  readonly grantedSeconds: number;
}

/** All methods throw what a client would get, as ServerError, and an AbortError when the caller's signal ends them. */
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

  /** The answer of a range in parts, so that not all of it is in memory at once. */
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

  /** Grants a lease. @param id Default: the server draws one. */
  async grantLease(ttlSeconds: number, caller: LocalCaller, id = 0n): Promise<WithHeader<LeaseGrantResponse>> {
    const bytes = LeaseGrantRequest.encode({ TTL: BigInt(ttlSeconds), ID: id }).finish();
    return withHeader(LeaseGrantResponse.decode(await this.#calls.unary(`${lease}/LeaseGrant`, bytes, caller)));
  }

  async revokeLease(id: bigint, caller: LocalCaller): Promise<void> {
    await this.#calls.unary(`${lease}/LeaseRevoke`, LeaseRevokeRequest.encode({ ID: id }).finish(), caller);
  }

  /** What is left of a lease, in seconds, and what it was granted for; undefined where it is not there. */
  async leaseTime(id: bigint, caller: LocalCaller): Promise<LeaseTime | undefined> {
    const request = LeaseTimeToLiveRequest.encode(LeaseTimeToLiveRequest.create({ ID: id })).finish();
    const bytes = await this.#calls.unary(`${lease}/LeaseTimeToLive`, request, caller);
    const { TTL, grantedTTL } = LeaseTimeToLiveResponse.decode(bytes);
    return TTL < 0n ? undefined : { leftSeconds: Number(TTL), grantedSeconds: Number(grantedTTL) };
  }

  /** Gives a lease its full time again. False where it is not there any more. */
  async renewLease(id: bigint, caller: LocalCaller): Promise<boolean> {
    const requests = each([LeaseKeepAliveRequest.encode({ ID: id }).finish()]);
    for await (const bytes of this.#calls.stream(`${lease}/LeaseKeepAlive`, requests, caller)) {
      return LeaseKeepAliveResponse.decode(bytes).TTL > 0n;
    }
    return false;
  }

  /** One stream with a watch for each of `creations`. It ends when it is no longer asked, or with the caller's signal. */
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
