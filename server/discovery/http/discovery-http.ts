// The read-only HTTP server for the Consul API and Prometheus service discovery.
import { randomInt } from "node:crypto";
import { setMaxListeners } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo, Socket } from "node:net";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { createRandom } from "../../lib/random.ts";
import type { RegistryView } from "../registry-view.ts";
import { BlockingQueries } from "./blocking-queries.ts";
import { ConsulApi } from "./consul/consul-api.ts";
import { prometheusRoutes } from "./prometheus-targets.ts";
import { parseTarget } from "./request.ts";
import { HttpError, type HttpResponse, text } from "./response.ts";
import { ResponseCache } from "./response-cache.ts";
import { findRoute, type Route } from "./route.ts";
import { type MetricsPage, pageRoutes } from "./status-endpoints.ts";

export interface DiscoveryHttpOptions {
  readonly view: RegistryView;
  /** Port 0 selects a free port. */
  readonly address: { readonly host: string; readonly port: number };
  /** The datacenter name reported to Consul clients. */
  readonly datacenter: string;
  /** PEM certificate and key. Default: plaintext HTTP. */
  readonly tls?: { readonly cert: string | Buffer; readonly key: string | Buffer } | undefined;
  readonly metrics: MetricsPage;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Maximum number of concurrent blocking queries. Default: 10,000. */
  readonly heldMax?: number;
}

const heldMaxDefault = 10_000;
/** Connections allowed in addition to blocking queries, so that health checks still succeed at the limit. */
const spareConnections = 1000;
const headerBytesMax = 16 * 1024;
const headersTimeoutMs = 10_000;
const requestTimeoutMs = 30_000;
/** Well above the 30 s polling interval of clients, which get an error if the connection closes as they reuse it. */
const idleTimeoutMs = 150_000;
/** Socket inactivity timeout. It exceeds the longest blocking query. */
const silenceMsMax = 900_000;

export class DiscoveryHttp {
  readonly #server: Server;
  readonly #routes: readonly Route[];
  readonly #consul: ConsulApi;
  readonly #recent: ResponseCache;
  readonly #metrics: MetricsPage;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #isClosing = false;
  /** One abort signal per connection, shared by its pipelined requests. It aborts when the connection closes. */
  readonly #connections = new WeakMap<Socket, AbortSignal>();

  private constructor(options: DiscoveryHttpOptions) {
    const { view, datacenter, tls, metrics, clock, logger, heldMax = heldMaxDefault } = options;
    this.#logger = logger.child("discovery/http");
    this.#metrics = metrics;
    this.#clock = clock;
    this.#recent = new ResponseCache(view);
    this.#consul = new ConsulApi({
      view,
      datacenter,
      recent: this.#recent,
      held: new BlockingQueries({ countMax: heldMax, clock, metrics }),
      clock,
      random: createRandom(randomInt(2 ** 32)),
    });
    const url = (): string => `${tls === undefined ? "http" : "https"}://localhost:${this.port}`;
    this.#routes = [
      ...this.#consul.routes,
      ...prometheusRoutes(view, this.#recent),
      ...pageRoutes({ view, recent: this.#recent, metrics, url }),
    ];
    const limits = {
      maxHeaderSize: headerBytesMax,
      headersTimeout: headersTimeoutMs,
      requestTimeout: requestTimeoutMs,
    };
    const settings = { ...limits, keepAliveTimeout: idleTimeoutMs };
    const onRequest = (request: IncomingMessage, response: ServerResponse): void => void this.#serve(request, response);
    this.#server =
      tls === undefined ? createServer(settings, onRequest) : createTlsServer({ ...settings, ...tls }, onRequest);
    this.#server.maxConnections = heldMax + spareConnections;
    this.#server.timeout = silenceMsMax;
  }

  /** @throws The Node.js error if listening fails. */
  static async start(options: DiscoveryHttpOptions): Promise<DiscoveryHttp> {
    const { host, port } = options.address;
    const http = new DiscoveryHttp(options);
    const server = http.#server;
    try {
      await new Promise<void>((resolve, reject) => server.once("error", reject).listen({ host, port }, resolve));
    } catch (error) {
      http.#unsubscribe();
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
    this.#unsubscribe();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    const timer = this.#clock.setTimer(timeoutMs, () => this.#server.closeAllConnections());
    await closed;
    timer.cancel();
  }

  /** Unsubscribes from the view and ends all blocking queries. */
  #unsubscribe(): void {
    this.#consul.close();
    this.#recent.close();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const signal = this.#untilGone(request.socket);
    let endpoint = "unknown";
    let answer: HttpResponse;
    try {
      // Health checkers may send HEAD. Node.js omits the response body automatically.
      if (request.method !== "GET" && request.method !== "HEAD")
        throw new HttpError(405, "method not allowed: this API is read-only", { Allow: "GET, HEAD" });
      const { path, query } = parseTarget(request.url ?? "");
      const found = findRoute(this.#routes, path);
      if (found === undefined) throw new HttpError(404, "not found; GET / lists the endpoints");
      endpoint = found.route.path;
      answer = await found.route.answer({ query, host: request.headers.host, signal }, found.name);
    } catch (error) {
      answer = this.#answerFor(error, request);
    }
    const { status, type, headers, body } = answer;
    this.#metrics.counter("quorate_discovery_http_requests_total", { endpoint, code: String(status) }).add(1);
    if (signal.aborted) return;
    const ending = this.#isClosing ? { Connection: "close" } : {};
    const length = { "Content-Length": Buffer.byteLength(body) };
    response.writeHead(status, { "Content-Type": type, ...length, ...headers, ...ending }).end(body);
  }

  #answerFor(error: unknown, { url }: IncomingMessage): HttpResponse {
    if (error instanceof HttpError) return { ...text(`${error.message}\n`, error.status), headers: error.headers };
    this.#logger.log("error", "failed to handle HTTP request", { url, error });
    return text("internal server error; see the server log\n", 500);
  }

  #untilGone(socket: Socket): AbortSignal {
    const known = this.#connections.get(socket);
    if (known !== undefined) return known;
    const gone = new AbortController();
    setMaxListeners(0, gone.signal);
    socket.once("close", () => gone.abort());
    this.#connections.set(socket, gone.signal);
    return gone.signal;
  }
}
