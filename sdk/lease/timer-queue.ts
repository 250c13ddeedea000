// Schedules thousands of items on one timer. Each item has one due time. Rescheduling leaves a stale entry, which is
// skipped later. Items with the same time share a bucket, which keeps scheduling cheap.

export class TimerQueue<Item> {
  /** The times that have a bucket, ascending. */
  readonly #times: number[] = [];
  readonly #items = new Map<number, Item[]>();
  readonly #planned = new Map<Item, number>();

  /** The time of the earliest bucket, which may hold only stale entries. */
  get nextMs(): number {
    return this.#times[0] ?? Number.POSITIVE_INFINITY;
  }

  /** Schedules `item` for `atMs`, replacing its previous time. */
  schedule(item: Item, atMs: number): void {
    if (this.#planned.get(item) === atMs) return;
    this.#planned.set(item, atMs);
    const items = this.#items.get(atMs);
    if (items !== undefined) {
      items.push(item);
      return;
    }
    this.#items.set(atMs, [item]);
    this.#times.splice(this.#indexOf(atMs), 0, atMs);
  }

  remove(item: Item): void {
    this.#planned.delete(item);
  }

  /** Removes and returns the items that are due at or before `nowMs`. */
  take(nowMs: number): readonly Item[] {
    const due: Item[] = [];
    while (this.nextMs <= nowMs) {
      const atMs = this.#times.shift()!;
      for (const item of this.#items.get(atMs)!) {
        if (this.#planned.get(item) !== atMs) continue;
        this.#planned.delete(item);
        due.push(item);
      }
      this.#items.delete(atMs);
    }
    return due;
  }

  clear(): void {
    this.#times.length = 0;
    this.#items.clear();
    this.#planned.clear();
  }

  /** Returns the insertion index of `atMs`. */
  #indexOf(atMs: number): number {
    let low = 0;
    let high = this.#times.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#times[middle]! < atMs) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
