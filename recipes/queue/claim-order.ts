// Keeps the claims in flight in delivery order. The claim of an item that was read ahead can fail although the item stays
// ready, for example if another item of its transaction is gone. No item behind it may then be delivered or moved first.

import type { Claim } from "./item.ts";
import type { PendingClaim } from "./pending-claim.ts";

export interface Completion {
  readonly claim: Claim;
  /** `false` if the item must be released, which keeps its place. */
  readonly isNext: boolean;
}

/** The greatest key of an item with each outcome. Ready items are delivered in the order of their keys. */
type LastKeys = Record<PendingClaim["state"], string>;

export class ClaimOrder {
  /** The attempts of the items that have not had their turn. */
  readonly #attempts = new Map<PendingClaim, Promise<void>>();
  /** Shared by the failed claims among {@link #attempts}. */
  #lastKeys: Promise<LastKeys> | undefined;

  /**
   * Returns `undefined` if the item is not claimed. After a failed `attempt`, the caller must start no claim until all have
   * had their turn.
   */
  async complete(pending: PendingClaim, attempt: Promise<void>): Promise<Completion | undefined> {
    this.#attempts.set(pending, attempt);
    try {
      await attempt;
      const isNext = pending.state === "claimed" || pending.ifNext.length === 0 || (await this.#catchUp(pending));
      return pending.claim && { claim: pending.claim, isNext };
    } finally {
      pending.end();
    }
  }

  /** Reports that an item has had its turn. */
  remove(pending: PendingClaim): void {
    this.#attempts.delete(pending);
    if (this.#attempts.size === 0) this.#lastKeys = undefined;
  }

  /** Claims an item that must not stay ready, and returns whether it is next. */
  async #catchUp(pending: PendingClaim): Promise<boolean> {
    this.#lastKeys ??= this.#findLastKeys();
    const last = await this.#lastKeys;
    const { key } = pending.candidate.kv;
    // When the item behind it was claimed, nothing had moved ahead of either.
    const isNext = key < last.claimed;
    // A late request could claim an item once it is next again. Moving it, and so all before it, prevents that.
    if (isNext || key <= last.unknown) await pending.claimAnyway();
    return isNext;
  }

  async #findLastKeys(): Promise<LastKeys> {
    const all = [...this.#attempts.keys()];
    await Promise.allSettled(this.#attempts.values());
    const last: LastKeys = { claimed: "", unknown: "", notClaimed: "" };
    for (const { state, candidate } of all) if (last[state] < candidate.kv.key) last[state] = candidate.kv.key;
    return last;
  }
}
