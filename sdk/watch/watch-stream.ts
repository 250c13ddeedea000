// One gRPC watch stream: it paces create requests, matches responses to watches, and probes the member.

import type { Clock } from "../../lib/time/clock.ts";
import { ageMsOf, type Instant, instantOf } from "../../lib/time/instant.ts";
import { type WatchCreateRequest, WatchRequest, type WatchResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Event } from "../../proto/gen/mvccpb/kv.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import type { QuorateError } from "../errors.ts";
import { type Header, toHeader } from "../keys/key-value.ts";
import { CatchUp, type Position } from "./catch-up.ts";
import { confirmsLeader, forwardedProbeRequest, lagMsOf, probeRequest, watchesBehindOf } from "./stream-liveness.ts";

/** The callbacks through which the multiplexer drives a watch. */
export interface MuxWatcher {
  /** Returns the create request for the watch's current position. */
  createRequest(): Omit<WatchCreateRequest, "watchId" | "fragment">;
  /** The member has confirmed the watch. `revision` is the member's current revision. */
  onCreated(revision: bigint): void;
  /** Whether any member has ever confirmed the watch. */
  isEstablished(): boolean;
  /** The stream failed, or its member has no capacity for the watch. The watch stays attached and is recreated. */
  onInterrupted?(): void;
  /** Receives the events of complete revisions, in order. */
  onEvents(events: readonly Event[], header: Header): void;
  /** Every event up to and including the header's revision was received. */
  onProgress(header: Header): void;
  /** The watch has received every change that was made before `at`. */
  onCurrent?(at: Instant): void;
  /** The requested revision has been compacted. The watch is now detached. */
  onCompacted(compactRevision: bigint): void;
  /** The watch failed permanently and is now detached. */
  onFailed(error: QuorateError): void;
}

export interface WatchStreamOptions {
  readonly call: StreamCall;
  readonly clock: Clock;
  /** The highest revision that the client has seen on any member. */
  readonly revisionSeen: () => bigint;
  /** Returns the revision of a linearizable read of `key`, or `undefined` if the read fails or the stream has ended. */
  readonly readRevision: (key: Uint8Array) => Promise<bigint | undefined>;
  /** A member with a larger lag counts as lagging. */
  readonly maxLagMs: number;
  /** @param isAhead The watch has received revisions that the member does not have. */
  readonly onCreated: (isAhead: boolean) => void;
  /** The member has rejected or canceled a watch, which has been removed from the stream. */
  readonly onCanceled: (watcher: MuxWatcher, response: WatchResponse) => void;
  readonly onProbeAnswered: (isLagging: boolean) => void;
  /** The response to a probe does not show that the member is in contact with a leader. etcd's never does. */
  readonly onLeaderUnconfirmed: () => void;
}

/** A watch whose create request has been sent. */
interface StreamWatch {
  readonly isProbe: false;
  readonly watcher: MuxWatcher;
  readonly requestedId: bigint;
  readonly startRevision: bigint;
  /** Set once the member has confirmed the watch. */
  confirmed?: { readonly id: bigint; readonly position: Position };
  /** Events of a fragmented response, collected until the last fragment. */
  fragments: Event[];
}

interface Probe {
  readonly isProbe: true;
  readonly sentAt: Instant;
  readonly revisionSeen: bigint;
  /**
   * Set only behind etcd's gRPC proxy. The proxy requires no leader for its upstream stream, so a partitioned member keeps
   * responding there, and only a linearizable read shows that it is behind.
   */
  readonly clusterRevision: Promise<bigint | undefined> | undefined;
}

/** The watch ID of rejections, and of progress notifications that apply to all watches. */
const everyWatch = -1n;
/** Limits the confirmations that a probe or an event can wait behind, when thousands of watches start at once. */
const maxPendingCreates = 256;
/** Older requests are taken to have been ignored. */
const maxPendingProgress = 16;

export class WatchStream {
  readonly #options: WatchStreamOptions;
  readonly #catchUp = new CatchUp(() => this.#sendProgressRequest());
  /** Watches whose create request has not been sent, oldest first. */
  readonly #waiting = new Set<MuxWatcher>();
  /** Watches for which the member had no capacity, oldest first. */
  readonly #postponed = new Set<MuxWatcher>();
  readonly #watches = new Map<MuxWatcher, StreamWatch>();
  readonly #byId = new Map<bigint, StreamWatch>();
  /** Create requests without a response, oldest first, including those of watches that were removed. */
  readonly #unanswered: (StreamWatch | Probe)[] = [];
  /**
   * Whether the server has used the ID that we requested. etcd's gRPC proxy assigns its own and responds in any order, so
   * until then only one request is in flight.
   */
  #acceptsIds = false;
  /** 0 would let the server choose. */
  #nextId = 1n;
  #lastProbe: Probe | undefined;
  /** The previous probe's response, and the revision that the client had seen when it sent that probe. */
  #lastResult = { memberRevision: 0n, revisionSeen: 0n };
  /** Progress requests without a response, including those that the member has ignored. */
  #pendingProgress = 0;
  /** How many notifications to pass on, up to the one that the application requested. The others only serve as evidence. */
  #wantedProgress = 0;
  #responses = 0;

