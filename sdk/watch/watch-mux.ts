// Multiplexes all watches of a client on one gRPC stream. If the stream fails or its member is unavailable, it opens a
// new one and recreates each watch at its next revision.
import {
  type WatchCreateRequest,
  WatchRequest,
  type WatchRequest as WatchRequestType,
  WatchResponse,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Event } from "../../proto/gen/mvccpb/kv.ts";
import { watchMethod } from "../call/methods.ts";
import { permissionsOfWatch } from "../call/required-permissions.ts";
import { isTokenRejected, isTransient, toClientError } from "../call/server-errors.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import type { Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus, streamEnded } from "../connection/grpc-status.ts";
import type { StreamCall } from "../connection/stream-call.ts";
import { QuorateError, StoreMismatchError } from "../errors.ts";
import { backoffMs } from "../internal/backoff.ts";
import { sleep, type Timer } from "../internal/clock.ts";
import { type Header, toHeader } from "../keys/key-value.ts";
import type { Logger } from "../logger.ts";

/** The callbacks through which the multiplexer drives a watch. */
export interface MuxWatcher {
  /** Returns the create request for the watch's current position. */
  createRequest(): Omit<WatchCreateRequest, "watchId" | "fragment">;
  /** The member has confirmed the watch. `revision` is the member's current revision. */
  onCreated(revision: bigint): void;
  /** The stream failed. The watch stays attached and is recreated on the next stream. */
  onInterrupted(): void;
  /** Receives the events of complete revisions, in order. */
  onEvents(events: readonly Event[], header: Header): void;
  /** Every event up to and including the header's revision was received. */
  onProgress(header: Header): void;
  /** The requested revision has been compacted. The watch is now detached. */
  onCompacted(compactRevision: bigint): void;
  /** The watch failed permanently and is now detached. */
  onFailed(error: QuorateError): void;
}

interface Attached {
  readonly watcher: MuxWatcher;
  isCreated: boolean;
  /** The requested start revision; 0 for the next revision. */
  startRevision: bigint;
  /** When the create request was sent on the current stream. */
  requestedMs: number;
  /** Events of a fragmented response, collected until the last fragment. */
  fragments: Event[];
}

interface OpenStream {
  readonly call: StreamCall;
  readonly ready: Ready;
  readonly token: string | undefined;
  /** The member has been checked for a store mismatch. */
  isVerified: boolean;
  /** The IDs of the create requests without a response, oldest first, including those of watches that were detached. */
  readonly unanswered: Set<bigint>;
}

/** How long a stream without watches stays open. A contended lock needs a watch per acquisition, and a stream costs more. */
const lingerMs = 1000;

const restartBackoff = { initialMs: 50, maxMs: 1000 };
/** The watch ID of responses to a progress request, which apply to all watches. */
const everyWatch = -1n;

export class WatchMux {
  readonly #invoker: UnaryInvoker;
  readonly #logger: Logger;
  readonly #connectTimeoutMs: number;
  readonly #confirmMs: number;
  #confirmTimer: Timer | undefined;
  #lingerTimer: Timer | undefined;
  readonly #closing = new AbortController();
  readonly #attached = new Map<bigint, Attached>();
  readonly #ids = new Map<MuxWatcher, bigint>();
  #stream: OpenStream | undefined;
  /** A login that the next stream waits for, because the last stream timed out. */
  #tokenRenewal: Promise<void> | undefined;
  #isRunning = false;
  #failures = 0;
  /**
   * IDs are never reused, so that responses in flight for a canceled watch cannot reach a new one. 0 would let the
   * server choose.
   */
  #nextId = 1n;

  constructor(invoker: UnaryInvoker, logger: Logger, times: { connectTimeoutMs: number; confirmMs: number }) {
    this.#invoker = invoker;
    this.#logger = logger;
    this.#connectTimeoutMs = times.connectTimeoutMs;
    this.#confirmMs = times.confirmMs;
  }

  /** URL of the endpoint that serves the stream. */
  get endpoint(): string | undefined {
    return this.#stream?.ready.endpoint.address.url;
  }

