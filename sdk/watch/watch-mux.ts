// Multiplexes all watches of a client on one gRPC stream. If the stream fails or its member is unavailable, it opens a
// new one and recreates each watch at its next revision.

import { backoffMs } from "../../lib/time/backoff.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { repeat, sleep } from "../../lib/time/timers.ts";
import { RangeRequest, RangeResponse, WatchResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import { kvMethods, watchMethod } from "../call/methods.ts";
import { isTokenRejected, isTransient, toClientError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { Endpoint } from "../connection/endpoint.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import { QuorateError, StoreMismatchError } from "../errors.ts";
import { runDetached } from "../internal/async-context.ts";
import type { Logger } from "../logger.ts";
import { ListingLimiter } from "./listing-limiter.ts";
import { type LivenessTimes, type StreamActivity, StreamLiveness } from "./stream-liveness.ts";
import { type MuxWatcher, WatchStream } from "./watch-stream.ts";

interface OpenStream {
  readonly call: StreamCall;
  readonly ready: Ready;
  readonly token: string | undefined;
  /** The member has been checked for a store mismatch. */
  isVerified: boolean;
  readonly watches: WatchStream;
  readonly ticker: Timer;
}

/** How long a stream without watches stays open. A contended lock needs a watch per acquisition, and a stream costs more. */
const lingerMs = 1000;

const restartBackoff = { initialMs: 50, maxMs: 1000 };
/** Delay between moves to another member while watches wait for capacity. A move recreates all watches of the client. */
const moveBackoff = { initialMs: 1000, maxMs: 30_000 };
const maxFullEndpoints = 16;

export class WatchMux {
  /** For how long evidence keeps a watch current. */
  readonly maxAgeMs: number;
  /** Separate, so that a new watch does not wait for a mass resync, nor a resync for many new watches. */
  readonly listings = { initial: new ListingLimiter(), resync: new ListingLimiter() } as const;
  readonly #invoker: UnaryInvoker;
  readonly #logger: Logger | undefined;
  readonly #connectTimeoutMs: number;
  readonly #liveness: StreamLiveness;
  #lingerTimer: Timer | undefined;
  readonly #closing = new AbortController();
  readonly #attached = new Set<MuxWatcher>();
  #stream: OpenStream | undefined;
  #isRunning = false;
  #failures = 0;
  /** The endpoints that were left for lack of capacity since all watches last fitted, latest first. */
  #fullEndpoints: readonly Endpoint[] = [];
  #nextMoveMs = Number.NEGATIVE_INFINITY;

  constructor(invoker: UnaryInvoker, logger: Logger | undefined, connectTimeoutMs: number, times: LivenessTimes) {
    this.#invoker = invoker;
    this.#logger = logger;
    this.#connectTimeoutMs = connectTimeoutMs;
    this.#liveness = new StreamLiveness(times);
    this.maxAgeMs = times.deadAfterMs;
  }

  /** URL of the endpoint that serves the stream. */
  get endpoint(): string | undefined {
    return this.#stream?.ready.endpoint.address.url;
  }

  /** Creates a server-side watch at the watcher's current position. */
  attach(watcher: MuxWatcher): void {
    if (this.#closing.signal.aborted || this.#attached.has(watcher)) return;
    this.#attached.add(watcher);
    if (this.#stream !== undefined) this.#stream.watches.add(watcher);
    else this.#run();
  }

  /** Cancels the server-side watch. The watcher receives no further callbacks. */
  detach(watcher: MuxWatcher): void {
    if (!this.#attached.delete(watcher)) return;
    this.#stream?.watches.remove(watcher);
    if (this.#attached.size > 0) return;
    this.#lingerTimer?.cancel();
    this.#lingerTimer = this.#invoker.clock.setTimer(lingerMs, () => {
      if (this.#attached.size === 0) this.#endStream();
    });
  }

  /** Requests a progress notification. The server sends one only if all watches on the stream are caught up. */
  requestProgress(): void {
    this.#stream?.watches.requestProgress();
  }

  close(): void {
    this.#closing.abort();
    this.#lingerTimer?.cancel();
    this.#endStream();
    this.#attached.clear();
  }

  #endStream(): void {
    this.#stream?.call.cancel();
    this.#stream?.ticker.cancel();
    this.#stream = undefined;
  }

  /** Opens the stream unless it is already being opened. */
  #run(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void runDetached(() => this.#openStream()).finally(() => {
      this.#isRunning = false;
      if (this.#stream === undefined && this.#attached.size > 0 && !this.#closing.signal.aborted) this.#run();
    });
  }

  async #openStream(): Promise<void> {
    const { signal } = this.#closing;
    const { clock, random } = this.#invoker;
    if (this.#failures > 0)
      await sleep(clock, backoffMs(restartBackoff, this.#failures, random), signal, { ref: false });
    if (this.#attached.size === 0 || signal.aborted) return;
    try {
      const ready = this.#invoker.pool.ready ?? (await this.#invoker.pool.acquire(this.#connectTimeoutMs, signal));
      const { metadata, token } = await this.#invoker.metadata({ signal });
      if (this.#attached.size === 0 || signal.aborted) return;
      // `hasleader` makes a partitioned member fail the stream instead of staying silent.
      const call = ready.connection.stream(
        watchMethod.path,
        { ...metadata, hasleader: "true" },
        {
          onMessage: (message) => this.#onMessage(message, stream),
          onEnd: (failure) => this.#onEnd(failure ?? streamEnded(), stream),
        },
      );
      const watches = new WatchStream({
        call,
        clock,
        revisionSeen: () => this.#invoker.guard.revision,
        readRevision: (key) => this.#readRevision(stream, key),
        maxLagMs: this.maxAgeMs,
        onCreated: (isAhead) => this.#onCreated(stream, isAhead),
        onCanceled: (watcher, response) => this.#onCanceled(stream, watcher, response),
        onProbeAnswered: (isLagging) => this.#liveness.onProbeAnswered(isLagging),
        onLeaderUnconfirmed: () => void ready.connection.liveness.checkLeader(),
      });
      const ticker = repeat(clock, this.#liveness.tickMs, () => {
        if (!this.#moveIfFull(stream)) this.#checkLiveness(stream);
      });
      const stream: OpenStream = { call, ready, token, isVerified: false, watches, ticker };
      this.#stream = stream;
      for (const watcher of this.#attached) watches.add(watcher);
      this.#liveness.onOpened(activityOf(stream));
    } catch (error) {
      this.#onOpenFailed(error);
    }
  }

  /** Bypasses the invoker, so that a failure causes no failover and the call does not keep the process alive. */
  async #readRevision(stream: OpenStream, key: Uint8Array): Promise<bigint | undefined> {
    const request = RangeRequest.encode(RangeRequest.fromPartial({ key, countOnly: true })).finish();
    const options = { metadata: this.#invoker.knownMetadata().metadata, timeoutMs: this.maxAgeMs };
    try {
      const response = await stream.ready.connection.unary(kvMethods.range.path, request, options);
      return this.#stream === stream ? RangeResponse.decode(response).header?.revision : undefined;
    } catch (error) {
      // The growing staleness reports the failure.
      if (error instanceof CallFailure) return undefined;
      throw error;
    }
  }

  /** Leaves a member that has no capacity for all established watches. Returns whether it did. */
  #moveIfFull(stream: OpenStream): boolean {
    const { clock, random, pool } = this.#invoker;
    const { watches, ready } = stream;
    if (!watches.hasPostponed && watches.awaited === undefined) this.#fullEndpoints = [];
    if (!watches.hasPostponed || clock.nowMs() < this.#nextMoveMs) return false;
    this.#fullEndpoints = [ready.endpoint, ...this.#fullEndpoints].slice(0, maxFullEndpoints);
    this.#nextMoveMs = clock.nowMs() + backoffMs(moveBackoff, this.#fullEndpoints.length, random);
    const failure = new CallFailure(grpcStatus.unavailable, "the member has no capacity for all watches", "answered");
    // The pool would otherwise return to a preferred endpoint before it has tried the others.
    for (const endpoint of this.#fullEndpoints.slice(1, pool.endpoints.length - 1)) pool.fail(endpoint, failure);
    this.#onEnd(failure, stream);
    return true;
  }

  #checkLiveness(stream: OpenStream): void {
    stream.watches.poll(this.#liveness.probeIntervalMs);
    const timeout = this.#liveness.onTick(activityOf(stream));
    if (timeout === undefined) return;
    this.#invoker.reportTimeout(stream.token);
    // Only a failure that counts as answered makes the pool prefer other endpoints.
    const progress = timeout.isEndpointAtFault ? "answered" : "sent";
    this.#onEnd(new CallFailure(grpcStatus.unavailable, timeout.reason, progress), stream);
  }

  #onOpenFailed(error: unknown): void {
    if (this.#closing.signal.aborted) return;
    this.#failures += 1;
    if (error instanceof CallFailure) return;
    // Retrying would hide an authentication failure or a store mismatch.
    const isFinal = error instanceof StoreMismatchError || (error instanceof QuorateError && !error.retryable);
    if (isFinal) this.#failAll(error as QuorateError);
    else if (!(error instanceof QuorateError)) throw error;
  }

  #onEnd(failure: CallFailure, stream: OpenStream): void {
    if (this.#stream !== stream) return;
    this.#endStream();
    if (this.#closing.signal.aborted || this.#attached.size === 0) return;
    this.#interrupted();
    this.#failures += 1;
    const endpoint = stream.ready.endpoint;
    this.#logger?.info({ endpoint: endpoint.address.url, reason: failure.message }, "watch stream ended; reconnecting");
    if (this.#isTokenStale(failure)) this.#invoker.invalidateToken(stream.token);
    else if (failure.progress === "answered") {
      const error = toClientError(failure, "read", endpoint.address.url);
      if (!error.retryable && failure.status !== grpcStatus.canceled && failure.status !== grpcStatus.unknown) {
        this.#failAll(error);
        return;
      }
      if (endpoint.connection !== undefined) this.#invoker.pool.fail(endpoint, failure);
    }
    this.#run();
  }

  #interrupted(): void {
    for (const watcher of [...this.#attached]) watcher.onInterrupted?.();
  }

  #failAll(error: QuorateError): void {
    const watchers = [...this.#attached];
    this.#attached.clear();
    this.#endStream();
    for (const watcher of watchers) watcher.onFailed(error);
  }

  #onMessage(message: Uint8Array, stream: OpenStream): void {
    if (this.#stream !== stream) return;
    const response = WatchResponse.decode(message);
    const { endpoint } = stream.ready;
    // When etcd's gRPC proxy confirms a watch itself, it reports the start revision, which the store may not have reached.
    const isFromProxy = response.created && response.header?.clusterId === 0n;
    try {
      if (!isFromProxy) this.#invoker.guard.check(response.header, endpoint.address.url, "notApplied");
    } catch (error) {
      if (!(error instanceof StoreMismatchError)) throw error;
      this.#rejectMember(stream, error);
      return;
    }
    stream.watches.receive(response);
  }

  #onCreated(stream: OpenStream, isAhead: boolean): void {
    this.#invoker.pool.succeed(stream.ready.endpoint);
    this.#failures = 0;
    // A member behind the watch's position is either lagging or has a different store, which it would never report.
    if (isAhead && !stream.isVerified) void this.#verifyRevision(stream);
  }

  async #verifyRevision(stream: OpenStream): Promise<void> {
    stream.isVerified = true;
    const mismatch = await this.#invoker.verifyRevision(stream.ready.connection, this.#invoker.guard.revision);
    if (mismatch !== undefined && this.#stream === stream) this.#rejectMember(stream, mismatch);
  }

  /** Abandons a member that has a different store, and reconnects through the pool. */
  #rejectMember({ ready }: OpenStream, mismatch: StoreMismatchError): void {
    this.#endStream();
    this.#interrupted();
    this.#failures += 1;
    this.#invoker.pool.fail(ready.endpoint, mismatch);
    this.#run();
  }

  #onCanceled(stream: OpenStream, watcher: MuxWatcher, response: WatchResponse): void {
    if (response.compactRevision > 0n) {
      this.detach(watcher);
      watcher.onCompacted(response.compactRevision);
      return;
    }
    const failure = failureOf(response.cancelReason);
    if (this.#isTokenStale(failure) || isTransient(failure)) {
      this.#onEnd(failure, stream);
      return;
    }
    const { url } = stream.ready.endpoint.address;
    const error = toClientError(failure, "read", url, {
      denialOf: () => this.#invoker.explainDenial([["read", watcher.createRequest()]]),
    });
    // Only a new watch is rejected for lack of capacity. An established one must survive the loss of its member.
    if (error.retryable && watcher.isEstablished()) {
      stream.watches.postpone(watcher);
      watcher.onInterrupted?.();
      return;
    }
    this.detach(watcher);
    watcher.onFailed(error);
  }

  /** Whether the token was rejected and can be replaced. The rejection of a fixed token is final. */
  #isTokenStale(failure: CallFailure): boolean {
    return isTokenRejected(failure) && this.#invoker.canRenewToken;
  }
}

function activityOf({ watches, ready: { connection } }: OpenStream): StreamActivity {
  const streamData = watches.responses + connection.watchBytesRead;
  return { streamData, connectionBytes: connection.bytesRead, awaited: watches.awaited };
}

/** Parses a cancel reason, in which etcd formats a gRPC error: `rpc error: code = PermissionDenied desc = …`. */
function failureOf(reason: string): CallFailure {
  const text = /desc = (.*)$/s.exec(reason)?.[1] ?? reason;
  const code = /code = (\w+)/.exec(reason)?.[1] ?? "";
  const status = grpcStatus[(code.charAt(0).toLowerCase() + code.slice(1)) as keyof typeof grpcStatus];
  return new CallFailure(status ?? grpcStatus.unknown, text === "" ? "watch canceled by the server" : text, "answered");
}
