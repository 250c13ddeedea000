// Formats keys and changes as server-sent events. Changes are unnamed events, so `onmessage` receives them. Events
// about the stream itself are named.
import { isUtf8 } from "node:buffer";
import { type Event, Event_EventType, type KeyValue } from "../../../proto/gen/mvccpb/kv.ts";

/** Formats the event ID, which means that everything up to `revision` has been sent. */
export const idText = (revision: bigint): string => `id: ${revision}\n`;

/** Formats a stream event: `synced`, `compacted` or `ended`. */
export const noticeText = (name: string, data: object): string => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`;

export const keysText = (kvs: readonly KeyValue[]): string =>
  kvs.map((kv) => `data: ${JSON.stringify({ type: "put", ...toData(kv) })}\n\n`).join("");

/**
 * Formats watch events. Only the last event of a revision carries the ID, so a client that disconnects in the middle of
 * a revision receives all of it again.
 */
export function changesText(events: readonly Event[]): string {
  return events
    .map(({ type, kv }, index) => {
      if (kv === undefined) return "";
      const isLast = events[index + 1]?.kv?.modRevision !== kv.modRevision;
      const data =
        type === Event_EventType.DELETE
          ? { type: "delete", ...textOf("key", kv.key), mod_revision: Number(kv.modRevision) }
          : { type: "put", ...toData(kv) };
      return `${isLast ? idText(kv.modRevision) : ""}data: ${JSON.stringify(data)}\n\n`;
    })
    .join("");
}

function toData({ key, value, createRevision, modRevision, version, lease }: KeyValue): object {
  return {
    ...textOf("key", key),
    ...textOf("value", value),
    create_revision: Number(createRevision),
    mod_revision: Number(modRevision),
    version: Number(version),
    // A lease ID has 63 bits, which a JavaScript number cannot represent.
    ...(lease === 0n ? {} : { lease: String(lease) }),
  };
}

/** Returns `{ [name]: string }` for valid UTF-8, and otherwise base64 under `<name>_base64`. */
function textOf(name: string, bytes: Uint8Array): object {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return isUtf8(buffer) ? { [name]: buffer.toString() } : { [`${name}_base64`]: buffer.toString("base64") };
}
