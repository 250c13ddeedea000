// The HTTP server for the Consul API and Prometheus service discovery.

import { randomInt } from "node:crypto";
import { setMaxListeners } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo, Socket } from "node:net";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import {
  type AllowedSites,
  checkedRequestOf,
  checkRequest,
  corsHeaders,
  noOtherSites,
} from "../../../lib/net/foreign-requests.ts";
import { joinHostPort } from "../../../lib/net/host-port.ts";
import { bindHostOf, unmapped } from "../../../lib/net/system-dual-stack.ts";
import { createHttpsServer, type KeyPairSource } from "../../../lib/net/system-https.ts";
import { PipeliningLimit } from "../../../lib/net/system-pipelining.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sidecarHostsFlag } from "../../sidecar-hosts.ts";
import { type LocalHost, singleHost } from "../local-host.ts";
import type { RegistryView } from "../registry-view.ts";
import { BlockingQueries } from "./blocking-queries.ts";
import { ConsulApi, type ConsulFeatures } from "./consul/consul-api.ts";
import { prometheusRoutes } from "./prometheus-targets.ts";
import { type HttpRequest, parseTarget, readJson } from "./request.ts";
import { ConnectionAbortError, HttpError, type HttpResponse, text } from "./response.ts";
import { ResponseCache } from "./response-cache.ts";
import { Routes } from "./route.ts";
import { type MetricsPage, pageRoutes } from "./status-endpoints.ts";

export interface HttpOptions {
  /** Port 0 selects a free port. */
  readonly address: { readonly host: string; readonly port: number };
  /** Default: plaintext HTTP. */
  readonly tls?: KeyPairSource | undefined;
  /** Web origins and host names that are accepted besides the listener's own. Default: none. */
  readonly allowedSites?: AllowedSites;
  /** Default: only the catalog and health endpoints. */
  readonly consul?: ConsulFeatures | undefined;
  /** Default: all callers and instances are on this host. */
  readonly localHost?: LocalHost | undefined;
}

export interface DiscoveryHttpOptions extends HttpOptions {
  readonly view: RegistryView;
  /** Whether the view is stale and another server is current. Default: never. */
  readonly isSuperseded?: () => boolean;
  /** Whether no other server has a confirmed list. Default: always. */
  readonly isLastResort?: () => boolean;
  /** The datacenter name reported to Consul clients. */
  readonly datacenter: string;
  readonly metrics: MetricsPage;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Maximum number of concurrent blocking queries. Default: 10,000. */
  readonly maxHeld?: number;
}

const heldMaxDefault = 10_000;
/** Connections allowed in addition to blocking queries, so that health checks still succeed at the limit. */
const spareConnections = 1000;
const maxHeaderBytes = 16 * 1024;
const headersTimeoutMs = 10_000;
const requestTimeoutMs = 30_000;
/** Well above the 30 s polling interval of clients, which get an error if the connection closes as they reuse it. */
const idleTimeoutMs = 150_000;
/** Socket inactivity timeout. It exceeds the longest blocking query. */
const maxSilenceMs = 900_000;

export class DiscoveryHttp {
  readonly #server: Server;
  readonly #view: RegistryView;
  readonly #routes: Routes;
  readonly #consul: ConsulApi;
  readonly #metrics: MetricsPage;
  readonly #clock: Clock;
  readonly #logger: StructuredLogger;
  readonly #allowedSites: AllowedSites;
  readonly #pipelining = new PipeliningLimit();
  #isClosing = false;
  /** One abort signal per connection, shared by its pipelined requests. It aborts when the connection closes. */
  readonly #connections = new WeakMap<Socket, AbortSignal>();

