// Streams watch events to the UI. Under heavy write load, older events are dropped and the newest are kept.

import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { bytesCodec, type Client, type Watch, type WatchEvent } from "../../../sdk/index.ts";
import { storedValue } from "../../diagnostics/index.ts";
import type { KeyChange, WatchUpdate } from "../shared/keys.ts";
import { named } from "./key-id.ts";
import { rangeOf, spanOf } from "./key-span.ts";

/** Maximum number of events per update. */
const maxChanges = 100;
const maxShownBytes = 200;
const pauseMs = 250;

export async function* watchChanges(
  client: Client,
  prefix: ByteString,
  clock: Clock,
  signal: AbortSignal,
): AsyncGenerator<WatchUpdate> {
  // No key state is kept, so the watch cannot resync. Compaction ends the stream and the UI reconnects.
  await using watch = client.watch(rangeOf(spanOf(prefix)), { codec: bytesCodec, resync: "error", signal });
  await watch.ready;
  const buffer = new EventBuffer();
  const collected = buffer.collect(watch);
  // The error is rethrown below, unless the client has disconnected by then.
  collected.catch(() => undefined);
  // Starting with `false` forces a first update, which tells the UI that the watch is established.
  let wasLive = false;
  while (!watch.isEnded) {
    const update = { ...buffer.take(), isLive: watch.staleForMs() === 0 };
    if (update.changes.length > 0 || update.isLive !== wasLive) yield update;
    wasLive = update.isLive;
    await sleepUnref(clock, pauseMs, signal);
  }
  await collected;
}

/**
 * Drains the watch regardless of how fast the browser reads. Otherwise events would queue up in the watch with their
 * full values.
 */
class EventBuffer {
  readonly #changes: KeyChange[] = [];
  #count = 0;

  async collect(watch: Watch<Uint8Array>): Promise<void> {
    for await (const { events } of watch) {
      this.#count += events.length;
      this.#changes.push(...events.slice(-maxChanges).map(toChange));
      this.#changes.splice(0, Math.max(0, this.#changes.length - maxChanges));
    }
  }

  take(): Pick<WatchUpdate, "changes" | "left"> {
    const changes = this.#changes.splice(0);
    const left = this.#count - changes.length;
    this.#count = 0;
    return { changes, left };
  }
}

function toChange(event: WatchEvent<Uint8Array>): KeyChange {
  const key = { ...named(byteStringFrom(event.keyBytes)), revision: Number(event.modRevision) };
  if (event.type === "delete") return { ...key, kind: "delete" };
  const { value, createRevision } = event.kv;
  const kind = createRevision === event.modRevision ? "create" : "update";
  return { ...key, kind, value: startOf(value), bytes: value.length };
}

/** Returns a preview of the value, truncated at a UTF-8 character boundary, or in hex if the value is binary. */
function startOf(value: Uint8Array): string {
  let end = Math.min(value.length, maxShownBytes);
  if (end < value.length) while (end > 0 && (value[end]! & 0xc0) === 0x80) end--;
  const { text, encoding } = storedValue(value.subarray(0, end));
  return encoding === "utf-8" ? text : Buffer.from(value.subarray(0, 32)).toString("hex");
}
