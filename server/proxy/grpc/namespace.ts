// Implements `--namespace`, which confines clients to a key prefix. Only messages that contain keys are decoded.

import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseTimeToLiveResponse,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  RangeStreamResponse,
  TxnRequest,
  TxnResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import {
  CampaignRequest,
  CampaignResponse,
  type LeaderKey,
  LeaderRequest,
  LeaderResponse,
  ProclaimRequest,
  ResignRequest,
} from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockRequest, LockResponse, UnlockRequest } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { prefixEnd } from "../../../sdk/internal.ts";

type Rewrite = (message: Uint8Array) => Uint8Array;

/** Transformations of a call's messages. An absent one leaves the message unchanged. */
export interface Rewrites {
  readonly request?: Rewrite;
  readonly response?: Rewrite;
}

export interface Namespace {
  /** Keyed by gRPC path. Other calls are forwarded unchanged. */
  readonly rewrites: ReadonlyMap<string, Rewrites>;
  toMemberWatch(range: KeyRange): KeyRange;
  toClientEvent(event: Uint8Array): Uint8Array;
}

interface KeyRange {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

interface Messages<Message> {
  encode(message: Message): { finish(): Uint8Array };
  decode(bytes: Uint8Array): Message;
}

const rewriting =
  <Message>(messages: Messages<Message>, change: (message: Message) => Message): Rewrite =>
  (bytes) =>
    messages.encode(change(messages.decode(bytes))).finish();

export function createNamespace(prefix: Uint8Array): Namespace {
  const end = prefixEnd(prefix);
  const prefixKey = (key: Uint8Array): Uint8Array => Buffer.concat([prefix, key]);
  const stripKey = (key: Uint8Array): Uint8Array => key.subarray(prefix.length);
  const isOpen = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;
  const prefixRangeEnd = (rangeEnd: Uint8Array): Uint8Array => {
    if (rangeEnd.length === 0) return rangeEnd;
    return isOpen(rangeEnd) ? end : prefixKey(rangeEnd);
  };
  // Leave an empty key empty, so that the member rejects the request.
  const withPrefixedKey = <Range extends { readonly key: Uint8Array }>(range: Range): Range =>
    range.key.length === 0 ? range : { ...range, key: prefixKey(range.key) };
  const prefixRange = <Range extends KeyRange>(range: Range): Range =>
    range.key.length === 0 ? range : { ...withPrefixedKey(range), rangeEnd: prefixRangeEnd(range.rangeEnd) };
  const stripKeyValue = <Found extends KeyValue | undefined>(kv: Found): Found =>
    kv === undefined ? kv : { ...kv, key: stripKey(kv.key) };

  const prefixTxn = txnPrefixer(prefixRange, withPrefixedKey);
  const { stripRange, stripPut, stripDelete, stripTxn } = kvResponseStrippers(stripKeyValue);
  const hasPrefix = (key: Uint8Array): boolean => Buffer.compare(key.subarray(0, prefix.length), prefix) === 0;
  const prefixName = <Named extends { readonly name: Uint8Array }>(named: Named): Named => ({
    ...named,
    name: prefixKey(named.name),
  });
  const [prefixLeader, stripLeader] = [leaderChanger(prefixKey), leaderChanger(stripKey)];
  const observed = rewriting(LeaderResponse, (response) => ({ ...response, kv: stripKeyValue(response.kv) }));
  const range = { request: rewriting(RangeRequest, prefixRange), response: rewriting(RangeResponse, stripRange) };

  return {
    rewrites: new Map<string, Rewrites>([
      ["/etcdserverpb.KV/Range", range],
      [
        "/etcdserverpb.KV/RangeStream",
        {
          request: range.request,
          response: rewriting(RangeStreamResponse, ({ rangeResponse }) => ({
            rangeResponse: rangeResponse === undefined ? undefined : stripRange(rangeResponse),
          })),
        },
      ],
      [
        "/etcdserverpb.KV/Put",
        { request: rewriting(PutRequest, withPrefixedKey), response: rewriting(PutResponse, stripPut) },
      ],
      [
        "/etcdserverpb.KV/DeleteRange",
        { request: rewriting(DeleteRangeRequest, prefixRange), response: rewriting(DeleteRangeResponse, stripDelete) },
      ],
      [
        "/etcdserverpb.KV/Txn",
        { request: rewriting(TxnRequest, prefixTxn), response: rewriting(TxnResponse, stripTxn) },
      ],
      [
        "/etcdserverpb.Lease/LeaseTimeToLive",
        {
          response: rewriting(LeaseTimeToLiveResponse, (response) => ({
            ...response,
            keys: response.keys.filter(hasPrefix).map(stripKey),
          })),
        },
      ],
      [
        "/v3lockpb.Lock/Lock",
        {
          request: rewriting(LockRequest, prefixName),
          response: rewriting(LockResponse, (response) => ({ ...response, key: stripKey(response.key) })),
        },
      ],
      ["/v3lockpb.Lock/Unlock", { request: rewriting(UnlockRequest, withPrefixedKey) }],
      [
        "/v3electionpb.Election/Campaign",
        { request: rewriting(CampaignRequest, prefixName), response: rewriting(CampaignResponse, stripLeader) },
      ],
      ["/v3electionpb.Election/Proclaim", { request: rewriting(ProclaimRequest, prefixLeader) }],
      ["/v3electionpb.Election/Resign", { request: rewriting(ResignRequest, prefixLeader) }],
      ["/v3electionpb.Election/Leader", { request: rewriting(LeaderRequest, prefixName), response: observed }],
      ["/v3electionpb.Election/Observe", { request: rewriting(LeaderRequest, prefixName), response: observed }],
    ]),
    // An empty watch key means the lowest key.
    toMemberWatch: ({ key, rangeEnd }) => ({
      key: prefixKey(key.length === 0 ? new Uint8Array(1) : key),
      rangeEnd: prefixRangeEnd(rangeEnd),
    }),
    toClientEvent: rewriting(Event, (event) => ({
      ...event,
      kv: stripKeyValue(event.kv),
      prevKv: stripKeyValue(event.prevKv),
    })),
  };
}

/** Returns a function that applies `change` to the name and the key of a message's leader. */
const leaderChanger =
  (change: (key: Uint8Array) => Uint8Array) =>
  <Message extends { readonly leader: LeaderKey | undefined }>(message: Message): Message => {
    const { leader } = message;
    return { ...message, leader: leader && { ...leader, name: change(leader.name), key: change(leader.key) } };
  };

/** Returns a function that prefixes the keys of a txn, including those of nested txns. */
function txnPrefixer(
  prefixRange: <Range extends KeyRange>(range: Range) => Range,
  withPrefixedKey: (put: PutRequest) => PutRequest,
): (request: TxnRequest) => TxnRequest {
  const prefixTxn = (request: TxnRequest): TxnRequest => ({
    compare: request.compare.map(prefixRange),
    success: request.success.map(prefixOperation),
    failure: request.failure.map(prefixOperation),
  });
  const prefixOperation = ({ request }: TxnRequest["success"][number]): TxnRequest["success"][number] => {
    switch (request?.$case) {
      case "requestRange":
        return { request: { ...request, value: prefixRange(request.value) } };
      case "requestPut":
        return { request: { ...request, value: withPrefixedKey(request.value) } };
      case "requestDeleteRange":
        return { request: { ...request, value: prefixRange(request.value) } };
      case "requestTxn":
        return { request: { ...request, value: prefixTxn(request.value) } };
      case undefined:
        return { request };
    }
  };
  return prefixTxn;
}

/** Returns the functions that remove the prefix from the keys in KV responses. */
function kvResponseStrippers(stripKeyValue: <Found extends KeyValue | undefined>(kv: Found) => Found) {
  const stripRange = (response: RangeResponse): RangeResponse => ({
    ...response,
    kvs: response.kvs.map(stripKeyValue),
  });
  const stripPut = (response: PutResponse): PutResponse => ({ ...response, prevKv: stripKeyValue(response.prevKv) });
  const stripDelete = (response: DeleteRangeResponse): DeleteRangeResponse => ({
    ...response,
    prevKvs: response.prevKvs.map(stripKeyValue),
  });
  const stripTxn = (response: TxnResponse): TxnResponse => ({
    ...response,
    responses: response.responses.map(stripResult),
  });
  const stripResult = ({ response }: TxnResponse["responses"][number]): TxnResponse["responses"][number] => {
    switch (response?.$case) {
      case "responseRange":
        return { response: { ...response, value: stripRange(response.value) } };
      case "responsePut":
        return { response: { ...response, value: stripPut(response.value) } };
      case "responseDeleteRange":
        return { response: { ...response, value: stripDelete(response.value) } };
      case "responseTxn":
        return { response: { ...response, value: stripTxn(response.value) } };
      case undefined:
        return { response };
    }
  };
  return { stripRange, stripPut, stripDelete, stripTxn };
}
