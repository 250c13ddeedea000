// Tells an instance that the release which it runs has failed on any instance, and is therefore rolled back.
import type { Client, QuorateError, WatchBatch } from "../../../sdk/index.ts";
import { createDeferred } from "../../../sdk/internal/abort.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import { isRetryable } from "../../internal/waiting.ts";
import { lenientText } from "./release-layout.ts";

export class FailureWatch {
  /** Why the release has failed. It stays set, because the next publisher deletes the key when it replaces the release. */
  reason: string | undefined;
  /** Why the key cannot be read. */
  error: QuorateError | undefined;
  readonly #first = createDeferred<void>();
  readonly #watch: ListWatch<string>;
  #isEstablished = false;

  /** `onChange` is called when `reason` or `error` is set. */
  constructor(client: Client, key: string, onChange: () => Promise<void>) {
    const onBatch = async ({ events }: WatchBatch<string>): Promise<void> => {
      const failure = events.find((event) => event.type === "put");
      const isNew = failure !== undefined && this.reason === undefined;
      if (isNew) this.reason = failure.kv.value;
      this.error = undefined;
      this.#isEstablished = true;
      this.#first.resolve();
      if (isNew) await onChange();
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