  constructor(options: WatchStreamOptions) {
    this.#options = options;
  }

  /** The number of responses so far. */
  get responses(): number {
    return this.#responses;
  }

  /** The oldest request without a response. */
  get awaited(): { readonly isProbe: boolean } | undefined {
    return this.#unanswered[0];
  }

  add(watcher: MuxWatcher): void {
    this.#waiting.add(watcher);
    this.#sendCreates();
  }

  get hasPostponed(): boolean {
    return this.#postponed.size > 0;
  }

  /** Creates a rejected watch again later. One is tried with each probe, and two more with each confirmation. */
  postpone(watcher: MuxWatcher): void {
    this.#postponed.add(watcher);
  }

  #retryPostponed(count: number): void {
    for (const watcher of this.#postponed) {
      if (count-- === 0) return;
      this.#postponed.delete(watcher);
      this.#waiting.add(watcher);
    }
  }

  /** Cancels the watch. If the member has yet to confirm it, that happens when it does. */
  remove(watcher: MuxWatcher): void {
    this.#waiting.delete(watcher);
    this.#postponed.delete(watcher);
    const confirmed = this.#forget(watcher);
    if (confirmed !== undefined) this.#cancel(confirmed.id);
  }

  requestProgress(): void {
    this.#sendProgressRequest();
    this.#wantedProgress = this.#pendingProgress;
  }

  /** Sends a probe if the last one was answered and is `intervalMs` old. */
  poll(intervalMs: number): void {
    const { clock } = this.#options;
    const last = this.#lastProbe;
    if (last !== undefined && this.#unanswered.includes(last)) return;
    if (last !== undefined && ageMsOf(clock, last.sentAt) < intervalMs) this.#catchUp.requestProgressIfBehind();
    else if (this.#acceptsIds || this.#unanswered.length === 0) this.#sendProbe();
  }

  receive(response: WatchResponse): void {
    this.#responses += 1;
    const watch = this.#byId.get(response.watchId);
    if (watch !== undefined) this.#onWatchResponse(watch, response);
    else if (response.created) this.#onCreateResponse(response);
    else if (response.watchId === everyWatch && !response.canceled) this.#onStreamProgress(response);
  }

  #send(requestUnion: NonNullable<WatchRequest["requestUnion"]>): void {
    this.#options.call.write(WatchRequest.encode({ requestUnion }).finish());
  }

  #sendProbe(): void {
    const { clock, revisionSeen, readRevision } = this.#options;
    const [confirmed] = this.#byId.values();
    // Only etcd's gRPC proxy confirms a watch without using our ID.
    const key = this.#acceptsIds ? undefined : confirmed?.watcher.createRequest().key;
    // The proxy assigns an ID to this probe too. Our IDs must stay above its IDs; see `#onConfirmed`.
    if (key !== undefined) this.#nextId += 1n;
    const sentAt = instantOf(clock);
    this.#lastProbe = {
      isProbe: true,
      sentAt,
      revisionSeen: revisionSeen(),
      clusterRevision: key && readRevision(key),
    };
    this.#unanswered.push(this.#lastProbe);
    this.#send({ $case: "createRequest", value: key === undefined ? probeRequest : forwardedProbeRequest(key) });
  }

  #sendProgressRequest(): void {
    this.#pendingProgress = Math.min(maxPendingProgress, this.#pendingProgress + 1);
    this.#send({ $case: "progressRequest", value: {} });
  }

  #cancel(watchId: bigint): void {
    this.#send({ $case: "cancelRequest", value: { watchId } });
  }

  #forget(watcher: MuxWatcher): StreamWatch["confirmed"] {
    const confirmed = this.#watches.get(watcher)?.confirmed;
    this.#watches.delete(watcher);
    if (confirmed === undefined) return undefined;
    this.#byId.delete(confirmed.id);
    this.#catchUp.remove(confirmed.position);
    return confirmed;
  }

  #sendCreates(): void {
    for (const watcher of this.#waiting) {
      if (this.#unanswered.length >= (this.#acceptsIds ? maxPendingCreates : 1)) return;
      this.#waiting.delete(watcher);
      // Fragmentation keeps a very large revision within the message size limit.
      const value = { ...watcher.createRequest(), watchId: this.#nextId++, fragment: true };
      const { watchId: requestedId, startRevision } = value;
      const watch: StreamWatch = { isProbe: false, watcher, requestedId, startRevision, fragments: [] };
      this.#watches.set(watcher, watch);
      this.#unanswered.push(watch);
      this.#send({ $case: "createRequest", value });
    }
  }

  /** A rejection has no watch ID, so responses are matched to requests by their order. */
  #onCreateResponse(response: WatchResponse): void {
    const request = this.#unanswered.shift();
    if (request === undefined) return;
    if (request.isProbe) this.#onProbeResponse(request, response);
    else if (!response.canceled) this.#onConfirmed(request, response);
    else if (this.#watches.get(request.watcher) === request) this.#onWatchResponse(request, response);
    if (request.isProbe || !response.canceled) this.#retryPostponed(request.isProbe ? 1 : 2);
    this.#sendCreates();
  }

  #onConfirmed(watch: StreamWatch, { watchId: id, header }: WatchResponse): void {
    const { watcher, requestedId, startRevision } = watch;
    // The proxy's IDs count from 0 and skip rejected requests, so they are always lower than ours.
    this.#acceptsIds = id === requestedId;
    if (!this.#acceptsIds) this.#catchUp.disableProgress();
    if (this.#watches.get(watcher) !== watch) {
      this.#cancel(id);
      return;
    }
    const revision = header?.revision ?? 0n;
    watch.confirmed = { id, position: this.#catchUp.add(startRevision, revision, (at) => watcher.onCurrent?.(at)) };
    this.#byId.set(id, watch);
    watcher.onCreated(revision);
    this.#options.onCreated(revision < startRevision - 1n);
  }

  #onProbeResponse(probe: Probe, response: WatchResponse): void {
    if (!response.canceled) this.#cancel(response.watchId);
    // A response without a revision comes from etcd's gRPC proxy itself, and is no evidence about a member.
    const isFromMember = (response.header?.revision ?? 0n) > 0n;
    if (probe.clusterRevision === undefined) {
      if (isFromMember) this.#onEvidence(probe, response);
    } else if (isFromMember) {
      void probe.clusterRevision.then((revision) => {
        if (revision !== undefined) this.#onEvidence({ ...probe, revisionSeen: revision }, response);
      });
    } else {
      // The proxy rejects a valid probe once the stream's token has expired. A new stream gets a new token.
      this.#options.onProbeAnswered(true);
    }
    if (!confirmsLeader(response)) this.#options.onLeaderUnconfirmed();
  }

  #onEvidence({ sentAt, revisionSeen }: Probe, response: WatchResponse): void {
    const memberRevision = response.header?.revision ?? 0n;
    const lagMs = lagMsOf(response);
    const at = { monotonicMs: sentAt.monotonicMs - lagMs, wallMs: sentAt.wallMs - lagMs };
    const revision = memberRevision > revisionSeen ? memberRevision : revisionSeen;
    const behind = watchesBehindOf(response);
    if (behind === undefined) this.#catchUp.onProbe({ at, revision }, memberRevision);
    else this.#catchUp.onReport({ at, revision }, memberRevision, this.#positionsOf(behind));
    const last = this.#lastResult;
    const hasStoppedApplying = memberRevision === last.memberRevision && memberRevision < last.revisionSeen;
    this.#lastResult = { memberRevision, revisionSeen };
    this.#options.onProbeAnswered(hasStoppedApplying || lagMs > this.#options.maxLagMs);
  }

  #positionsOf(ids: readonly bigint[] | "all"): ReadonlySet<Position | undefined> {
    return new Set((ids === "all" ? [...this.#byId.keys()] : ids).map((id) => this.#byId.get(id)?.confirmed?.position));
  }

  #onWatchResponse(watch: StreamWatch, response: WatchResponse): void {
    const { watcher } = watch;
    if (response.canceled) {
      // Until a compacted watch is canceled, the member keeps its ID and sends no progress notifications on this stream.
      if (response.compactRevision > 0n) this.remove(watcher);
      else this.#forget(watcher);
      this.#options.onCanceled(watcher, response);
    } else if (response.events.length > 0 || watch.fragments.length > 0) this.#onEvents(watch, response);
    else if (!response.created && response.header !== undefined) watcher.onProgress(response.header);
  }

  #onEvents(watch: StreamWatch, response: WatchResponse): void {
    const events = watch.fragments.length === 0 ? response.events : watch.fragments.concat(response.events);
    watch.fragments = response.fragment ? events : [];
    if (response.fragment) return;
    watch.watcher.onEvents(events, toHeader(response.header));
    const revision = events.at(-1)?.kv?.modRevision;
    if (revision !== undefined) this.#catchUp.onEvents(watch.confirmed!.position, revision);
  }

  #onStreamProgress({ header }: WatchResponse): void {
    if (header === undefined) return;
    if (this.#wantedProgress > 0) for (const { watcher } of [...this.#byId.values()]) watcher.onProgress(header);
    this.#wantedProgress = Math.max(0, this.#wantedProgress - 1);
    this.#pendingProgress = Math.max(0, this.#pendingProgress - 1);
    this.#catchUp.onProgress(header.revision);
  }
}
