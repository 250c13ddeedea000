// One upstream watch stream, for watches with the same credentials. After a failure, it reconnects to any member and
// resumes each watch from its position.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { backoffMs } from "../../../lib/time/backoff.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { type WatchCreateRequest, WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { CallFailure, Metadata, StreamCall } from "../../../sdk/for-recipes.ts";
import type { Upstream } from "../grpc/upstream.ts";
import { readResponse, type UpstreamResponse } from "./watch-message.ts";

export interface UpstreamWatcher {
  /** Returns the create request that resumes the watch from its current position. */
  createRequest(): Omit<WatchCreateRequest, "watchId" | "fragment">;
  /** Receives every upstream response for this watch. */
  onResponse(response: UpstreamResponse): void;
}

export interface UpstreamStreamOptions {
  readonly upstream: Upstream;
  readonly metadata: Metadata;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Transforms each encoded event, to remove the namespace. */
  readonly rewrite?: (event: Uint8Array) => Uint8Array;
  /** Called when no member has been usable for `downMs`, to notify clients that require a leader. */
  readonly onDown: () => void;
}

const path = "/etcdserverpb.Watch/Watch";
const everyWatch = -1n;
const reconnectBackoff = { initialMs: 40, maxMs: 1_000 };
/** Three election timeouts, the time after which a member reports that it has no leader. */
const downMs = 3_000;
/**
 * How long a stream may stay silent while it owes a response. Behind an HTTP/2 proxy, the connection outlives a hung
 * member. The time is longer than the connection's own check, and doubles with each timeout because the link may be slow.
 */
const silenceLimit = { initialMs: 3_000, maxMs: 48_000 };

/**
 * Progress requests within this time share one upstream request. Every SDK client sends one each second, and a member
 * visits all watchers of the stream for each.
 */
export const minProgressIntervalMs = 50;
/** The callbacks of older upstream requests are dropped, because a member ignores requests while a watch is behind. */
const maxPendingProgress = 100;

type ProgressCallback = (revision: number) => void;

export class UpstreamStream {
  readonly #options: UpstreamStreamOptions;
  readonly #watchers = new Map<bigint, UpstreamWatcher>();
  readonly #ids = new Map<UpstreamWatcher, bigint>();
  /** IDs of pending create requests, in order, because a rejection does not include the watch ID. */
  #pendingCreates: bigint[] = [];
  readonly #closing = new AbortController();
  #call: StreamCall | undefined;
  /** Set by the first watch. From then on there is exactly one call, attempt to open one, or backoff timer. */
  #isStarted = false;
  #failures = 0;
  #timer: Timer | undefined;
  #silenceTimer: Timer | undefined;
  #maxSilenceMs = silenceLimit.initialMs;
  #brokenMs: number | undefined;
  #nextId = 1n;
  /** The callbacks of each upstream progress request without a response, oldest first. */
  #pendingProgress: ProgressCallback[][] = [];
  /** The callbacks that wait for `#progressTimer` to send the next request. */
  #unsentProgress: ProgressCallback[] = [];
  #progressTimer: Timer | undefined;

  constructor(options: UpstreamStreamOptions) {
    this.#options = options;
  }

  add(watcher: UpstreamWatcher): void {
    const id = this.#nextId++;
    this.#watchers.set(id, watcher);
    this.#ids.set(watcher, id);
    if (this.#call !== undefined) this.#create(id, watcher);
    else if (!this.#isStarted) this.#open();
  }

  /** Cancels the watch. The watcher receives no further responses. */
  remove(watcher: UpstreamWatcher): void {
    const id = this.#ids.get(watcher);
    if (id === undefined) return;
    this.#forget(id);
    this.#send({ $case: "cancelRequest", value: { watchId: id } });
  }

  /** Calls back with a revision up to which all watches are synced. The member may never respond. */
  requestProgress(onProgress: ProgressCallback): void {
    this.#unsentProgress.push(onProgress);
    if (this.#progressTimer === undefined) this.#sendProgressRequest();
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
    this.#silenceTimer?.cancel();
    this.#progressTimer?.cancel();
    this.#call?.cancel();
    this.#call = undefined;
    this.#watchers.clear();
    this.#ids.clear();
  }

  #forget(id: bigint): void {
    const watcher = this.#watchers.get(id);
    if (watcher !== undefined) this.#ids.delete(watcher);
    this.#watchers.delete(id);
  }

  #send(requestUnion: NonNullable<WatchRequest["requestUnion"]>): void {
    this.#call?.write(WatchRequest.encode({ requestUnion }).finish());
  }

  #sendProgressRequest(): void {
    this.#pendingProgress.push(this.#unsentProgress);
    if (this.#pendingProgress.length > maxPendingProgress) this.#pendingProgress.shift();
    this.#unsentProgress = [];
    this.#send({ $case: "progressRequest", value: {} });
    this.#progressTimer = this.#options.clock.setTimer(minProgressIntervalMs, () => {
      this.#progressTimer = undefined;
      if (this.#unsentProgress.length > 0) this.#sendProgressRequest();
    });
  }

