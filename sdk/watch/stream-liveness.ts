// Decides when to probe a watch stream and when to abandon it. Behind an HTTP/2 proxy each stream may reach a different
// member, so a live connection does not show that the stream's member is alive.
import {
  WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchResponse,
} from "../../proto/gen/etcdserverpb/rpc.ts";

/**
 * A create request that every server rejects on the same stream: for its revision, which etcd checks before permissions,
 * or else for its empty range. A progress request would not do, because it often gets no response.
 */
export const probeRequest: WatchCreateRequest = WatchCreateRequest.fromPartial({
  key: Uint8Array.of(1),
  rangeEnd: Uint8Array.of(1),
  startRevision: -1n,
  // Asks Quorate which watches are behind.
  progressNotify: true,
});

/**
 * Returns a probe for etcd's gRPC proxy, which rejects `probeRequest` without asking a member. The proxy does forward a
 * valid watch from the current revision, on the upstream stream that carries the events. The caller must cancel that watch.
 *
 * @param key The first key of a confirmed watch, which the client is therefore permitted to read.
 */
export function forwardedProbeRequest(key: Uint8Array): WatchCreateRequest {
  const { NOPUT, NODELETE } = WatchCreateRequest_FilterType;
  // As a range, the key differs from the application's watches, so the proxy does not coalesce them with the probe.
  return WatchCreateRequest.fromPartial({
    key,
    rangeEnd: Buffer.concat([key, Uint8Array.of(0)]),
    filters: [NOPUT, NODELETE],
  });
}

/**
 * Returns how long before a probe its member was last known to have applied every committed write. Only Quorate reports
 * that. Other members are trusted until they end the stream for lack of a leader.
 */
export function lagMsOf({ cancelReason }: WatchResponse): number {
  return Number(/^quorate: member lag is at most (\d+) ms/.exec(cancelReason)?.[1] ?? 0);
}

/** Returns the IDs of the watches that lack events up to the response's revision, if the member reports them. */
export function watchesBehindOf({ cancelReason }: WatchResponse): readonly bigint[] | "all" | undefined {
  const list = /^quorate: .*; watches behind: (none|all|\d+(?:,\d+)*)/.exec(cancelReason)?.[1];
  if (list === undefined || list === "all") return list;
  return list === "none" ? [] : list.split(",").map(BigInt);
}

/** Less than an election timeout, and more than the time for which probes share a read barrier. */
const maxConfirmedLagMs = 500;

/** Whether the response to a probe shows that its member has just been in contact with a leader. */
export function confirmsLeader(response: WatchResponse): boolean {
  return response.cancelReason.startsWith("quorate: ") && lagMsOf(response) <= maxConfirmedLagMs;
}

export interface LivenessTimes {
  readonly probeAfterMs: number;
  readonly deadAfterMs: number;
}

/** What the stream and its connection have done, as of a tick. */
export interface StreamActivity {
  /** Increases whenever data arrives on the stream, including a part of a large message. */
  readonly streamData: number;
  readonly connectionBytes: number;
  /** The oldest request without a response. */
  readonly awaited: { readonly isProbe: boolean } | undefined;
}

export interface StreamTimeout {
  readonly reason: string;
  /** Whether a new stream to the same endpoint is unlikely to do better. */
  readonly isEndpointAtFault: boolean;
}

/** This many streams in a row get the normal timeouts, because a proxy may choose the same hung member again. */
const promptAttempts = 3;
const maxTimeoutFactor = 16;

/**
 * Follows the consecutive streams of one client. Time is counted in ticks, so that a pause of this process, after which
 * responses may be waiting in the socket, is not taken for silence.
 */
export class StreamLiveness {
  readonly tickMs: number;
  /** Shorter than `probeAfterMs`, so that the responses make the connection's health checks unnecessary. */
  readonly probeIntervalMs: number;
  readonly #times: LivenessTimes;
  /** Streams that timed out since a member last responded to a probe promptly. */
  #timeouts = 0;
  #previous: StreamActivity = { streamData: 0, connectionBytes: 0, awaited: undefined };
  #hasResponded = false;
  #silentMs = 0;
  /** For how long the same request has been the oldest without a response. */
  #awaitedMs = 0;
  /** Undefined unless the last probe found the member lagging. */
  #laggingMs: number | undefined;
  /** The connection's byte count when the stream began to owe a response. */
  #connectionBytesBefore = 0;

  constructor(times: LivenessTimes) {
    this.#times = times;
    this.tickMs = Math.min(250, times.probeAfterMs / 5);
    this.probeIntervalMs = times.probeAfterMs * 0.8 - this.tickMs / 2;
  }

  onOpened(activity: StreamActivity): void {
    this.#previous = activity;
    this.#connectionBytesBefore = activity.connectionBytes;
    this.#hasResponded = false;
    this.#silentMs = 0;
    this.#awaitedMs = 0;
    this.#laggingMs = undefined;
  }

  onProbeAnswered(isLagging: boolean): void {
    this.#laggingMs = isLagging ? (this.#laggingMs ?? 0) : undefined;
    if (!isLagging && this.#awaitedMs < this.#responseTimeoutMs) this.#timeouts = 0;
  }

  /** Call it every `tickMs`, after sending a probe that is due. Returns why the stream must be abandoned, if it must. */
  onTick(activity: StreamActivity): StreamTimeout | undefined {
    const previous = this.#previous;
    this.#previous = activity;
    const hasData = activity.streamData !== previous.streamData;
    this.#hasResponded ||= hasData;
    this.#silentMs = hasData ? 0 : this.#silentMs + this.tickMs;
    this.#awaitedMs = activity.awaited === previous.awaited ? this.#awaitedMs + this.tickMs : 0;
    if (this.#laggingMs !== undefined) this.#laggingMs += this.tickMs;
    if (hasData || previous.awaited === undefined) this.#connectionBytesBefore = activity.connectionBytes;
    const timeout = this.#findTimeout(activity);
    if (timeout !== undefined) this.#timeouts += 1;
    return timeout;
  }

  get #responseTimeoutMs(): number {
    return this.#times.deadAfterMs - this.#times.probeAfterMs;
  }

  #findTimeout({ awaited, connectionBytes }: StreamActivity): StreamTimeout | undefined {
    // Repeated timeouts point to a slow link or a busy cluster, which further restarts would only burden.
    const factor = Math.min(maxTimeoutFactor, 2 ** Math.max(0, this.#timeouts + 1 - promptAttempts));
    const { deadAfterMs } = this.#times;
    if ((this.#laggingMs ?? 0) >= this.#responseTimeoutMs * factor) {
      return { reason: "the member of the watch stream lags behind the cluster", isEndpointAtFault: true };
    }
    if (awaited === undefined) return undefined;
    if (!awaited.isProbe && this.#awaitedMs >= 4 * deadAfterMs * factor) {
      return { reason: `a watch was not confirmed within ${Math.round(this.#awaitedMs)} ms`, isEndpointAtFault: true };
    }
    // A connection that is silent too fails its own check, which a new stream would only restart.
    if (connectionBytes === this.#connectionBytesBefore) return undefined;
    if (this.#silentMs < (this.#hasResponded ? deadAfterMs : this.#responseTimeoutMs) * factor) return undefined;
    const reason = `no data received on the watch stream for ${Math.round(this.#silentMs)} ms`;
    return { reason, isEndpointAtFault: this.#timeouts > 0 };
  }
}
