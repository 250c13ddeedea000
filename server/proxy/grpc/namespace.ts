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
import { prefixEnd } from "../../../sdk/index.ts";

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
  const keyThere = (key: Uint8Array): Uint8Array => Buffer.concat([prefix, key]);
  const keyHere = (key: Uint8Array): Uint8Array => key.subarray(prefix.length);
  const isOpen = (rangeEnd: Uint8Array): boolean => rangeEnd.length === 1 && rangeEnd[0] === 0;
  const endThere = (rangeEnd: Uint8Array): Uint8Array => {
    if (rangeEnd.length === 0) return rangeEnd;
    return isOpen(rangeEnd) ? end : keyThere(rangeEnd);
  };
  // Leave an empty key empty, so that the member rejects the request.
  const there = <Range extends { readonly key: Uint8Array }>(range: Range): Range =>
    range.key.length === 0 ? range : { ...range, key: keyThere(range.key) };
  const rangeThere = <Range extends KeyRange>(range: Range): Range =>
    range.key.length === 0 ? range : { ...there(range), rangeEnd: endThere(range.rangeEnd) };
  const here = <Found extends KeyValue | undefined>(kv: Found): Found =>
    kv === undefined ? kv : { ...kv, key: keyHere(kv.key) };

  const txnThere = (request: TxnRequest): TxnRequest => ({
    compare: request.compare.map(rangeThere),
    success: request.success.map(operationThere),
    failure: request.failure.map(operationThere),
  });
  const operationThere = ({ request }: TxnRequest["success"][number]): TxnRequest["success"][number] => {
    switch (request?.$case) {
      case "requestRange":
        return { request: { ...request, value: rangeThere(request.value) } };
      case "requestPut":
        return { request: { ...request, value: there(request.value) } };
      case "requestDeleteRange":
        return { request: { ...request, value: rangeThere(request.value) } };
      case "requestTxn":
        return { request: { ...request, value: txnThere(request.value) } };
      case undefined:
        return { request };
    }
  };
  const rangeHere = (response: RangeResponse): RangeResponse => ({ ...response, kvs: response.kvs.map(here) });
  const putHere = (response: PutResponse): PutResponse => ({ ...response, prevKv: here(response.prevKv) });
  const deleteHere = (response: DeleteRangeResponse): DeleteRangeResponse => ({
    ...response,
    prevKvs: response.prevKvs.map(here),
  });
  const txnHere = (response: TxnResponse): TxnResponse => ({
    ...response,
    responses: response.responses.map(resultHere),
  });
  const resultHere = ({ response }: TxnResponse["responses"][number]): TxnResponse["responses"][number] => {
    switch (response?.$case) {
      case "responseRange":
        return { response: { ...response, value: rangeHere(response.value) } };
      case "responsePut":
        return { response: { ...response, value: putHere(response.value) } };
      case "responseDeleteRange":
        return { response: { ...response, value: deleteHere(response.value) } };
      case "responseTxn":
        return { response: { ...response, value: txnHere(response.value) } };
      case undefined:
        return { response };
    }
  };
  const isHere = (key: Uint8Array): boolean => Buffer.compare(key.subarray(0, prefix.length), prefix) === 0;
  const nameThere = <Named extends { readonly name: Uint8Array }>(named: Named): Named => ({
    ...named,
    name: keyThere(named.name),
  });
  const leaderThere = <Message extends { readonly leader: LeaderKey | undefined }>(message: Message): Message => {
    const { leader } = message;
    return leader === undefined ? message : { ...message, leader: { ...nameThere(leader), key: keyThere(leader.key) } };
  };
  const leaderHere = (response: CampaignResponse): CampaignResponse => {
    const { leader } = response;
    if (leader === undefined) return response;
    return { ...response, leader: { ...leader, name: keyHere(leader.name), key: keyHere(leader.key) } };
  };
  const observed = rewriting(LeaderResponse, (response) => ({ ...response, kv: here(response.kv) }));
  const range = { request: rewriting(RangeRequest, rangeThere), response: rewriting(RangeResponse, rangeHere) };

  return {
    rewrites: new Map<string, Rewrites>([
      ["/etcdserverpb.KV/Range", range],
      [
        "/etcdserverpb.KV/RangeStream",
        {
          request: range.request,
          response: rewriting(RangeStreamResponse, ({ rangeResponse }) => ({
            rangeResponse: rangeResponse === undefined ? undefined : rangeHere(rangeResponse),
          })),
        },
      ],
      ["/etcdserverpb.KV/Put", { request: rewriting(PutRequest, there), response: rewriting(PutResponse, putHere) }],
      [
        "/etcdserverpb.KV/DeleteRange",
        { request: rewriting(DeleteRangeRequest, rangeThere), response: rewriting(DeleteRangeResponse, deleteHere) },
      ],
      ["/etcdserverpb.KV/Txn", { request: rewriting(TxnRequest, txnThere), response: rewriting(TxnResponse, txnHere) }],
      [
        "/etcdserverpb.Lease/LeaseTimeToLive",
        {
          response: rewriting(LeaseTimeToLiveResponse, (response) => ({
            ...response,
            keys: response.keys.filter(isHere).map(keyHere),
          })),
        },
      ],
      [
        "/v3lockpb.Lock/Lock",
        {
          request: rewriting(LockRequest, nameThere),
          response: rewriting(LockResponse, (response) => ({ ...response, key: keyHere(response.key) })),
        },
      ],
      ["/v3lockpb.Lock/Unlock", { request: rewriting(UnlockRequest, there) }],
      [
        "/v3electionpb.Election/Campaign",
        { request: rewriting(CampaignRequest, nameThere), response: rewriting(CampaignResponse, leaderHere) },
      ],
      ["/v3electionpb.Election/Proclaim", { request: rewriting(ProclaimRequest, leaderThere) }],
      ["/v3electionpb.Election/Resign", { request: rewriting(ResignRequest, leaderThere) }],
      ["/v3electionpb.Election/Leader", { request: rewriting(LeaderRequest, nameThere), response: observed }],
      ["/v3electionpb.Election/Observe", { request: rewriting(LeaderRequest, nameThere), response: observed }],
    ]),
    // An empty watch key means the lowest key.
    toMemberWatch: ({ key, rangeEnd }) => ({
      key: keyThere(key.length === 0 ? new Uint8Array(1) : key),
      rangeEnd: endThere(rangeEnd),
    }),
    toClientEvent: rewriting(Event, (event) => ({ ...event, kv: here(event.kv), prevKv: here(event.prevKv) })),
  };
}
