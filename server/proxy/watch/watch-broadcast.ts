// One watch at a member, and the clients that it serves. A source is a position in the history of a range: whoever wants
// events from behind that position on can join it and misses nothing.
import type { WatchCreateRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { UpstreamStream, UpstreamWatcher } from "./upstream-stream.ts";
import { EventBatch, type UpstreamResponse } from "./watch-message.ts";

/** What is watched: all but where to begin, and what concerns one client alone. */
export type WatchSpec = Pick<WatchCreateRequest, "key" | "rangeEnd" | "filters" | "prevKv">;

/** One watch of a client. */
export interface Receiver {
  readonly spec: WatchSpec;
  /** First revision that it has not got; 0 while it is to begin now, whenever that is. */
  next: number;
  /** What serves it; set by the source. */
  source: Source | undefined;
  /** Its client does not want it any more. */
  readonly isOver: boolean;
  /** The member watches: from now on nothing is missed. Called again when another source takes over. */
  onCreated(): void;
  onEvents(batch: EventBatch): void;
  /** It has everything up to and including this revision. */
  onProgress(revision: number): void;
  /** The member refused the watch, or has forgotten what it needs next. It is served no more. */
  onCanceled(response: UpstreamResponse): void;
}

export interface SourceOptions {
  readonly spec: WatchSpec;
  readonly stream: UpstreamStream;
  /** First revision to ask for; 0 for now. */
  readonly start: number;
  /** Its position has moved, or it has ended. */
  readonly onChange: () => void;
  /** It cannot go on, but this client has everything that was lost. */
  readonly onLeft: (receiver: Receiver) => void;
  /** The member has allowed the watch. */
  readonly onAllowed: () => void;
  /** Events went to more than one client; called with what that spared. */
  readonly onShared: (events: number) => void;
}

export class Source implements UpstreamWatcher {
  readonly #options: SourceOptions;
  readonly receivers = new Set<Receiver>();
  /** Every event up to and including this revision was handed over; undefined as long as "now" is not known. */
  #level: number | undefined;
  #isCreated = false;
  #isEnded = false;

  constructor(options: SourceOptions) {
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

  /** Whether who has not got `next` yet will get it here. */
  canServe(next: number): boolean {
    if (this.#isEnded) return false;
    return next === 0 ? this.#isCreated || this.#options.start === 0 : this.#level !== undefined && next > this.#level;
  }

  join(receiver: Receiver): void {
    this.receivers.add(receiver);
    receiver.source = this;
    if (this.#isCreated) receiver.onCreated();
  }

  leave(receiver: Receiver): void {
    if (!this.receivers.delete(receiver)) return;
    receiver.source = undefined;
    if (this.receivers.size === 0) this.end();
  }

  /** Hands its clients to another source, which is not ahead of it. */
  mergeInto(other: Source): void {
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

  /** The member says that everything up to this revision was sent. */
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
      // A client that begins in the future must not keep others from what happens until then.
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
    // After a broken stream the member may repeat what was under way.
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
    for (const receiver of receivers) {
      receiver.source = undefined;
      if (compactRevision > 0 && receiver.next >= compactRevision) this.#options.onLeft(receiver);
      else receiver.onCanceled(response);
    }
  }
}
