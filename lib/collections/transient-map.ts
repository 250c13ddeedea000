// A map for entries that come and go with each call. V8 keeps replacing the hash table of such a `Map` or `Set`, and
// allocates each table in the generation of the previous one. Once a table is old, its discarded successors keep
// finished calls alive until a major collection. A copy starts in the young generation again.

const minDeletesPerCopy = 64;

/** The part of `Map` that its users need. With `void` values, it is a set. */
export class TransientMap<Key, Value = void> {
  #map = new Map<Key, Value>();
  #deletes = 0;

  get size(): number {
    return this.#map.size;
  }

  get(key: Key): Value | undefined {
    return this.#map.get(key);
  }

  set(key: Key, value: Value): void {
    this.#map.set(key, value);
  }

  delete(key: Key): boolean {
    // A copy follows more deletes than it has entries, so a delete takes constant time on average.
    if (++this.#deletes > minDeletesPerCopy + this.#map.size) {
      this.#map = new Map(this.#map);
      this.#deletes = 0;
    }
    return this.#map.delete(key);
  }

  /** Iterates over the keys, oldest first. Copy them first if the map changes meanwhile. */
  keys(): Iterable<Key> {
    return this.#map.keys();
  }
}
