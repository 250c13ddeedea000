// The queues behind the Lock and Election services. Their keys are those of etcd's clients and of our recipes, so that all
// of them stand in one queue: `<name>/<lease id in hex>` under that lease, and whoever's key was created first owns the
// name.
//
// - One waits for the key right before one's own: a release wakes one call, however many wait. To find that key in a long
//   queue takes a look at all of it; who came last to this member is a good guess, and only costs a look when it is gone.
// - Every call writes the key, whether it makes it or finds it: the key's last write tells whose it is. A client that
//   lost its connection asks again under the same lease, at another member perhaps, and gets the place that it had; what
//   the first call does about it when it gives up at last, must not take that place away.
// - A call that gives up takes its key away, unless a later one relies on it.
import { type CallContext, ServerError, Status } from "nice-grpc-common";
import {
  Compare,
  Compare_CompareResult,
  Compare_CompareTarget,
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type ResponseHeader,
  WatchCreateRequest_FilterType,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import { type ByteString, byteStringFrom, bytesOf, endOfPrefix } from "../../lib/byte-string.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/sleep.ts";
import type { Principal } from "../../state/auth/auth-command.ts";
import { toErrorAfterWrite } from "../grpc/errors.ts";
import type { LocalCaller } from "../local-calls.ts";
import { keyValueIn, type LocalStore, operation, rangeIn } from "../local-store.ts";
import type { WaitingCalls } from "./waiting-calls.ts";

export interface WaitQueuesOptions {
  readonly store: LocalStore;
  readonly calls: WaitingCalls;
  readonly clock: Clock;
  /** The user who makes a call; undefined where nobody is known. */
  readonly principalOf: (context: CallContext) => Promise<Principal>;
  /** Of this member's state; it may lag behind. */
  readonly currentRevision: () => number;
}

export interface Claim {
  readonly name: Uint8Array;
  /** 0 for one of the service's own: {@link ownTtlSeconds}, never renewed. */
  readonly leaseId: bigint;
  /** Stored with the key; undefined leaves what is there as it is. */
  readonly value: Uint8Array | undefined;
  /** What a caller is told whose key went while it waited. */
  readonly lostText: string;
}

export interface Owned {
  readonly header: ResponseHeader;
  readonly key: Uint8Array;
  /** The key's create revision: greater than that of every owner before. */
  readonly token: bigint;
  readonly leaseId: bigint;
}

const ownTtlSeconds = 60;

/** A queue of up to this many is read along with joining it. */
const shortQueueKeys = 8;

/** Between tries to read a queue; all of them take some three seconds. */
const pauseMs = { first: 50, last: 1600 } as const;

/** A call's place in a queue, from the moment on that its key may exist. */
interface Waiter {
  readonly claim: Claim;
  readonly prefix: ByteString;
  readonly range: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array };
  readonly key: Uint8Array;
  readonly leaseId: bigint;
  /** Whose call it is. */
  readonly principal: Principal;
  /** Of this member when the call began. */
  readonly startRevision: number;
  /** Create revision of the key, and the revision of this call's write; 0 until they are known. */
  token: bigint;
  claimedAt: bigint;
  /** Another call may have been told that it owns the name by this key. */
  isHeldByOther: boolean;
}

/** A queue as one place sees it, at the header's revision. */
interface Position {
  readonly header: ResponseHeader;
  /** A key that was created before, the last of them as far as is known; undefined for the owner of the name. */
  readonly predecessor: Predecessor | undefined;
}

/** This member's calls in one queue. */
interface LocalWaiters {
  size: number;
  /** Whoever joined last, if it still waits. */
  last: Waiter | undefined;
}

interface Predecessor {
  readonly key: Uint8Array;
  /** It was there at this revision. */
  readonly seenAt: bigint;
}

export class WaitQueues {
  readonly #options: WaitQueuesOptions;
  /** By the prefix of the queue's keys, as long as calls here wait in it. */
  readonly #localWaiters = new Map<ByteString, LocalWaiters>();

  constructor(options: WaitQueuesOptions) {
    this.#options = options;
  }

