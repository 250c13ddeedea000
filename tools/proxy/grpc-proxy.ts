// The composition root of the gRPC proxy, which serves the etcd API in front of a cluster. See DESIGN.md.

import { getHeapStatistics } from "node:v8";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { MemoryBudget } from "../../lib/memory-budget.ts";
import { type AllowedSites, noOtherSites } from "../../lib/net/foreign-requests.ts";
import { type HttpTlsOptions, httpGetText } from "../../lib/net/system-http-get.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { WatchRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Client } from "../../sdk/index.ts";
import { QuorateError } from "../../sdk/index.ts";
import { proxyDescriptions } from "../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../server/lib/metrics/prometheus-metrics.ts";
import { guardHttp } from "../../server/services/http/http-access.ts";
import { ConnectionMux } from "../../server/transport/connection-mux.ts";
import { createCallMetrics } from "../../server/transport/grpc/call-metrics.ts";
import { GrpcServer } from "../../server/transport/grpc-server.ts";
import {
  type HttpHandler,
  type HttpResponse,
  readBody,
  textResponse,
} from "../../server/transport/http/http-handler.ts";
import type { KeepaliveOptions } from "../../server/transport/http2/keepalive.ts";
import { completeLimits, type TransportLimits } from "../../server/transport/limits.ts";
import type { TlsContext } from "../../server/transport/tls/tls-context.ts";
import { ClientMemory } from "./grpc/client-memory.ts";
import { createNamespace } from "./grpc/namespace.ts";
import { createCheckedCalls, NamespaceLeases, withoutPrefixSeries } from "./grpc/namespace-scope.ts";
import { listProxies, memberListPath, register, withMembers } from "./grpc/registration.ts";
import { createPassedServices } from "./grpc/services.ts";
import { isSerializable, SharedReads, toLinearizable } from "./grpc/shared-reads.ts";
import { type OwnCall, revisionOf, Upstream } from "./grpc/upstream.ts";
import { type KeepAlive, KeepAliveService, readKeepAlive } from "./lease/keep-alives.ts";
import { WatchService } from "./watch/watch-service.ts";

export interface GrpcProxyOptions {
  /** A client without credentials. Each forwarded call carries the caller's own token. */
  readonly client: Client;
  readonly endpoints: readonly string[];
  /** Loads the current TLS options for the members' HTTP endpoints. */
  readonly memberTls: (() => Promise<HttpTlsOptions>) | undefined;
  readonly listenUrl: string;
  /** Required for an `https` listen URL. */
  readonly tls: TlsContext | undefined;
  /** An additional listen URL for the health and metrics endpoints. */
  readonly metricsUrl: string | undefined;
  /** Web origins and host names that the HTTP endpoints accept besides their own. Default: none. */
  readonly allowedSites?: AllowedSites;
  /** The address returned by MemberList. If empty, the cluster's member list is returned. */
  readonly advertiseAddress: string;
  readonly resolver: { readonly prefix: string; readonly ttlSeconds: number } | undefined;
  /** Prefix added to every key. Empty disables namespacing. */
  readonly namespace: Uint8Array;
  /** If true, a serializable read never returns an older revision than an earlier response did. */
  readonly isOrdered: boolean;
  readonly limits: Partial<TransportLimits>;
  readonly keepalive: Partial<KeepaliveOptions>;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

interface RangeCall {
  readonly request: Uint8Array;
  readonly isSerializable: boolean;
}

const rangePath = "/etcdserverpb.KV/Range";
const watchPath = "/etcdserverpb.Watch/Watch";
const keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";

export class GrpcProxy implements AsyncDisposable {
  readonly #muxes: readonly ConnectionMux[];
  readonly #onClose: () => void;
  /** The listen URL, with the actual port. */
  readonly url: string;

  private constructor(url: string, muxes: readonly ConnectionMux[], onClose: () => void) {
    this.url = url;
    this.#muxes = muxes;
    this.#onClose = onClose;
  }

