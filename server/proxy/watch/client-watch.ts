// One watch of a client, between the source that serves it and the stream that it is on.
import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Receiver, Source, WatchSpec } from "./watch-broadcast.ts";
import type { EventBatch, UpstreamResponse } from "./watch-message.ts";

export interface ClientWatchEvents {
  /** The member has said yes or no. */
  onDecided(): void;
  /** Called only once the client knows of the watch. */
  onEvents(watch: ClientWatch, batch: EventBatch): void;
  onProgress(watch: ClientWatch, revision: number): void;
  onCanceled(watch: ClientWatch, response: UpstreamResponse): void;
}

export class ClientWatch implements Receiver {
  readonly spec: WatchSpec;
  readonly request: WatchCreateRequest;
  readonly #events: ClientWatchEvents;
  next: number;
  source: Source | undefined = undefined;
  /** Known once the client was told of the watch. */
  id: bigint | undefined;
  isCreated = false;
  /** Why there is nothing more to come: refused, or compacted. */
  end: UpstreamResponse | undefined;
  /** Left its source because the client is not ready for events; goes on from `next`. */
  isHeld = false;
  isOver = false;

  constructor(spec: WatchSpec, request: WatchCreateRequest, events: ClientWatchEvents) {
    this.spec = spec;
    this.request = request;
    this.#events = events;
    this.next = toSafeInteger(request.startRevision);
  }

  /** Stops receiving until somebody attaches it again. */
  hold(): void {
    this.isHeld = true;
    this.source?.leave(this);
  }

  /** The client does not want it any more. */
  finish(): void {
    this.isOver = true;
    this.source?.leave(this);
  }

  onCreated(): void {
    if (this.isCreated) return;
    this.isCreated = true;
    this.#events.onDecided();
  }

  onEvents(batch: EventBatch): void {
    if (batch.last < this.next) return;
    // The client learns of its watch in the order of its requests; until then the events stay with the member.
    if (this.id === undefined) {
      this.hold();
      return;
    }
    const fresh = batch.from(this.next);
    this.next = batch.last + 1;
    this.#events.onEvents(this, fresh);
  }

  onProgress(revision: number): void {
    if (revision + 1 < this.next || this.id === undefined) return;
    this.next = revision + 1;
    if (this.request.progressNotify) this.#events.onProgress(this, revision);
  }

  onCanceled(response: UpstreamResponse): void {
    this.end = response;
    if (this.id === undefined) this.#events.onDecided();
    else this.#events.onCanceled(this, response);
  }
}

/** Revisions beyond it are as far away as it is. */
function toSafeInteger(revision: bigint): number {
  if (revision > Number.MAX_SAFE_INTEGER) return Number.MAX_SAFE_INTEGER;
  return revision < 0n ? -1 : Number(revision);
}
