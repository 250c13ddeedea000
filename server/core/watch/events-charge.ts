// Charges events that several streams hold to one of their shares: the earliest that still holds them. Fan-out therefore
// costs a user nothing, and a user that has read the events does not pay for another's stalled stream.
import type { MemoryBudget } from "../../lib/memory-budget.ts";
import type { Share } from "../../lib/share.ts";

/** Approximate memory of the table of other shares, and of each of its entries. */
const tableBytes = { empty: 256, entry: 48 } as const;

interface OtherShares {
  /** The number of references that each share holds. */
  readonly counts: Map<Share, number>;
  /** A live iterator over `counts`. A new one would have to skip all deleted entries. */
  readonly successors: Iterator<[Share, number]>;
}

export class EventsCharge {
  readonly #bytes: number;
  readonly #pool: MemoryBudget;
  #share: Share;
  #count = 0;
  #others: OtherShares | undefined = undefined;

  /** Charges `bytes` to `share`, which must call {@link hold} next. `pool` is charged for the bookkeeping. */
  constructor(share: Share, bytes: number, pool: MemoryBudget) {
    this.#share = share;
    this.#bytes = bytes;
    this.#pool = pool;
    share.take(bytes);
  }

  hold(share: Share): void {
    if (share === this.#share) {
      this.#count += 1;
      return;
    }
    if (this.#others === undefined) {
      const counts = new Map<Share, number>();
      this.#others = { counts, successors: counts.entries() };
      this.#pool.reserve(tableBytes.empty);
    }
    const count = this.#others.counts.get(share) ?? 0;
    this.#others.counts.set(share, count + 1);
    if (count === 0) this.#pool.reserve(tableBytes.entry);
  }

  /** Returns whether any share still holds the events. If none does, the charge has ended. */
  release(share: Share): boolean {
    if (share !== this.#share) {
      const { counts } = this.#others!;
      const count = counts.get(share)! - 1;
      if (count > 0) counts.set(share, count);
      else this.#forget(share);
      return true;
    }
    this.#count -= 1;
    if (this.#count > 0) return true;
    const successor: [Share, number] | undefined = this.#others?.successors.next().value;
    if (successor !== undefined) {
      [this.#share, this.#count] = successor;
      this.#share.take(this.#bytes);
      this.#forget(this.#share);
    } else if (this.#others !== undefined) this.#pool.release(tableBytes.empty);
    share.release(this.#bytes);
    return successor !== undefined;
  }

  #forget(share: Share): void {
    this.#others!.counts.delete(share);
    this.#pool.release(tableBytes.entry);
  }
}
