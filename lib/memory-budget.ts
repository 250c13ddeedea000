// A limit on bytes in use. Budgets nest, for example one per connection inside one per server. A reservation is atomic
// across the hierarchy: a failed one changes nothing.
import { assert } from "./assert.ts";
import type { Share } from "./share.ts";

interface EvictionOffer {
  readonly holder: MemoryBudget;
  readonly evict: () => void;
}

export class MemoryBudget {
  readonly maxBytes: number;
  readonly #parent: MemoryBudget | undefined;
  readonly #guaranteedBytes: number;
  readonly #minBytes: number;
  readonly #tracked: (() => number)[] = [];
  #share: Share | undefined;
  #usedBytes = 0;
  #pressureListeners: (() => void)[] = [];
  /** Memory of child budgets that {@link tryReserve} may take back, oldest first. */
  #evictable: Set<EvictionOffer> | undefined;
  /** Set by a consumer for as long as it waits for memory of this budget. */
  isAwaited = false;

  /**
   * @param guaranteedBytes This much (at most 1/16 of the parent's limit) can be reserved even while `parent` is full,
   *   until the parent reaches twice its limit. This keeps small clients working while others exhaust the budget.
   * @param minBytes This much is available to this budget and its children however full `parent` is. This keeps one
   *   kind of load from stopping all others.
   */
  constructor(maxBytes: number, parent?: MemoryBudget, guaranteedBytes = 0, minBytes = 0) {
    this.#minBytes = minBytes;
    this.#guaranteedBytes = guaranteedBytes;
    this.maxBytes = maxBytes;
    this.#parent = parent;
  }

  /** Also charges this budget to a client's share of the parent. Call it before reserving anything. */
  within(share: Share | undefined): this {
    this.#share = share;
    return this;
  }

  get usedBytes(): number {
    return this.#usedBytes;
  }

  /** Bytes available in this budget and all its ancestors. Negative while one of them is over its limit. */
  get availableBytes(): number {
    const available = this.#ownAvailableBytes();
    if (this.#parent === undefined) return available;
    const inherited = this.#parent.availableBytes;
    return Math.min(available, this.#minBytes > 0 ? Math.max(inherited, this.#minBytes - this.#usedBytes) : inherited);
  }

  #ownAvailableBytes(): number {
    let available = this.maxBytes - this.#usedBytes;
    for (const usedBytes of this.#tracked) available -= usedBytes();
    return available;
  }

  /** Whether `bytes` are available. Within the minimum it skips the ancestors, whose tracked memory is costly to sum. */
  #fits(bytes: number): boolean {
    if (bytes > this.#ownAvailableBytes()) return false;
    const isWithinMinimum = this.#minBytes > 0 && this.#usedBytes + bytes <= this.#minBytes;
    return isWithinMinimum || this.#parent === undefined || this.#parent.#fits(bytes);
  }

  /**
   * Available bytes minus a margin of 1/16 of the limit. Consumers that grow incrementally leave that margin to others.
   */
  get spareBytes(): number {
    return this.availableBytes - this.maxBytes / 16;
  }

  /** Reduces {@link availableBytes} by memory that its owner counts and limits itself. */
  track(usedBytes: () => number): void {
    this.#tracked.push(usedBytes);
  }

  get isFull(): boolean {
    return this.#usedBytes >= this.maxBytes;
  }

  /** Whether at least half of the budget is in use. Callers should then delay work that may need much memory. */
  get isUnderPressure(): boolean {
    return this.#usedBytes * 2 >= this.maxBytes;
  }

  /** Whether memory is in use, and none is left or a consumer waits for it. */
  get isContended(): boolean {
    return this.#usedBytes > 0 && (this.isAwaited || this.#pressureListeners.length > 0 || this.availableBytes <= 0);
  }

  /**
   * Lets sibling budgets that use less than this one take memory back when the parent is full.
   * @param evict Must release the memory synchronously.
   * @returns A function that withdraws the offer.
   */
  offerForEviction(evict: () => void): () => void {
    const parent = this.#parent;
    assert(parent !== undefined, "memory budget: only a child budget can be evicted");
    return parent.#addOffer({ holder: this, evict });
  }

  #addOffer(offer: EvictionOffer): () => void {
    this.#evictable ??= new Set();
    this.#evictable.add(offer);
    return () => void this.#evictable?.delete(offer);
  }

  /** Calls `callback` once, at the next release that leaves less than half of the budget in use. */
  onPressureRelieved(callback: () => void): void {
    this.#pressureListeners.push(callback);
  }

  /** Reserves `bytes` if they fit, and returns whether they did. */
  tryReserve(bytes: number): boolean {
    if (this.#share?.admit(bytes, this.#usedBytes + bytes <= this.#guaranteedBytes) === false) return false;
    if (!this.#isGuaranteed(bytes) && !this.#fits(bytes) && !this.#evictFor(bytes)) return false;
    this.reserve(bytes);
    return true;
  }

  /** Evicts memory of siblings until `bytes` fit, and returns whether they do. */
  #evictFor(bytes: number): boolean {
    const offers = this.#parent === undefined ? undefined : this.#parent.#evictable;
    const wantedBytes = this.#usedBytes + bytes;
    if (offers === undefined || wantedBytes > this.maxBytes) return false;
    for (const offer of offers) {
      if (offer.holder.#usedBytes <= wantedBytes) continue;
      offers.delete(offer);
      offer.evict();
      if (bytes <= this.availableBytes) return true;
    }
    return false;
  }

  #isGuaranteed(bytes: number): boolean {
    const parent = this.#parent;
    if (parent === undefined || parent.#usedBytes >= 2 * parent.maxBytes) return false;
    return this.#usedBytes + bytes <= Math.min(this.#guaranteedBytes, this.maxBytes, parent.maxBytes / 16);
  }

  /** Reserves `bytes` even if that exceeds the limit, for example to admit one oversized item into an empty queue. */
  reserve(bytes: number): void {
    this.#parent?.reserve(bytes);
    this.#share?.take(bytes);
    this.#usedBytes += bytes;
  }

  release(bytes: number): void {
    assert(bytes <= this.#usedBytes, "memory budget: released more bytes than were reserved");
    this.#usedBytes -= bytes;
    this.#share?.release(bytes);
    this.#parent?.release(bytes);
    if (this.#pressureListeners.length === 0 || this.isUnderPressure) return;
    const waiting = this.#pressureListeners;
    this.#pressureListeners = [];
    for (const callback of waiting) callback();
  }
}
