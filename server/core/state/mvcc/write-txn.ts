// The write transaction of one command. Its events share a main revision and get consecutive sub-revisions. Writes go
// to the tables immediately, but the store's current revision advances only when the transaction ends.
import { assert } from "../../../../lib/assert.ts";
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { Backend, RowSpace } from "../../storage/backend.ts";
import type { CreateOrderCache } from "./create-order-cache.ts";
import type { AppliedBatch, Event, EventBatch } from "./events.ts";
import { historyKeyOf, type KeyLocation, type KeySpace } from "./key-space.ts";
import { deletedKeyValue, type KeyValue } from "./key-value.ts";
import {
  eventRowLength,
  type KeyVersion,
  keyValueOfEventRow,
  putEventRow,
  putVersionRow,
  versionRowBytes,
} from "./record.ts";
import { eventKeyOf } from "./revision.ts";

/** A newly written event. Most events have no watcher, so the view of its KeyValue is created lazily. */
class WrittenEvent implements Event {
  readonly kind: Event["kind"];
  readonly key: ByteString;
  readonly previous: Event["previous"];
  readonly #bytes: Buffer;
  readonly #start: number;
  readonly #end: number;
  #keyValue: Uint8Array | undefined;

  /** @param space The location of the event row. */
  constructor(kind: Event["kind"], key: ByteString, space: RowSpace, rowBytes: number, previous: Event["previous"]) {
    this.kind = kind;
    this.key = key;
    this.previous = previous;
    this.#bytes = space.bytes;
    this.#start = space.at;
    this.#end = space.at + rowBytes;
  }

  get keyValue(): Uint8Array {
    this.#keyValue ??= keyValueOfEventRow(this.#bytes, this.#start, this.#end);
    return this.#keyValue;
  }
}

/** The parts of the store that a write transaction uses. */
export interface WriteTxnHost {
  readonly backend: Backend;
  readonly keySpace: KeySpace;
  readonly createOrder: CreateOrderCache;
  /** If a transaction has more events than this, none of them are kept in memory. */
  readonly maxEventsKept: number;
  /** Called once when the transaction ends. `batch` is undefined if nothing was written. */
  onEnd(batch: EventBatch | undefined): void;
}

export class WriteTxn {
  /** The main revision of all writes in this transaction. */
  readonly revision: number;
  readonly #host: WriteTxnHost;
  #events: Event[] | undefined = [];
  #eventCount = 0;
  #checksum = 0;
  #isEnded = false;

  constructor(host: WriteTxnHost, revision: number) {
    this.#host = host;
    this.revision = revision;
  }

  get hasChanges(): boolean {
    return this.#eventCount > 0;
  }

  /** Writes a new version of `key`. `previous` is its current version, which the caller has just read. */
  put(key: ByteString, value: Uint8Array, lease: bigint, previous: KeyVersion | undefined): void {
    const location = this.#host.keySpace.findOrCreate(key);
    const sub = this.#eventCount;
    const version: KeyVersion & KeyValue = {
      key,
      modRevision: this.revision,
      sub,
      createRevision: previous === undefined ? this.revision : previous.createRevision,
      version: previous === undefined ? 1 : previous.version + 1,
      lease,
      value,
    };
    const { backend } = this.#host;
    const { currentTable, currentKey } = location;
    if (previous === undefined) putVersionRow(backend.insertSpace(currentTable, currentKey, versionRowBytes), version);
    else {
      this.#supersede(location, previous);
      putVersionRow(backend.replaceSpace(currentTable, currentKey, versionRowBytes), version);
    }
    this.#host.createOrder.onPut(version);
    this.#addEvent("put", version, previous && { main: previous.modRevision, sub: previous.sub });
  }

  /** Removes a key, given its current version. {@link addDeleteEvent} completes the delete. */
  remove(current: KeyVersion): void {
    const location = this.#host.keySpace.findOrCreate(current.key);
    this.#supersede(location, current);
    this.#host.backend.remove(location.currentTable, location.currentKey);
    this.#host.createOrder.onRemove(current, this.revision);
  }

  /** Writes the event for a version that was removed. */
  addDeleteEvent(current: KeyVersion): void {
    this.#addEvent("delete", deletedKeyValue(current.key, this.revision), {
      main: current.modRevision,
      sub: current.sub,
    });
  }

  /** Moves a version to history, unless this transaction wrote it: then it was never visible at any revision. */
  #supersede(location: KeyLocation, version: KeyVersion): void {
    if (version.modRevision === this.revision) return;
    const historyKey = historyKeyOf(location, this.revision);
    const space = this.#host.backend.insertSpace(location.historyTable, historyKey, versionRowBytes);
    putVersionRow(space, version, this.revision);
  }

  #addEvent(kind: "put" | "delete", keyValue: KeyValue, previous: Event["previous"]): void {
    const eventKey = eventKeyOf(this.revision, this.#eventCount);
    const rowBytes = eventRowLength(keyValue);
    const space = this.#host.backend.insertSpace("events", eventKey, rowBytes);
    this.#checksum = (this.#checksum + putEventRow(space, eventKey, kind, previous, keyValue)) | 0;
    const event = new WrittenEvent(kind, keyValue.key, space, rowBytes, previous);
    // Most transactions write one key. An array literal avoids the spare capacity that `push` allocates.
    if (this.#eventCount++ === 0) this.#events = [event];
    else if (this.#eventCount > this.#host.maxEventsKept) this.#events = undefined;
    else this.#events?.push(event);
  }

  /** Ends the transaction. If nothing was written, returns undefined and does not advance the revision. */
  end(): AppliedBatch | undefined {
    assert(!this.#isEnded, "a write transaction was ended twice");
    this.#isEnded = true;
    const { revision } = this;
    const batch = this.hasChanges
      ? { revision, events: this.#events, eventCount: this.#eventCount, checksum: this.#checksum }
      : undefined;
    this.#host.onEnd(batch);
    return batch;
  }
}
