// A gRPC proxy: serves the whole of etcd's API in front of a cluster. Puts the parts together; DESIGN.md says why each is.
import { WatchRequest } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Client } from "../../sdk/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import type { HttpTlsOptions } from "../lib/system-http-get.ts";
import { PrometheusMetrics } from "../services/metrics.ts";
import { ConnectionMux } from "../transport/connection-mux.ts";
import { createCallMetrics } from "../transport/grpc/call-metrics.ts";
import { GrpcServer } from "../transport/grpc-server.ts";
import type { KeepaliveOptions } from "../transport/http2/keepalive.ts";
import type { TransportLimits } from "../transport/limits.ts";
import type { TlsContext } from "../transport/tls/tls-context.ts";
import { createNamespace } from "./grpc/namespace.ts";
import { createPages } from "./grpc/pages.ts";
import { listProxies, memberListPath, register, withMembers } from "./grpc/registration.ts";
import { createPassedServices, type OwnCall } from "./grpc/services.ts";
import { isSerializable, SharedReads, toLinearizable } from "./grpc/shared-reads.ts";
import { revisionOf, Upstream } from "./grpc/upstream.ts";
import { type KeepAlive, KeepAliveService, readKeepAlive } from "./lease/keep-alives.ts";
import { WatchService } from "./watch/watch-service.ts";

export interface GrpcProxyOptions {
  /** Connected to the members, without a user: every call goes with the rights of who made it. */
  readonly client: Client;
  readonly endpoints: readonly string[];
  /** For the members' pages. */
  readonly memberTls: HttpTlsOptions | undefined;
  readonly listenUrl: string;
  /** For `https` URLs. */
  readonly tls: TlsContext | undefined;
  /** Where else to answer the pages. */
  readonly metricsUrl: string | undefined;
  /** What clients are told when they ask for members; empty for the cluster's own list. */
  readonly advertiseAddress: string;
  readonly resolver: { readonly prefix: string; readonly ttlSeconds: number } | undefined;
  /** Put in front of every key; empty for none. */
  readonly namespace: Uint8Array;
  /** A serializable read is not answered with an older state than any answer before it. */
  readonly isOrdered: boolean;
  readonly limits: Partial<TransportLimits>;
  readonly keepalive: Partial<KeepaliveOptions>;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface RangeCall {
  readonly request: Uint8Array;
  readonly isSerializable: boolean;
}

const rangePath = "/etcdserverpb.KV/Range";
const watchPath = "/etcdserverpb.Watch/Watch";
const keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive";
/** A revision above this size goes in parts to clients that take it so. */
const fragmentBytes = 2 * 1024 * 1024;

export class GrpcProxy implements AsyncDisposable {
  readonly #doors: readonly ConnectionMux[];
  readonly #onClose: () => void;
  /** Where it listens, with the port that was taken. */
  readonly url: string;

  private constructor(url: string, doors: readonly ConnectionMux[], onClose: () => void) {
    this.url = url;
    this.#doors = doors;
    this.#onClose = onClose;
  }

  /** Resolves when it serves. */
  static async start(options: GrpcProxyOptions): Promise<GrpcProxy> {
    const { client, clock, logger, advertiseAddress, resolver, endpoints } = options;
    const metrics = new PrometheusMetrics();
    const upstream = new Upstream(client);
    const namespace = options.namespace.length === 0 ? undefined : createNamespace(options.namespace);
    const rewrites = namespace?.rewrites ?? new Map();
    const { request: rangeThere = same, response: rangeHere = same } = rewrites.get(rangePath) ?? {};
    const reads = new SharedReads((request, context) => upstream.unary(rangePath, request, context));
    const watches = new WatchService({ upstream, namespace, clock, logger, metrics, fragmentBytes });
    const keepAlives = new KeepAliveService(upstream);
    metrics.beforeScrape(() => {
      const { hits, misses, underWay } = reads.counts;
      metrics.gauge("etcd_grpc_proxy_cache_hits_total").set(hits);
      metrics.gauge("etcd_grpc_proxy_cache_misses_total").set(misses);
      metrics.gauge("etcd_grpc_proxy_cache_keys_total").set(underWay);
      metrics.gauge("etcd_grpc_proxy_watchers_coalescing_total").set(watches.joinedCount);
    });

    const callMetrics = createCallMetrics(metrics);
    metrics.beforeScrape(callMetrics.initializeSeries);
    const pages = createPages({ client, metrics, endpoints, tls: options.memberTls });
    const grpc = new GrpcServer({
      limits: options.limits,
      keepalive: options.keepalive,
      http: pages,
      logger,
      clock,
      observer: callMetrics,
    });
    const own = new Map<string, OwnCall>([
      [
        rangePath,
        {
          decode: (message) => {
            const request = rangeThere(message);
            return { request, isSerializable: isSerializable(request) };
          },
          answer: async ({ request, isSerializable }: RangeCall, context) => {
            if (!isSerializable) return rangeHere(await upstream.unary(rangePath, request, context));
            const least = options.isOrdered ? upstream.revision : 0;
            const answer = await reads.read(request, context);
            if (revisionOf(answer) >= least) return rangeHere(answer);
            return rangeHere(await upstream.unary(rangePath, toLinearizable(request), context));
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
            return withMembers(answer, await listProxies(client, resolver?.prefix ?? "", advertiseAddress));
          },
        },
      ],
    ]);
    const services = createPassedServices(upstream, own, rewrites);
    for (const { definition, implementation } of services) grpc.add(definition, implementation as never);

    const tls = options.tls === undefined ? {} : { tls: options.tls };
    const door = new ConnectionMux({ grpc, http: pages, logger, clock, ...tls });
    const pagesDoor = new ConnectionMux({
      grpc: new GrpcServer({ http: pages, clock }),
      http: pages,
      logger,
      clock,
      ...tls,
    });
    const stopping = new AbortController();
    const proxy = new GrpcProxy((await door.listen(options.listenUrl)).url, [door, pagesDoor], () => {
      stopping.abort();
      watches.close();
      keepAlives.close();
      metrics.close();
    });
    if (options.metricsUrl !== undefined) await pagesDoor.listen(options.metricsUrl, "http");
    if (resolver !== undefined) {
      const own = logger.child("proxy/registration");
      const { prefix, ttlSeconds } = resolver;
      void register({ client, prefix, ttlSeconds, address: advertiseAddress, clock, logger: own }, stopping.signal);
    }
    return proxy;
  }

  /** Sends clients elsewhere, lets their calls end, and closes. */
  async close(timeoutMs = 0): Promise<void> {
    await Promise.all(this.#doors.map((door) => (timeoutMs > 0 ? door.drain(timeoutMs, idleMs) : door.close())));
    this.#onClose();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Clients that have no call under way and stay are closed after this time. */
const idleMs = 700;
const same = (message: Uint8Array): Uint8Array => message;
