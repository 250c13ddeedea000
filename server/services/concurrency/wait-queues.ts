// The wait queues of the Lock and Election services. They use the same keys as etcd's concurrency package and the
// recipes, so all of these interoperate. Each waiter writes `<name>/<lease ID in hex>` with its lease, and the key with
// the lowest create revision owns the name.
//
// - A waiter watches only its predecessor, so a release wakes one call. Finding the predecessor scans the whole queue,
//   so the last waiter that joined on this member is used as a guess, and the scan is deferred until that key is
//   deleted.
// - Every call writes the key, even if it exists, and the last write determines which call owns it. A client that
//   reconnects, possibly to another member, keeps its position, and the cleanup of its first call does not delete the
//   key.
// - A call that fails deletes its key, unless a later call may depend on it.

import { ServerError, Status } from "nice-grpc-common";
import { type ByteString, byteStringFrom, bytesOf, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import { backoffMs, noJitter } from "../../../lib/time/backoff.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import {
  RangeRequest_SortOrder,
  RangeRequest_SortTarget,
  type ResponseHeader,
  WatchCreateRequest_FilterType,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";
import type { Principal } from "../../core/state/auth/auth-command.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { Pacer } from "../../transport/pacer.ts";
import { isRateLimited, toErrorAfterWrite } from "../grpc/errors.ts";
import type { LocalCaller } from "../local-calls.ts";
import { compareKey, keyValueIn, type LocalStore, operation, rangeIn } from "../local-store.ts";
import type { WaitingCalls } from "./waiting-calls.ts";

export interface WaitQueuesOptions {
  readonly store: LocalStore;
  /** Paces the start of a call. Its later steps follow a watch of `store`, which must be paced too. */
  readonly pacer: Pacer;
  readonly calls: WaitingCalls;
  readonly clock: Clock;
  /** Returns the caller's user name, or undefined if it is not authenticated. */
  readonly principalOf: (context: CallContext) => Promise<Principal>;
}

export interface Claim {
  readonly name: Uint8Array;
  /** If 0, the service grants a lease of {@link ownTtlSeconds} that is never renewed. */
  readonly leaseId: bigint;
  /** The key's value. Undefined keeps the existing value. */
  readonly value: Uint8Array | undefined;
  /** The error message if the caller's key is deleted while it waits. */
  readonly lostText: string;
}

export interface Owned {
  readonly header: ResponseHeader;
  readonly key: Uint8Array;
  /** The fencing token: the key's create revision, which is greater than that of any previous owner. */
  readonly token: bigint;
  readonly leaseId: bigint;
}

const ownTtlSeconds = 60;

/** Queues of up to this many keys are read in the same txn that joins them. */
const shortQueueKeys = 8;

/** Backoff for retrying a queue read. All retries together take about three seconds. */
const backoff = { initialMs: 50, maxMs: 1600 } as const;
const maxReadAttempts = 7;

/** The key range of a wait queue. */
export interface Queue {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export function queueOf(name: Uint8Array): Queue {
  const prefix = `${byteStringFrom(name)}/`;
  return { key: bytesOf(prefix), rangeEnd: bytesOf(endOfPrefix(prefix) ?? "\0") };
}

/** The state of one call in a queue. */
interface Waiter {
  readonly claim: Claim;
  readonly prefix: ByteString;
  readonly range: Queue;
  readonly key: Uint8Array;
  readonly leaseId: bigint;
  /** The user who made the call. */
  readonly principal: Principal;
  /** The key's create revision. `claimedAt` is the revision of this call's write. Both are 0 until known. */
  token: bigint;
  claimedAt: bigint;
  /** Whether another call may have been granted ownership through this key. */
  isHeldByOther: boolean;
}

/** A waiter's position in its queue at the header's revision. */
interface Position {
  readonly header: ResponseHeader;
  /** The closest known key that was created earlier. Undefined if the waiter owns the name. */
  readonly predecessor: Predecessor | undefined;
}

/** The calls on this member that wait in one queue. */
interface LocalWaiters {
  size: number;
  /** The waiter that joined last, if it is still waiting. */
  last: Waiter | undefined;
}

interface Predecessor {
  readonly key: Uint8Array;
  /** A revision at which the key existed. */
  readonly seenAt: bigint;
}

export class WaitQueues {
  readonly #options: WaitQueuesOptions;
  /** Keyed by the queue's key prefix. An entry is removed when its last call ends. */
  readonly #localWaiters = new Map<ByteString, LocalWaiters>();

  constructor(options: WaitQueuesOptions) {
    this.#options = options;
  }

  /** Waits until the caller owns the name. On failure, the caller's key is deleted in the background. */
  async own(claim: Claim, context: CallContext): Promise<Owned> {
    await this.#options.pacer.wait(context.connection.account);
    return this.#options.calls.run(context, claim.name.length, async (caller) => {
      // A call that was cancelled before its turn must not claim the key, which a retry may have written by now.
      caller.signal.throwIfAborted();
      const waiter = await this.#createWaiter(claim, caller, await this.#options.principalOf(context));
      const local = this.#localWaiters.get(waiter.prefix) ?? { size: 0, last: undefined };
      this.#localWaiters.set(waiter.prefix, local);
      local.size++;
      try {
        let position = await this.#join(waiter, local, caller);
        while (position.predecessor !== undefined) {
          await this.#waitForDelete(waiter, position.header, position.predecessor, caller);
          // The watch learns of a cancellation late, and reading the position may write the key.
          caller.signal.throwIfAborted();
          position = await this.#readPositionWithRetry(waiter, caller);
        }
        // If the caller is gone, fail so that the key is deleted instead of staying owned.
        caller.signal.throwIfAborted();
        const { key, token, leaseId } = waiter;
        return { header: position.header, key, token, leaseId };
      } catch (error) {
        // A rate-limited call has written nothing, and its cleanup would be a write that bypasses the limit.
        if (!isRateLimited(error)) this.#cleanUp(waiter, caller.connection.peer);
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
      range: queueOf(claim.name),
      key: bytesOf(prefix + leaseId.toString(16)),
      leaseId,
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
        compare: [compareKey(key, "createRevision", 0n)],
        success: [operation.put({ key, lease, value }), ...reads],
        failure: [operation.put({ key, lease, value, ignoreValue: claim.value === undefined }), ...reads],
      },
      caller,
    );
    const own = keyValueIn(responses, 1);
    if (own === undefined) throw new Error("key not found in the txn that put it");
    waiter.token = own.createRevision;
    waiter.claimedAt = own.modRevision;
    // If the key already existed, assume that it owns the name until a predecessor is found.
    waiter.isHeldByOther = !succeeded;
    const { last } = local;
    const isAfterLast = last !== undefined && last.token < waiter.token;
    if (last === undefined || isAfterLast) local.last = waiter;
    // Guess the predecessor only for a new key. An existing key may already own the name.
    if (succeeded && isAfterLast) return { header, predecessor: { key: last.key, seenAt: last.token } };
    const queue = isAlone ? rangeIn(responses, 2) : undefined;
    if (queue === undefined || queue.more) return this.#readPosition(waiter, caller);
    return positionOf(waiter, header, lastBefore(queue.kvs, waiter.token));
  }

  /** Retries while the cluster is unavailable, so that a leader change does not cost the waiter its position. */
  async #readPositionWithRetry(waiter: Waiter, caller: LocalCaller): Promise<Position> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#readPosition(waiter, caller);
      } catch (error) {
        const isRetryable = error instanceof ServerError && error.code === Status.UNAVAILABLE;
        if (!isRetryable || attempt === maxReadAttempts) throw error;
      }
      await sleepUnref(this.#options.clock, backoffMs(backoff, attempt, noJitter), caller.signal);
      caller.signal.throwIfAborted();
    }
  }

  /** Reads the waiter's key and its predecessor at one revision. Throws if the waiter's key was deleted. */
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
   * Writes the key again before granting ownership. Another call with the same lease has written it since, and a failed
   * call deletes the key if the last write is its own.
   */
  async #confirm(waiter: Waiter, caller: LocalCaller): Promise<Position> {
    const { key, token } = waiter;
    const { succeeded, header } = await this.#options.store.txn(
      {
        compare: [compareKey(key, "createRevision", token)],
        success: [operation.put({ key, ignoreValue: true, ignoreLease: true })],
      },
      caller,
    );
    if (!succeeded) throw lost(waiter);
    waiter.isHeldByOther = true;
    return { header, predecessor: undefined };
  }

  /** Waits until the predecessor is deleted. Rejects if the waiter's own key is deleted. */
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
      // The history was compacted. The caller reads the queue again.
      if (compactRevision > 0n) return;
      if (canceled) throw new ServerError(Status.UNKNOWN, cancelReason);
      const deleted = events.filter(({ type }) => type === Event_EventType.DELETE);
      if (deleted.some(({ kv }) => kv !== undefined && byteStringFrom(kv.key) === own)) throw lost(waiter);
      if (deleted.length > 0) return;
    }
    throw new ServerError(Status.UNAVAILABLE, "lost watcher waiting for delete");
  }

  /** Deletes the waiter's key in the background, unless another call has claimed it. */
  #cleanUp({ claim, principal, key, leaseId, claimedAt, isHeldByOther }: Waiter, address: string): void {
    const { cleanup } = this.#options.calls;
    if (claim.leaseId === 0n) {
      cleanup.revokeLease(leaseId, principal, address);
      return;
    }
    if (isHeldByOther) return;
    // Without the revision of its write, this call cannot tell its key from that of a retry, which may own the name.
    if (claimedAt === 0n) return;
    const isOurs = [compareKey(key, "modRevision", claimedAt)];
    cleanup.commit({ compare: isOurs, success: [operation.deleteRange({ key })] }, principal, address);
  }
}

const lost = ({ claim }: Waiter): ServerError => new ServerError(Status.UNKNOWN, claim.lostText);

/** Returns the waiter's position, given the key `before` it that was read at `header`. */
function positionOf(waiter: Waiter, header: ResponseHeader, before: KeyValue | undefined): Position {
  if (before === undefined) return { header, predecessor: undefined };
  waiter.isHeldByOther = false;
  return { header, predecessor: { key: before.key, seenAt: header.revision } };
}

/** Returns the key with the highest create revision below `token`. */
function lastBefore(kvs: readonly KeyValue[], token: bigint): KeyValue | undefined {
  let last: KeyValue | undefined;
  for (const kv of kvs) {
    if (kv.createRevision < token && (last === undefined || kv.createRevision > last.createRevision)) last = kv;
  }
  return last;
}
