// A leased key that exists while a process has something to show to operators. Without one, an unhealthy or drained
// instance would look like one that has exited.

import type { Warn } from "../../../sdk/internal/warn.ts";
import { reasonOf } from "../../errors.ts";
import { LeasedKeyReconciler } from "../../internal/leased-key/leased-key-reconciler.ts";
import type { Sessions } from "../../session/session-source.ts";
import { encodeState, readStatus, readWriteId, type StatusRecord } from "../records/state-record.ts";

export type Status = Omit<StatusRecord, "write" | "ask">;

export interface StatusKeyOptions {
  readonly sessions: Sessions;
  readonly key: string;
  /** Called when another client has written a request into the key. */
  readonly onRequest?: (record: StatusRecord) => void;
  /** Reports failed writes. The registration does not depend on this key, so no error is fatal to it. */
  readonly warn: Warn;
}

export class StatusKey<S extends object = Status> {
  readonly #options: StatusKeyOptions;
  /** Created on first use, because most processes never need the key. */
  #reconciler: LeasedKeyReconciler<undefined> | undefined;
  #status: S | undefined;

  constructor(options: StatusKeyOptions) {
    this.#options = options;
  }

  /** Writes the key. Resolves once it is written, hidden again or has failed permanently, or when `signal` aborts. */
  async show(status: S, signal?: AbortSignal): Promise<void> {
    this.#status = status;
    this.#reconciler ??= this.#createReconciler();
    // Failures are reported as warnings.
    await this.#reconciler.publish(signal).catch(() => undefined);
  }

  /** Deletes the key in the background. */
  hide(): void {
    this.#reconciler?.unpublish().catch(() => undefined);
  }

  /** Deletes the key and stops. If that is not confirmed before `signal` aborts, the key expires with its session. */
  async close(signal?: AbortSignal): Promise<void> {
    await this.#reconciler?.close(signal).catch(() => undefined);
  }

  #createReconciler(): LeasedKeyReconciler<undefined> {
    const { sessions, key, onRequest, warn } = this.#options;
    return new LeasedKeyReconciler({
      sessions,
      key,
      others: [],
      content: undefined,
      tombstone: undefined,
      isFirstWriteAwaited: false,
      value: (_, epoch, version) => encodeState({ ...this.#status, write: `${epoch}/${version}` }),
      // The key is named after a random ID, so it has no other owner.
      authorOf: (value, epoch, version) => (readWriteId(value) === `${epoch}/${version}` ? "this" : "earlier"),
      onExternalWrite: (value) => {
        const record = readStatus(value);
        if (record?.ask !== undefined) onRequest?.(record);
      },
      onFailed: (error) => sessions.client.isClosing || warn(`failed to update ${key}: ${reasonOf(error)}`, error),
      subject: key,
      warn,
    });
  }
}
