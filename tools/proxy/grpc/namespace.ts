// Implements `--namespace`, which confines clients to a key prefix. Only messages that contain keys are decoded.

import { RangeRequest, RangeStreamResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event } from "../../../proto/gen/mvccpb/kv.ts";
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
import { type RpcMethod, rpcMethods, WireNamespace } from "../../../sdk/for-recipes.ts";

type Rewrite = (message: Uint8Array) => Uint8Array;

/** Transformations of a call's messages. An absent one leaves the message unchanged. */
export interface Rewrites {
  readonly request?: Rewrite;
  readonly response?: Rewrite;
}

export interface Namespace {
  /** Keyed by gRPC path. For other calls, see namespace-scope.ts. */
  readonly rewrites: ReadonlyMap<string, Rewrites>;
  /** Whether a key, as the member has it, is inside the namespace. */
  readonly includes: (key: Uint8Array) => boolean;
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
  const { rules, prefixKey, stripKey, withPrefixedKey, prefixRange, stripKeyValue, stripRange } = new WireNamespace(
    prefix,
  );
  const rewritesOf = ({ path, ...types }: RpcMethod<unknown, unknown>): [string, Rewrites] => {
    const { request, response } = rules.get(path)!;
    return [
      path,
      {
        ...(request && { request: rewriting(types.request, request) }),
        ...(response && { response: rewriting(types.response, response) }),
      },
    ];
  };
  const { kv, lease } = rpcMethods;
  const prefixName = <Named extends { readonly name: Uint8Array }>(named: Named): Named => ({
    ...named,
    name: prefixKey(named.name),
  });
  const [prefixLeader, stripLeader] = [leaderChanger(prefixKey), leaderChanger(stripKey)];
  const observed = rewriting(LeaderResponse, (response) => ({ ...response, kv: stripKeyValue(response.kv) }));

  return {
    rewrites: new Map<string, Rewrites>([
      ...[kv.range, kv.put, kv.deleteRange, kv.txn, lease.timeToLive].map(rewritesOf),
      [
        "/etcdserverpb.KV/RangeStream",
        {
          request: rewriting(RangeRequest, prefixRange),
          response: rewriting(RangeStreamResponse, ({ rangeResponse }) => ({
            rangeResponse: rangeResponse === undefined ? undefined : stripRange(rangeResponse),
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
    includes: (key) => Buffer.compare(key.subarray(0, prefix.length), prefix) === 0,
    // An empty watch key means the lowest key.
    toMemberWatch: ({ key, rangeEnd }) => prefixRange({ key: key.length === 0 ? new Uint8Array(1) : key, rangeEnd }),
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
