// Drives the WatchHub's catch-up: while there are unsynced watchers, it runs one batch per event loop iteration.
//
// A batch takes milliseconds, and any client can keep replays running. A call needs several iterations and libuv accepts only
// one connection in each, so other work gets as much time as the last batch took, unless there is none.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { CorruptionHandler } from "../core/replica/maintenance/corruption-handler.ts";
import { CorruptRecordError } from "../core/state/errors.ts";
import type { WatchHub } from "../core/watch/watch-hub.ts";

/** A shorter event loop iteration had nothing to do. */
const idleTurnMs = 0.05;

export class WatchDriver {
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #hub: () => WatchHub;
  readonly #corruption: () => CorruptionHandler;
  #isScheduled = false;
  #isClosed = false;
  /** Until then, the next batch waits for an idle iteration. */
  #yieldUntilMs = 0;

  /** @param hub A getter, because the hub is constructed with a reference to {@link WatchDriver.schedule}. */
  constructor(hub: () => WatchHub, clock: Clock, logger: StructuredLogger, corruption: () => CorruptionHandler) {
    this.#hub = hub;
    this.#clock = clock;
    this.#logger = logger;
    this.#corruption = corruption;
  }

  schedule(): void {
    if (this.#isScheduled || this.#isClosed) return;
    this.#isScheduled = true;
    const scheduledMs = this.#clock.nowMs();
    this.#clock.nextTurn(() => this.#run(scheduledMs));
  }

  #run(scheduledMs: number): void {
    this.#isScheduled = false;
    if (this.#isClosed) return;
    const startMs = this.#clock.nowMs();
    if (startMs < this.#yieldUntilMs && startMs - scheduledMs >= idleTurnMs) {
      this.schedule();
      return;
    }
    let hasMore: boolean;
    try {
      hasMore = this.#hub().catchUp();
    } catch (error) {
      void this.#onUnreadable(error);
      return;
    }
    const endMs = this.#clock.nowMs();
    this.#yieldUntilMs = endMs + (endMs - startMs);
    if (hasMore) this.schedule();
  }

  /**
   * Unreadable history must not be skipped. If the member stops for a repair, its clients resume on another. Otherwise
   * the unsynced watchers are cancelled; synced ones are not affected.
   */
  async #onUnreadable(error: unknown): Promise<void> {
    // No batch may run meanwhile.
    this.#isScheduled = true;
    const isLeaving = error instanceof CorruptRecordError && this.#corruption().report(error);
    if (isLeaving && !(await this.#corruption().keepsRunning())) return;
    this.#isScheduled = false;
    this.#logger.log("error", "failed to read history; cancelling unsynced watchers", { error: String(error) });
    this.#hub().cancelUnsynced("etcdserver: corrupt cluster");
  }

  close(): void {
    this.#isClosed = true;
  }
}
