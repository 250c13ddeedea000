// Limits how many watches of a client list their range at once. Thousands may need to after a compaction, and their
// responses would otherwise fill the connection ahead of events and other calls.

const maxListings = 32;

export class ListingLimiter {
  /** Oldest first. */
  readonly #waiting = new Set<() => void>();
  #running = 0;

  /** Runs `list` when it is its turn. It must end promptly if its watch has ended meanwhile. */
  async run<T>(list: () => Promise<T>): Promise<T> {
    if (this.#running < maxListings) this.#running += 1;
    else await new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      return await list();
    } finally {
      const [next] = this.#waiting;
      if (next === undefined) this.#running -= 1;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }
}
