// Services for programs that ask over HTTP: as Consul's catalogue shows them, and as targets for Prometheus. It only reads.
import { randomInt } from "node:crypto";
import { setMaxListeners } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo, Socket } from "node:net";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { createRandom } from "../../lib/random.ts";
import type { RegistryView } from "../registry-view.ts";
import { HeldQueries } from "./blocking-queries.ts";
import { ConsulApi } from "./consul/consul-api.ts";
import { type MetricsPage, pageRoutes } from "./pages.ts";
import { prometheusRoutes } from "./prometheus-targets.ts";
import { parseTarget } from "./request.ts";
import { type Answer, Refusal, text } from "./response.ts";
import { RecentAnswers } from "./response-cache.ts";
import { findRoute, type Route } from "./route.ts";

export interface DiscoveryHttpOptions {
  readonly view: RegistryView;
  /** Port 0 takes a free one. */
  readonly address: { readonly host: string; readonly port: number };
  /** What Consul's readers take for the name of the datacenter. */
  readonly datacenter: string;
  /** Default: without TLS. In PEM. */
  readonly tls?: { readonly cert: string | Buffer; readonly key: string | Buffer } | undefined;
  readonly metrics: MetricsPage;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Queries that may wait for a change at a time. Default: 10,000. */
  readonly heldMax?: number;
}

const heldMaxDefault = 10_000;
/** Beside those that wait, so that it can still be asked whether it is well. */
const spareConnections = 1000;
const headerBytesMax = 16 * 1024;
const headersTimeoutMs = 10_000;
const requestTimeoutMs = 30_000;
/** Readers come back every half minute; a connection that ends just then costs them an error. */
const idleTimeoutMs = 150_000;
/** Longer than any query waits: nobody is there who reads its answer. */
const silenceMsMax = 900_000;

export class DiscoveryHttp {
  readonly #server: Server;
  readonly #routes: readonly Route[];
  readonly #consul: ConsulApi;
  readonly #recent: RecentAnswers;
  readonly #metrics: MetricsPage;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #isClosing = false;
  /** Aborted when a connection has gone. Several requests may come on one, before the first is answered. */
  readonly #connections = new WeakMap<Socket, AbortSignal>();

  private constructor(options: DiscoveryHttpOptions) {
    const { view, datacenter, tls, metrics, clock, logger, heldMax = heldMaxDefault } = options;
    this.#logger = logger.child("discovery/http");
    this.#metrics = metrics;
    this.#clock = clock;
    this.#recent = new RecentAnswers(view);
    this.#consul = new ConsulApi({
      view,
      datacenter,
      recent: this.#recent,
      held: new HeldQueries({ countMax: heldMax, clock, metrics }),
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

  /** @throws Node's error when the address cannot be had. */
  static async start(options: DiscoveryHttpOptions): Promise<DiscoveryHttp> {
    const { host, port } = options.address;
    const http = new DiscoveryHttp(options);
    const server = http.#server;
    try {
      await new Promise<void>((resolve, reject) => server.once("error", reject).listen({ host, port }, resolve));
    } catch (error) {
      http.#stopFollowing();
      throw error;
    }
    // Connections that the system refuses, for want of files for instance.
    server.on("error", (error) => http.#logger.log("warn", "cannot take a connection", { error }));
    return http;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Answers those who wait, and ends. What is still being sent after `timeoutMs` is broken off. Closing twice is fine. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    this.#stopFollowing();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    const timer = this.#clock.setTimer(timeoutMs, () => this.#server.closeAllConnections());
    await closed;
    timer.cancel();
  }

  /** Whoever waits is answered. */
  #stopFollowing(): void {
    this.#consul.close();
    this.#recent.close();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const signal = this.#untilGone(request.socket);
    let endpoint = "unknown";
    let answer: Answer;
    try {
      // Those who only want to know whether it lives send HEAD; Node leaves the body of the answer out.
      if (request.method !== "GET" && request.method !== "HEAD")
        throw new Refusal(405, "only GET is answered: nothing is changed here", { Allow: "GET, HEAD" });
      const { path, query } = parseTarget(request.url ?? "");
      const found = findRoute(this.#routes, path);
      if (found === undefined) throw new Refusal(404, "nothing is here: ask for / to see what there is");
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

  #answerFor(error: unknown, { url }: IncomingMessage): Answer {
    if (error instanceof Refusal) return { ...text(`${error.message}\n`, error.status), headers: error.headers };
    this.#logger.log("error", "a question could not be answered", { url, error });
    return text("this server has a fault: its log says more\n", 500);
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
