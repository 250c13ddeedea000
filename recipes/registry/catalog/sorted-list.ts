// A list that changes often and is read rarely. An edit is only noted, so the order costs nothing until someone reads it.

export interface Keyed {
  readonly key: string;
}

/** `undefined` removes the key. */
type Edit<T> = readonly [key: string, item: T | undefined];

/** Up to this many edits, moving the items in memory is faster than sorting them. */
const maxSplices = 64;

export const byKey = (a: Keyed, b: Keyed): number => (a.key < b.key ? -1 : 1);

/** A sorted array and the edits since. Snapshots share it, so edits are only appended. */
interface Generation<T> {
  readonly base: readonly T[];
  readonly edits: Edit<T>[];
  /** The result of all edits. Once it is set, no more are added. */
  merged?: readonly T[];
  /** The copy of `merged` that readers get. A program may sort it in place, which must not affect the next merge. */
  copy?: readonly T[];
}

export class SortedList<T extends Keyed> {
  #current: Generation<T> = { base: [], edits: [] };

  /** Adds or replaces the item of a key, or removes it if `item` is `undefined`. */
  set(key: string, item: T | undefined): void {
    const { base, edits, merged } = this.#current;
    // The limit bounds the memory. The edits since the last merge pay for the next.
    if (merged !== undefined || edits.length > base.length + maxSplices)
      this.#current = { base: mergedOf(this.#current), edits: [] };
    this.#current.edits.push([key, item]);
  }

  /** The items, sorted by key. The array is never modified, and is the same until the next edit. */
  get items(): readonly T[] {
    return itemsOf(this.#current);
  }

  /** Returns a function that returns what {@link items} is at this moment, however late it is called. */
  snapshot(): () => readonly T[] {
    const generation = this.#current;
    const { base, edits } = generation;
    const count = edits.length;
    let items: readonly T[] | undefined;
    return () => (items ??= count === edits.length ? itemsOf(generation) : merge(base, edits.slice(0, count)));
  }
}

function itemsOf<T extends Keyed>(generation: Generation<T>): readonly T[] {
  generation.copy ??= mergedOf(generation).slice();
  return generation.copy;
}

function mergedOf<T extends Keyed>(generation: Generation<T>): readonly T[] {
  generation.merged ??= merge(generation.base, generation.edits);
  return generation.merged;
}

function merge<T extends Keyed>(base: readonly T[], edits: readonly Edit<T>[]): readonly T[] {
  if (edits.length > maxSplices) {
    const latest = new Map(edits);
    const items = base.filter(({ key }) => !latest.has(key));
    for (const item of latest.values()) if (item !== undefined) items.push(item);
    return items.sort(byKey);
  }
  const items = base.slice();
  for (const [key, item] of edits) {
    const index = lowerBound(items, key);
    const count = items[index]?.key === key ? 1 : 0;
    if (item === undefined) items.splice(index, count);
    else items.splice(index, count, item);
  }
  return items;
}

/** Returns the index of the first item whose key is not less than `key`. */
function lowerBound(items: readonly Keyed[], key: string): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (items[middle]!.key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
