// The locks and queue items that the application uses without a callback. Nothing shows which code runs under them, so
// the shutdown of a service waits until the application has given them up.

import { TransientMap } from "../../lib/collections/transient-map.ts";

export interface Hold {
  /** For messages, such as `lock locks/report`. */
  readonly label: string;
  readonly leaseId: bigint;
  /** Whether it begins work of its own, like a queue item. A lock may be what the code of another hold needs. */
  readonly isNewWork?: boolean;
  /** Aborts its signal. It stays held. */
  interrupt(reason: Error): void;
}

const maxNamed = 5;

/** Names the first few of `holds`. */
export function describeHolds(holds: readonly Hold[]): string {
  const named = holds.slice(0, maxNamed).map(({ label }) => label);
  return named.join(", ") + (holds.length > maxNamed ? ` and ${holds.length - maxNamed} more` : "");
}

export class Holds {
  readonly #holds = new TransientMap<Hold>();
  #earlyCount = 0;
  #emptied: PromiseWithResolvers<void> | undefined;

  get size(): number {
    return this.#holds.size;
  }

  /** Whether one has begun before the shutdown refused new ones. Its code may need further locks in order to finish. */
  get hasEarly(): boolean {
    return this.#earlyCount > 0;
  }

  list(): readonly Hold[] {
    return [...this.#holds.keys()];
  }

  /** Records `hold` until the returned function is called, which is idempotent. */
  add(hold: Hold, isLate: boolean): () => void {
    this.#holds.set(hold);
    if (!isLate) this.#earlyCount++;
    return () => {
      if (!this.#holds.delete(hold)) return;
      if (!isLate) this.#earlyCount--;
      if (this.#holds.size > 0) return;
      this.#emptied?.resolve();
      this.#emptied = undefined;
    };
  }

  /** Resolves when nothing is held. */
  async untilEmpty(): Promise<void> {
    while (this.#holds.size > 0) await (this.#emptied ??= Promise.withResolvers<void>()).promise;
  }
}
