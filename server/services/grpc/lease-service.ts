// The Lease service.
import type { ServiceImplementation } from "nice-grpc";
import type { CallContext } from "nice-grpc-common";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Replica } from "../../replica/replica.ts";
import { StateError } from "../../state/errors.ts";
import { leaseTtlSecondsMax } from "../../state/lease/lease-store.ts";
import type { Caller } from "../auth/caller.ts";
import { type Answer, KeepAliveAnswer } from "./answers.ts";
import { keepAliveWireDefinition, leaseDefinition, type leaseTimeToLiveWireDefinition } from "./definitions.ts";
import type { Header } from "./header.ts";
import type { RpcGuard } from "./interceptor.ts";
import { expectResult } from "./kv-service.ts";
import type { RangeReads } from "./range-reads.ts";
import { Inlet } from "./request-stream.ts";
import { toLeaseTimeAnswer } from "./response-encoder.ts";
import { Outlet } from "./response-stream.ts";

export interface LeaseServiceOptions {
  readonly replica: Replica;
  readonly header: Header;
  readonly guard: RpcGuard;
  readonly clock: Clock;
  readonly random: Random;
  readonly reads: RangeReads;
  /** Shorter TTLs are raised to this. */
  readonly ttlSecondsMin: number;
}

const path = (method: string): string => `/${leaseDefinition.fullName}/${method}`;

export function createKeepAliveService(
  options: LeaseServiceOptions,
): ServiceImplementation<typeof keepAliveWireDefinition> {
  return {
    leaseKeepAlive: options.guard.stream(keepAliveWireDefinition.leaseKeepAlive.path, (ids, context) =>
      keepAlive(options, ids, context),
    ),
  };
}

/** Requests that may be under way or answered and unread, before further ones are left unread, too. */
const keepAlivesMax = 1000;

/**
 * Keepalives that this member can decide about alone are answered in the turn that brought them. What takes a question
 * to others is answered in the order that was asked, but not one after the other: a client that holds many leases must
 * not wait for the quorum once for each of them.
 */
function keepAlive(options: LeaseServiceOptions, ids: AsyncIterable<bigint>, context: CallContext): Outlet<Answer> {
  const { header, replica, guard } = options;
  const { signal } = context;
  let answers: Answer[] = [];
  let head = 0;
  let unanswered = 0;
  let inOrder: Promise<void> = Promise.resolve();
  let hasEnded = false;
  /** Further requests wait until it is known who asks. */
  let isJudging = false;
  let inlet: Inlet<bigint> | undefined;
  const hasRoom = (): boolean => unanswered + answers.length < keepAlivesMax;
  const outlet = new Outlet<Answer>({
    signal,
    next: () => {
      const answer = answers[head++];
      if (head >= answers.length) {
        answers = [];
        head = 0;
      }
      return answer;
    },
    onSent: () => {
      if (hasRoom() && !isJudging) inlet?.resume();
    },
    onEnd: () => inlet?.stop(),
  });
  const answer = (revision: number, id: bigint, ttlSeconds: number): void => {
    const message = new KeepAliveAnswer(header, revision, id, ttlSeconds);
    if (answers.length === 0 && outlet.tryWrite(message)) return;
    answers.push(message);
    outlet.wake();
  };
  const maybeFinish = (): void => {
    if (hasEnded && unanswered === 0) outlet.finish();
  };
  const answerLater = (revision: number, id: bigint): void => {
    unanswered++;
    inOrder = Promise.all([replica.leaderCalls.renewLease(id), inOrder]).then(([ttlSeconds]) => {
      unanswered--;
      answer(revision, id, ttlSeconds);
      maybeFinish();
    });
    inOrder.catch((error: unknown) => outlet.end(error));
  };
  const renew = (id: bigint): void => {
    // The header is as old as the question, not as new as the answer.
    const revision = header.currentRevision;
    const ttlSeconds = unanswered === 0 ? renewAtOnce(replica, id) : undefined;
    if (ttlSeconds === undefined) answerLater(revision, id);
    else answer(revision, id, ttlSeconds);
  };
  const renewFor = (id: bigint, caller: Caller): void => {
    caller.check({ kind: "lease-renew", id });
    renew(id);
  };
  inlet = new Inlet(ids, {
    take: (id) => {
      if (guard.isOpen) {
        renew(id);
        return hasRoom();
      }
      const caller = guard.callerOf(context);
      if (!(caller instanceof Promise)) {
        renewFor(id, caller);
        return hasRoom();
      }
      isJudging = true;
      unanswered++;
      caller
        .then((known) => {
          isJudging = false;
          unanswered--;
          renewFor(id, known);
          if (hasRoom()) inlet?.resume();
          maybeFinish();
        })
        .catch((error: unknown) => outlet.end(error));
      return false;
    },
    onEnd: (error) => {
      hasEnded = true;
      if (error === undefined) maybeFinish();
      else outlet.end(error);
    },
  });
  return outlet;
}

