// The public types of watch events, and their conversion from protobuf messages.
import { type Event, Event_EventType, type KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import type { Clock } from "../clock.ts";
import { CodecError } from "../errors.ts";
import { mapInSlices } from "../internal/time-slice.ts";
import { bytesCodec, type Codec } from "../keys/codec.ts";
import { type Header, type KeyValue, toKeyValue } from "../keys/key-value.ts";
import { keyText } from "../keys/keys.ts";
import type { RawBatch } from "./watch-buffer.ts";

/**
 * Events of complete revisions in ascending order. The changes of one txn are never split across batches.
 *
 * A `snapshot` has the state of the range at `revision` as puts; it is the first batch with the `snapshot` option. A
 * `delta` has individual changes. A `progress` batch reports that nothing changed up to `revision`, and requires the
 * `progress` option.
 *
 * A `resync` follows a compaction of events that the watch missed. It has the difference between the last reported
 * state and the state at `revision`, without intermediate versions; its deletes carry `revision`. After a snapshot
 * restore, a put can have a lower `modRevision` than the version that it replaces.
 */
export interface WatchBatch<T> {
  readonly kind: "snapshot" | "delta" | "resync" | "progress";
  /**
   * All events up to and including this revision are in this or an earlier batch. It decreases only after a store
   * replacement that the client follows (`storeReplacedPolicy`), which starts with a full resync.
   */
  readonly revision: bigint;
  readonly events: readonly WatchEvent<T>[];
  /**
   * True if the puts are the complete state of the range, so any other key no longer exists. Always true for a
   * snapshot. True for a resync only if the start revision of the watch was compacted or the store was replaced.
   */
  readonly isFullState: boolean;
  /** @internal Header of the response with the newest event; `undefined` for a snapshot or resync. */
  readonly header: Header | undefined;
}

/** A change of one key. */
export type WatchEvent<T> = {
  readonly key: string;
  readonly keyBytes: Uint8Array;
  /** Revision of the change. */
  readonly modRevision: bigint;
} & (
  | {
      /** The key was written. */
      readonly type: "put";
      readonly kv: KeyValue<T>;
      /** True when this put created the key. */
      readonly isCreate: boolean;
      /** The previous version, if the `previous` option is set and the server still has it. */
      readonly previous: KeyValue<T> | undefined;
    }
  | {
      /** The key was deleted, or its lease expired or was revoked. */
      readonly type: "delete";
      readonly previous: KeyValue<T> | undefined;
    }
  | {
      /** The key was written with a value that the codec rejects. The watch continues. */
      readonly type: "invalid";
      readonly kv: KeyValue<Uint8Array>;
      readonly error: CodecError;
    }
);

export async function toWatchBatch<T>(
  clock: Clock,
  raw: RawBatch,
  codec: Codec<T, never>,
  namespaceLength: number,
): Promise<WatchBatch<T>> {
  const { kind, revision, isFullState, header } = raw;
  const events = await mapInSlices(clock, raw.events, (event) => toWatchEvent(event, codec, namespaceLength));
  return { kind, revision, events, isFullState, header };
}

async function toWatchEvent<T>(event: Event, codec: Codec<T, never>, namespaceLength: number): Promise<WatchEvent<T>> {
  const wire = event.kv!;
  const keyBytes = Uint8Array.from(wire.key.subarray(namespaceLength));
  const base = { key: keyText(keyBytes), keyBytes, modRevision: wire.modRevision };
  const previous = event.prevKv === undefined ? undefined : await decoded(event.prevKv, codec, namespaceLength);
  const known = previous instanceof CodecError ? undefined : previous;
  if (event.type === Event_EventType.DELETE) return { ...base, type: "delete", previous: known };
  const kv = await decoded(wire, codec, namespaceLength);
  if (kv instanceof CodecError) {
    const raw = await toKeyValue(wire, { codec: bytesCodec, namespaceLength });
    return { ...base, type: "invalid", kv: raw, error: kv };
  }
  return { ...base, type: "put", kv, isCreate: wire.createRevision === wire.modRevision, previous: known };
}

/** Returns a codec error instead of throwing it, because one invalid value must not end the watch. */
async function decoded<T>(
  wire: WireKeyValue,
  codec: Codec<T, never>,
  namespaceLength: number,
): Promise<KeyValue<T> | CodecError> {
  try {
    return await toKeyValue(wire, { codec, namespaceLength });
  } catch (error) {
    if (error instanceof CodecError) return error;
    throw error;
  }
}

export type InvalidEvent = Extract<WatchEvent<unknown>, { type: "invalid" }>;
