// Delays waiting reads until a key is deleted or written. A wait may end early for any reason, because the read that follows shows
// whether that has happened. A limit therefore rejects nothing: the client falls back to a watch.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import type { WatchHub } from "../../core/watch/watch-hub.ts";
import type { CallContext } from "../../transport/call-context.ts";
import { Pacer, stepAllowance } from "../../transport/pacer.ts";
import type { WaitingCalls } from "./waiting-calls.ts";

/** Beside a longer wait, a watch costs little. The SDK also takes a call for slow after twice this time. */
export const maxWaitMs = 250;
/** The limit for a member. A user may hold as many waits as are left for the others. */
export const maxWaits = 1024;
/** A larger request would hold memory that the connection's other requests need. */
const maxRequestBytes = 1024;

type KeyEvent = "put" | "delete";

export interface DeletionWaitsOptions {
  readonly hub: WatchHub;
  readonly clock: Clock;
  readonly waitingCalls: Pick<WaitingCalls, "isStopped" | "onStop">;
}

export class DeletionWaits {
  readonly #options: DeletionWaitsOptions;
  readonly #countByUser = new Map<string | undefined, number>();
  #count = 0;
  readonly #pacer: Pacer;

  constructor(options: DeletionWaitsOptions) {
    this.#options = options;
    const steps = stepAllowance(() => options.waitingCalls.isStopped);
    this.#pacer = new Pacer(options.clock, steps);
  }

  /** Resolves at the next `event` of `key`, after {@link maxWaitMs}, or earlier. */
  async wait(key: ByteString, context: CallContext, event: KeyEvent = "delete"): Promise<void> {
    if (!this.#admits(context)) return;
    const { user } = context;
    this.#addToCount(user, 1);
    try {
      await this.#watch(key, event, context);
      // One deletion can end many waits, as when readers wait for a writer.
      await this.#pacer.wait(context.connection.account);
    } finally {
      this.#addToCount(user, -1);
    }
  }

  #admits({ user, signal, connection, requestBytes = 0 }: CallContext): boolean {
    if (signal.aborted || this.#options.waitingCalls.isStopped || requestBytes >= maxRequestBytes) return false;
    if (connection.account?.shareOf("streams").isUnderPressure) return false;
    return (this.#countByUser.get(user) ?? 0) < maxWaits - this.#count;
  }

  #addToCount(user: string | undefined, change: number): void {
    const count = (this.#countByUser.get(user) ?? 0) + change;
    if (count === 0) this.#countByUser.delete(user);
    else this.#countByUser.set(user, count);
    this.#count += change;
  }

  /** The watcher is charged to the caller, like that of the watch that it replaces. */
  async #watch(key: ByteString, event: KeyEvent, { user, signal, connection }: CallContext): Promise<void> {
    const { hub, clock, waitingCalls } = this.#options;
    const ended = Promise.withResolvers<void>();
    const end = (): void => ended.resolve();
    // Any response but the confirmation ends the wait: the event, a rejection or a cancellation.
    const onResponse = (): void => {
      if (!stream.hasOnlyConfirmations) end();
    };
    const stream = hub.openStream(onResponse, connection.account?.shareOf("watch_events"));
    hub.create(
      stream,
      {
        range: { kind: "key", key },
        startRevision: 0,
        watchId: 0n,
        wantsPuts: event === "put",
        wantsDeletes: event === "delete",
        wantsPrevious: false,
        wantsProgress: false,
        allowsFragments: false,
      },
      connection.account?.shareOfCaller(user, "watchers"),
    );
    const untrack = waitingCalls.onStop(end);
    await waitAtMost(clock, ended.promise, maxWaitMs, signal);
    untrack();
    hub.closeStream(stream);
  }
}
