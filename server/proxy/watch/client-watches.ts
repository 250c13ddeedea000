// One client's watch stream. Requests are answered in their order, as a member does, though members are asked for all of
// them at once. A client that does not take its events is kept waiting at the member, where the history is, not here.
import { type CallContext, ServerError } from "nice-grpc-common";
import type { ResponseHeader, WatchCreateRequest, WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { RequestStream } from "../../services/grpc/request-stream.ts";
import { ResponseStream } from "../../services/grpc/response-stream.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Upstream } from "../grpc/upstream.ts";
import { ClientWatch } from "./client-watch.ts";
import type { UpstreamStream } from "./upstream-stream.ts";
import type { Source, WatchSpec } from "./watch-broadcast.ts";
import type { WatchShares } from "./watch-coalescer.ts";
import { messageOf, type UpstreamResponse } from "./watch-message.ts";

export interface ClientWatchesOptions {
  readonly shares: WatchShares;
  readonly upstream: Upstream;
  readonly context: CallContext;
  /** What clients give as keys, as the member knows them. */
  readonly toMember: (spec: WatchSpec) => WatchSpec;
  /** Size above which a revision is split for clients that take it in parts. */
  readonly fragmentBytes: number;
  readonly onEnd: () => void;
}

/** What a client asked for and has no answer to yet. */
type Step =
  | { readonly kind: "create"; readonly watch: ClientWatch }
  | { readonly kind: "cancel"; readonly id: bigint }
  | { readonly kind: "progress" };

/** Events that may wait for a client. Above it its watches wait too. */
const queueBytesMax = 4 * 1024 * 1024;
/** Messages and requests that may wait before the client's further requests are left unread. */
const waitingMax = 10_000;
const everyWatch = -1n;
const unavailable = 14;
const staleToken = /etcdserver: (invalid auth token|revision of auth store is old)$/;

export class ClientWatches {
  readonly #options: ClientWatchesOptions;
  readonly #watches = new Map<bigint, ClientWatch>();
  readonly #steps: Step[] = [];
  readonly #queue: EncodedMessage[] = [];
  #queueBytes = 0;
  /** Watches that go on when the client has taken what waits. */
  readonly #held = new Set<ClientWatch>();
  readonly #inlet: RequestStream<WatchRequest> | undefined;
  readonly outlet: ResponseStream<EncodedMessage>;
  #nextId = 0n;
  /** Questions for progress, by number. An answer to one is an answer to those before it. */
  #progressAsked = 0;
  #progressAnswered = 0;

  constructor(requests: AsyncIterable<WatchRequest>, options: ClientWatchesOptions) {
    this.#options = options;
    this.outlet = new ResponseStream({
      signal: options.context.signal,
      next: () => {
        const message = this.#queue.shift();
        this.#queueBytes -= message?.sizeBytes ?? 0;
        return message;
      },
      onSent: () => this.#onSent(),
      onEnd: () => this.#onEnd(),
    });
    this.#inlet = new RequestStream(requests, {
      take: (request) => {
        this.#take(request);
        return this.#isRoomy();
      },
      // A client that has said everything still listens.
      onEnd: (error) => {
        if (error !== undefined) this.outlet.end(error);
      },
    });
  }

  /** Ends the stream if the client wants to hear that there is no leader. */
  tellNoLeader(): void {
    if (!this.#options.context.metadata.has("hasleader")) return;
    this.outlet.end(new ServerError(unavailable, "etcdserver: no leader"));
  }

  #isRoomy(): boolean {
    return this.#queue.length + this.#steps.length < waitingMax;
  }

  #onSent(): void {
    if (this.#isRoomy()) this.#inlet?.resume();
    if (this.#held.size === 0 || this.#queueBytes > queueBytesMax / 2) return;
    const held = [...this.#held];
    this.#held.clear();
    for (const watch of held) this.#release(watch);
  }

  #release(watch: ClientWatch): void {
    watch.isHeld = false;
    this.#options.shares.attach(watch);
  }

  #onEnd(): void {
    this.#inlet?.stop();
    for (const watch of this.#watches.values()) watch.finish();
    for (const step of this.#steps) if (step.kind === "create") step.watch.finish();
    this.#steps.length = 0;
    this.#watches.clear();
    this.#held.clear();
    this.#options.onEnd();
  }

  #send(message: EncodedMessage): void {
    this.#queue.push(message);
    this.#queueBytes += message.sizeBytes;
    this.outlet.wake();
  }

  #take({ requestUnion }: WatchRequest): void {
    if (requestUnion?.$case === "createRequest") {
      const watch = this.#createWatch(requestUnion.value);
      this.#steps.push({ kind: "create", watch });
      this.#options.shares.attach(watch);
    }
    if (requestUnion?.$case === "cancelRequest") this.#steps.push({ kind: "cancel", id: requestUnion.value.watchId });
    if (requestUnion?.$case === "progressRequest") this.#steps.push({ kind: "progress" });
    this.#advance();
  }

  #createWatch(request: WatchCreateRequest): ClientWatch {
    const { key, rangeEnd, filters, prevKv } = request;
    return new ClientWatch(this.#options.toMember({ key, rangeEnd, filters, prevKv }), request, {
      onDecided: () => this.#advance(),
      onEvents: (watch, batch) => {
        const partBytes = request.fragment ? this.#options.fragmentBytes : Number.POSITIVE_INFINITY;
        for (const message of batch.messagesFor(watch.id!, partBytes)) this.#send(message);
        if (this.#queueBytes <= queueBytesMax) return;
        watch.hold();
        this.#held.add(watch);
      },
      onProgress: ({ id }, revision) => this.#send(messageOf({ header: this.#header(revision), watchId: id! })),
      onCanceled: (watch, response) => this.#tellEnd(watch, response),
    });
  }

  /** Answers what can be answered, in order. */
  #advance(): void {
    for (let step = this.#steps[0]; step !== undefined; step = this.#steps[0]) {
      if (step.kind === "create" && !step.watch.isCreated && step.watch.end === undefined) return;
      this.#steps.shift();
      if (step.kind === "create") this.#tellCreated(step.watch);
      else if (step.kind === "cancel") this.#cancel(step.id);
      else this.#askProgress();
    }
  }

  #tellCreated(watch: ClientWatch): void {
    const { end, request } = watch;
    if (!watch.isCreated) {
      this.#send(messageOf({ ...end!.about, watchId: everyWatch }));
      return;
    }
    const id = request.watchId === 0n ? this.#randomId() : request.watchId;
    const header = this.#header();
    if (this.#watches.has(id)) {
      watch.finish();
      const cancelReason = "mvcc: duplicate watch ID provided on the WatchStream";
      this.#send(messageOf({ header, watchId: everyWatch, created: true, canceled: true, cancelReason }));
      return;
    }
    watch.id = id;
    // What this proxy has shown to anybody is not new to who begins now.
    if (watch.next === 0) watch.next = Number(header.revision) + 1;
    this.#watches.set(id, watch);
    this.#send(messageOf({ header, watchId: id, created: true }));
    if (end !== undefined) this.#tellEnd(watch, end);
    else if (watch.isHeld) this.#release(watch);
  }

  #randomId(): bigint {
    while (this.#watches.has(this.#nextId)) this.#nextId += 1n;
    return this.#nextId++;
  }

  /** The watch gets nothing more. After a compaction its id stays taken until the client cancels it, as with a member. */
  #tellEnd(watch: ClientWatch, { about }: UpstreamResponse): void {
    // The token was valid when the client created the watch, and only the client can get a new one. Clients do that when
    // they reopen a broken stream, and resume their watches; a cancellation would be final.
    if (about.created && staleToken.test(about.cancelReason)) {
      const text = "grpc-proxy: failed to resume a watch: the auth token is no longer valid; open a new stream";
      this.outlet.end(new ServerError(unavailable, text));
      return;
    }
    this.#send(messageOf({ ...about, created: false, watchId: watch.id! }));
    if (about.compactRevision === 0n) this.#watches.delete(watch.id!);
  }

  #cancel(watchId: bigint): void {
    const watch = this.#watches.get(watchId);
    if (watch === undefined) return;
    this.#watches.delete(watchId);
    this.#held.delete(watch);
    watch.finish();
    this.#send(messageOf({ header: this.#header(), watchId, canceled: true }));
  }

  /** Answers once the member has said how far each source is; not at all while a watch is behind or begins later. */
  #askProgress(): void {
    const asked = ++this.#progressAsked;
    const sources = new Set<Source | undefined>([...this.#watches.values()].map(({ source }) => source));
    // Nothing is watched, or something cannot be up to date.
    if (sources.size === 0 || sources.has(undefined)) return;
    const revisions = new Map<UpstreamStream, number | undefined>();
    for (const source of sources) revisions.set(source!.stream, undefined);
    for (const stream of [...revisions.keys()]) {
      stream.requestProgress((revision) => {
        revisions.set(stream, revision);
        const reached = [...revisions.values()];
        if (asked <= this.#progressAnswered || reached.includes(undefined)) return;
        const least = Math.min(...(reached as number[]));
        // What began or moved meanwhile was not asked about.
        const isThere = ({ next, source }: ClientWatch): boolean => sources.has(source) && next <= least + 1;
        if (![...this.#watches.values()].every(isThere)) return;
        this.#progressAnswered = asked;
        this.#send(messageOf({ header: this.#header(least), watchId: everyWatch }));
      });
    }
  }

  #header(revision = this.#options.upstream.revision): ResponseHeader {
    return { ...this.#options.upstream.header, revision: BigInt(revision) };
  }
}
