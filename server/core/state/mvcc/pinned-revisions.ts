// Revisions in use by reads, hashes and watchers. Physical compaction does not go past the oldest one, so a pin keeps
// all later history in the store. Every holder must therefore be able to give up its pin.

/**
 * Called when a pin keeps compacted rows whose space is needed. The holder should unpin if it has made no progress since
 * the previous call, and must unpin if `isForced` is set.
 */
export type ReleaseRequest = (isForced: boolean) => void;

interface Pin {
  readonly revision: number;
  readonly onRequest: ReleaseRequest;
}

export class PinnedRevisions {
  readonly #pins = new Set<Pin>();

  /** Pins a revision. Returns an idempotent function that unpins it. */
  pin(revision: number, onRequest: ReleaseRequest): () => void {
    const pin = { revision, onRequest };
    this.#pins.add(pin);
    return () => void this.#pins.delete(pin);
  }

  /** Returns the minimum of `revision` and all pinned revisions. */
  oldestUpTo(revision: number): number {
    let oldest = revision;
    for (const pin of this.#pins) oldest = Math.min(oldest, pin.revision);
    return oldest;
  }

  /** Asks the holders of the revisions below `revision` to unpin them. */
  requestRelease(revision: number, isForced: boolean): void {
    for (const pin of this.#pins) if (pin.revision < revision) pin.onRequest(isForced);
  }
}

/** The pin of a read. The read gives it up when it has stalled, for example because its client does not read. */
export class ReadPin {
  /** Whether the revision's rows may have been removed. The read must then restart or fail. */
  isRevoked = false;
  /** The read sets this whenever it makes progress. */
  hasProgressed = true;
  /** Unpins the revision. Idempotent. */
  readonly release: () => void;

  constructor(store: Pick<PinnedRevisions, "pin">, revision: number) {
    this.release = store.pin(revision, (isForced) => {
      this.isRevoked = isForced || !this.hasProgressed;
      this.hasProgressed = false;
      if (this.isRevoked) this.release();
    });
  }
}
