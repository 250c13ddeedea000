// The gRPC server for xDS clients.
import { Server, type ServerDuplexStream } from "@grpc/grpc-js";
import { ServerError, Status } from "nice-grpc";
import { raceAbort } from "../../../lib/async/abort.ts";
import type { LogFields, StructuredLogger } from "../../../lib/log/logger.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import { unmapped } from "../../../lib/net/system-dual-stack.ts";
import type { KeyPairSource } from "../../../lib/net/system-https.ts";
import { maxDescriptors } from "../../../lib/process/system-descriptors.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { RegistryView } from "../registry-view.ts";
import { AdsStream } from "./ads-stream.ts";
import { type DiscoveryRequest, decodeRequest } from "./envoy-types.ts";
import { type Lookup, systemLookup } from "./host-resolver.ts";
import { ResourceCache } from "./resource-cache.ts";
import { type Admission, XdsListener } from "./xds-listener.ts";

export interface XdsOptions {
  /** Port 0 selects a free port. */
  readonly address: { readonly host: string; readonly port: number };
  /** Default: plaintext. */
  readonly tls?: KeyPairSource | undefined;
}

export interface XdsServerOptions extends XdsOptions {
  readonly view: RegistryView;
  readonly metrics: Metrics;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Default: 10,000. */
  readonly maxStreams?: number;
  /** Default: {@link defaultMaxConnections}. */
  readonly maxConnections?: number;
  /** The memory for encoded resources, subscriptions and unacknowledged responses. Default: {@link defaultMaxCacheBytes}. */
  readonly maxCacheBytes?: number;
  /** Default: the system resolver. */
  readonly lookup?: Lookup;
}

type AdsCall = ServerDuplexStream<DiscoveryRequest, Uint8Array>;

/** The incremental method is not registered, so grpc-js responds to it with UNIMPLEMENTED. */
const adsPath = "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources";

/** A connection has no stream limit: grpcio opens a stream for each target, and the excess ones would wait silently. */
const channelOptions = {
  "grpc.enable_channelz": 0,
  // Envoy names all services in each request. This is enough for 15,000 with the longest names.
  "grpc.max_receive_message_length": 4 * 1024 * 1024,
  // These release the streams of hosts that have failed, and connections without a stream.
  "grpc.keepalive_time_ms": 60_000,
  "grpc.keepalive_timeout_ms": 60_000,
  "grpc.max_connection_idle_ms": 60_000,
};

/** At most this many distinct reasons of failures are logged in `warningIntervalMs`, each once. */
const maxWarnings = 100;
const warningIntervalMs = 3_600_000;
const streamsPerTurn = 100;
/** How often a stale server sheds its clients. They come back if they find no current server. */
export const shedIntervalMs = 10_000;
/** Each new stream gets all its resources again, so the interval grows to shed at most 100 streams per second. */
const shedIntervalPerStreamMs = 10;
/** The time between GOAWAY and the end of the streams, in which a stream that has just started gets its resources. */
export const shedGraceMs = 1_000;

/** Returns 512 MiB, or a quarter of the container's memory limit if that is less. The limit is 0 if there is none. */
export const defaultMaxCacheBytes = (limitBytes: number): number =>
  Math.min(512 * 1024 * 1024, limitBytes > 0 ? limitBytes / 4 : Number.POSITIVE_INFINITY);

/** Leaves half of the file descriptors to DNS, the Consul API and the connections to the cluster. */
const defaultMaxConnections = (): number => Math.min(11_000, Math.floor(maxDescriptors() / 2));

export class XdsServer {
  readonly #options: XdsServerOptions;
  readonly #logger: StructuredLogger;
  readonly #grpc = new Server(channelOptions);
  readonly #listener: XdsListener;
  readonly #cache: ResourceCache;
  readonly #maxCacheBytes: number;
  readonly #unsubscribes: readonly (() => void)[];
  /** The peer of each stream. */
  readonly #streams = new Map<AdsStream, string>();
  readonly #scheduled = new Set<() => void>();
  #warnings = { reasons: new Set<string>(), untilMs: 0 };
  #shedTimer: Timer | undefined;

