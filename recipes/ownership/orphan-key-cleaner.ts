// A write with an unknown outcome can be applied after its caller has given up and cleaned up. The resulting key has
// no lease or that of a live session, so nothing else would ever delete it.

import { type Client, compare, type KeyValue, op } from "../../sdk/index.ts";
import { onAbort } from "../../sdk/internal/abort.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { backoff, isRetryable } from "../internal/waiting.ts";
import { lenientText } from "./contenders.ts";

/** Watches a key until `signal` aborts, and deletes it whenever it appears in a form that `isOrphan` accepts. */
export class OrphanKeyCleaner {
  readonly #client: Client;
  readonly #signal: AbortSignal;
  readonly #key: string;
  readonly #watch: ListWatch<string>;

  constructor(client: Client, key: string, signal: AbortSignal, isOrphan: (kv: KeyValue) => boolean) {
    this.#client = client;
    this.#signal = signal;
    this.#key = key;
    this.#watch = new ListWatch(client, {
      range: key,
      codec: lenientText,
      onBatch: async ({ events }) => {
        for (const event of events) {
          if (event.type === "put" && isOrphan(event.kv)) await this.#remove(event.kv.createRevision);
        }
      },
      // After a denied watch or delete, the key is read again. Its owner has already received the denial.
      onError: () => undefined,
      onEnd: () => undefined,
    });
    const stopListening = onAbort(signal, () => void this.#watch.close());
    void this.#watch.done.then(stopListening);
  }

  /** Stops watching and waits for any delete in flight. */
  async stop(): Promise<void> {
    await this.#watch.close();
    await this.#watch.done;
  }

  async #remove(createRevision: bigint): Promise<void> {
    const [client, signal] = [this.#client, this.#signal];
    for (let attempt = 1; !signal.aborted; attempt++) {
      try {
        await client
          .txn()
          .if(compare(this.#key).createRevision("==", createRevision))
          .then(op.delete(this.#key))
          .commit({ signal });
        return;
      } catch (error) {
        // The delete is conditional on the create revision, so it is safe to retry.
        if (!isRetryable(error)) throw error;
        await backoff(client, attempt, signal, { ref: false });
      }
    }
  }
}
