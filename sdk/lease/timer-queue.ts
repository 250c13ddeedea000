// When to look at what, for thousands of items on one timer. Each item has one time; a new one replaces the old, which is
// merely skipped when it comes. Items that share a time share an entry, so planning costs next to nothing.

export class Agenda<Item> {
  /** Times that have an entry, ascending. Few, as long as many items share each. */
  readonly #times: number[] = [];
  readonly #items = new Map<number, Item[]>();
  readonly #planned = new Map<Item, number>();

  /** The next time at which something is planned, perhaps only for items that were planned anew since. */
  get nextMs(): number {
    return this.#times[0] ?? Number.POSITIVE_INFINITY;
  }

  /** Plans `item` for `atMs` and for no other time. */
  plan(item: Item, atMs: number): void {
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

  /** Takes out what was planned for `nowMs` or before. */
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

  /** Where `atMs` belongs among the times. */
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
