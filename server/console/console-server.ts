// The console: pages for people, and what those ask for. Everything that they see comes from the cluster through a client with
// the rights of whoever looks.
import { createServer, type IncomingMessage, type RequestListener, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import type { Client, TlsSource } from "../../sdk/index.ts";
import type { Clock } from "../lib/clock.ts";
import type { Logger } from "../lib/logger.ts";
import { type Identity, Visitors } from "./auth.ts";
import { HealthWatch } from "./health/health-watch.ts";
import { Assets } from "./http/assets.ts";
import { type HostNames, strangeHost } from "./http/request-guard.ts";
import { Answering } from "./http/request-handler.ts";

export interface ConsoleOptions {
  /** A client of the cluster that says so who it is. */
  connect(identity: Identity): Promise<Client>;
  /** As the clients connect. Members' pages of metrics are asked for in the same way. */
  readonly clusterTls: TlsSource | undefined;
  readonly host: string;
  /** 0 for a free one. */
  readonly port: number;
  /** Certificate and key, PEM; without them the console speaks plain HTTP. */
  readonly tls?: { readonly cert: Buffer; readonly key: Buffer } | undefined;
  /** Names beside addresses and `localhost` under which people open it. */
  readonly hostNames: HostNames;
  /** Whether anything can be changed. */
  readonly mayWrite: boolean;
  /** Where the build has put the pages. */
  readonly assetsFolder: string;
  readonly version: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** How long a login lasts without anybody touching the page. Default: half an hour. */
  readonly loginIdleMsMax?: number;
}

const home = "/ui";
const loginIdleMsMaxDefault = 30 * 60_000;
const loginAgeMsMax = 12 * 3_600_000;
const connectionsMax = 2_000;
/** Addresses name keys, and those may be long. */
const headerBytesMax = 64 * 1024;

/** Nothing from elsewhere, nothing written into the page, in no frame of others. */
const securityHeaders = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
    "form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "no-referrer",
  "x-content-type-options": "nosniff",
  "x-frame-options": "DENY",
} as const;

export class ConsoleServer {
  readonly url: string;
  readonly #server: Server;
  readonly #visitors: Visitors;
  readonly #health: HealthWatch;
  readonly #answering: Answering;

  private constructor(server: Server, visitors: Visitors, health: HealthWatch, answering: Answering, url: string) {
    this.#server = server;
    this.#visitors = visitors;
    this.#health = health;
    this.#answering = answering;
    this.url = url;
  }

  static async start(options: ConsoleOptions): Promise<ConsoleServer> {
    const { host, port, tls, clock, logger, loginIdleMsMax = loginIdleMsMaxDefault } = options;
    const assets = new Assets(options.assetsFolder);
    let listener: RequestListener = (_, response) => void response.writeHead(503).end();
    const listen: RequestListener = (request, response) => listener(request, response);
    const limits = { maxHeaderSize: headerBytesMax };
    const server = tls === undefined ? createServer(limits, listen) : createTlsServer({ ...limits, ...tls }, listen);
    server.maxConnections = connectionsMax;
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen(port, host, resolve);
    });
    const { port: boundPort } = server.address() as AddressInfo;
    const visitors = new Visitors({
      connect: (identity) => options.connect(identity),
      hasCertificate: hasCertificate(options.clusterTls),
      // Cookies know no ports: two consoles on one machine keep apart by the name.
      cookieName: `quorate-console-${boundPort}`,
      isSecure: tls !== undefined,
      rules: { idleMsMax: loginIdleMsMax, ageMsMax: loginAgeMsMax },
      clock,
    });
    const health = new HealthWatch({ clock, tls: options.clusterTls, logger: logger.child("console/health") });
    const answering = new Answering({
      visitors,
      health,
      mayWrite: options.mayWrite,
      version: options.version,
      clock,
      logger: logger.child("console/answering"),
    });
    listener = (request, response) => respond(request, response, options.hostNames, assets, answering);
    const shownHost = host.includes(":") ? `[${host}]` : host;
    const url = `${tls === undefined ? "http" : "https"}://${shownHost}:${boundPort}${home}/`;
    return new ConsoleServer(server, visitors, health, answering, url);
  }

  /** Ends what pages are waiting for; what is being written has so long to end. */
  async close(timeoutMs: number): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#server.closeIdleConnections();
    await this.#answering.close(timeoutMs);
    this.#server.closeAllConnections();
    await closed;
    await this.#health.close();
    await this.#visitors.close();
  }
}

const hasCertificate = (tls: TlsSource | undefined): boolean =>
  typeof tls === "function" || (tls?.cert ?? tls?.certFile) !== undefined;

function respond(
  request: IncomingMessage,
  response: ServerResponse,
  hostNames: HostNames,
  assets: Assets,
  answering: Answering,
): void {
  for (const [name, value] of Object.entries(securityHeaders)) response.setHeader(name, value);
  const strange = strangeHost(request, hostNames);
  if (strange !== undefined) {
    const name = JSON.stringify(strange);
    end(response, 421, `This console is not known as ${name}. If it should be, start it with --allowed-hosts=NAME`);
    return;
  }
  const [path = "/"] = (request.url ?? "/").split("?");
  if (path === "/" || path === home) {
    response.writeHead(302, { location: `${home}/` }).end();
  } else if (path.startsWith(`${home}/api/`)) {
    answering.answer(request, response, path.slice(`${home}/api`.length));
  } else if (!path.startsWith(`${home}/`)) {
    end(response, 404, `There is nothing here: the console is at ${home}/`);
  } else if (request.method !== "GET" && request.method !== "HEAD") {
    response.setHeader("allow", "GET, HEAD");
    end(response, 405, "A page can only be read");
  } else assets.send(path.slice(home.length + 1), request, response);
}

function end(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { "content-type": "text/plain; charset=utf-8" }).end(`${text}\n`);
}
