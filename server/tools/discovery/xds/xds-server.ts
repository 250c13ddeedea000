// The gRPC server for xDS clients.

import { ServerCredentials } from "@grpc/grpc-js";
import { type CallContext, createServer, type Server, ServerError, Status } from "nice-grpc";
import { formatDestination } from "../../../../recipes/registry/calls/destination.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { LogFields, Logger } from "../../../lib/logger.ts";
import type { Metrics } from "../../../lib/metrics/metrics.ts";
import { bindHostOf, unmapped } from "../../../lib/system/system-dual-stack.ts";
import type { KeyPair, KeyPairSource } from "../../../lib/system/system-https.ts";
import type { RegistryView } from "../registry-view.ts";
import { AdsStream } from "./ads-stream.ts";
import { type DiscoveryRequest, decodeRequest } from "./envoy-types.ts";
import { type Lookup, systemLookup } from "./host-resolver.ts";
import { ResourceCache } from "./resource-cache.ts";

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
  readonly logger: Logger;
  /** Default: 10,000. */
  readonly maxStreams?: number;
  /** The memory for encoded resources, subscriptions and unacknowledged responses. Default: 512 MiB. */
  readonly maxCacheBytes?: number;
  /** Default: the system resolver. */
  readonly lookup?: Lookup;
}

const notSent = (): never => {
  throw new Error("a server does not encode requests or decode responses");
};

/** Responses are already encoded. The incremental method is missing, so grpc-js responds to it with UNIMPLEMENTED. */
const adsDefinition = {
  stream: {
    path: "/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources",
    requestStream: true,
    responseStream: true,
    requestDeserialize: decodeRequest,
    responseSerialize: (bytes: Uint8Array) => bytes,
    requestSerialize: notSent as (request: DiscoveryRequest) => Uint8Array,
    responseDeserialize: notSent as (bytes: Uint8Array) => Uint8Array,
    options: {},
  },
} as const;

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
const certificateIntervalMs = 5_000;

export class XdsServer {
  readonly #options: XdsServerOptions;
  readonly #logger: Logger;
  readonly #server: Server = createServer(channelOptions);
  readonly #cache: ResourceCache;
  readonly #credentials: ReloadingCredentials | undefined;
  readonly #unsubscribe: () => void;
  readonly #streams = new Set<AdsStream>();
  readonly #scheduled = new Set<() => void>();
  #warnings = { reasons: new Set<string>(), untilMs: 0 };
  #port = 0;

  private constructor(options: XdsServerOptions) {
    const { view, tls, clock, lookup = systemLookup } = options;
    this.#options = options;
    this.#logger = options.logger.child("discovery/xds");
    this.#cache = new ResourceCache({ view, lookup, clock, logger: this.#logger });
    this.#credentials = tls && new ReloadingCredentials(tls, clock);
    // A view without access to the registry is empty, which must not reach the clients.
    this.#unsubscribe = view.onChange(() => {
      if (!view.isReady) this.#endStreams(this.#notReady());
    });
    this.#server.add(adsDefinition, { stream: (requests, context) => this.#serve(requests, context) });
    options.metrics.gauge("quorate_registry_xds_streams").set(0);
  }

  /** @throws An error with the `code` of the Node.js error, such as `EADDRINUSE`, if listening fails. */
  static async start(options: XdsServerOptions): Promise<XdsServer> {
    const xds = new XdsServer(options);
    try {
      await xds.#listen();
      return xds;
    } catch (cause) {
      await xds.close(0);
      // grpc-js reports the cause only in its message.
      const { message } = cause as Error;
      const [reason = message, code = "ENOTFOUND"] = /listen (E[A-Z]+).*(?=\]$)/.exec(message) ?? [];
      throw Object.assign(new Error(reason, { cause }), { code });
    }
  }

  get port(): number {
    return this.#port;
  }

  /** Ends the streams, whose clients keep their endpoints. Connections that remain after `timeoutMs` are destroyed. */
  async close(timeoutMs: number): Promise<void> {
    const closed = this.#server.shutdown();
    this.#endStreams(new ServerError(Status.UNAVAILABLE, "the registry server is shutting down"));
    this.#unsubscribe();
    this.#cache.close();
    this.#credentials?.close();
    let timer: Timer | undefined;
    await Promise.race([
      closed,
      new Promise<void>((resolve) => (timer = this.#options.clock.setTimer(timeoutMs, resolve))),
    ]);
    timer?.cancel();
    this.#server.forceShutdown();
  }

  async #listen(): Promise<void> {
    const { host, port } = this.#options.address;
    this.#port = await this.#server.listen(
      formatDestination({ host: await bindHostOf(host), port }),
      this.#credentials,
    );
  }

  async *#serve(requests: AsyncIterable<DiscoveryRequest>, { signal, peer }: CallContext): AsyncGenerator<Uint8Array> {
    const { view, metrics, clock, maxStreams = 10_000, maxCacheBytes = 512 * 1024 * 1024 } = this.#options;
    // Clients would trust an empty list. After an error, they keep what they have and try again.
    if (!view.isReady) throw this.#notReady();
    const stream = new AdsStream({
      ...{ cache: this.#cache, maxCacheBytes, clock },
      schedule: (wake) => this.#schedule(wake),
      onResponse: (type) => metrics.counter("quorate_registry_xds_responses_total", { type }).add(1),
      onNack: (type, reason, node) => {
        metrics.counter("quorate_registry_xds_nacks_total", { type }).add(1);
        const fields = { type, node: node?.id, "user-agent": node?.userAgentName, peer: unmapped(peer) };
        this.#warnOnce("an xDS client rejected an update and keeps its previous state", reason, fields);
      },
    });
    const gauge = metrics.gauge("quorate_registry_xds_streams");
    gauge.set(this.#streams.add(stream).size);
    signal.addEventListener("abort", () => stream.end());
    try {
      if (this.#streams.size > maxStreams) {
        const message = `failed to accept the stream: the limit of ${maxStreams} is reached; run more registry servers`;
        throw new ServerError(Status.RESOURCE_EXHAUSTED, message);
      }
      if (!signal.aborted) yield* stream.run(requests);
    } catch (error) {
      // The client keeps its endpoints, so nobody would otherwise notice that it gets no updates.
      if (!signal.aborted && (error as ServerError).code !== Status.UNAVAILABLE) {
        this.#warnOnce("an xDS stream failed", (error as Error).message, { peer: unmapped(peer) });
      }
      throw error;
    } finally {
      stream.end();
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
    for (const stream of this.#streams) stream.end(error);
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

/** Server credentials that follow a renewed certificate. Those of `createSsl` are fixed. */
class ReloadingCredentials extends ServerCredentials {
  #timer: Timer | undefined;

  constructor(source: KeyPairSource, clock: Clock) {
    super({});
    let current: KeyPair | undefined;
    const reload = (): void => {
      const next = source();
      if (next !== current) this.updateSecureContextOptions(next);
      current = next;
      this.#timer = clock.setTimer(certificateIntervalMs, reload);
    };
    reload();
  }

  _equals(other: ServerCredentials): boolean {
    return other === this;
  }

  close(): void {
    this.#timer?.cancel();
  }
}
