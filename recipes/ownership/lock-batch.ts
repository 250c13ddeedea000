// Lets the callers that were waiting when their session joined a wait queue hold its key one after the other. A handoff
// within such a batch needs no request. Invariants:
// - Tokens are the revisions from the creation of the key to its last rewrite. A rewrite is applied only while no newer
//   contender exists, so every later holder has a higher token.
// - A batch overtakes nobody, because its callers were all waiting before that rewrite.
// - A release is confirmed by a later request, so a holder still learns that its key was deleted.

import { TimeLimit } from "../../lib/time/time-limit.ts";
import { sleep } from "../../lib/time/timers.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import type { LocalQueue } from "./local-queue.ts";
import type { KeyOutcome, QueueEntry } from "./queue-entry.ts";

/** One hold of a lock. */
export interface Acquired {
  readonly entry: QueueEntry;
  /** The fencing token. */
  readonly token: bigint;
  /** Revision at which ownership was observed. */
  readonly revision: bigint;
  readonly batch: LockBatch | undefined;
}

/** A release whose request has been sent. */
interface Release {
  readonly outcome: Promise<KeyOutcome>;
}

const maxBatchSize = 31;
/** No handoff starts later than this after the batch could begin. Other sessions wait that much longer for their turn. */
const maxBatchMs = 20;
/** The limit protects sessions with one caller. If none waits after this time, it is doubled. */
const extendAfterMs = 12;
/** How long the last holder has to delete the key, which makes a confirming read unnecessary. */
const confirmDelayMs = 10;
/** The first release waits for the rewrites, so a lost one may delay it by this much. */
const reserveTimeoutMs = 250;

export class LockBatch {
  readonly #entry: QueueEntry;
  readonly #queue: LocalQueue<Acquired>;
  readonly #group: string;
  readonly #lastTicket: number;
  readonly #reserving: Promise<void>;
  #lastToken = 0n;
  #endMs = 0;
  #confirming: Promise<Release> | undefined;

  /** Reserves tokens for an entry that has just joined, if the next local waiter may share its key. */
  static reserve(entry: QueueEntry, queue: LocalQueue<Acquired>, group: string | undefined): LockBatch | undefined {
    return group !== undefined && queue.first?.batchGroup === group ? new LockBatch(entry, queue, group) : undefined;
  }

  private constructor(entry: QueueEntry, queue: LocalQueue<Acquired>, group: string) {
    this.#entry = entry;
    this.#queue = queue;
    this.#group = group;
    this.#lastTicket = queue.lastTicket;
    this.#reserving = runDetached(() => this.#reserve(Math.min(queue.length, queue.batchSize)));
  }

  /** Starts the time limit. A batch needs both the lock and its tokens, so the later of the two counts. */
  start(): void {
    this.#endMs = this.#entry.session.client.clock.nowMs() + maxBatchMs;
  }

  /** Hands the lock to the next caller of the batch, or deletes the key. */
  async release(held: Acquired): Promise<Release> {
    await this.#reserving;
    const { session, createRevision } = this.#entry;
    const next = this.#queue.first;
    const isMember = next?.batchGroup === this.#group && next.ticket <= this.#lastTicket;
    const isOpen = held.token < this.#lastToken && session.client.clock.nowMs() < this.#endMs;
    if (isMember && isOpen && session.state === "held") {
      next.admit({ ...held, token: held.token + 1n });
      return (this.#confirming ??= runDetached(() => this.#confirm()));
    }
    // The size follows what batches use, so that long holds waste only one write each.
    const handoffs = Number(held.token - createRevision);
    const size =
      held.token === this.#lastToken ? 2 * handoffs : Math.max(handoffs + 1, Math.floor(this.#queue.batchSize * 0.9));
    this.#queue.batchSize = Math.min(maxBatchSize, size);
    return { outcome: this.#entry.leave() };
  }

  async #reserve(count: number): Promise<void> {
    const { session, leaving } = this.#entry;
    const { clock } = session.client;
    const startMs = clock.nowMs();
    using signal = new TimeLimit(clock, reserveTimeoutMs, { signal: leaving, ref: true });
    const rewrite = this.#entry.rewriteIfLast();
    const reserveOne = async (): Promise<void> => {
      const { succeeded, revision } = await rewrite.commit({ signal });
      if (succeeded && revision > this.#lastToken) this.#lastToken = revision;
    };
    // A failure only shortens the batch. The callers that are left join by themselves, and report a lasting error.
    await Promise.allSettled(Array.from({ length: count }, reserveOne));
    // Without tokens this session joins again so soon that it would overtake the rewrites of the next, and so on.
    this.#queue.joinDelayMs = this.#lastToken === 0n ? Math.min(clock.nowMs() - startMs, maxBatchMs) : 0;
    this.start();
  }

  /** Confirms all handoffs with the delete that ends the batch, or with a read if the last holder takes longer. */
  async #confirm(): Promise<Release> {
    const { session, leaving } = this.#entry;
    const { clock } = session.client;
    await sleep(clock, extendAfterMs, leaving);
    // A failed read leaves the limit as it is.
    if (!leaving.aborted) this.#extend().catch(() => undefined);
    while (!leaving.aborted && clock.nowMs() < this.#endMs) {
      await sleep(clock, this.#endMs - clock.nowMs() + confirmDelayMs, leaving);
    }
    // The read would prove nothing about a later handoff.
    this.#lastToken = 0n;
    return { outcome: this.#entry.verify() };
  }

  async #extend(): Promise<void> {
    const { succeeded } = await this.#entry.ifAllRewritten().commit({ signal: this.#entry.leaving });
    if (succeeded) this.#endMs += maxBatchMs;
  }
}
