// One client's watch stream. Requests are forwarded concurrently, but their responses are sent in order, as on a
// member. The proxy does not buffer for a slow client: it detaches the watch, and later replays the events from the
// member's history.

import { ServerError } from "nice-grpc-common";
import { clampToSafeInteger } from "../../../lib/bytes/wire-reader.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import {
  type ResponseHeader,
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchRequest,
  WatchResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { RequestStream } from "../../../server/services/grpc/request-stream.ts";
import { ResponseStream } from "../../../server/services/grpc/response-stream.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import type { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";
import { PacedStream } from "../../../server/transport/send-quota.ts";
import { streamBytes } from "../grpc/client-memory.ts";
import type { Upstream } from "../grpc/upstream.ts";
import { minProgressIntervalMs, type UpstreamStream } from "./upstream-stream.ts";
import type { Receiver, WatchBroadcast, WatchSpec } from "./watch-broadcast.ts";
import type { WatchCoalescer } from "./watch-coalescer.ts";
import type { EventBatch, SharedCharge, UpstreamResponse } from "./watch-message.ts";
import { messageOf } from "./watch-message.ts";

export interface ClientWatchesOptions {
  readonly coalescer: WatchCoalescer;
  /** Creates a coalescer with an upstream stream for this client alone. */
  readonly createCoalescer: () => WatchCoalescer;
  /** The watches and upstream streams of the client's connection. */
  readonly budget: MemoryBudget;
  readonly upstream: Upstream;
  readonly context: CallContext;
  readonly clock: Clock;
  /** Applies the namespace to a client's key range. */
  readonly toMember: (spec: WatchSpec) => WatchSpec;
  /** The queued messages of all streams. */
  readonly queuePool: MemoryBudget;
  readonly onEnd: () => void;
}

/** A client request that awaits its response. */
type Step =
  | { readonly kind: "create"; readonly watch: ClientWatch }
  | { readonly kind: "cancel"; readonly id: bigint }
  | { readonly kind: "progress" };

/** Watches are detached when the client's send queue exceeds this size. */
const maxQueueBytes = 4 * 1024 * 1024;
/** The limit while the pool of all queues is full. A client that exceeds it and reads too slowly loses its stream. */
const maxReducedQueueBytes = 64 * 1024;
/** The proxy stops reading from a client that has this many queued responses and pending requests. */
const maxWaiting = 10_000;
/** Larger watch responses are fragmented for clients that allow it. */
const fragmentBytes = 2 * 1024 * 1024;
/** A member ends the shared stream if a request exceeds its limit, which is at least 512 KiB. */
const maxRangeBytes = 256 * 1024;
/** The approximate memory of a watch, apart from three copies of its range. */
const watchOverheadBytes = 1024;
const tooManyRequests = "etcdserver: too many requests";
const knownFilters = [WatchCreateRequest_FilterType.NOPUT, WatchCreateRequest_FilterType.NODELETE];
const knownFiltersOf = (filters: WatchSpec["filters"]) => knownFilters.filter((filter) => filters.includes(filter));
const everyWatch = -1n;
const unavailable = 14;
const staleToken = /etcdserver: (invalid auth token|revision of auth store is old)$/;

export class ClientWatches {
  readonly #options: ClientWatchesOptions;
  readonly #watches = new Map<bigint, ClientWatch>();
  readonly #steps: Step[] = [];
  readonly #queue: { readonly message: EncodedMessage; readonly charge: SharedCharge | undefined }[] = [];
  #queueBytes = 0;
  /** Detached watches, which resume when the send queue drains. */
  readonly #held = new Set<ClientWatch>();
  readonly #requestStream: RequestStream<WatchRequest> | undefined;
  readonly responseStream: ResponseStream<EncodedMessage>;
  #ownCoalescer: WatchCoalescer | undefined;
  #nextId = 0n;
  /** Sequence numbers of progress requests. A response also satisfies all earlier requests. */
  #progressRequests = 0;
  #progressResponses = 0;
  #progressTimer: Timer | undefined;

