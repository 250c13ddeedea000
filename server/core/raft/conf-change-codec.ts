// Encoding of `conf-change` entries. Raft decodes them itself, because the leader validates a forwarded change before
// appending it. Layout, big-endian: the fixed prefix (4 bytes), kind (1 byte), member ID (8 bytes), then the
// application's context.
import type { ConfChange } from "./conf-change.ts";

/** Version 1, no joint consensus, and one affected member (2 bytes). */
const prefix = 0x01_00_0001;
const contextAt = 13;
// Positions in this list are stored on disk: append only, never reorder.
const kinds: readonly ConfChange["kind"][] = ["add-voter", "add-learner", "remove", "update"];

export function encodeConfChange({ kind, id, context }: ConfChange): Uint8Array {
  const bytes = new Uint8Array(contextAt + context.length);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, prefix);
  view.setUint8(4, kinds.indexOf(kind));
  view.setBigUint64(5, id);
  bytes.set(context, contextAt);
  return bytes;
}

/** Decodes a configuration change. Returns undefined if the bytes are malformed or have an unknown version. */
export function decodeConfChange(bytes: Uint8Array): ConfChange | undefined {
  if (bytes.length < contextAt) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const kind = kinds[view.getUint8(4)];
  if (view.getUint32(0) !== prefix || kind === undefined) return undefined;
  return { kind, id: view.getBigUint64(5), context: bytes.slice(contextAt) };
}
