// A binary min-heap that tracks the position of each item, so that items can be reprioritized and removed.

interface Slot<T> {
  readonly item: T;
  rank: number;
}

export class Heap<T> {
  readonly #slots: Slot<T>[] = [];
  readonly #positions = new Map<T, number>();

  /** Returns the item with the lowest rank without removing it. */
  peek(): { readonly item: T; readonly rank: number } | undefined {
    return this.#slots[0];
  }

  /** Inserts an item, or updates its rank if it is already present. */
  set(item: T, rank: number): void {
    const position = this.#positions.get(item);
    if (position === undefined) {
      this.#slots.push({ item, rank });
      this.#positions.set(item, this.#slots.length - 1);
      this.#siftUp(this.#slots.length - 1);
      return;
    }
    (this.#slots[position] as Slot<T>).rank = rank;
    this.#siftUp(position);
    this.#siftDown(this.#positions.get(item) as number);
  }

  delete(item: T): boolean {
    const position = this.#positions.get(item);
    if (position === undefined) return false;
    this.#positions.delete(item);
    const last = this.#slots.pop() as Slot<T>;
    if (last.item === item) return true;
    this.#place(position, last);
    this.#siftUp(position);
    this.#siftDown(this.#positions.get(last.item) as number);
    return true;
  }

  /** Removes and returns the items whose rank is at most `maxRank`, lowest first. */
  takeUpTo(maxRank: number): T[] {
    const taken: T[] = [];
    for (let next = this.peek(); next !== undefined && next.rank <= maxRank; next = this.peek()) {
      this.delete(next.item);
      taken.push(next.item);
    }
    return taken;
  }

  clear(): void {
    this.#slots.length = 0;
    this.#positions.clear();
  }

  #place(position: number, slot: Slot<T>): void {
    this.#slots[position] = slot;
    this.#positions.set(slot.item, position);
  }

  #siftUp(start: number): void {
    let position = start;
    const slot = this.#slots[position] as Slot<T>;
    while (position > 0) {
      const parentPosition = (position - 1) >>> 1;
      const parent = this.#slots[parentPosition] as Slot<T>;
      if (parent.rank <= slot.rank) break;
      this.#place(position, parent);
      position = parentPosition;
    }
    this.#place(position, slot);
  }

  #siftDown(start: number): void {
    let position = start;
    const slot = this.#slots[position] as Slot<T>;
    for (;;) {
      let childPosition = position * 2 + 1;
      let child = this.#slots[childPosition];
      if (child === undefined) break;
      const right = this.#slots[childPosition + 1];
      if (right !== undefined && right.rank < child.rank) {
        child = right;
        childPosition++;
      }
      if (child.rank >= slot.rank) break;
      this.#place(position, child);
      position = childPosition;
    }
    this.#place(position, slot);
  }
}
