// Charges events that several streams hold to one of their shares: the earliest that still holds them. Fan-out therefore
// costs a user nothing, and a user that has read the events does not pay for another's stalled stream.
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Share } from "../../../lib/share.ts";

/** Approximate memory of a {@link Holder}. The first one is part of the events' own overhead. */
const otherHolderBytes = 56;

/** Consecutive references of one share. The holders form a linked list, because a Map made fan-out 10% slower. */
export interface Holder {
  readonly share: Share;
  count: number;
  previous: Holder | undefined;
  next: Holder | undefined;
}

export class EventsCharge {
  readonly #bytes: number;
  readonly #pool: MemoryBudget;
  #last: Holder | undefined = undefined;

  /** The first holder is charged `bytes`, and `pool` is charged for the list. */
  constructor(bytes: number, pool: MemoryBudget) {
    this.#bytes = bytes;
    this.#pool = pool;
  }

  /** Adds a reference, which must be passed to {@link release} once. */
  hold(share: Share): Holder {
    const previous = this.#last;
    if (previous?.share === share) {
      previous.count += 1;
      return previous;
    }
    const holder = { share, count: 1, previous, next: undefined };
    this.#last = holder;
    if (previous === undefined) share.take(this.#bytes);
    else {
      previous.next = holder;
      this.#pool.reserve(otherHolderBytes);
    }
    return holder;
  }

  release(holder: Holder): void {
    holder.count -= 1;
    if (holder.count > 0) return;
    const { previous, next } = holder;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    if (previous !== undefined) previous.next = next;
    else {
      next?.share.take(this.#bytes);
      holder.share.release(this.#bytes);
    }
    if (previous !== undefined || next !== undefined) this.#pool.release(otherHolderBytes);
  }
}
