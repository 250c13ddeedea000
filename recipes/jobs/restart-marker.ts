// An instance leaves the election while it waits for its `restartDelay`, so that another one can take over. This leased key
// shows that it is still there. It is written before the first such wait, and stays until the instance closes, so that
// it covers both ends of each wait. A job that never restarts has none.

import type { Warn } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { LeasedKeyReconciler } from "../internal/leased-key/leased-key-reconciler.ts";
import { cleanupTimeoutMs, WaitDeadline } from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import { instancesPrefix } from "./job-records.ts";

export class RestartMarker {
  readonly #sessions: Sessions;
  readonly #name: string;
  readonly #warn: Warn;
  #reconciler: LeasedKeyReconciler<string> | undefined;

  constructor(sessions: Sessions, name: string, warn: Warn) {
    this.#sessions = sessions;
    this.#name = name;
    this.#warn = warn;
  }

  /** Writes the key in the background, because the restart must not wait for it. `value` is that of the candidate. */
  show(value: string): void {
    if (this.#reconciler !== undefined) return;
    const { client } = this.#sessions;
    // Unlike a lease ID, this suffix does not look like a contender for a lock.
    const key = `${instancesPrefix(this.#name)}i-${client.random.bytes(8).toString("hex")}`;
    this.#reconciler = new LeasedKeyReconciler({
      sessions: this.#sessions,
      key,
      others: [],
      content: value,
      tombstone: undefined,
      isFirstWriteAwaited: false,
      value: (content) => content,
      // The key is named after a random ID, so it has no other owner.
      authorOf: () => "this",
      onExternalWrite: () => undefined,
      onFailed: (error) => client.isClosing || this.#warn(`failed to update ${key}: ${reasonOf(error)}`, error),
      subject: key,
      warn: this.#warn,
    });
    // A failure is reported through `onFailed`.
    void Promise.allSettled([this.#reconciler.publish()]);
  }

  /** An unconfirmed delete is retried in the background, and the key expires with the session at the latest. */
  async close(): Promise<void> {
    if (this.#reconciler === undefined) return;
    using deadline = new WaitDeadline(this.#sessions.client, `job ${this.#name}`, { timeout: cleanupTimeoutMs });
    await Promise.allSettled([this.#reconciler.close(deadline.signal)]);
  }
}
