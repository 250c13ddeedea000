// Proposal forwarding from followers to the leader: the follower's send queue, and the leader's deduplication, which
// keeps a duplicated message from appending a proposal twice.

import type { Proposal, ProposalRejection, ProposeRejectedMessage } from "./message.ts";
import type { ForwardRejection } from "./ready.ts";
import { entrySizeBytes, type MemberId } from "./types.ts";

/** A follower's queue of proposals to forward. */
export class ForwardQueue {
  readonly session: number;
  readonly #maxBytes: number;
  readonly #maxMessageBytes: number;
  #proposals: Proposal[] = [];
  #bytes = 0;
  /** Sequence number of `#proposals[0]`. */
  #sequence = 1;
  #rejections: ForwardRejection[] = [];

  /**
   * @param maxBytes Maximum size of the queue.
   * @param maxMessageBytes Maximum size of one message. A larger proposal is sent on its own.
   */
  constructor(session: number, maxBytes: number, maxMessageBytes: number) {
    this.session = session;
    this.#maxBytes = maxBytes;
    this.#maxMessageBytes = maxMessageBytes;
  }

  get isEmpty(): boolean {
    return this.#proposals.length === 0;
  }

  get hasRejections(): boolean {
    return this.#rejections.length > 0;
  }

  /**
   * Queues a proposal and returns its sequence number, or undefined if the queue is full. The first one always fits.
   */
  add(proposal: Proposal): number | undefined {
    const sizeBytes = entrySizeBytes(proposal);
    if (this.#bytes > 0 && this.#bytes + sizeBytes > this.#maxBytes) return undefined;
    this.#bytes += sizeBytes;
    this.#proposals.push(proposal);
    return this.#sequence + this.#proposals.length - 1;
  }

  /** Dequeues as many proposals as fit in one message, usually all. Their sequence numbers are never reused. */
  take(): { readonly sequence: number; readonly proposals: readonly Proposal[] } {
    if (this.#bytes <= this.#maxMessageBytes) return this.#takeAll();
    const bytesOf = (at: number): number => entrySizeBytes(this.#proposals[at] as Proposal);
    let count = 1;
    let bytes = bytesOf(0);
    for (; count < this.#proposals.length && bytes + bytesOf(count) <= this.#maxMessageBytes; count++)
      bytes += bytesOf(count);
    const rest = this.#proposals.splice(count);
    const taken = { sequence: this.#sequence, proposals: this.#proposals };
    this.#sequence += count;
    this.#proposals = rest;
    this.#bytes -= bytes;
    return taken;
  }

  #takeAll(): { readonly sequence: number; readonly proposals: readonly Proposal[] } {
    const taken = { sequence: this.#sequence, proposals: this.#proposals };
    this.#sequence += this.#proposals.length;
    this.#proposals = [];
    this.#bytes = 0;
    return taken;
  }

  /** Rejects all queued proposals. None of them has been sent. */
  rejectAll(reason: ProposalRejection): void {
    const { sequence, proposals } = this.#takeAll();
    if (proposals.length > 0) this.#rejections.push({ sequence, count: proposals.length, reason });
  }

  /** Records a rejection from the leader. Rejections for another session (before a restart) are ignored. */
  rejected({ session, sequence, count, reason }: ProposeRejectedMessage): void {
    if (session === this.session) this.#rejections.push({ sequence, count, reason });
  }

  takeRejections(): readonly ForwardRejection[] {
    const rejections = this.#rejections;
    if (rejections.length > 0) this.#rejections = [];
    return rejections;
  }
}

const maxSessions = 64;

/** The leader's record of the highest sequence number received from each follower session in one term. */
export class ForwardDeduplicator {
  /** The term that the record covers. It proves nothing about sequence numbers in other terms. */
  #term = 0;
  readonly #taken = new Map<MemberId, Map<number, number>>();

  /** Starts a new record when this member becomes leader of `term`. */
  open(term: number): void {
    this.#term = term;
    this.#taken.clear();
  }

  /** Whether this process was leader of `term`, and so has the complete record for it. */
  covers(term: number): boolean {
    return this.#term === term;
  }

  /**
   * Records the sequence numbers `first` to `last`. Returns false if `first` is a duplicate or arrived out of order.
   */
  take(from: MemberId, session: number, first: number, last: number): boolean {
    const sessions = this.#taken.getOrInsertComputed(from, () => new Map());
    const taken = sessions.get(session);
    if (taken !== undefined && first <= taken) return false;
    // Bound the memory for a follower that restarts repeatedly. Its oldest session is the least likely to be active.
    if (taken === undefined && sessions.size >= maxSessions) sessions.delete(sessions.keys().next().value as number);
    sessions.set(session, last);
    return true;
  }
}
