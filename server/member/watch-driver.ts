// Drives the WatchHub's catch-up: while there are unsynced watchers, it runs one batch per event loop iteration.

import { CorruptRecordError } from "../core/state/errors.ts";
import type { WatchHub } from "../core/watch/watch-hub.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";

export class WatchDriver {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #hub: () => WatchHub;
  readonly #onCorruption: (error: CorruptRecordError) => void;
  #isScheduled = false;
  #isClosed = false;

  /** @param hub A getter, because the hub is constructed with a reference to {@link WatchDriver.schedule}. */
  constructor(hub: () => WatchHub, clock: Clock, logger: Logger, onCorruption: (error: CorruptRecordError) => void) {
    this.#hub = hub;
    this.#clock = clock;
    this.#logger = logger;
    this.#onCorruption = onCorruption;
  }

  schedule(): void {
    if (this.#isScheduled || this.#isClosed) return;
    this.#isScheduled = true;
    this.#clock.nextTurn(() => this.#run());
  }

  #run(): void {
    this.#isScheduled = false;
    if (this.#isClosed) return;
    let hasMore: boolean;
    try {
      hasMore = this.#hub().catchUp();
    } catch (error) {
      // Unreadable history must not be skipped. Cancel the unsynced watchers; synced ones are not affected.
      this.#logger.log("error", "failed to read history; cancelling unsynced watchers", {
        error: String(error),
      });
      this.#hub().cancelUnsynced("etcdserver: corrupt cluster");
      if (error instanceof CorruptRecordError) this.#onCorruption(error);
      return;
    }
    if (hasMore) this.schedule();
  }

  close(): void {
    this.#isClosed = true;
  }
}
