// The Lease service.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { StateError } from "../../core/state/errors.ts";
import { checkLeaseLimit } from "../../core/state/lease/lease-owners.ts";
import { maxLeaseTtlSeconds } from "../../core/state/lease/lease-store.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Caller } from "../auth/caller.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { leaseDefinition, leaseWireDefinition } from "./definitions.ts";
import { expectResult } from "./kv-service.ts";
import type { RangeReads } from "./range-reads.ts";
import { RequestStream } from "./request-stream.ts";
import { toKeepAliveResponse, toLeaseTimeResponse } from "./response-encoder.ts";
import { ResponseStream } from "./response-stream.ts";
import type { ServiceOptions } from "./service-options.ts";

export interface LeaseServiceOptions extends ServiceOptions {
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly reads: RangeReads;
  /** Shorter TTLs are raised to this minimum. */
  readonly minTtlSeconds: number;
  /** The number of leases that users without the root role share. Default: unlimited. */
  readonly leaseCapacity?: number | undefined;
}

const path = (method: string): string => `/${leaseDefinition.fullName}/${method}`;

/** Maximum in-flight renewals and unsent responses per stream. Above it, the stream stops reading requests. */
const maxKeepAlives = 1000;

const batchIntervalMs = 25;
/** A stream that has been quiet for this long renews on a schedule, and nobody waits for its response. */
const minPeriodMs = 1000;

/**
 * Groups the scheduled renewals of a large fleet, so that they share their messages to the leader and its quorum round. A
 * renewal waits only if another one has just been sent.
 */
