// One upstream watch and the client watches that it serves. A broadcast has a position in the history of its range; a
// client that needs only later events can join without missing any.
import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { UpstreamStream, UpstreamWatcher } from "./upstream-stream.ts";
import { EventBatch, type UpstreamResponse } from "./watch-message.ts";

/** The parts of a create request that must match for two watches to be coalesced. */
export type WatchSpec = Pick<WatchCreateRequest, "key" | "rangeEnd" | "filters" | "prevKv">;

/** A client watch, as seen by a broadcast. */
export interface Receiver {
  readonly spec: WatchSpec;
  /** The next revision to deliver, or 0 to start at the current revision. */
  next: number;
  /** The broadcast that serves this watch. Set by the broadcast. */
  broadcast: WatchBroadcast | undefined;
  /** Whether the client has cancelled the watch or disconnected. */
  readonly isOver: boolean;
  /** The upstream watch is established. Called again when the watch moves to another broadcast. */
  onCreated(): void;
  onEvents(batch: EventBatch): void;
  /** All events up to and including this revision have been delivered. */
  onProgress(revision: number): void;
  /** The member rejected the watch, or compacted a revision that it needs. No further calls follow. */
  onCanceled(response: UpstreamResponse): void;
}

export interface WatchBroadcastOptions {
  readonly spec: WatchSpec;
  readonly stream: UpstreamStream;
  /** Start revision, or 0 for the current revision. */
  readonly start: number;
  /** Called when the broadcast advances or ends. */
  readonly onChange: () => void;
  /** Called after a compaction for each receiver that starts later than this broadcast, to attach it elsewhere. */
  readonly onLeft: (receiver: Receiver) => void;
  /** Called when the member accepts the watch. */
  readonly onAllowed: () => void;
  /** Called with the number of upstream events that coalescing saved. */
  readonly onShared: (events: number) => void;
}

export class WatchBroadcast implements UpstreamWatcher {
  readonly #options: WatchBroadcastOptions;
  readonly receivers = new Set<Receiver>();
  /**
   * All events up to and including this revision have been delivered. `undefined` until the start revision is known.
   */
  #level: number | undefined;
  #isCreated = false;
  #isEnded = false;

  constructor(options: WatchBroadcastOptions) {
    this.#options = options;
    this.#level = options.start > 0 ? options.start - 1 : undefined;
    options.stream.add(this);
  }

  get stream(): UpstreamStream {
    return this.#options.stream;
  }

  get level(): number | undefined {
    return this.#level;
  }

  get isCreated(): boolean {
    return this.#isCreated;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Whether this broadcast will deliver every event from revision `next`. */
  canServe(next: number): boolean {
    if (this.#isEnded) return false;
    return next === 0 ? this.#isCreated || this.#options.start === 0 : this.#level !== undefined && next > this.#level;
  }

  join(receiver: Receiver): void {
    this.receivers.add(receiver);
    receiver.broadcast = this;
    if (this.#isCreated) receiver.onCreated();
  }

  leave(receiver: Receiver): void {
    if (!this.receivers.delete(receiver)) return;
    receiver.broadcast = undefined;
    if (this.receivers.size === 0) this.end();
  }

  /** Moves the receivers to another broadcast, which must not be ahead of this one. */
  mergeInto(other: WatchBroadcast): void {
    for (const receiver of this.receivers) other.join(receiver);
    this.receivers.clear();
    this.end();
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.stream.remove(this);
    this.#options.onChange();
  }

  /** Advances the position after a progress notification. */
  reach(revision: number): void {
    if (!this.#isCreated || this.#isEnded || revision <= this.#level!) return;
    this.#level = revision;
    for (const receiver of this.receivers) if (receiver.next <= revision) receiver.next = revision + 1;
    this.#options.onChange();
  }

  createRequest(): Omit<WatchCreateRequest, "watchId" | "fragment"> {
    const { spec, start } = this.#options;
    const next = this.#level === undefined ? start : this.#level + 1;
    return { ...spec, startRevision: BigInt(next), progressNotify: true };
  }

  onResponse(response: UpstreamResponse): void {
    const { about, events } = response;
    const revision = Number(about.header?.revision ?? 0n);
    if (about.canceled) {
      this.#onCanceled(response);
      return;
    }
    if (about.created) {
      this.#options.onAllowed();
      if (this.#isCreated) return;
      // Restart from the current revision, so that a future start revision does not hide earlier events from other
      // clients.
      if (this.#level !== undefined && this.#level > revision) {
        this.#level = revision;
        this.stream.remove(this);
        this.stream.add(this);
        return;
      }
      this.#isCreated = true;
      this.#level ??= revision;
      for (const receiver of [...this.receivers]) receiver.onCreated();
      this.#options.onChange();
      return;
    }
    // Drop events that the member repeats after a reconnect.
    const fresh = events.filter((event) => event.revision > (this.#level ?? 0));
    if (fresh.length > 0) {
      const batch = new EventBatch(about.header, fresh);
      this.#level = batch.last;
      if (this.receivers.size > 1) this.#options.onShared(fresh.length * (this.receivers.size - 1));
      for (const receiver of [...this.receivers]) receiver.onEvents(batch);
      this.#options.onChange();
    } else if (events.length === 0 && revision >= (this.#level ?? 0)) {
      this.#level = revision;
      for (const receiver of [...this.receivers]) receiver.onProgress(revision);
    }
  }

  #onCanceled(response: UpstreamResponse): void {
    const compactRevision = Number(response.about.compactRevision);
    const receivers = [...this.receivers];
    this.receivers.clear();
    this.#isEnded = true;
    this.#options.onChange();
    // Only the member knows whether a receiver that starts later has missed anything. The latest ones ask first, so that
    // they do not join another broadcast that may be cancelled for an earlier event.
    const ownNext = Math.min(compactRevision - 1, (this.#level ?? compactRevision) + 1);
    const startOf = ({ next }: Receiver): number => (next >= compactRevision ? Number.MAX_SAFE_INTEGER : next);
    for (const receiver of receivers.sort((a, b) => startOf(b) - startOf(a))) {
      receiver.broadcast = undefined;
      if (compactRevision > 0 && receiver.next > ownNext) this.#options.onLeft(receiver);
      else receiver.onCanceled(response);
    }
  }
}
