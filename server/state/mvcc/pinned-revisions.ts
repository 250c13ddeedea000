// Revisions in use by incremental reads and watchers. Physical compaction does not go past the oldest one.

export class PinnedRevisions {
  /** Reference count per revision. */
  readonly #counts = new Map<number, number>();

  /** Pins a revision. Returns an idempotent function that unpins it. */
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

  /** Returns the minimum of `revision` and all pinned revisions. */
  oldestUpTo(revision: number): number {
    let oldest = revision;
    for (const pinned of this.#counts.keys()) oldest = Math.min(oldest, pinned);
    return oldest;
  }
}
