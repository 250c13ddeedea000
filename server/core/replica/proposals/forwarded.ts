// Tracks proposals that were forwarded to the leader and have no outcome yet. They are lost silently if the leader
// dies. However, only the leader of the term in which a proposal was sent can append it, and no entry of that term can
// follow an entry of a later term. A proposal is therefore known to be lost once an entry of a later term is applied.
import type { ProposalId } from "../../state/command-codec.ts";

interface Forwarded {
  readonly id: ProposalId;
  /** The term in which the proposal was sent; undefined until it is sent. */
  sentTerm: number | undefined;
}

export class ForwardedProposals {
  readonly #isWaiting: (id: ProposalId) => boolean;
  /** Keyed by Raft's sequence number, oldest first. Sequence numbers and terms never decrease. */
  readonly #byNumber = new Map<number, Forwarded>();

  /** @param isWaiting Whether a client still waits for this proposal. */
  constructor(isWaiting: (id: ProposalId) => boolean) {
    this.#isWaiting = isWaiting;
  }

  /** Number of tracked proposals. Those without a waiting client are removed lazily by `add`. */
  get size(): number {
    return this.#byNumber.size;
  }

  /** Tracks a proposal that Raft has queued for forwarding under this sequence number. */
  add(number: number, id: ProposalId): void {
    for (const [oldest, forwarded] of this.#byNumber) {
      if (this.#isWaiting(forwarded.id)) break;
      this.#byNumber.delete(oldest);
    }
    this.#byNumber.set(number, { id, sentTerm: undefined });
  }

  /** Records that `count` proposals starting at sequence number `first` were sent to the leader of `term`. */
  onSent(first: number, count: number, term: number): void {
    for (let number = first; number < first + count; number++) {
      const forwarded = this.#byNumber.get(number);
      if (forwarded !== undefined) forwarded.sentTerm = term;
    }
  }

  /** Yields the tracked proposals that were sent in `term`, oldest first. */
  *sentIn(term: number): Iterable<readonly [number: number, id: ProposalId]> {
    for (const [number, { id, sentTerm }] of this.#byNumber) if (sentTerm === term) yield [number, id];
  }

  /**
   * Removes and returns `count` rejected proposals starting at sequence number `first`. They will never be appended.
   */
  onRefused(first: number, count: number): readonly ProposalId[] {
    const rejected: ProposalId[] = [];
    for (let number = first; number < first + count; number++) {
      const forwarded = this.#byNumber.get(number);
      if (forwarded !== undefined) rejected.push(forwarded.id);
      this.#byNumber.delete(number);
    }
    return rejected;
  }

  /**
   * Call with the term of each applied entry. Returns the proposals that were sent in earlier terms, which can no
   * longer be committed.
   */
  onApplied(term: number): readonly ProposalId[] {
    const lost: ProposalId[] = [];
    for (const [number, { id, sentTerm }] of this.#byNumber) {
      if (sentTerm === undefined || sentTerm >= term) break;
      lost.push(id);
      this.#byNumber.delete(number);
    }
    return lost;
  }

  /** Stops tracking proposals sent up to `term`. A snapshot has replaced those entries, so their outcome is unknown. */
  forgetTo(term: number): void {
    for (const [number, { sentTerm }] of this.#byNumber) {
      if (sentTerm === undefined || sentTerm > term) break;
      this.#byNumber.delete(number);
    }
  }
}