/** Gives a lease its full time again; undefined where this member cannot do so alone, or not at once. */
function renewAtOnce(replica: Replica, id: bigint): number | undefined {
  if (!replica.lessor.isPrimary) return undefined;
  const barrier = replica.leadershipBarrier();
  if (barrier === undefined) return replica.lessor.renewAtOnce(id);
  // Reads of one turn share their question to the others: whoever renews later, in this turn, waits for this one.
  barrier.catch(() => undefined);
  return undefined;
}

export function createLeaseTimeToLiveService(
  options: LeaseServiceOptions,
): ServiceImplementation<typeof leaseTimeToLiveWireDefinition> {
  const { replica, header, guard, reads } = options;
  const { machine, leaderCalls } = replica;
  return {
    leaseTimeToLive: guard.unary(path("LeaseTimeToLive"), async ({ ID, keys }, context, caller) => {
      await replica.readBarrier();
      if (keys) caller.check({ kind: "lease-keys", id: ID });
      const time = await leaderCalls.leaseTimeToLive(ID);
      if (time === undefined || !keys) return toLeaseTimeAnswer(header, ID, time, undefined);
      const found = await reads.run(machine.readLeaseKeys(ID), context);
      // It may have ended while they were read: then it has neither time nor keys.
      const isThere = machine.leases.has(ID);
      return toLeaseTimeAnswer(header, ID, isThere ? time : undefined, isThere ? found : undefined);
    }),
  };
}

export function createLeaseService(options: LeaseServiceOptions): ServiceImplementation<typeof leaseDefinition> {
  const { replica, header, guard } = options;
  const { lessor } = replica;

  return {
    leaseGrant: guard.unary(path("LeaseGrant"), async ({ ID, TTL }, _context, { author }) => {
      replica.checkQuota({ kind: "lease-grant", id: ID, ttlSeconds: 0 });
      if (TTL > leaseTtlSecondsMax) throw new StateError("lease-ttl-too-large");
      const ttlSeconds = Math.max(Number(TTL), options.ttlSecondsMin);
      for (;;) {
        const id = ID === 0n ? randomLeaseId(options.random) : ID;
        const { result } = await replica.proposeInternal({ kind: "lease-grant", id, ttlSeconds }, author);
        // An id that we drew may be taken; one that the client chose is its own affair.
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
    leaseRevoke: guard.unary(path("LeaseRevoke"), async ({ ID }, _context, { author }) => {
      const { result } = await replica.proposeInternal({ kind: "lease-revoke", id: ID, expiry: undefined }, author);
      return { header: header.fields(expectResult(result, "lease-revoke").revision) };
    }),
    leaseLeases: guard.unary(path("LeaseLeases"), async (_request, _context, caller) => {
      await replica.readBarrier();
      const ids = lessor.listByEnd();
      if (caller.author !== undefined) await checkAll(ids, caller, options);
      return { header: header.fields(), leases: ids.map((ID) => ({ ID })) };
    }),
  };
}

/** Leases looked at in one turn of the event loop. */
const looksMax = 500;

/** Refuses one who may not read all keys that hang on these leases: which there are says something of them, as in etcd. */
async function checkAll(ids: readonly bigint[], caller: Caller, { clock }: LeaseServiceOptions): Promise<void> {
  for (const [index, id] of ids.entries()) {
    if (index % looksMax === looksMax - 1) await new Promise<void>((resolve) => clock.nextTurn(resolve));
    caller.check({ kind: "lease-keys", id });
  }
}

/** A positive 63-bit number, as etcd picks them. */
function randomLeaseId(random: Random): bigint {
  const high = BigInt(random.below(0x8000_0000));
  const low = BigInt(random.below(0x1_0000_0000));
  return (high << 32n) | low || 1n;
}