  constructor(requests: AsyncIterable<WatchRequest>, options: ClientWatchesOptions) {
    this.#options = options;
    const { sendQuota } = options.context;
    options.context.holdsContendedMemory = () => options.queuePool.isFull && this.#queueBytes > maxReducedQueueBytes;
    const paced = new PacedStream(() => this.responseStream.wake());
    this.responseStream = new ResponseStream({
      signal: options.context.signal,
      next: () => {
        // Queued events are shared between clients, but sending copies them or charges them to each client.
        const bytes = this.#queue[0]?.message.sizeBytes ?? 0;
        if (bytes > 0 && sendQuota?.mustWait(paced, { bytes, isCopied: true, isFanOut: true })) return undefined;
        const queued = this.#queue.shift();
        this.#queueBytes -= bytes;
        queued?.charge?.release(options.queuePool);
        return queued?.message;
      },
      onSent: () => this.#onSent(),
      onEnd: () => this.#onEnd(),
    });
    this.#requestStream = new RequestStream(requests, {
      take: (request) => {
        this.#take(request);
        return this.#hasCapacity();
      },
      // A half-closed client still receives events.
      onEnd: (error) => {
        if (error !== undefined) this.responseStream.end(error);
      },
    });
  }

  /** Ends the stream if the client requires a leader. */
  failIfLeaderRequired(): void {
    if (!this.#options.context.metadata.has("hasleader")) return;
    this.responseStream.end(new ServerError(unavailable, "etcdserver: no leader"));
  }

  #hasCapacity(): boolean {
    return this.#queue.length + this.#steps.length < maxWaiting;
  }

  get #maxQueueBytes(): number {
    return this.#options.queuePool.isFull ? maxReducedQueueBytes : maxQueueBytes;
  }

  #onSent(): void {
    if (this.#hasCapacity()) this.#requestStream?.resume();
    if (this.#held.size === 0 || this.#queueBytes > this.#maxQueueBytes / 2) return;
    const held = [...this.#held];
    this.#held.clear();
    for (const watch of held) this.#release(watch);
  }

  #release(watch: ClientWatch): void {
    watch.isHeld = false;
    (watch.ownCoalescer ?? this.#options.coalescer).attach(watch);
  }

  /**
   * Retries a watch for which the member had no room, on the client's own upstream stream. A member reserves some watchers
   * for each stream, and other clients may have used those of the shared one.
   */
  #retryAlone(watch: ClientWatch, { about }: UpstreamResponse): boolean {
    if (about.cancelReason !== tooManyRequests || watch.ownCoalescer !== undefined || watch.isOver) return false;
    if (this.#ownCoalescer === undefined && !this.#options.budget.tryReserve(streamBytes)) return false;
    this.#ownCoalescer ??= this.#options.createCoalescer();
    watch.ownCoalescer = this.#ownCoalescer;
    this.#release(watch);
    return true;
  }

  #onEnd(): void {
    this.#requestStream?.stop();
    this.#progressTimer?.cancel();
    for (const watch of this.#watches.values()) watch.finish();
    for (const step of this.#steps) if (step.kind === "create") step.watch.finish();
    this.#steps.length = 0;
    this.#watches.clear();
    this.#held.clear();
    for (const { charge } of this.#queue.splice(0)) charge?.release(this.#options.queuePool);
    this.#queueBytes = 0;
    this.#ownCoalescer?.close();
    if (this.#ownCoalescer !== undefined) this.#options.budget.release(streamBytes);
    this.#options.onEnd();
  }

  #send(message: EncodedMessage, charge?: SharedCharge): void {
    charge?.retain(this.#options.queuePool);
    this.#queue.push({ message, charge });
    this.#queueBytes += message.sizeBytes;
    this.responseStream.wake();
  }

  #take({ requestUnion }: WatchRequest): void {
    if (requestUnion?.$case === "createRequest") {
      const watch = this.#createWatch(requestUnion.value);
      this.#steps.push({ kind: "create", watch });
      this.#admit(watch);
    }
    if (requestUnion?.$case === "cancelRequest") this.#steps.push({ kind: "cancel", id: requestUnion.value.watchId });
    if (requestUnion?.$case === "progressRequest") this.#steps.push({ kind: "progress" });
    this.#advance();
  }

  #admit(watch: ClientWatch): void {
    const { coalescer, budget } = this.#options;
    const rangeBytes = watch.spec.key.length + watch.spec.rangeEnd.length;
    const bytes = watchOverheadBytes + 3 * rangeBytes;
    if (rangeBytes > maxRangeBytes)
      this.#reject(watch, "grpc-proxy: failed to create a watch: its keys exceed 256 KiB; watch a shorter prefix");
    else if (!budget.tryReserve(bytes)) this.#reject(watch, tooManyRequests);
    else {
      watch.onFinished = () => budget.release(bytes);
      coalescer.attach(watch);
    }
  }

  #reject(watch: ClientWatch, cancelReason: string): void {
    const about = WatchResponse.create({ header: this.#header(), created: true, canceled: true, cancelReason });
    watch.end = { about, events: [] };
  }

  #createWatch({ key, rangeEnd, filters, prevKv, ...request }: WatchCreateRequest): ClientWatch {
    // Copies, because the decoded fields retain the whole message, and filters may be repeated. No closure may refer to
    // the originals: the closures of a function share what any of them captures.
    const spec = {
      key: new Uint8Array(key),
      rangeEnd: new Uint8Array(rangeEnd),
      filters: knownFiltersOf(filters),
      prevKv,
    };
    return new ClientWatch(this.#options.toMember(spec), request, {
      retry: (watch, response) => this.#retryAlone(watch, response),
      onDecided: () => this.#advance(),
      onEvents: (watch, batch) => {
        const partBytes = request.fragment ? fragmentBytes : Number.POSITIVE_INFINITY;
        for (const message of batch.messagesFor(watch.id!, partBytes)) this.#send(message, batch.charge);
        if (this.#queueBytes <= this.#maxQueueBytes) return;
        watch.hold();
        this.#held.add(watch);
      },
      onProgress: ({ id }, revision) => this.#send(messageOf({ header: this.#header(revision), watchId: id! })),
      onCanceled: (watch, response) => this.#sendCanceled(watch, response),
    });
  }

  /** Processes pending requests in order, up to the first create request that is still undecided. */
  #advance(): void {
    for (let step = this.#steps[0]; step !== undefined; step = this.#steps[0]) {
      if (step.kind === "create" && !step.watch.isCreated && step.watch.end === undefined) return;
      this.#steps.shift();
      if (step.kind === "create") this.#sendCreated(step.watch);
      else if (step.kind === "cancel") this.#cancel(step.id);
      else this.#requestProgress();
    }
  }

  #sendCreated(watch: ClientWatch): void {
    const { end, request } = watch;
    if (!watch.isCreated) {
      watch.finish();
      this.#send(messageOf({ ...end!.about, watchId: everyWatch }));
      return;
    }
    const id = request.watchId === 0n ? this.#nextFreeId() : request.watchId;
    const header = this.#header();
    if (this.#watches.has(id)) {
      watch.finish();
      const cancelReason = "mvcc: duplicate watch ID provided on the WatchStream";
      this.#send(messageOf({ header, watchId: everyWatch, created: true, canceled: true, cancelReason }));
      return;
    }
    watch.id = id;
    // A watch without a start revision begins after the highest revision that the proxy has returned to any client.
    if (watch.next === 0) watch.next = Number(header.revision) + 1;
    this.#watches.set(id, watch);
    this.#send(messageOf({ header, watchId: id, created: true }));
    if (end !== undefined) this.#sendCanceled(watch, end);
    else if (watch.isHeld) this.#release(watch);
  }

  #nextFreeId(): bigint {
    while (this.#watches.has(this.#nextId)) this.#nextId += 1n;
    return this.#nextId++;
  }

  /**
   * Sends the cancellation. After a compaction, the watch ID stays in use until the client cancels it, as on a member.
   */
  #sendCanceled(watch: ClientWatch, { about }: UpstreamResponse): void {
    // The token was valid when the client created the watch, and only the client can get a new one. Clients do that when
    // they reopen a broken stream, and resume their watches; a cancellation would be final.
    if (about.created && staleToken.test(about.cancelReason)) {
      const text = "grpc-proxy: failed to resume a watch: the auth token is no longer valid; open a new stream";
      this.responseStream.end(new ServerError(unavailable, text));
      return;
    }
    this.#send(messageOf({ ...about, created: false, watchId: watch.id! }));
    if (about.compactRevision !== 0n) return;
    this.#watches.delete(watch.id!);
    watch.finish();
  }

  #cancel(watchId: bigint): void {
    const watch = this.#watches.get(watchId);
    if (watch === undefined) return;
    this.#watches.delete(watchId);
    this.#held.delete(watch);
    watch.finish();
    this.#send(messageOf({ header: this.#header(), watchId, canceled: true }));
  }

  /** Requests in quick succession share a response, because each takes time and memory for every watch of the stream. */
  #requestProgress(): void {
    this.#progressRequests++;
    if (this.#progressTimer === undefined) this.#forwardProgressRequest();
  }

  /**
   * Responds to the latest progress request once every broadcast has reported progress. Sends nothing while a watch is behind or
   * starts at a future revision.
   */
  #forwardProgressRequest(): void {
    const sequence = this.#progressRequests;
    this.#progressTimer = this.#options.clock.setTimer(minProgressIntervalMs, () => {
      this.#progressTimer = undefined;
      if (this.#progressRequests > sequence) this.#forwardProgressRequest();
    });
    const broadcasts = new Set<WatchBroadcast | undefined>(
      [...this.#watches.values()].map(({ broadcast }) => broadcast),
    );
    // There are no watches, or a detached watch is behind.
    if (broadcasts.size === 0 || broadcasts.has(undefined)) return;
    const revisions = new Map<UpstreamStream, number | undefined>();
    for (const broadcast of broadcasts) revisions.set(broadcast!.stream, undefined);
    for (const stream of [...revisions.keys()]) {
      stream.requestProgress((revision) => {
        revisions.set(stream, revision);
        const reached = [...revisions.values()];
        if (sequence <= this.#progressResponses || reached.includes(undefined)) return;
        const least = Math.min(...(reached as number[]));
        // The upstream responses do not cover watches that were created or moved since the request. One that precedes a
        // broadcast's confirmation belongs to an earlier request on the same stream.
        const isThere = ({ next, broadcast }: ClientWatch): boolean =>
          broadcasts.has(broadcast) && broadcast!.isCreated && next <= least + 1;
        if (!this.#watches.values().every(isThere)) return;
        this.#progressResponses = sequence;
        this.#send(messageOf({ header: this.#header(least), watchId: everyWatch }));
      });
    }
  }

  #header(revision = this.#options.upstream.revision): ResponseHeader {
    return { ...this.#options.upstream.header, revision: BigInt(revision) };
  }
}

// One client watch. It connects a broadcast to the client's stream.

type WatchSettings = Omit<WatchCreateRequest, keyof WatchSpec>;

interface ClientWatchEvents {
  /** Returns true if it has attached a rejected watch elsewhere. */
  retry(watch: ClientWatch, response: UpstreamResponse): boolean;
  /** The member has accepted or rejected the watch. */
  onDecided(): void;
  /** Called only after the created response has been queued for the client. */
  onEvents(watch: ClientWatch, batch: EventBatch): void;
  onProgress(watch: ClientWatch, revision: number): void;
  onCanceled(watch: ClientWatch, response: UpstreamResponse): void;
}

class ClientWatch implements Receiver {
  readonly spec: WatchSpec;
  readonly request: WatchSettings;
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
  /** Set if the watch does not use the coalescer that clients share. */
  ownCoalescer: WatchCoalescer | undefined;
  onFinished: (() => void) | undefined;

  constructor(spec: WatchSpec, request: WatchSettings, events: ClientWatchEvents) {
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

  /** Ends the watch and releases its memory. Idempotent. */
  finish(): void {
    if (!this.isOver) this.onFinished?.();
    this.isOver = true;
    this.broadcast?.leave(this);
  }

  onCreated(): void {
    if (this.isCreated) return;
    this.isCreated = true;
    this.#events.onDecided();
  }

  onEvents(batch: EventBatch): void {
    // A broadcast iterates over a copy of its receivers, so a watch may have ended since.
    if (batch.last < this.next || this.isOver) return;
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
    if (this.#events.retry(this, response)) return;
    this.end = response;
    if (this.id === undefined) this.#events.onDecided();
    else this.#events.onCanceled(this, response);
  }
}