  private constructor(options: DiscoveryHttpOptions) {
    const { view, datacenter, tls, metrics, clock, logger, maxHeld = heldMaxDefault } = options;
    this.#logger = logger.child("discovery/http");
    this.#view = view;
    this.#metrics = metrics;
    this.#clock = clock;
    this.#allowedSites = options.allowedSites ?? noOtherSites;
    const recent = new ResponseCache(view);
    this.#consul = new ConsulApi({
      view,
      datacenter,
      features: options.consul,
      localHost: options.localHost ?? singleHost,
      logger,
      recent,
      held: new BlockingQueries({ maxCount: maxHeld, view, clock, metrics }),
      clock,
      random: createRandom(randomInt(2 ** 32)),
    });
    const url = (): string => `${tls === undefined ? "http" : "https"}://localhost:${this.port}`;
    const { isSuperseded = () => false, isLastResort = () => true } = options;
    this.#routes = new Routes([
      ...this.#consul.routes,
      ...prometheusRoutes(view, recent),
      ...pageRoutes({ view, isSuperseded, isLastResort, recent, metrics, url }),
    ]);
    const settings = {
      IncomingMessage: this.#pipelining.IncomingMessage,
      maxHeaderSize: maxHeaderBytes,
      headersTimeout: headersTimeoutMs,
      requestTimeout: requestTimeoutMs,
      keepAliveTimeout: idleTimeoutMs,
    };
    const onRequest = (request: IncomingMessage, response: ServerResponse): void => void this.#serve(request, response);
    this.#server = tls === undefined ? createServer(settings) : createHttpsServer(tls, settings);
    this.#server.on("request", onRequest);
    this.#server.maxConnections = maxHeld + spareConnections;
    this.#server.timeout = maxSilenceMs;
  }

  /** @throws The Node.js error if listening fails. */
  static async start(options: DiscoveryHttpOptions): Promise<DiscoveryHttp> {
    const { port } = options.address;
    const host = await bindHostOf(options.address.host);
    const http = new DiscoveryHttp(options);
    const server = http.#server;
    try {
      await new Promise<void>((resolve, reject) => server.once("error", reject).listen({ host, port }, resolve));
    } catch (error) {
      http.#consul.close();
      await http.#consul.closeClients();
      throw error;
    }
    // Accept errors, such as EMFILE.
    server.on("error", (error) => http.#logger.log("warn", "failed to accept connection", { error }));
    return http;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /**
   * Ends blocking queries and closes the server. Connections still active after `timeoutMs` are destroyed. Idempotent.
   */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    this.#consul.close();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    const timer = this.#clock.setTimer(timeoutMs, () => this.#server.closeAllConnections());
    await closed;
    timer.cancel();
    await this.#consul.closeClients();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const signal = this.#disconnectSignal(request.socket);
    let endpoint = "unknown";
    let result: HttpResponse | undefined;
    try {
      this.#admit(request, response);
      const { path, query } = parseTarget(request.url ?? "");
      const { route, name } = this.#routes.find(request.method ?? "", path);
      endpoint = route.path;
      result = await route.handle(toHttpRequest(request, query, signal), name);
    } catch (error) {
      if (!(error instanceof ConnectionAbortError)) result = this.#errorResponse(error, endpoint);
    }
    this.#metrics
      .counter("quorate_registry_http_requests_total", { endpoint, code: String(result?.status ?? "aborted") })
      .add(1);
    if (result === undefined) return void request.socket.destroy();
    await this.#pipelining.beforeResponse(request.socket);
    if (signal.aborted) return;
    const { status, type, headers } = result;
    // A string would be measured and then encoded, and Node.js would first join it to the headers.
    const body = typeof result.body === "string" ? Buffer.from(result.body) : result.body;
    // A load balancer can move a client to a current server only when the client opens a new connection.
    const ending = this.#isClosing || this.#view.isStale || !this.#view.isReady ? { Connection: "close" } : {};
    const common = { "Content-Length": body.length, "X-Content-Type-Options": "nosniff" };
    response.writeHead(status, { "Content-Type": type, ...common, ...headers, ...ending }).end(body);
  }

  /** @throws HttpError to reject a request from a foreign web page, or to answer the preflight of an allowed one. */
  #admit(request: IncomingMessage, response: ServerResponse): void {
    const rejection = checkRequest(checkedRequestOf(request), this.#allowedSites, sidecarHostsFlag);
    if (rejection !== undefined) throw new HttpError(rejection.status, rejection.message);
    const { origin } = request.headers;
    response.setHeaders(new Map(Object.entries(corsHeaders(this.#allowedSites.origins, origin))));
    if (request.method === "OPTIONS" && origin !== undefined) throw new HttpError(200, "");
  }

  #errorResponse(error: unknown, endpoint: string): HttpResponse {
    if (error instanceof HttpError) return { ...text(`${error.message}\n`, error.status), headers: error.headers };
    // The URL is not logged, because its query can contain a token.
    this.#logger.log("error", "failed to handle HTTP request", { endpoint, error });
    return text("internal server error; see the server log\n", 500);
  }

  #disconnectSignal(socket: Socket): AbortSignal {
    const known = this.#connections.get(socket);
    if (known !== undefined) return known;
    const gone = new AbortController();
    setMaxListeners(0, gone.signal);
    socket.once("close", () => gone.abort());
    this.#connections.set(socket, gone.signal);
    return gone.signal;
  }
}

function toHttpRequest(request: IncomingMessage, query: URLSearchParams, signal: AbortSignal): HttpRequest {
  const { headers, socket } = request;
  const local = unmapped(socket.localAddress ?? "");
  return {
    query,
    headers,
    signal,
    remoteAddress: unmapped(socket.remoteAddress ?? ""),
    localAddress: joinHostPort(local, socket.localPort),
    readJson: () => readJson(request),
  };
}
