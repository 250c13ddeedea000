// Tells an instance that the release which it runs has failed on any instance, and is therefore rolled back.

import { createDeferred } from "../../../lib/async/abort.ts";
import type { Client, QuorateError, WatchBatch } from "../../../sdk/index.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import { isRetryable } from "../../internal/waiting.ts";
import { lenientText } from "./release-layout.ts";

export class FailureWatch {
  /** Why the release has failed. */
  reason: string | undefined;
  /** Why the key cannot be read. */
  error: QuorateError | undefined;
  readonly #first = createDeferred<void>();
  readonly #watch: ListWatch<string>;
  #isEstablished = false;

  /**
   * `onChange` is called when `reason` changes or `error` is set. A publisher deletes the key when it replaces the
   * release, which must not come back meanwhile, so a deletion only counts unless `isReplaced`.
   */
  constructor(client: Client, key: string, isReplaced: () => Promise<boolean>, onChange: () => Promise<void>) {
    const onBatch = async ({ events, isFullState }: WatchBatch<string>): Promise<void> => {
      const previous = this.reason;
      this.reason ??= events.find((event) => event.type === "put")?.kv.value;
      const isMissing = events.length === 0 ? isFullState : events.at(-1)!.type === "delete";
      if (isMissing && this.reason !== undefined && !(await isReplaced())) this.reason = undefined;
      this.error = undefined;
      this.#isEstablished = true;
      this.#first.resolve();
      if (this.reason !== previous) await onChange();
    };
    const onError = (error: QuorateError): void => {
      if (isRetryable(error) || this.error !== undefined) return;
      this.error = error;
      this.#isEstablished = false;
      this.#first.resolve();
      void onChange();
    };
    this.#watch = new ListWatch(client, {
      range: key,
      codec: lenientText,
      onBatch,
      warn: undefined,
      onError,
      onEnd: this.#first.resolve,
    });
  }

  /** Resolves once the key has been read, or cannot be, or the watch is closed. */
  get first(): Promise<void> {
    return this.#first.promise;
  }

  staleForMs(): number {
    return this.#isEstablished ? this.#watch.staleForMs() : 0;
  }

  close(): Promise<void> {
    this.#first.resolve();
    return this.#watch.close();
  }
}
