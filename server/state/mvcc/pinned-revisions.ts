// Revisions that somebody is still reading at. Compaction leaves what they need until the last one lets go.

export class PinnedRevisions {
  /** How many hold each of them. */
  readonly #counts = new Map<number, number>();

  /** Holds a revision until the function returned is called. Calling that twice is fine. */
  pin(revision: number): () => void {
    this.#counts.set(revision, (this.#counts.get(revision) ?? 0) + 1);
    let isPinned = true;
    return () => {
      if (!isPinned) return;
      isPinned = false;
      const count = (this.#counts.get(revision) as number) - 1;
      if (count === 0) this.#counts.delete(revision);
      else this.#counts.set(revision, count);
    };
  }

  /** The oldest of them, or `revision` where that is older. */
  oldestUpTo(revision: number): number {
    let oldest = revision;
    for (const pinned of this.#counts.keys()) oldest = Math.min(oldest, pinned);
    return oldest;
  }
}