  #create(watchId: bigint, watcher: UpstreamWatcher): void {
    this.#pendingCreates.push(watchId);
    this.#send({ $case: "createRequest", value: { ...watcher.createRequest(), watchId, fragment: false } });
    this.#expectResponse();
  }

  #expectResponse(): void {
    if (this.#pendingCreates.length === 0) return;
    this.#silenceTimer ??= this.#options.clock.setTimer(this.#maxSilenceMs, () => {
      const reason = `no response within ${this.#maxSilenceMs} ms`;
      this.#maxSilenceMs = Math.min(silenceLimit.maxMs, this.#maxSilenceMs * 2);
      this.#call?.cancel();
      this.#onEnd(reason);
    });
  }

  #stopExpecting(): void {
    this.#silenceTimer?.cancel();
    this.#silenceTimer = undefined;
  }

  #open(): void {
    if (this.#closing.signal.aborted) return;
    this.#isStarted = true;
    const { upstream, metadata } = this.#options;
    let call: StreamCall | undefined;
    let isEnded = false;
    const handlers = {
      onMessage: (message: Uint8Array) => this.#onMessage(message),
      onEnd: (failure: CallFailure | undefined) => {
        isEnded = true;
        if (call !== undefined && this.#call === call) this.#onEnd(failure?.message ?? "upstream stream closed");
      },
    };
    // Require a leader, so that a partitioned member ends the stream instead of stalling it.
    upstream.stream(path, { ...metadata, hasleader: "true" }, handlers, this.#closing.signal).then(
      (opened) => {
        call = opened;
        if (this.#closing.signal.aborted) return opened.cancel();
        this.#call = opened;
        this.#pendingCreates = [];
        if (isEnded) return this.#onEnd("upstream stream closed");
        for (const [id, watcher] of this.#watchers) this.#create(id, watcher);
      },
      (error: Error) => this.#onEnd(error.message),
    );
  }

  #onEnd(reason: string): void {
    this.#call = undefined;
    this.#pendingProgress = [];
    this.#stopExpecting();
    if (this.#closing.signal.aborted) return;
    const { clock, logger, onDown } = this.#options;
    this.#brokenMs ??= clock.nowMs();
    if (clock.nowMs() - this.#brokenMs >= downMs) onDown();
    this.#failures += 1;
    logger.log("info", "upstream watch stream closed; reconnecting", { reason });
    this.#timer = clock.setTimer(backoffMs(reconnectBackoff, this.#failures), () => this.#open());
  }

  #onMessage(message: Uint8Array): void {
    const response = readResponse(message, this.#options.rewrite);
    const { about } = response;
    const revision = Number(about.header?.revision ?? 0n);
    this.#options.upstream.recordRevision(revision, about.header);
    this.#failures = 0;
    this.#brokenMs = undefined;
    if (about.watchId === everyWatch && !about.created && !about.canceled) {
      const waiters = this.#pendingProgress.splice(0).flat();
      // Newest first, so that a client's latest request supersedes its earlier ones.
      for (const waiter of waiters.reverse()) waiter(revision);
      return;
    }
    const id = about.created ? this.#pendingCreates.shift() : about.watchId;
    this.#stopExpecting();
    this.#expectResponse();
    // The response to a probe shows that the stream works again. A confirmation precedes the events that may be slow.
    if (about.created && about.canceled) this.#maxSilenceMs = silenceLimit.initialMs;
    const watcher = id === undefined ? undefined : this.#watchers.get(id);
    if (watcher === undefined) return;
    if (about.canceled) this.#forget(id!);
    watcher.onResponse(response);
  }
}
