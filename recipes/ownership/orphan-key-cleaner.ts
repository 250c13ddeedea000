// A write with an unknown outcome can be applied after its caller has given up and cleaned up. The resulting key has
// no lease or that of a live session, so nothing else would ever delete it.

import { type Client, compare, type KeyValue, op } from "../../sdk/index.ts";
import { onAbort } from "../../sdk/internal/abort.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { keepTrying } from "../internal/background.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { lenientText } from "./contenders.ts";

/** Watches a key until `signal` aborts, and deletes it whenever it appears in a form that `isOrphan` accepts. */
export class OrphanKeyCleaner {
  readonly #watch: ListWatch<string>;

  constructor(client: Client, key: string, signal: AbortSignal, isOrphan: (kv: KeyValue) => boolean) {
    const reporting = { action: `clean up key ${key}`, warn: warnFor(client, "QuorateSessionWarning") };
    this.#watch = new ListWatch(client, {
      ...reporting,
      range: key,
      codec: lenientText,
      onBatch: async ({ events }) => {
        for (const event of events) {
          if (event.type !== "put" || !isOrphan(event.kv)) continue;
          // The delete is conditional on the create revision, so it is safe to retry.
          const removal = client
            .txn()
            .if(compare(key).createRevision("==", event.kv.createRevision))
            .then(op.delete(key));
          await keepTrying(client, () => removal.commit({ signal }), { ...reporting, signal });
        }
      },
    });
    const stopListening = onAbort(signal, () => void this.#watch.close());
    void this.#watch.done.then(stopListening);
  }

  /** Stops watching and waits for any delete in flight. */
  async stop(): Promise<void> {
    await this.#watch.close();
    await this.#watch.done;
  }
}
