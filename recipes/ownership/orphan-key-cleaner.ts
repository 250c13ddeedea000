// A write with an unknown outcome can be applied after its caller has given up and cleaned up. The resulting key has
// no lease or that of a live session, so nothing else would ever delete it.

import { onAbort } from "../../lib/async/abort.ts";
import { type Client, compare, type KeyInfo, type KeyValue, op } from "../../sdk/index.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { keepTrying } from "../internal/background.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { lenientText } from "./contenders.ts";

/** Returns a txn that is safe to retry, and harmless if it arrives after the key has been written again. */
export const deleteIfUnchanged = (client: Client, { key, modRevision }: KeyInfo) =>
  client.txn().if(compare(key).modRevision("==", modRevision)).then(op.delete(key));

/** Watches a key until `signal` aborts, and deletes it whenever it appears in a form that `isOrphan` accepts. */
export function cleanOrphanKey(
  client: Client,
  key: string,
  signal: AbortSignal,
  isOrphan: (kv: KeyValue) => boolean,
): void {
  const reporting = { action: `clean up key ${key}`, warn: warnFor(client, "QuorateSessionWarning") };
  const watch = new ListWatch(client, {
    ...reporting,
    range: key,
    codec: lenientText,
    onBatch: async ({ events }) => {
      for (const event of events) {
        if (event.type !== "put" || !isOrphan(event.kv)) continue;
        const removal = deleteIfUnchanged(client, event.kv);
        await keepTrying(client, () => removal.commit({ signal }), { ...reporting, signal });
      }
    },
  });
  const stopListening = onAbort(signal, () => void watch.close());
  void watch.done.then(stopListening);
}