  /** Waits until the caller owns the name. When it rejects, the key is gone or will be. */
  own(claim: Claim, context: CallContext): Promise<Owned> {
    return this.#options.calls.run(context, async (caller) => {
      const waiter = await this.#createWaiter(claim, caller, await this.#options.principalOf(context));
      const local = this.#localWaiters.get(waiter.prefix) ?? { size: 0, last: undefined };
      this.#localWaiters.set(waiter.prefix, local);
      local.size++;
      try {
        let position = await this.#join(waiter, local, caller);
        while (position.predecessor !== undefined) {
          await this.#waitForDelete(waiter, position.header, position.predecessor, caller);
          position = await this.#readPositionWithRetry(waiter, caller);
        }
        // Nobody would know of what is owned now.
        caller.signal.throwIfAborted();
        const { key, token, leaseId } = waiter;
        return { header: position.header, key, token, leaseId };
      } catch (error) {
        this.#cleanUp(waiter);
        throw waiter.token === 0n ? error : toErrorAfterWrite(error);
      } finally {
        if (local.last === waiter) local.last = undefined;
        if (--local.size === 0) this.#localWaiters.delete(waiter.prefix);
      }
    });
  }

  async #createWaiter(claim: Claim, caller: LocalCaller, principal: Principal): Promise<Waiter> {
    const prefix = `${byteStringFrom(claim.name)}/`;
    const leaseId = claim.leaseId || (await this.#options.store.grantLease(ownTtlSeconds, caller)).ID;
    return {
      claim,
      principal,
      prefix,
      range: { key: bytesOf(prefix), rangeEnd: bytesOf(endOfPrefix(prefix) ?? "\0") },
      key: bytesOf(prefix + leaseId.toString(16)),
      leaseId,
      startRevision: this.#options.currentRevision(),
      token: 0n,
      claimedAt: 0n,
      isHeldByOther: false,
    };
  }

  async #join(waiter: Waiter, local: LocalWaiters, caller: LocalCaller): Promise<Position> {
    const { key, leaseId: lease, claim, range } = waiter;
    const reads = [operation.range({ key, keysOnly: true })];
    const isAlone = local.size === 1;
    if (isAlone) reads.push(operation.range({ ...range, keysOnly: true, limit: BigInt(shortQueueKeys) }));
    const value = claim.value ?? new Uint8Array();
    const { succeeded, responses, header } = await this.#options.store.txn(
      {
        compare: [createdAt(key, 0n)],
        success: [operation.put({ key, lease, value }), ...reads],
        failure: [operation.put({ key, lease, value, ignoreValue: claim.value === undefined }), ...reads],
      },
      caller,
    );
    const own = keyValueIn(responses, 1);
    if (own === undefined) throw new Error("a key that was put is not there");
    waiter.token = own.createRevision;
    waiter.claimedAt = own.modRevision;
    // Until it is known that somebody stands before it.
    waiter.isHeldByOther = !succeeded;
    const { last } = local;
    const isAfterLast = last !== undefined && last.token < waiter.token;
    if (last === undefined || isAfterLast) local.last = waiter;
    // Not for a key that was there already: it may own the name, and that has to be known.
    if (succeeded && isAfterLast) return { header, predecessor: { key: last.key, seenAt: last.token } };
    const queue = isAlone ? rangeIn(responses, 2) : undefined;
    if (queue === undefined || queue.more) return this.#readPosition(waiter, caller);
    return positionOf(waiter, header, lastBefore(queue.kvs, waiter.token));
  }

  /** A change of leaders just when it is one's turn is no reason to lose the place. */
  async #readPositionWithRetry(waiter: Waiter, caller: LocalCaller): Promise<Position> {
    for (let delayMs: number = pauseMs.first; ; delayMs *= 2) {
      try {
        return await this.#readPosition(waiter, caller);
      } catch (error) {
        const isRetryable = error instanceof ServerError && error.code === Status.UNAVAILABLE;
        if (!isRetryable || delayMs > pauseMs.last) throw error;
      }
      await sleep(this.#options.clock, delayMs, caller.signal);
      caller.signal.throwIfAborted();
    }
  }

  /** Reads, at one revision, whether the own key is still there and which one comes right before it. */
  async #readPosition(waiter: Waiter, caller: LocalCaller): Promise<Position> {
    const before = {
      ...waiter.range,
      keysOnly: true,
      limit: 1n,
      maxCreateRevision: waiter.token - 1n,
      sortTarget: RangeRequest_SortTarget.CREATE,
      sortOrder: RangeRequest_SortOrder.DESCEND,
    };
    const reads = [operation.range({ key: waiter.key, keysOnly: true }), operation.range(before)];
    const { responses, header } = await this.#options.store.txn({ success: reads }, caller);
    const own = keyValueIn(responses, 0);
    if (own?.createRevision !== waiter.token) throw lost(waiter);
    const position = positionOf(waiter, header, keyValueIn(responses, 1));
    const isReclaimed = own.modRevision !== waiter.claimedAt;
    return position.predecessor === undefined && isReclaimed ? this.#confirm(waiter, caller) : position;
  }

  /**
   * Another call under the same lease has written the key since. It may still give up and take the key away, as long as
   * the last write is its own.
   */
  async #confirm(waiter: Waiter, caller: LocalCaller): Promise<Position> {
    const { key, token } = waiter;
    const { succeeded, header } = await this.#options.store.txn(
      {
        compare: [createdAt(key, token)],
        success: [operation.put({ key, ignoreValue: true, ignoreLease: true })],
      },
      caller,
    );
    if (!succeeded) throw lost(waiter);
    waiter.isHeldByOther = true;
    return { header, predecessor: undefined };
  }

  /** Waits until the key before is gone. Rejects as soon as the own one is. */
  async #waitForDelete(
    waiter: Waiter,
    { revision }: ResponseHeader,
    predecessor: Predecessor,
    caller: LocalCaller,
  ): Promise<void> {
    const own = byteStringFrom(waiter.key);
    const filters = [WatchCreateRequest_FilterType.NOPUT];
    const watches = [
      { key: predecessor.key, startRevision: predecessor.seenAt + 1n, filters },
      { key: waiter.key, startRevision: revision + 1n, filters },
    ];
    for await (const { canceled, compactRevision, cancelReason, events } of this.#options.store.watch(
      watches,
      caller,
    )) {
      // What happened since is forgotten; to look again tells where things stand.
      if (compactRevision > 0n) return;
      if (canceled) throw new ServerError(Status.UNKNOWN, cancelReason);
      const deleted = events.filter(({ type }) => type === Event_EventType.DELETE);
      if (deleted.some(({ kv }) => kv !== undefined && byteStringFrom(kv.key) === own)) throw lost(waiter);
      if (deleted.length > 0) return;
    }
    throw new ServerError(Status.UNAVAILABLE, "lost watcher waiting for delete");
  }

  /** Takes the key away, if it is this call's. */
  #cleanUp({ claim, principal, key, leaseId, token, claimedAt, startRevision, isHeldByOther }: Waiter): void {
    const { cleanup: departures } = this.#options.calls;
    if (claim.leaseId === 0n) {
      departures.revokeLease(leaseId, principal);
      return;
    }
    if (isHeldByOther) return;
    // Where the answer of the write was lost, the key is this call's if nobody has written it since it was made, and it
    // was made after the call began.
    const isOurs =
      token === 0n
        ? [
            Compare.create({
              key,
              target: Compare_CompareTarget.VERSION,
              targetUnion: { $case: "version", value: 1n },
            }),
            Compare.create({
              key,
              target: Compare_CompareTarget.CREATE,
              result: Compare_CompareResult.GREATER,
              targetUnion: { $case: "createRevision", value: BigInt(startRevision) },
            }),
          ]
        : [
            Compare.create({
              key,
              target: Compare_CompareTarget.MOD,
              targetUnion: { $case: "modRevision", value: claimedAt },
            }),
          ];
    departures.commit({ compare: isOurs, success: [operation.deleteRange({ key })] }, principal);
  }
}

export function createdAt(key: Uint8Array, revision: bigint): Compare {
  return Compare.create({
    key,
    target: Compare_CompareTarget.CREATE,
    targetUnion: { $case: "createRevision", value: revision },
  });
}

const lost = ({ claim }: Waiter): ServerError => new ServerError(Status.UNKNOWN, claim.lostText);

/** What a read at `header` says, where `before` is the key that was created right before the place's. */
function positionOf(waiter: Waiter, header: ResponseHeader, before: KeyValue | undefined): Position {
  if (before === undefined) return { header, predecessor: undefined };
  waiter.isHeldByOther = false;
  return { header, predecessor: { key: before.key, seenAt: header.revision } };
}

/** The key that was created last before `token`. */
function lastBefore(kvs: readonly KeyValue[], token: bigint): KeyValue | undefined {
  let last: KeyValue | undefined;
  for (const kv of kvs) {
    if (kv.createRevision < token && (last === undefined || kv.createRevision > last.createRevision)) last = kv;
  }
  return last;
}
