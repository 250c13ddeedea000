// One client watch. It connects a broadcast to the client's stream.

import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { clampToSafeInteger } from "../../lib/wire-reader.ts";
import type { Receiver, WatchBroadcast, WatchSpec } from "./watch-broadcast.ts";
import type { EventBatch, UpstreamResponse } from "./watch-message.ts";

export interface ClientWatchEvents {
  /** The member has accepted or rejected the watch. */
  onDecided(): void;
  /** Called only after the created response has been queued for the client. */
  onEvents(watch: ClientWatch, batch: EventBatch): void;
  onProgress(watch: ClientWatch, revision: number): void;
  onCanceled(watch: ClientWatch, response: UpstreamResponse): void;
}

export class ClientWatch implements Receiver {
  readonly spec: WatchSpec;
  readonly request: WatchCreateRequest;
  readonly #events: ClientWatchEvents;
  next: number;
  broadcast: WatchBroadcast | undefined = undefined;
  /** Assigned when the created response is queued. */
  id: bigint | undefined;
  isCreated = false;
  /** The response that ended the watch: a rejection or a compaction. */
  end: UpstreamResponse | undefined;
  /** Whether the watch is detached for backpressure. It resumes from `next`. */
  isHeld = false;
  isOver = false;

  constructor(spec: WatchSpec, request: WatchCreateRequest, events: ClientWatchEvents) {
    this.spec = spec;
    this.request = request;
    this.#events = events;
    this.next = clampToSafeInteger(request.startRevision);
  }

  /** Detaches the watch from its broadcast until it is attached again. */
  hold(): void {
    this.isHeld = true;
    this.broadcast?.leave(this);
  }

  /** Ends the watch after the client has cancelled it or disconnected. */
  finish(): void {
    this.isOver = true;
    this.broadcast?.leave(this);
  }

  onCreated(): void {
    if (this.isCreated) return;
    this.isCreated = true;
    this.#events.onDecided();
  }

  onEvents(batch: EventBatch): void {
    if (batch.last < this.next) return;
    // Created responses are sent in request order. Until this one is sent, detach and replay the events later.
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
