// The public types of watch events, and their conversion from protobuf messages.

import { isPromiseLike, mapMaybe } from "../../lib/async/maybe-promise.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { mapInSlices } from "../../lib/time/time-slice.ts";
import { type Event, Event_EventType, type KeyValue as WireKeyValue } from "../../proto/gen/mvccpb/kv.ts";
import { CodecError } from "../errors.ts";
import { bytesCodec, type Codec } from "../keys/codec.ts";
import { type Header, type KeyValue, type ReadContext, toKeyInfo, toKeyValue } from "../keys/key-value.ts";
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

/** Returns a promise only if the codec does, or if the event loop needs a turn. */
export function toWatchBatch<T>(
  clock: Clock,
  raw: RawBatch,
  codec: Codec<T, never>,
  namespaceLength: number,
): WatchBatch<T> | Promise<WatchBatch<T>> {
  const { kind, revision, isFullState, header } = raw;
  const context = { codec, namespaceLength };
  const decoded = mapInSlices(clock, raw.events, (event) => toWatchEvent(event, context));
  return mapMaybe(decoded, (events) => ({ kind, revision, events, isFullState, header }));
}

function toWatchEvent<T>(event: Event, context: ReadContext<T>): WatchEvent<T> | Promise<WatchEvent<T>> {
  if (event.prevKv === undefined) return withPrevious(event, undefined, context);
  return mapMaybe(decodeOrError(event.prevKv, context), (previous) =>
    withPrevious(event, previous instanceof CodecError ? undefined : previous, context),
  );
}

function withPrevious<T>(
  event: Event,
  previous: KeyValue<T> | undefined,
  context: ReadContext<T>,
): WatchEvent<T> | Promise<WatchEvent<T>> {
  const wire = event.kv!;
  const { namespaceLength } = context;
  if (event.type === Event_EventType.DELETE) {
    const { key, keyBytes, modRevision } = toKeyInfo(wire, namespaceLength);
    return { key, keyBytes, modRevision, type: "delete", previous };
  }
  return mapMaybe(decodeOrError(wire, context), (decoded): WatchEvent<T> => {
    if (decoded instanceof CodecError) {
      const kv = toKeyValue(wire, { codec: bytesCodec, namespaceLength }) as KeyValue<Uint8Array>;
      return { key: kv.key, keyBytes: kv.keyBytes, modRevision: kv.modRevision, type: "invalid", kv, error: decoded };
    }
    const { key, keyBytes, createRevision, modRevision } = decoded;
    return { key, keyBytes, modRevision, type: "put", kv: decoded, isCreate: createRevision === modRevision, previous };
  });
}

/** Returns a codec error instead of throwing it, because one invalid value must not end the watch. */
function decodeOrError<T>(
  wire: WireKeyValue,
  context: ReadContext<T>,
): KeyValue<T> | CodecError | Promise<KeyValue<T> | CodecError> {
  try {
    const decoded = toKeyValue(wire, context);
    return isPromiseLike(decoded) ? decoded.catch(asCodecError) : decoded;
  } catch (error) {
    return asCodecError(error);
  }
}

function asCodecError(error: unknown): CodecError {
  if (error instanceof CodecError) return error;
  throw error;
}

export type InvalidEvent = Extract<WatchEvent<unknown>, { type: "invalid" }>;
