// The Election service (v3electionpb), for clients without a client-side election implementation.

import { ServerError, Status } from "nice-grpc-common";
import {
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type ResponseHeader,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import { ElectionDefinition, type LeaderKey, type LeaderResponse } from "../../../proto/gen/v3electionpb/v3election.ts";
import type { Pacer } from "../../transport/pacer.ts";
import { toConcurrencyError, withConcurrencyErrors } from "../concurrency/errors.ts";
import { type Queue, queueOf } from "../concurrency/wait-queues.ts";
import { callerOf } from "../concurrency/waiting-calls.ts";
import type { LocalCaller } from "../local-calls.ts";
import { compareKey, type LocalStore, operation } from "../local-store.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import type { ConcurrencyServiceOptions } from "./lock-service.ts";

const path = (method: string): string => `/${ElectionDefinition.fullName}/${method}`;

// Clients match these messages, so they must equal etcd's.
const notLeader = "election: not leader";
const noLeader = "election: no leader";

interface ElectionServiceOptions extends ConcurrencyServiceOptions {
  readonly pacer: Pacer;
}

export function createElectionService(options: ElectionServiceOptions): BoundService {
  const { interceptor, store, queues } = options;
  return bindService(ElectionDefinition, {
    campaign: interceptor.unary(path("Campaign"), async ({ name, lease, value }, context) => {
      const claim = { name, leaseId: lease, value, lostText: notLeader };
      const { header, key, token, leaseId } = await withConcurrencyErrors(queues.own(claim, context));
      return { header, leader: { name, key, rev: token, lease: leaseId } };
    }),
    proclaim: interceptor.unary(path("Proclaim"), async ({ leader, value }, context) => {
      const { key, rev, lease } = expectLeader(leader);
      // If the request omits the lease, keep the key's current lease.
      const put = operation.put({ key, value, lease, ignoreLease: lease === 0n });
      const txn = store.txn(
        { compare: [compareKey(key, "createRevision", rev)], success: [put] },
        callerOf(context, "write"),
      );
      const { header, succeeded } = await withConcurrencyErrors(txn);
      if (!succeeded) throw new ServerError(Status.UNKNOWN, notLeader);
      return { header };
    }),
    resign: interceptor.unary(path("Resign"), async ({ leader }, context) => {
      const { key, rev } = expectLeader(leader);
      const deletion = operation.deleteRange({ key });
      const txn = store.txn(
        { compare: [compareKey(key, "createRevision", rev)], success: [deletion] },
        callerOf(context, "release"),
      );
      return { header: (await withConcurrencyErrors(txn)).header };
    }),
    leader: interceptor.unary(path("Leader"), async ({ name }, context) => {
      const { header, kv } = await withConcurrencyErrors(findLeader(store, queueOf(name), callerOf(context, "read")));
      if (kv === undefined) throw new ServerError(Status.UNKNOWN, noLeader);
      return { header, kv };
    }),
    observe: interceptor.stream(path("Observe"), ({ name }, context) =>
      observe(options, queueOf(name), callerOf(context, "read")),
    ),
  });
}

function expectLeader(leader: LeaderKey | undefined): LeaderKey {
  if (leader === undefined) throw new ServerError(Status.UNKNOWN, '"leader" field must be provided');
  return leader;
}

interface CurrentLeader {
  readonly header: ResponseHeader;
  /** Undefined if there is no leader. */
  readonly kv: KeyValue | undefined;
}

async function findLeader(store: LocalStore, queue: Queue, caller: LocalCaller): Promise<CurrentLeader> {
  const first = { sortTarget: RangeRequest_SortTarget.CREATE, sortOrder: RangeRequest_SortOrder.ASCEND, limit: 1n };
  const { header, kvs } = await store.range({ ...queue, ...first }, caller);
  return { header, kv: kvs[0] };
}

/** Yields the current leader, then every proclaimed value and every new leader. */
async function* observe(
  { store, pacer }: ElectionServiceOptions,
  queue: Queue,
  caller: LocalCaller,
): AsyncIterable<LeaderResponse> {
  await pacer.wait(caller.connection.account);
  try {
    for (;;) {
      const { header, kv } = await findLeader(store, queue, caller);
      if (kv !== undefined) yield* announce(header, kv);
      // If there is no leader, watch the whole queue for the first candidate.
      const watched = kv === undefined ? queue : { key: kv.key };
      yield* follow(store, { ...watched, startRevision: header.revision + 1n }, caller);
    }
  } catch (error) {
    throw toConcurrencyError(error);
  }
}

/** Yields a leader, and then detaches it from its message, because suspended generators keep their last value. */
function* announce(header: ResponseHeader | undefined, kv: KeyValue): Generator<LeaderResponse> {
  yield { header, kv };
  kv.key = new Uint8Array(kv.key);
  kv.value = new Uint8Array();
}

/**
 * Yields each update of the leader's key until it is deleted. When watching an empty queue, returns at the first event.
 */
async function* follow(
  store: LocalStore,
  watched: { readonly key: Uint8Array; readonly rangeEnd?: Uint8Array; readonly startRevision: bigint },
  caller: LocalCaller,
): AsyncIterable<LeaderResponse> {
  for await (const response of store.watch([watched], { ...caller, heldCopies: 0 })) {
    if (response.compactRevision > 0n) return;
    if (response.canceled) throw new ServerError(Status.UNKNOWN, response.cancelReason);
    for (const { type, kv } of response.events) {
      if (type === Event_EventType.DELETE || watched.rangeEnd !== undefined) return;
      yield* announce(response.header, kv!);
    }
  }
  throw new ServerError(Status.UNAVAILABLE, "lost watcher waiting for the leader");
}