  /** Creates a server-side watch at the watcher's current position. */
  attach(watcher: MuxWatcher): void {
    if (this.#closing.signal.aborted || this.#ids.has(watcher)) return;
    const id = this.#nextId++;
    this.#ids.set(watcher, id);
    const attached: Attached = { watcher, isCreated: false, startRevision: 0n, requestedMs: 0, fragments: [] };
    this.#attached.set(id, attached);
    if (this.#stream !== undefined) this.#sendCreate(id, attached);
    else this.#run();
  }

  /** Cancels the server-side watch. The watcher receives no further callbacks. */
  detach(watcher: MuxWatcher): void {
    const id = this.#ids.get(watcher);
    if (id === undefined) return;
    this.#forget(id, watcher);
    this.#send({ $case: "cancelRequest", value: { watchId: id } });
    if (this.#attached.size > 0) return;
    this.#lingerTimer?.cancel();
    this.#lingerTimer = this.#invoker.clock.setTimer(lingerMs, () => {
      if (this.#attached.size === 0) this.#endStream();
    });
  }

  /** Requests a progress notification. The server sends one only if all watches on the stream are caught up. */
  requestProgress(): void {
    this.#send({ $case: "progressRequest", value: {} });
  }

  close(): void {
    this.#closing.abort();
    this.#confirmTimer?.cancel();
    this.#lingerTimer?.cancel();
    this.#endStream();
    this.#attached.clear();
    this.#ids.clear();
  }

  #forget(id: bigint, watcher: MuxWatcher): void {
    this.#attached.delete(id);
    this.#ids.delete(watcher);
  }

  #endStream(): void {
    this.#stream?.call.cancel();
    this.#stream = undefined;
  }

