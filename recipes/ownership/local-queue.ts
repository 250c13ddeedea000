// The in-process wait queues of a session. Its callers wait here before they create a key, for two reasons: they would
// share the one key of a mutex or election, and every key makes the reads of all other waiters more expensive.

import { type CancelSignal, onAbort } from "../../lib/async/abort.ts";
import { TransientMap } from "../../lib/collections/transient-map.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import type { Session } from "../session/session.ts";

/** Limits how many callers of one session may have a key in a wait queue on the server. */
export interface LocalLimit {
  readonly name: string;
  readonly count: number;
}

interface LocalWaiter<Handoff> {
  /** Increases in the order of arrival. */
  readonly ticket: number;
  readonly batchGroup: string | undefined;
  /** Ends the wait with a slot, and with the lock itself if it is handed off. */
  admit(handoff?: Handoff): void;
}

/** A FIFO semaphore with `count` slots. It exists only while a slot is taken. */
export class LocalQueue<Handoff> {
  /** How many tokens the next batch reserves; see lock-batch.ts. */
  batchSize = 3;
  /** How long the next batch waits before it joins. */
  joinDelayMs = 0;
  readonly #count: number;
  readonly #queues: TransientMap<string, LocalQueue<Handoff>>;
  readonly #name: string;
  /** By ticket, so that a waiter that gives up is removed in constant time. Most queues never have a waiter. */
  #waiters: Map<number, LocalWaiter<Handoff>> | undefined;
  #firstTicket = 1;
  #lastTicket = 0;
  #taken = 0;
  /** Resolves when the callers of {@link passOn} so far have joined. */
  #joining: Promise<void> | undefined;

  /** The caller must call {@link tryEnter} before it awaits anything. */
  static of<Handoff>(session: Session, limit: LocalLimit): LocalQueue<Handoff> {
    const queues = queuesOf<Handoff>(session);
    return queues.get(limit.name) ?? new LocalQueue(queues, limit);
  }

  /** Returns the queue of that name if it has waiters. */
  static withWaiters<Handoff>(session: Session, name: string): LocalQueue<Handoff> | undefined {
    const queue = queuesOf<Handoff>(session).get(name);
    return queue?.first === undefined ? undefined : queue;
  }

  private constructor(queues: TransientMap<string, LocalQueue<Handoff>>, { name, count }: LocalLimit) {
    this.#count = count;
    this.#queues = queues;
    this.#name = name;
    queues.set(name, this);
  }

  get length(): number {
    return this.#waiters?.size ?? 0;
  }

  get first(): LocalWaiter<Handoff> | undefined {
    while (this.#firstTicket < this.#lastTicket && !this.#waiters?.has(this.#firstTicket)) this.#firstTicket++;
    return this.#waiters?.get(this.#firstTicket);
  }

  get lastTicket(): number {
    return this.#lastTicket;
  }

  /** Takes a slot if one is free. */
  tryEnter(): boolean {
    if (this.#taken === this.#count) return false;
    this.#taken++;
    return true;
  }

  /** Waits for a slot, of which none may be free. Rejects with the reason of `signal` if that aborts first. */
  wait(signal: CancelSignal, batchGroup: string | undefined): Promise<Handoff | undefined> {
    return new Promise((resolve, reject) => {
      const waiters = (this.#waiters ??= new Map());
      const ticket = ++this.#lastTicket;
      const admit = (handoff?: Handoff): void => {
        waiters.delete(ticket);
        stopListening();
        resolve(handoff);
      };
      waiters.set(ticket, { ticket, batchGroup, admit });
      const stopListening = onAbort(signal, () => {
        waiters.delete(ticket);
        reject(signal.reason);
      });
    });
  }

  /**
   * Gives up the slot of a caller that has only yielded to this queue, and so has no batch group. Concurrent joins may be
   * applied in any order, so the queue's own next caller is admitted only after all such callers have `joined`.
   */
  passOn(joined: Promise<void>): void {
    const all = (this.#joining = this.#joining?.then(() => joined) ?? joined);
    if (this.first?.batchGroup === undefined) this.leave();
    else void all.then(() => this.leave());
  }

  /** Gives a slot to the next waiter, or frees it. */
  leave(): void {
    const { first } = this;
    if (first !== undefined) first.admit();
    else if (--this.#taken === 0) this.#queues.delete(this.#name);
  }
}

const queuesOf = <Handoff>(session: Session) =>
  sharedState(session, "local-queues", () => new TransientMap<string, LocalQueue<Handoff>>());
