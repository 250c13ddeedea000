// The acquisition steps shared by locks and elections: get a session, take the in-process lock on the key, and wait in
// the queue on the server.

import type { CallOptions } from "../../sdk/index.ts";
import { keepAliveDuring, keepProcessAlive } from "../../sdk/internal/clock.ts";
import { isDenied } from "../../sdk/internal.ts";
import { ownershipChannel } from "../diagnostics.ts";
import { type OwnershipKind, waitTimeoutError } from "../errors.ts";
import { isLeaseDenied } from "../internal/denied-lease.ts";
import {
  anySignal,
  cleanupTimeoutMs,
  connectionError,
  hasZeroTimeout,
  noResponseError,
  WaitDeadline,
  withDefaultTimeout,
} from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import { explainSelfWait } from "./local-holders.ts";
import {
  acquireLocalLock,
  isLocalLockTaken,
  type LocalLimit,
  type LocalLock,
  tryAcquireLocalLock,
} from "./local-queue.ts";
import { QueueEntry } from "./queue-entry.ts";
import type { WaiterSpec } from "./waiter-spec.ts";

export interface Claim {
  readonly kind: OwnershipKind;
  readonly name: string;
  readonly sessions: Sessions;
  /** Returns the waiter's key and queue for a lease. */
  readonly place: (leaseId: bigint) => WaiterSpec;
  /** For shared resources: limits how many keys one session may have in the queue. */
  readonly localLimit?: LocalLimit;
  /** Returns the value of the key. Called when joining the queue. */
  readonly value: () => string;
  /** Runs before joining the queue, for example to check the number of permits. */
  readonly prepare?: (session: Session, deadline: WaitDeadline) => Promise<void>;
  /** Runs after reaching the head of the queue. Returns the revision at which the acquisition completed. */
  readonly complete?: (entry: QueueEntry, deadline: WaitDeadline) => Promise<bigint>;
}

export interface Acquired {
  readonly entry: QueueEntry;
  /** Revision at which ownership was observed. */
  readonly revision: bigint;
}

/** Waits for ownership. Rejects like {@link QueueEntry.waitForTurn}. */
export async function acquire(claim: Claim, options: CallOptions): Promise<Acquired> {
  // A claim with `complete` waits for other processes even at the head of the queue.
  if (hasZeroTimeout(options) && claim.complete === undefined) {
    // The timeout would elapse before a session is open, or between the two requests of a semaphore.
    const acquired = await tryAcquire(claim, { ...options, timeout: cleanupTimeoutMs });
    if (acquired === undefined) throw waitTimeoutError(`${claim.kind} ${claim.name}`, 0);
    return acquired;
  }
  const startMs = claim.sessions.client.clock.nowMs();
  let explain: (() => Error | undefined) | undefined;
  let entry: QueueEntry | undefined;
  let hasWaitedLocally = false;
  // A timeout without a cause reads like contention, which is known only once the caller is in a queue.
  const causeOfDelay = (): Error | undefined => {
    const { client } = claim.sessions;
    const isQueued = hasWaitedLocally || (entry !== undefined && entry.token !== 0n);
    return isQueued ? (explain?.() ?? connectionError(client)) : noResponseError(client)();
  };
  const deadline = new WaitDeadline(claim.sessions.client, `${claim.kind} ${claim.name}`, options, causeOfDelay);
  const attempt = async (session: Session): Promise<Acquired> => {
    explain = explainSelfWait(session.client, claim.name, claim.localLimit?.count ?? 1);
    const place = claim.place(session.id);
    const mustWait = isLocalLockTaken(session, place.key, claim.localLimit);
    const scope = mustWait ? anySignal(session.signal, deadline.over) : undefined;
    hasWaitedLocally = mustWait;
    const localLock = await acquireLocalLock(session, place.key, scope?.signal, claim.localLimit).finally(scope?.stop);
    await prepared(claim, session, localLock, deadline);
    entry = new QueueEntry(session, localLock, place, claim.value());
    let revision = await entry.waitForTurn(deadline);
    if (claim.complete !== undefined) revision = await completed(claim.complete, entry, deadline);
    publish(claim, "held", entry.token, startMs, undefined);
    return { entry, revision };
  };
  const processRef = keepProcessAlive();
  try {
    return await withSession(claim, deadline, attempt);
  } catch (error) {
    publish(claim, "failed", entry?.token ?? 0n, startMs, error);
    throw error;
  } finally {
    processRef.cancel();
    deadline.dispose();
  }
}

async function prepared(claim: Claim, session: Session, localLock: LocalLock, deadline: WaitDeadline): Promise<void> {
  try {
    await claim.prepare?.(session, deadline);
  } catch (error) {
    localLock.leave();
    throw error;
  }
}

async function completed(
  complete: NonNullable<Claim["complete"]>,
  entry: QueueEntry,
  deadline: WaitDeadline,
): Promise<bigint> {
  try {
    return await complete(entry, deadline);
  } catch (error) {
    throw await entry.abandon(error, deadline);
  }
}

/** Acquires ownership only if there is no blocking holder or waiter. Returns `undefined` otherwise. */
export function tryAcquire(claim: Claim, options: CallOptions): Promise<Acquired | undefined> {
  return keepAliveDuring(takeIfFree(claim, options));
}

async function takeIfFree(claim: Claim, options: CallOptions): Promise<Acquired | undefined> {
  const startMs = claim.sessions.client.clock.nowMs();
  using deadline = new WaitDeadline(claim.sessions.client, `${claim.kind} ${claim.name}`, withDefaultTimeout(options));
  const attempt = async (session: Session): Promise<Acquired | undefined> => {
    const place = claim.place(session.id);
    const localLock = await tryAcquireLocalLock(session, place.key, claim.localLimit);
    if (localLock === undefined) return undefined;
    await prepared(claim, session, localLock, deadline);
    const entry = new QueueEntry(session, localLock, place, claim.value());
    const revision = await entry.takeIfFree(deadline);
    if (revision === undefined) return undefined;
    publish(claim, "held", entry.token, startMs, undefined);
    return { entry, revision };
  };
  return await withSession(claim, deadline, attempt);
}

/**
 * Runs `attempt` with the claim's session. If the server denies that session's lease because of another of its keys, the
 * session is about to expire, so `attempt` runs once more with a new one.
 */
async function withSession<T>(
  { sessions, place }: Claim,
  deadline: WaitDeadline,
  attempt: (session: Session) => Promise<T>,
): Promise<T> {
  const session = await (sessions.current ?? sessions.get(deadline.signal, deadline.onError));
  try {
    return await attempt(session);
  } catch (error) {
    if (!isDenied(error) || deadline.isOver || sessions.retire === undefined) throw error;
    if (!(await isLeaseDenied(session.client, session.id, place(session.id).key, deadline))) throw error;
    sessions.retire(session);
    return attempt(await sessions.get(deadline.signal, deadline.onError));
  }
}

function publish(claim: Claim, event: "held" | "failed", token: bigint, startMs: number, error: unknown): void {
  if (!ownershipChannel.hasSubscribers) return;
  const { kind, name } = claim;
  ownershipChannel.publish({
    kind,
    event,
    name,
    token,
    durationMs: claim.sessions.client.clock.nowMs() - startMs,
    error,
  });
}