class RenewalBatches {
  readonly #clock: Clock;
  #lastMs = Number.NEGATIVE_INFINITY;
  #next: Promise<void> | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when the next batch is due. Undefined if a renewal can be sent now. */
  wait(): Promise<void> | undefined {
    const nowMs = this.#clock.nowMs();
    if (this.#next !== undefined) return this.#next;
    const delayMs = Math.max(0, this.#lastMs + batchIntervalMs - nowMs);
    this.#lastMs = nowMs + delayMs;
    if (delayMs === 0) return undefined;
    return (this.#next = sleepUnref(this.#clock, delayMs).then(() => (this.#next = undefined)));
  }
}

/**
 * Serves a LeaseKeepAlive stream. Renewals that this member can decide locally are handled synchronously. The others
 * run concurrently, so that a client with many leases does not wait for one quorum round trip per lease. Responses are
 * always sent in request order.
 */
function keepAlive(
  options: LeaseServiceOptions,
  batches: RenewalBatches,
  ids: AsyncIterable<bigint>,
  context: CallContext,
): ResponseStream<EncodedMessage> {
  const { header, replica } = options;
  const { access } = options.interceptor;
  const { signal } = context;
  let pending: EncodedMessage[] = [];
  let head = 0;
  let inFlight = 0;
  let inOrder: Promise<void> = Promise.resolve();
  let hasEnded = false;
  let lastRequestMs = Number.POSITIVE_INFINITY;
  /** Further requests are paused while the caller's token is being verified. */
  let isAuthenticating = false;
  let requestStream: RequestStream<bigint> | undefined;
  const hasCapacity = (): boolean => inFlight + pending.length < maxKeepAlives;
  const responseStream = new ResponseStream<EncodedMessage>({
    signal,
    next: () => {
      const respond = pending[head++];
      if (head >= pending.length) {
        pending = [];
        head = 0;
      }
      return respond;
    },
    onSent: () => {
      if (hasCapacity() && !isAuthenticating) requestStream?.resume();
    },
    onEnd: () => requestStream?.stop(),
  });
  const respond = (revision: number, id: bigint, ttlSeconds: number): void => {
    const message = toKeepAliveResponse(header, revision, id, ttlSeconds);
    if (pending.length === 0 && responseStream.tryWrite(message)) return;
    pending.push(message);
    responseStream.wake();
  };
  const maybeFinish = (): void => {
    if (hasEnded && inFlight === 0) responseStream.finish();
  };
  const renewAsync = (revision: number, id: bigint): void => {
    inFlight++;
    const nowMs = options.clock.nowMs();
    const batch = nowMs - lastRequestMs >= minPeriodMs ? batches.wait() : undefined;
    lastRequestMs = nowMs;
    const send = (): Promise<number> => replica.leaderForwarder.renewLease(id);
    inOrder = Promise.all([batch?.then(send) ?? send(), inOrder]).then(([ttlSeconds]) => {
      inFlight--;
      respond(revision, id, ttlSeconds);
      maybeFinish();
    });
    inOrder.catch((error: unknown) => responseStream.end(error));
  };
  const renew = (id: bigint): void => {
    // As in etcd, the header has the revision from before the renewal.
    const revision = header.currentRevision;
    const ttlSeconds = inFlight === 0 ? tryRenewSync(replica, id) : undefined;
    if (ttlSeconds === undefined) renewAsync(revision, id);
    else respond(revision, id, ttlSeconds);
  };
  const renewFor = (id: bigint, caller: Caller): void => {
    caller.check({ kind: "lease-renew", id });
    renew(id);
  };
  requestStream = new RequestStream(ids, {
    take: (id) => {
      if (access.isAuthDisabled) {
        renew(id);
        return hasCapacity();
      }
      const caller = access.callerOf(context);
      if (!(caller instanceof Promise)) {
        renewFor(id, caller);
        return hasCapacity();
      }
      isAuthenticating = true;
      inFlight++;
      caller
        .then((known) => {
          isAuthenticating = false;
          inFlight--;
          renewFor(id, known);
          if (hasCapacity()) requestStream?.resume();
          maybeFinish();
        })
        .catch((error: unknown) => responseStream.end(error));
      return false;
    },
    onEnd: (error) => {
      hasEnded = true;
      if (error === undefined) maybeFinish();
      else responseStream.end(error);
    },
  });
  return responseStream;
}

/** Renews a lease synchronously and returns its TTL. Returns undefined if that requires another member. */
function tryRenewSync({ lessor, isSingleMemberLeader }: Replica, id: bigint): number | undefined {
  return isSingleMemberLeader && lessor.isPrimary ? lessor.tryRenewSync(id) : undefined;
}

export function createLeaseWireService(options: LeaseServiceOptions): BoundService {
  const { replica, header, interceptor, reads } = options;
  const { machine, leaderForwarder } = replica;
  const batches = new RenewalBatches(options.clock);
  return bindService(leaseWireDefinition, {
    leaseKeepAlive: interceptor.stream(path("LeaseKeepAlive"), (ids, context) =>
      keepAlive(options, batches, ids, context),
    ),

    leaseTimeToLive: interceptor.unary(path("LeaseTimeToLive"), async ({ ID, keys }, context, caller) => {
      await replica.readBarrier();
      if (keys) caller.check({ kind: "lease-keys", id: ID });
      const time = await leaderForwarder.leaseTimeToLive(ID);
      if (time === undefined || !keys) return toLeaseTimeResponse(header, ID, time, undefined);
      const found = await reads.run(machine.readLeaseKeys(ID), context);
      // The lease may have expired while its keys were being read.
      const exists = machine.leases.has(ID);
      // A queued read may have restarted, and then includes keys that were attached after the first check.
      if (exists) caller.check({ kind: "lease-keys", id: ID });
      return toLeaseTimeResponse(header, ID, exists ? time : undefined, exists ? found : undefined);
    }),
  });
}

export function createLeaseService(options: LeaseServiceOptions): BoundService {
  const { replica, header, interceptor } = options;
  const { lessor, machine } = replica;

  return bindService(leaseDefinition, {
    leaseGrant: interceptor.unary(path("LeaseGrant"), async ({ ID, TTL }, _context, { principal }) => {
      replica.checkQuota({ kind: "lease-grant", id: ID, ttlSeconds: 0 });
      if (TTL > maxLeaseTtlSeconds) throw new StateError("lease-ttl-too-large");
      const ttlSeconds = Math.max(Number(TTL), options.minTtlSeconds);
      const capacity = options.leaseCapacity;
      // The state machine checks again. This keeps the retries of a user at its limit out of the log.
      if (machine.auth.isEnabled) checkLeaseLimit(machine, principal, capacity);
      for (;;) {
        const id = ID === 0n ? randomLeaseId(options.random) : ID;
        const { result } = await replica.proposeInternal({ kind: "lease-grant", id, ttlSeconds, capacity }, principal);
        // Retry if a generated ID collides. A collision of a client-chosen ID is reported to the client.
        if (ID === 0n && result.kind === "rejected" && result.error.code === "lease-exists") continue;
        const granted = expectResult(result, "lease-grant");
        return {
          header: header.fields(granted.revision),
          ID: granted.id,
          TTL: BigInt(granted.ttlSeconds),
          error: "",
        };
      }
    }),
    leaseRevoke: interceptor.unary(path("LeaseRevoke"), async ({ ID }, { peer }, { principal }) => {
      const command = { kind: "lease-revoke", id: ID, expiry: undefined } as const;
      const { result } = await replica.proposeInternal(command, principal, peer);
      return { header: header.fields(expectResult(result, "lease-revoke").revision) };
    }),
    leaseLeases: interceptor.unary(path("LeaseLeases"), async (_request, _context, caller) => {
      await replica.readBarrier();
      const ids = lessor.listByEnd();
      if (caller.principal !== undefined) await checkAll(ids, caller, options);
      return { header: header.fields(), leases: ids.map((ID) => ({ ID })) };
    }),
  });
}

/** Number of leases to authorize before yielding to the event loop. */
const maxChecksPerTurn = 500;

/**
 * Requires read access to the keys of all these leases, as etcd does, because the list reveals information about them.
 */
async function checkAll(ids: readonly bigint[], caller: Caller, { clock }: LeaseServiceOptions): Promise<void> {
  for (const [index, id] of ids.entries()) {
    if (index % maxChecksPerTurn === maxChecksPerTurn - 1) await nextTurn(clock);
    caller.check({ kind: "lease-keys", id });
  }
}

/** Returns a random positive 63-bit ID, as etcd does. */
function randomLeaseId(random: SeededRandom): bigint {
  const high = BigInt(random.below(0x8000_0000));
  const low = BigInt(random.below(0x1_0000_0000));
  return (high << 32n) | low || 1n;
}
