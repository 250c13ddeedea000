// Decides which WAL segments to delete. This member no longer needs entries that the store has flushed, but lagging
// followers may. In particular, a follower that was sent a snapshot needs all entries after it.

import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import type { Wal } from "../../wal/wal.ts";

export interface WalRetentionOptions {
  readonly wal: Pick<Wal, "release" | "firstIndex" | "isShort">;
  readonly node: Pick<RawNode, "straggler">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Entries retained for followers that are currently inactive and may return. */
  readonly catchUpEntries: number;
  readonly storeBytes: () => number;
  /** Whether a flush found the disk full. No entries are then retained for lagging followers. */
  readonly isDiskFull: () => boolean;
  /** Whether the disk is nearly full. Entries are then retained only for active followers that need them. */
  readonly isLowOnSpace: () => boolean;
  readonly onFailed: (error: unknown) => void;
}

/** The WAL may always retain this much for lagging followers. */
const minHeldBytes = 1024 ** 3;
/** Interval for rechecking while segments are retained only for a follower. */
const checkMs = 1000;

export class WalRetention {
  readonly #options: WalRetentionOptions;
  #flushedIndex = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: WalRetentionOptions) {
    this.#options = options;
  }

  /** Call when the store has durably applied all entries up to `index`. */
  onFlushed(index: number): void {
    this.#flushedIndex = index;
    this.#release();
  }

  #release(): void {
    if (this.#isClosed) return;
    const { wal, node, clock, logger, catchUpEntries, storeBytes, isDiskFull, isLowOnSpace, onFailed } = this.#options;
    const index = Math.max(0, this.#flushedIndex - (isLowOnSpace() ? 0 : catchUpEntries));
    const straggler = node.straggler;
    const neededAfter = Math.min(index, straggler?.after ?? index);
    // Once the retained WAL exceeds the store's size, sending a new snapshot is faster than sending the entries.
    const maxHeldBytes = wal.isShort || isDiskFull() ? 0 : Math.max(minHeldBytes, storeBytes());
    wal.release(index, { neededAfter, maxHeldBytes }).catch(onFailed);
    if (straggler !== undefined && wal.firstIndex() - 1 > straggler.after) {
      logger.log("warn", "follower lag exceeds WAL retention; snapshot required", {
        member: straggler.id.toString(16),
        neededAfter: straggler.after,
        maxHeldBytes,
      });
    }
    this.#timer?.cancel();
    this.#timer = neededAfter < index ? clock.setTimer(checkMs, () => this.#release()) : undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }
}
