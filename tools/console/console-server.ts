// The web console's HTTP server: the UI and its JSON API. It reads the cluster as a client, with each user's credentials.

import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { getRequestListener, type Http2Bindings, type HttpBindings } from "@hono/node-server";
import { Hono } from "hono";
import { secureHeaders } from "hono/secure-headers";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { joinHostPort } from "../../lib/net/host-port.ts";
import { bindHostOf } from "../../lib/net/system-dual-stack.ts";
import { createHttpsServer, type KeyPairSource } from "../../lib/net/system-https.ts";
import { PipeliningLimit } from "../../lib/net/system-pipelining.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { TlsSource } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";
import { sidecarHostsFlag } from "../sidecar-hosts.ts";
import { Authenticator, type Identity } from "./auth.ts";
import { HealthMonitor } from "./health/health-monitor.ts";
import { ConsoleApi } from "./http/api.ts";
import { Assets } from "./http/assets.ts";
import { disallowedHost } from "./http/request-guard.ts";

export interface ConsoleOptions {
  /** Creates a cluster client with the given identity. */
  connect(identity: Identity): Promise<Client>;
  /** The TLS settings of those clients. Also used to scrape the members' metrics endpoints. */
  readonly clusterTls: TlsSource | undefined;
  readonly host: string;
  /** 0 selects a free port. */
  readonly port: number;
  /** If omitted, the console serves plain HTTP. */
  readonly tls?: KeyPairSource | undefined;
  /** Host names allowed in the `Host` header, in addition to IP addresses and `localhost`. */
  readonly hostNames: readonly string[];
  /** The namespace of those clients, which the UI shows. Default: none. */
  readonly namespace?: string;
  /** The `servicePrefix` option of those clients, for the commands that the UI suggests. */
  readonly servicePrefix?: string | undefined;
  /** If false, the console is read-only. */
  readonly canWrite: boolean;
  readonly version: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** How long a session lasts without user activity. Default: 30 minutes. */
  readonly sessionIdleTimeoutMs?: number;
}

const basePath = "/ui";
const defaultSessionIdleTimeoutMs = 30 * 60_000;
const maxSessionAgeMs = 12 * 3_600_000;
const maxConnections = 2_000;
/** URLs contain keys, which can be long. */
const maxHeaderSize = 64 * 1024;

/** Allows only same-origin resources, and forbids framing and assigning strings to DOM sinks such as `innerHTML`. */
const securityHeaders = secureHeaders({
  contentSecurityPolicy: {
    defaultSrc: ["'none'"],
    scriptSrc: ["'self'"],
    styleSrc: ["'self'"],
    imgSrc: ["'self'", "data:"],
    connectSrc: ["'self'"],
    formAction: ["'self'"],
    baseUri: ["'none'"],
    frameAncestors: ["'none'"],
    requireTrustedTypesFor: ["'script'"],
    trustedTypes: ["'none'"],
  },
  xFrameOptions: "DENY",
  // HSTS would force HTTPS on every other port and subdomain of the host.
  strictTransportSecurity: false,
});

export class ConsoleServer {
  readonly url: string;
  readonly #server: Server;
  readonly #authenticator: Authenticator;
  readonly #health: HealthMonitor;
  readonly #api: ConsoleApi;

  private constructor(server: Server, pipelining: PipeliningLimit, assets: Assets, options: ConsoleOptions) {
    const { host, tls, clock, logger, sessionIdleTimeoutMs = defaultSessionIdleTimeoutMs } = options;
    const { port } = server.address() as AddressInfo;
    this.url = `${tls === undefined ? "http" : "https"}://${joinHostPort(host, port)}${basePath}/`;
    this.#server = server;
    this.#authenticator = new Authenticator({
      connect: (identity) => options.connect(identity),
      hasCertificate: hasCertificate(options.clusterTls),
      limits: { idleTimeoutMs: sessionIdleTimeoutMs, maxAgeMs: maxSessionAgeMs },
      clock,
    });
    this.#health = new HealthMonitor({ clock, tls: options.clusterTls, logger: logger.child("console/health") });
    this.#api = new ConsoleApi({
      authenticator: this.#authenticator,
      health: this.#health,
      // Cookies are not scoped by port, so the name keeps two consoles on one host apart.
      cookieName: `quorate-console-${port}`,
      isSecure: tls !== undefined,
      namespace: options.namespace || undefined,
      servicePrefix: options.servicePrefix,
      canWrite: options.canWrite,
      version: options.version,
      clock,
      logger: logger.child("console/api"),
    });
    const app = createApp(options.hostNames, assets, this.#api);
    const respond = async (request: Request, env: HttpBindings | Http2Bindings): Promise<Response> => {
      const { socket } = env.incoming;
      const response = await app.fetch(request, env);
      await pipelining.beforeResponse(socket);
      return response;
    };
    // By default the adapter replaces the global Request and Response, which would affect an embedding process.
    server.on("request", getRequestListener(respond, { overrideGlobalObjects: false }));
  }

  static async start(options: ConsoleOptions): Promise<ConsoleServer> {
    const { host, port, tls } = options;
    const assets = new Assets();
    const pipelining = new PipeliningLimit();
    const settings = { maxHeaderSize, IncomingMessage: pipelining.IncomingMessage };
    const server = tls === undefined ? createServer(settings) : createHttpsServer(tls, settings);
    server.maxConnections = maxConnections;
    await once(server.listen(port, await bindHostOf(host)), "listening");
    return new ConsoleServer(server, pipelining, assets, options);
  }

  /** Stops listening, aborts in-flight requests and waits up to `timeoutMs` for them to finish. */
  async close(timeoutMs: number): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#server.closeIdleConnections();
    await this.#api.close(timeoutMs);
    this.#server.closeAllConnections();
    await closed;
    await this.#health.close();
    await this.#authenticator.close();
  }
}

const hasCertificate = (tls: TlsSource | undefined): boolean =>
  typeof tls === "function" || (tls?.cert ?? tls?.certFile) !== undefined;

function createApp(hostNames: readonly string[], assets: Assets, api: ConsoleApi) {
  // Route on the encoded path. Names may contain any character, and a decoded newline would not match a wildcard.
  const app = new Hono<{ Bindings: HttpBindings }>({ getPath: ({ url }) => new URL(url).pathname });
  app.use(securityHeaders, async (c, next) => {
    const host = disallowedHost(c.env.incoming, hostNames);
    if (host === undefined) return next();
    return c.text(`Host ${JSON.stringify(host)} is not allowed. To allow it, add it to ${sidecarHostsFlag}.\n`, 421);
  });
  for (const path of ["/", basePath]) app.all(path, (c) => c.redirect(`${basePath}/`));
  app.route(`${basePath}/api`, api.app);
  app.get(`${basePath}/*`, (c) => assets.serve(c, c.req.path.slice(basePath.length + 1)));
  app.all(`${basePath}/*`, (c) => c.text("Method not allowed.\n", 405, { allow: "GET, HEAD" }));
  app.notFound((c) => c.text(`Not found. The console is at ${basePath}/\n`, 404));
  return app;
}