  private constructor(options: XdsServerOptions) {
    const { view, tls, clock, lookup = systemLookup, maxConnections = defaultMaxConnections() } = options;
    const logger = options.logger.child("discovery/xds");
    this.#options = options;
    this.#logger = logger;
    this.#cache = new ResourceCache({ view, lookup, clock, logger });
    this.#maxCacheBytes = options.maxCacheBytes ?? defaultMaxCacheBytes(process.constrainedMemory() ?? 0);
    this.#listener = new XdsListener({
      grpc: this.#grpc,
      tls,
      maxConnections,
      onConnectionLimit: (peer) => {
        const reason = `the limit of ${maxConnections} connections is reached`;
        this.#warnOnce("closed an xDS connection that has no stream", reason, { peer: unmapped(peer) });
      },
      admit: () => this.#admit(),
      clock,
      logger,
    });
    this.#unsubscribes = [view.onChange(() => this.#onViewChange()), view.onStaleChange(() => this.#shedIfStale())];
    const serve = (call: AdsCall): void => void this.#serve(call);
    // Responses are already encoded.
    this.#grpc.register(adsPath, serve, (bytes: Uint8Array) => bytes as Buffer, decodeRequest, "bidi");
    options.metrics.gauge("quorate_registry_xds_streams").set(0);
    this.#shedIfStale();
  }

  /** @throws The Node.js error if listening fails. */
  static async start(options: XdsServerOptions): Promise<XdsServer> {
    const xds = new XdsServer(options);
    try {
      await xds.#listener.listen(options.address);
      return xds;
    } catch (error) {
      await xds.close(0);
      throw error;
    }
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Ends the streams, whose clients keep their endpoints. Connections that remain after `timeoutMs` are destroyed. */
  async close(timeoutMs: number): Promise<void> {
    const closed = this.#listener.close(timeoutMs);
    this.#endStreams(new ServerError(Status.UNAVAILABLE, "the registry server is shutting down"));
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
    this.#shedTimer?.cancel();
    this.#cache.close();
    await closed;
    this.#grpc.forceShutdown();
  }

  /** A server without a list rejects connections, so that clients also prefer a stale server to it. */
  #admit(): Admission {
    const { view } = this.#options;
    if (!view.isReady) return "reject";
    return view.isStale ? "delay" : "accept";
  }

  /** A view without access to the registry is empty, which must not reach the clients. */
  #onViewChange(): void {
    if (this.#options.view.isReady) return;
    this.#listener.drain();
    this.#endStreams(this.#notReady());
  }

  /** Makes the clients reconnect, now and for as long as the view is stale. */
  #shedIfStale(): void {
    const { view, clock } = this.#options;
    this.#shedTimer?.cancel();
    if (!view.isStale) return;
    const streams = [...this.#streams];
    const intervalMs = Math.max(shedIntervalMs, streams.length * shedIntervalPerStreamMs);
    const error = new ServerError(
      Status.UNAVAILABLE,
      "the registry server is stale; reconnecting to find a current one",
    );
    this.#listener.drain();
    this.#shedTimer = clock.setTimer(shedGraceMs, () => {
      for (const [stream, peer] of streams) {
        // grpc-java would wait for a delayed handshake instead of trying its next address.
        if (stream.isJava) this.#listener.evict(peer);
        stream.end(error);
      }
      this.#shedTimer = clock.setTimer(intervalMs, () => this.#shedIfStale());
    });
  }

  async #serve(call: AdsCall): Promise<void> {
    const peer = call.getPeer();
    const canceled = new AbortController();
    const { signal } = canceled;
    call.once("cancelled", () => canceled.abort());
    try {
      for await (const response of this.#responses(call.iterator({ destroyOnReturn: false }), peer, signal)) {
        await raceAbort(new Promise((resolve) => call.write(response, resolve)), signal);
      }
      call.end();
    } catch (error) {
      if (signal.aborted) return;
      if ((error as ServerError).code !== Status.UNAVAILABLE) this.#onFailure(error as Error, peer);
      // grpc-js sends this as the status of the call.
      call.emit("error", error);
    }
  }

  /** The client would retry on the same connection forever, although another server may be able to serve it. */
  #onFailure({ message }: Error, peer: string): void {
    // The client keeps its endpoints, so nobody would otherwise notice that it gets no updates.
    this.#warnOnce("an xDS stream failed", message, { peer: unmapped(peer) });
    const hasOtherStreams = [...this.#streams.values()].includes(peer);
    if (!hasOtherStreams) this.#listener.evict(peer);
  }

  async *#responses(
    requests: AsyncIterable<DiscoveryRequest>,
    peer: string,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const { view, metrics, clock, maxStreams = 10_000 } = this.#options;
    // Clients would trust an empty list. After an error, they keep what they have and try again.
    if (!view.isReady) throw this.#notReady();
    const stream = new AdsStream({
      view,
      cache: this.#cache,
      maxCacheBytes: this.#maxCacheBytes,
      clock,
      schedule: (wake) => this.#schedule(wake),
      onResponse: (type) => metrics.counter("quorate_registry_xds_responses_total", { type }).add(1),
      onNack: (type, reason, node) => {
        metrics.counter("quorate_registry_xds_nacks_total", { type }).add(1);
        const fields = { type, node: node?.id, "user-agent": node?.userAgentName, peer: unmapped(peer) };
        this.#warnOnce("an xDS client rejected an update and keeps its previous state", reason, fields);
      },
    });
    const gauge = metrics.gauge("quorate_registry_xds_streams");
    gauge.set(this.#streams.set(stream, peer).size);
    signal.addEventListener("abort", () => stream.end());
    const release = this.#listener.retain(peer);
    try {
      if (this.#streams.size > maxStreams) {
        const message = `failed to accept the stream: the limit of ${maxStreams} is reached; run more registry servers`;
        throw new ServerError(Status.RESOURCE_EXHAUSTED, message);
      }
      yield* stream.run(requests);
    } finally {
      stream.end();
      release();
      this.#streams.delete(stream);
      gauge.set(this.#streams.size);
    }
  }

  /** Node.js writes HTTP/2 frames only between turns, so in one large turn the first client would wait for the last. */
  #schedule(wake: () => void): void {
    if (this.#scheduled.size === 0) this.#options.clock.nextTurn(() => this.#wakeSome());
    this.#scheduled.add(wake);
  }

  #wakeSome(): void {
    let count = 0;
    for (const wake of this.#scheduled) {
      this.#scheduled.delete(wake);
      wake();
      if (++count === streamsPerTurn) break;
    }
    if (this.#scheduled.size > 0) this.#options.clock.nextTurn(() => this.#wakeSome());
  }

  #notReady(): ServerError {
    const cause = this.#options.view.rejection?.message ?? "it has not been loaded from the cluster yet";
    return new ServerError(Status.UNAVAILABLE, `failed to serve the service registry: ${cause}`);
  }

  #endStreams(error: ServerError): void {
    for (const stream of this.#streams.keys()) stream.end(error);
  }

  /** All clients of one kind fail for the same reason, and keep retrying, so only the first occurrence is logged. */
  #warnOnce(message: string, reason: string, fields: LogFields): void {
    const nowMs = this.#options.clock.nowMs();
    if (nowMs >= this.#warnings.untilMs) this.#warnings = { reasons: new Set(), untilMs: nowMs + warningIntervalMs };
    const { reasons } = this.#warnings;
    if (reasons.has(reason) || reasons.size >= maxWarnings) return;
    reasons.add(reason);
    this.#logger.log("warn", message, { reason, ...fields });
  }
}