  /** Resolves when the proxy is listening. */
  static async start(options: GrpcProxyOptions): Promise<GrpcProxy> {
    const { client, clock, logger, advertiseAddress, resolver } = options;
    const metrics = new PrometheusMetrics({ described: proxyDescriptions });
    const upstream = new Upstream(client);
    const resolverPrefix = resolver === undefined ? "" : `${Buffer.from(options.namespace)}${resolver.prefix}`;
    const namespace = options.namespace.length === 0 ? undefined : createNamespace(options.namespace);
    const leases = namespace && new NamespaceLeases(upstream, namespace, clock);
    const { request: prefixRange = same, response: stripRange = same } = namespace?.rewrites.get(rangePath) ?? {};
    const reads = new SharedReads((request, context) => upstream.unary(rangePath, request, context));
    const queuePool = new MemoryBudget(completeLimits(options.limits).maxServerSendBufferBytes / 4);
    const memory = new ClientMemory(getHeapStatistics().heap_size_limit);
    const watches = new WatchService({ upstream, namespace, clock, logger, metrics, queuePool, memory });
    const keepAlives = new KeepAliveService(upstream, clock, memory, leases?.checkRenewal);
    metrics.beforeScrape(() => sampleCoalescing(metrics, reads, watches));

    const callMetrics = createCallMetrics(metrics);
    metrics.beforeScrape(callMetrics.initializeSeries);
    const routes = guardHttp(options.allowedSites ?? noOtherSites, createRoutes(options, metrics));
    const grpc = new GrpcServer({
      limits: options.limits,
      keepalive: options.keepalive,
      http: routes,
      logger,
      clock,
      observer: callMetrics,
    });
    const own = new Map<string, OwnCall>([
      ...(leases === undefined ? [] : createCheckedCalls(upstream, leases)),
      [
        rangePath,
        {
          decode: (message) => {
            const request = prefixRange(message);
            return { request, isSerializable: isSerializable(request) };
          },
          answer: async ({ request, isSerializable }: RangeCall, context) => {
            if (!isSerializable) return stripRange(await upstream.unary(rangePath, request, context));
            const least = options.isOrdered ? upstream.revision : 0;
            const answer = await reads.read(request, context);
            if (revisionOf(answer) >= least) return stripRange(answer);
            return stripRange(await upstream.unary(rangePath, toLinearizable(request), context));
          },
        },
      ],
      [
        watchPath,
        {
          decode: (message) => WatchRequest.decode(message),
          answer: (requests: AsyncIterable<WatchRequest>, context) => watches.watch(requests, context),
        },
      ],
      [
        keepAlivePath,
        {
          decode: readKeepAlive,
          answer: (requests: AsyncIterable<KeepAlive>, context) => keepAlives.keepAlive(requests, context),
        },
      ],
      [
        memberListPath,
        {
          answer: async (request: Uint8Array, context) => {
            const answer = await upstream.unary(memberListPath, request, context);
            if (advertiseAddress === "") return answer;
            return withMembers(answer, await listProxies(client, resolverPrefix, advertiseAddress));
          },
        },
      ],
    ]);
    const services = createPassedServices(upstream, own, namespace, queuePool, memory);
    for (const { definition, implementation } of services) grpc.add(definition, implementation as never);

    const { tls } = options;
    const mux = new ConnectionMux({ grpc, http: routes, logger, clock, tls });
    const metricsMux = new ConnectionMux({
      grpc: new GrpcServer({ http: routes, clock }),
      http: routes,
      logger,
      clock,
      tls,
    });
    const stopping = new AbortController();
    const proxy = new GrpcProxy((await mux.listen(options.listenUrl)).url, [mux, metricsMux], () => {
      stopping.abort();
      watches.close();
      keepAlives.close();
      metrics.close();
    });
    if (options.metricsUrl !== undefined) await metricsMux.listen(options.metricsUrl, "http");
    if (resolver !== undefined) {
      const own = logger.child("proxy/registration");
      const registration = { prefix: resolverPrefix, ttlSeconds: resolver.ttlSeconds, address: advertiseAddress };
      void register({ ...registration, client, clock, logger: own }, stopping.signal);
    }
    return proxy;
  }

  /** Sends GOAWAY, waits up to `timeoutMs` for calls in flight, and closes. */
  async close(timeoutMs = 0): Promise<void> {
    await Promise.all(this.#muxes.map((mux) => (timeoutMs > 0 ? mux.drain(timeoutMs, idleMs) : mux.close())));
    this.#onClose();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

function sampleCoalescing(metrics: PrometheusMetrics, reads: SharedReads, watches: WatchService): void {
  const { hits, misses, inFlight } = reads.counts;
  metrics.gauge("etcd_grpc_proxy_cache_hits_total").set(hits);
  metrics.gauge("etcd_grpc_proxy_cache_misses_total").set(misses);
  metrics.gauge("etcd_grpc_proxy_cache_keys_total").set(inFlight);
  metrics.gauge("etcd_grpc_proxy_watchers_coalescing_total").set(watches.joinedCount);
}

/** During shutdown, idle connections are closed after this time. */
const idleMs = 700;
const same = (message: Uint8Array): Uint8Array => message;

// The proxy's HTTP endpoints: its own health and metrics under /proxy/, and the cluster's at the usual paths.

const maxBodyBytes = 64 * 1024;
const healthMs = 5_000;

function createRoutes(options: GrpcProxyOptions, metrics: PrometheusMetrics): HttpHandler {
  const { client, endpoints, memberTls, namespace } = options;
  /** The cluster is healthy if it responds to a linearizable read. An auth error counts as a response. */
  const health = async (): Promise<HttpResponse> => {
    let reason = "";
    try {
      await client.kv.get("health", { timeout: healthMs });
    } catch (error) {
      const isAuthError =
        error instanceof QuorateError && ["PERMISSION_DENIED", "UNAUTHENTICATED"].includes(error.code);
      if (!isAuthError) reason = (error as Error).message;
    }
    const isHealthy = reason === "";
    const body = JSON.stringify({ health: String(isHealthy), reason });
    return { status: isHealthy ? 200 : 503, headers: { "content-type": "application/json" }, body };
  };
  /** Returns the metrics of the first reachable member. */
  const memberMetrics = async (): Promise<HttpResponse> => {
    for (const endpoint of endpoints) {
      try {
        const text = await httpGetText(endpoint, "/metrics", await memberTls?.());
        const body = namespace.length > 0 ? withoutPrefixSeries(text) : text;
        return { status: 200, headers: { "content-type": "text/plain; version=0.0.4; charset=utf-8" }, body };
      } catch {
        // Try the next member.
      }
    }
    return textResponse(503, "failed to fetch metrics: no member is reachable");
  };
  return async (request) => {
    await readBody(request, maxBodyBytes);
    if (request.method !== "GET" && request.method !== "HEAD") return textResponse(405, "Method Not Allowed");
    switch (request.target.split("?")[0]) {
      case "/health":
      case "/proxy/health":
        return health();
      case "/metrics":
        return memberMetrics();
      case "/proxy/metrics":
        return { status: 200, headers: { "content-type": metrics.contentType }, body: await metrics.scrape() };
      default:
        return textResponse(404, "404 page not found");
    }
  };
}
