// From a wish to own a name to a place in the queue that owns it: session, turn inside the process, queue on the server.
// Locks and elections begin the same way and differ in what they make of it.

import { ownershipChannel } from "../../diagnostics.ts";
import type { OwnershipKind } from "../../errors.ts";
import type { Session } from "../../session/session.ts";
import type { Sessions } from "../../session/session-source.ts";
import { followSignals, monotonicMs, Patience, type WaitOptions, whileWaiting } from "../waiting.ts";
import { type Seats, type Turn, takeTurn, takeTurnNow } from "./local-queue.ts";
import { QueueEntry } from "./queue-entry.ts";
import type { Place } from "./waiter-spec.ts";

export interface Claim {
  readonly kind: OwnershipKind;
  readonly name: string;
  readonly sessions: Sessions;
  /** Where to queue, under which lease. */
  readonly place: (leaseId: bigint) => Place;
  /** Where several may be in: how many places under one session are taken on the server at most. */
  readonly seats?: Seats;
  /** Value of the key, made when the queue is joined. */
  readonly value: () => string;
  /** Throws what is known to be wrong before anybody has to wait. */
  readonly check?: (session: Session) => void;
  /** What has to be settled with the others before one joins the queue, such as how many may be in. */
  readonly prepare?: (session: Session, turn: Turn, patience: Patience) => Promise<void>;
  /** What has to happen once the place is taken; tells the revision at which it had. */
  readonly complete?: (entry: QueueEntry, patience: Patience) => Promise<bigint>;
}

export interface Acquired {
  readonly entry: QueueEntry;
  /** Revision at which the name was seen to be owned. */
  readonly revision: bigint;
}

/** Waits for the name. Rejects as {@link QueueEntry.waitForTurn} does. */
export function acquire(claim: Claim, options: WaitOptions): Promise<Acquired> {
  return whileWaiting(waitFor(claim, options));
}

async function waitFor(claim: Claim, options: WaitOptions): Promise<Acquired> {
  const startMs = monotonicMs();
  const patience = new Patience(claim.name, options);
  let entry: QueueEntry | undefined;
  try {
    const session = await claim.sessions.get(patience.signal, patience.onError);
    claim.check?.(session);
    const scope = followSignals(session.signal, patience.signal);
    const place = claim.place(session.id);
    const turn = await takeTurn(session, place.key, scope.signal, claim.seats).finally(() => scope.stop());
    await prepared(claim, session, turn, patience);
    entry = new QueueEntry(session, turn, place, claim.value());
    let revision = await entry.waitForTurn(patience);
    if (claim.complete !== undefined) revision = await completed(claim.complete, entry, patience);
    publish(claim, "held", entry.token, startMs, undefined);
    return { entry, revision };
  } catch (error) {
    publish(claim, "failed", entry?.token ?? 0n, startMs, error);
    throw error;
  } finally {
    patience.dispose();
  }
}

async function prepared(claim: Claim, session: Session, turn: Turn, patience: Patience): Promise<void> {
  try {
    await claim.prepare?.(session, turn, patience);
  } catch (error) {
    turn.leave();
    throw error;
  }
}

async function completed(
  complete: NonNullable<Claim["complete"]>,
  entry: QueueEntry,
  patience: Patience,
): Promise<bigint> {
  try {
    return await complete(entry, patience);
  } catch (error) {
    throw await entry.abandon(error, patience);
  }
}

/** Takes the name if it is free and nobody waits for it; `undefined` otherwise. */
export function tryAcquire(claim: Claim, options: WaitOptions): Promise<Acquired | undefined> {
  return whileWaiting(takeIfFree(claim, options));
}

async function takeIfFree(claim: Claim, options: WaitOptions): Promise<Acquired | undefined> {
  const startMs = monotonicMs();
  const patience = new Patience(claim.name, options);
  try {
    const session = await claim.sessions.get(patience.signal, patience.onError);
    claim.check?.(session);
    const place = claim.place(session.id);
    const turn = await takeTurnNow(session, place.key, claim.seats);
    if (turn === undefined) return undefined;
    await prepared(claim, session, turn, patience);
    const entry = new QueueEntry(session, turn, place, claim.value());
    const revision = await entry.takeIfFree(patience);
    if (revision === undefined) return undefined;
    publish(claim, "held", entry.token, startMs, undefined);
    return { entry, revision };
  } finally {
    patience.dispose();
  }
}

function publish(claim: Claim, event: "held" | "failed", token: bigint, startMs: number, error: unknown): void {
  if (!ownershipChannel.hasSubscribers) return;
  const { kind, name } = claim;
  ownershipChannel.publish({ kind, event, name, token, ms: monotonicMs() - startMs, error });
}
