// A write with an unknown outcome can be applied after its caller has given up and cleaned up. The resulting key is
// attached to a live session, so nothing else would ever delete it.

import { compare, op, type Watch } from "../../../sdk/index.ts";
import type { Session } from "../../session/session.ts";
import { backoff, isRetryable } from "../waiting.ts";

/** Watches a key until the session ends and deletes it whenever it appears under this session's lease. */
export class OrphanKeyCleaner {
  readonly #session: Session;
  readonly #key: string;
  readonly #watch: Watch<Uint8Array>;
  readonly #done: Promise<void>;

  constructor(session: Session, key: string) {
    this.#session = session;
    this.#key = key;
    const anything = { name: "bytes", encode: (value: Uint8Array) => value, decode: (value: Uint8Array) => value };
    this.#watch = session.client.watch(key, { snapshot: true, signal: session.signal, ref: false, codec: anything });
    this.#done = this.#run();
  }

  /** Stops watching and waits for any delete in flight. */
  async stop(): Promise<void> {
    await this.#watch.close();
    await this.#done;
  }

  async #run(): Promise<void> {
    try {
      for await (const { events } of this.#watch) {
        for (const event of events) {
          if (event.type === "put" && event.kv.leaseId === this.#session.id)
            await this.#remove(event.kv.createRevision);
        }
      }
    } catch {
      // Either the session is lost, which deletes the key, or the client is closed, which ends the session.
    }
  }

  async #remove(createRevision: bigint): Promise<void> {
    const { client, signal } = this.#session;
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
        await backoff(this.#session.client, attempt, signal, { ref: false });
      }
    }
  }
}