  #send(requestUnion: NonNullable<WatchRequestType["requestUnion"]>): void {
    this.#stream?.call.write(WatchRequest.encode({ requestUnion }).finish());
  }

  #sendCreate(watchId: bigint, attached: Attached): void {
    attached.isCreated = false;
    attached.requestedMs = this.#invoker.clock.nowMs();
    attached.fragments = [];
    // Fragmentation keeps a very large revision within the message size limit.
    const value = { ...attached.watcher.createRequest(), watchId, fragment: true };
    attached.startRevision = value.startRevision;
    this.#stream?.unanswered.add(watchId);
    this.#send({ $case: "createRequest", value });
    this.#expectCreated();
  }

  /** Restarts the stream if a member passes health checks but does not confirm a watch in time. */
  #expectCreated(): void {
    if (this.#confirmTimer !== undefined) return;
    const stream = this.#stream;
    this.#confirmTimer = this.#invoker.clock.setTimer(this.#confirmMs, () => {
      this.#confirmTimer = undefined;
      const waiting = [...this.#attached.values()].filter((attached) => !attached.isCreated);
      if (waiting.length === 0 || this.#stream === undefined) return;
      const oldestMs = this.#invoker.clock.nowMs() - Math.min(...waiting.map((attached) => attached.requestedMs));
      if (this.#stream !== stream || oldestMs < this.#confirmMs) return this.#expectCreated();
      const text = `a watch was not confirmed within ${Math.round(oldestMs)} ms`;
      this.#tokenRenewal = this.#invoker.renewToken(this.#stream.token);
      this.#restart(this.#stream, new CallFailure(grpcStatus.unavailable, text, "answered"));
    });
  }

  /** Opens the stream unless it is already being opened. */
  #run(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    void this.#openStream().finally(() => {
      this.#isRunning = false;
      if (this.#stream === undefined && this.#attached.size > 0 && !this.#closing.signal.aborted) this.#run();
    });
  }

  async #openStream(): Promise<void> {
    const { signal } = this.#closing;
    if (this.#tokenRenewal !== undefined) await this.#tokenRenewal;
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
      const stream: OpenStream = { call, ready, token, isVerified: false, unanswered: new Set() };
      this.#stream = stream;
      for (const [id, attached] of this.#attached) this.#sendCreate(id, attached);
    } catch (error) {
      this.#onOpenFailed(error);
    }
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
    this.#stream = undefined;
    if (this.#closing.signal.aborted || this.#attached.size === 0) return;
    this.#interrupted();
    this.#failures += 1;
    const endpoint = stream.ready.endpoint;
    this.#logger.info({ endpoint: endpoint.address.url, reason: failure.message }, "watch stream ended; reconnecting");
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
    for (const { watcher } of [...this.#attached.values()]) watcher.onInterrupted();
  }

  #failAll(error: QuorateError): void {
    const watchers = [...this.#ids.keys()];
    this.#attached.clear();
    this.#ids.clear();
    this.#endStream();
    for (const watcher of watchers) watcher.onFailed(error);
  }

  #onMessage(message: Uint8Array, stream: OpenStream): void {
    if (this.#stream !== stream) return;
    const response = WatchResponse.decode(message);
    const { endpoint } = stream.ready;
    try {
      this.#invoker.guard.check(response.header, endpoint.address.url, "notApplied");
    } catch (error) {
      if (!(error instanceof StoreMismatchError)) throw error;
      this.#rejectMember(stream, error);
      return;
    }
    if (response.watchId === everyWatch && !response.created && !response.canceled) {
      for (const attached of this.#attached.values()) this.#onProgress(attached, response);
      return;
    }
    // A rejected create request has the watch ID -1. Responses are in order, so it is the oldest unanswered one.
    const [id = response.watchId] = response.watchId === everyWatch && response.created ? stream.unanswered : [];
    stream.unanswered.delete(id);
    const attached = this.#attached.get(id);
    // The watch was canceled locally.
    if (attached === undefined) return;
    if (response.canceled) this.#onCanceled(id, attached, response, stream);
    else if (response.created) this.#onCreated(attached, response, stream);
    else if (response.events.length > 0 || attached.fragments.length > 0) this.#onEvents(attached, response);
    else this.#onProgress(attached, response);
  }

  #onCreated(attached: Attached, response: WatchResponse, stream: OpenStream): void {
    attached.isCreated = true;
    this.#invoker.pool.succeed(stream.ready.endpoint);
    this.#failures = 0;
    const revision = response.header?.revision ?? 0n;
    attached.watcher.onCreated(revision);
    // A member behind the watch's position is either lagging or has a different store, which it would never report.
    if (revision < attached.startRevision - 1n && !stream.isVerified) void this.#verifyRevision(stream);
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

  #onEvents(attached: Attached, response: WatchResponse): void {
    attached.fragments.push(...response.events);
    if (response.fragment) return;
    const events = attached.fragments;
    attached.fragments = [];
    attached.watcher.onEvents(events, toHeader(response.header));
  }

  #onProgress(attached: Attached, response: WatchResponse): void {
    if (attached.isCreated && response.header !== undefined) attached.watcher.onProgress(response.header);
  }

  #onCanceled(id: bigint, attached: Attached, response: WatchResponse, stream: OpenStream): void {
    const { watcher } = attached;
    if (response.compactRevision > 0n) {
      // Until the watch is canceled, the member keeps its ID and sends no progress notifications on this stream.
      this.#send({ $case: "cancelRequest", value: { watchId: id } });
      this.#forget(id, watcher);
      watcher.onCompacted(response.compactRevision);
      return;
    }
    const failure = failureOf(response.cancelReason);
    if (this.#isTokenStale(failure) || isTransient(failure)) {
      this.#restart(stream, failure);
      return;
    }
    this.#forget(id, watcher);
    const { url } = stream.ready.endpoint.address;
    watcher.onFailed(toClientError(failure, "read", url, () => permissionsOfWatch(watcher.createRequest())));
  }

  /** Whether the token was rejected and can be replaced. The rejection of a fixed token is final. */
  #isTokenStale(failure: CallFailure): boolean {
    return isTokenRejected(failure) && this.#invoker.canRenewToken;
  }

  #restart(stream: OpenStream, failure: CallFailure): void {
    stream.call.cancel();
    this.#onEnd(failure, stream);
  }
}

/** Parses a cancel reason, in which etcd formats a gRPC error: `rpc error: code = PermissionDenied desc = …`. */
function failureOf(reason: string): CallFailure {
  const text = /desc = (.*)$/s.exec(reason)?.[1] ?? reason;
  const code = /code = (\w+)/.exec(reason)?.[1] ?? "";
  const status = grpcStatus[(code.charAt(0).toLowerCase() + code.slice(1)) as keyof typeof grpcStatus];
  return new CallFailure(status ?? grpcStatus.unknown, text === "" ? "watch canceled by the server" : text, "answered");
}
