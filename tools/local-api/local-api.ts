// The HTTP server of the local API.
import { once } from "node:events";
import { lstatSync, rmSync } from "node:fs";
import { createServer, type RequestListener, type Server, type ServerResponse } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { getRequestListener, type HttpBindings } from "@hono/node-server";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { type Context, Hono } from "hono";
import { joinHostPort } from "../../lib/net/host-port.ts";
import { nextTurn } from "../../lib/time/timers.ts";
import { Registry, ServiceForwarder } from "../../recipes/for-tools.ts";
import { type Client, QuorateError } from "../../sdk/index.ts";
import { endAfterUpload } from "./end-response.ts";
import { errorBody, errorHeader, RequestError, statusOf } from "./errors.ts";
import { HeldLocks, type LockHolder } from "./held-locks.ts";
import {
  createRequestCheck,
  hasContent,
  maxAwaitedServices,
  maxHeaderBytes,
  maxRequests,
  parseBody,
  readBody,
  validate,
} from "./request-checks.ts";
import { type Backend, jsonLine, type Route } from "./route.ts";
import { routes } from "./routes.ts";
import type { SettingsFeed } from "./settings-feed.ts";

/** The host must be a loopback address. */
export type ListenAddress = { readonly host: string; readonly port: number } | { readonly path: string };

export interface LocalApiOptions {
  readonly client: Client;
  readonly address: ListenAddress;
  readonly token: string;
  /** Undefined for a sidecar. */
  readonly holder: LockHolder | undefined;
  readonly settings: SettingsFeed | undefined;
  readonly warn: (text: string) => void;
}

type Env = { Bindings: HttpBindings };

/** Hono discards the body that the handler of a HEAD request returns, and with it the mark of a response that was sent. */
const routedRequest = (request: Request): Request =>
  request.method === "HEAD" ? new Request(request.url, { method: "OPTIONS" }) : request;

export class LocalApi implements AsyncDisposable {
  readonly #backend: Backend;
  readonly #warn: (text: string) => void;
  readonly #server: Server;
  #openRequests = 0;

  private constructor({ client, token, holder, settings, warn }: LocalApiOptions) {
    const registry = new Registry(client);
    // A request whose resolver is evicted takes another, so the awaited ones alone must never fill the cache.
    const services = new ServiceForwarder(registry.createResolver.bind(registry), 2 * maxAwaitedServices);
    this.#backend = {
      client,
      locks: new HeldLocks(client.clock, holder, warn),
      services,
      awaitedServices: new Map(),
      settings,
    };
    this.#warn = warn;
    const checkRequest = createRequestCheck(token);
    const app = new Hono<Env>();
    app.onError((error, c) => this.#respondWithError(c.env, error));
    for (const route of routes) app.on(route.method, route.path, (c) => this.#serve(c, route));
    app.all("*", ({ env, req }) => {
      const message = `failed to serve ${env.incoming.method} ${req.path}: there is no such route; see /v1/openapi.json`;
      throw new QuorateError("NOT_FOUND", message);
    });
    const dispatch = getRequestListener((request, env) => app.fetch(routedRequest(request), env), {
      overrideGlobalObjects: false,
      errorHandler: respondToMalformed,
    });
    const listener: RequestListener = (incoming, outgoing) => {
      try {
        checkRequest(incoming);
        void dispatch(incoming, outgoing);
      } catch (error) {
        // A process without the token must not keep one of the limited connections.
        outgoing.shouldKeepAlive = false;
        outgoing.end(startError(outgoing, error as QuorateError));
      }
    };
    // The instance limits an upload that stalls. Closing an idle connection would race with the client's next request.
    this.#server = createServer(
      { maxHeaderSize: maxHeaderBytes, requestTimeout: 0, headersTimeout: 60_000, keepAliveTimeout: 0 },
      listener,
    );
    // Each held lock needs a second connection for its release.
    this.#server.maxConnections = 4 * maxRequests;
  }

