// Detects the deletion of a holder's key, which its session alone would not notice. It retries after every error until it
// is stopped, because a failed request says nothing about the key. A `BackgroundTask` would do the same, but its signals
// and suspended functions take more memory than the rest of a held lock.

import { Canceler } from "../../lib/async/abort.ts";
import { bindContext } from "../../lib/async/bind-context.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { sleep } from "../../lib/time/timers.ts";
import type { DeletionWatch, DeletionWatchEnd } from "../../sdk/for-recipes.ts";
import { ClosedError, op } from "../../sdk/index.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import type { OwnershipKind } from "../errors.ts";
import { FailureSeries } from "../internal/background.ts";
import type { QueueEntry } from "./queue-entry.ts";

/** Delay before watching the own key. Most locks are released sooner, and a watch costs more than the lock itself. */
const watchDelayMs = 50;
/** Backoff for re-watching the own key. Retries never stop, because read permission can be revoked and granted again. */
const maxWatchBackoffMs = 5000;

export interface KeyOwner {
  readonly entry: QueueEntry;
  markNotFound(): unknown;
}

export class KeyMonitor {
  readonly #owner: KeyOwner;
  readonly #kind: OwnershipKind;
  /** The key had its original create revision at this revision. */
  #revision: bigint;
  #timer: Timer | undefined;
  #watch: DeletionWatch | undefined;
  /** Cancels the read or the backoff between two watches. */
  #recovery: Canceler | undefined;
  #failures: FailureSeries | undefined;
  #isStopped = false;

  constructor(owner: KeyOwner, kind: OwnershipKind, revision: bigint) {
    this.#owner = owner;
    this.#kind = kind;
    this.#revision = revision;
    this.#timer = owner.entry.session.client.clock.setTimer(watchDelayMs, () => this.#startWatch());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#watch?.endWith(undefined);
    this.#recovery?.abort();
  }

  #startWatch(): void {
    const { session, key } = this.#owner.entry;
    this.#timer = undefined;
    this.#watch = session.client.watchDeletion(key, this.#revision + 1n, bindContext(this.#onEnd.bind(this)));
  }

  #onEnd(end: DeletionWatchEnd): void {
    // A loss runs the application's listeners, which must not interrupt the stream that all watches share.
    if (!this.#isStopped) queueMicrotask(() => void this.#recover(end));
  }

  async #recover(end: DeletionWatchEnd): Promise<void> {
    if (this.#isStopped) return;
    const { client } = this.#owner.entry.session;
    // A closing client ends all watches at once, and a read for each would delay the revocation of its leases.
    if (end === "inconclusive" && client.isClosing) return;
    const signal = (this.#recovery ??= new Canceler());
    try {
      if (typeof end !== "string") throw end;
      if (end === "deleted" || !(await this.#isStillOwned(signal))) this.#owner.markNotFound();
      this.#failures?.end();
    } catch (error) {
      if (this.#isStopped || error instanceof ClosedError) return;
      this.#failures ??= new FailureSeries(client, {
        action: `watch the key of ${this.#kind} ${this.#owner.entry.name}`,
        effect: "its deletion goes unnoticed until a retry succeeds",
        warn: warnFor(client, "QuorateLockWarning"),
        maxBackoffMs: maxWatchBackoffMs,
      });
      await sleep(client.clock, this.#failures.add(error), signal, { ref: false });
    }
    if (!this.#isStopped) this.#startWatch();
  }

  /** Reads whether the key has its original create revision. If so, the next watch starts after that read. */
  async #isStillOwned(signal: Canceler): Promise<boolean> {
    const { session, key, createRevision } = this.#owner.entry;
    const { responses, revision } = await session.client.txn().then(op.keys(key)).commit({ signal });
    if (responses[0]?.[0]?.createRevision !== createRevision) return false;
    this.#revision = revision;
    return true;
  }
}
