// How much of the log stays. What the store has on disk is not needed here any more, but others may still be sent it: a
// follower that is behind, and above all one that was given a snapshot, which is worth nothing without what came after.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import type { LogStore } from "../../wal/log-store.ts";

export interface LogReleaseOptions {
  readonly log: Pick<LogStore, "release" | "firstIndex" | "isShort">;
  readonly node: Pick<RawNode, "straggler">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Entries that stay for members that are not heard of now and may come back. */
  readonly catchUpEntries: number;
  readonly storeBytes: () => number;
  /** The store has no room: nothing may take any that can be done without. */
  readonly isDiskFull: () => boolean;
  /** The disk is nearly full: entries stay only for members that are connected and need them. */
  readonly isLowOnSpace: () => boolean;
  readonly onFailed: (error: unknown) => void;
}

/** Log that may always stay for members that are behind. */
const heldBytesMin = 1024 ** 3;
/** While something stays for others only, how often to look whether they still need it. */
const checkMs = 1000;

export class LogRelease {
  readonly #options: LogReleaseOptions;
  #flushedIndex = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: LogReleaseOptions) {
    this.#options = options;
  }

  /** The store has on disk what the entries up to `index` did. */
  onFlushed(index: number): void {
    this.#flushedIndex = index;
    this.#release();
  }

  #release(): void {
    if (this.#isClosed) return;
    const { log, node, clock, logger, catchUpEntries, storeBytes, isDiskFull, isLowOnSpace, onFailed } = this.#options;
    const index = Math.max(0, this.#flushedIndex - (isLowOnSpace() ? 0 : catchUpEntries));
    const straggler = node.straggler;
    const neededAfter = Math.min(index, straggler?.after ?? index);
    // A log that is longer than the store takes longer to send than a new snapshot: the writes outrun that member.
    const heldBytesMax = log.isShort || isDiskFull() ? 0 : Math.max(heldBytesMin, storeBytes());
    log.release(index, { neededAfter, heldBytesMax }).catch(onFailed);
    if (straggler !== undefined && log.firstIndex() - 1 > straggler.after) {
      logger.log("warn", "a member is so far behind that the log is not kept for it any longer; it needs a snapshot", {
        member: straggler.id.toString(16),
        neededAfter: straggler.after,
        heldBytesMax,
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