  static async listen(options: LocalApiOptions): Promise<LocalApi> {
    const { address } = options;
    if ("path" in address) await removeAbandonedSocket(address.path);
    const api = new LocalApi(options);
    await once(api.#server.listen({ ...address, backlog: maxRequests }), "listening");
    return api;
  }

  /** `http://HOST:PORT` or `unix:PATH`. */
  get url(): string {
    const bound = this.#server.address() as AddressInfo | string;
    return typeof bound === "string" ? `unix:${bound}` : `http://${joinHostPort(bound.address, bound.port)}`;
  }

  async #serve(c: Context<Env>, route: Route): Promise<Response> {
    const { incoming, outgoing } = c.env;
    if (this.#openRequests >= maxRequests && !route.isUnlimited)
      throw new RequestError(429, "RESOURCE_EXHAUSTED", `failed to serve the request: ${maxRequests} others are open`);
    // The response to a pipelined request is not told when the connection closes, so a lock would never end.
    if (outgoing.socket === null) await nextTurn(this.#backend.client.clock);
    if (outgoing.socket === null)
      throw new RequestError(400, "INVALID_ARGUMENT", "failed to serve the request: it is pipelined");
    const closing = new AbortController();
    const onClose = (): void => closing.abort();
    if (incoming.socket.destroyed) onClose();
    outgoing.once("close", onClose);
    this.#openRequests++;
    try {
      const query = route.query && validate(route.query, c.req.query(), "query");
      // An unread body would pause the connection, and hide that it has closed.
      const bytes = route.method !== "ALL" && hasContent(incoming) ? await readBody(incoming) : Buffer.of();
      const body = route.body && validate(route.body, parseBody(bytes), "body");
      const request = { params: c.req.param(), query, body, signal: closing.signal, incoming, outgoing };
      const result = await route.handle({ ...this.#backend, ...request });
      if (result !== undefined) outgoing.end(startJson(outgoing, 200, result));
      return RESPONSE_ALREADY_SENT;
    } finally {
      this.#openRequests--;
      outgoing.off("close", onClose);
    }
  }

  async #respondWithError({ incoming, outgoing }: HttpBindings, thrown: Error): Promise<Response> {
    // Only a broken connection tells the program that a response is incomplete.
    if (outgoing.headersSent || incoming.socket.destroyed) {
      outgoing.destroy();
      return RESPONSE_ALREADY_SENT;
    }
    const error = thrown instanceof QuorateError ? thrown : this.#unexpected(thrown);
    outgoing.write(startError(outgoing, error));
    await endAfterUpload(this.#backend.client.clock, incoming, outgoing);
    return RESPONSE_ALREADY_SENT;
  }

  #unexpected(error: Error): QuorateError {
    this.#warn(`failed to serve a request of the local API: ${error.stack}`);
    return new QuorateError("INTERNAL", `failed to serve the request: ${error.message}`, { outcome: "unknown" });
  }

  /** Call it after the program has ended. It keeps serving until all locks are released. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend.locks.close();
    // The last release requests get their responses.
    await nextTurn(this.#backend.client.clock);
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await Promise.all([closed, this.#backend.services.close()]);
  }
}

/** The adapter rejects a request from which it cannot build a URL. */
function respondToMalformed(cause: unknown): Response {
  const error = new QuorateError("INVALID_ARGUMENT", `failed to parse the request: ${(cause as Error).message}`);
  return Response.json(errorBody(error), { status: 400, headers: { [errorHeader]: error.code } });
}

/** Sets the status and headers, and returns the body. Creating a `Response` would take longer than most of these requests. */
function startJson(outgoing: ServerResponse, status: number, value: object | string): Buffer {
  const body = Buffer.from(typeof value === "string" ? value : jsonLine(value));
  outgoing.writeHead(status, { "content-type": "application/json", "content-length": body.length });
  return body;
}

const startError = (outgoing: ServerResponse, error: QuorateError): Buffer =>
  startJson(outgoing.setHeader(errorHeader, error.code), statusOf(error), errorBody(error));

/** A process that was killed leaves its socket behind. */
async function removeAbandonedSocket(path: string): Promise<void> {
  if (lstatSync(path, { throwIfNoEntry: false })?.isSocket() !== true) return;
  const socket = connect(path);
  try {
    await once(socket, "connect");
    socket.destroy();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ECONNREFUSED") throw error;
    rmSync(path);
  }
}
