// The event types that the MVCC store delivers to watchers.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { StoredEvent } from "./record.ts";

/** A put or delete of one key. */
export interface Event extends StoredEvent {
  readonly key: ByteString;
}

/** All events of one revision, in order. A watcher receives either all of its matching events or none. */
export interface EventBatch {
  readonly revision: number;
  /** Undefined if there are too many events to keep in memory. They must then be read from history in chunks. */
  readonly events: readonly Event[] | undefined;
}

/** The events produced by one command. */
export interface AppliedBatch extends EventBatch {
  readonly eventCount: number;
  /** The sum of the checksums of the event rows. */
  readonly checksum: number;
}
