// The console's JSON API as a Hono app: CSRF check, login, read-only mode, body limits and response encoding.

import { once } from "node:events";
import type { Socket } from "node:net";
import type { HttpBindings } from "@hono/node-server";
import { type Context, Hono, type MiddlewareHandler } from "hono";
import { bodyLimit } from "hono/body-limit";
import { deleteCookie, getCookie, setCookie } from "hono/cookie";
import { stream } from "hono/streaming";
import type { ContentfulStatusCode } from "hono/utils/http-status";
import type { StreamingApi } from "hono/utils/stream";
import { z } from "zod";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { unmapped } from "../../../lib/net/system-dual-stack.ts";
import { parseLimitedJson } from "../../../lib/text/json-fields.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { routes } from "../api/index.ts";
import type { Authenticator, Principal } from "../auth.ts";
import type { HealthMonitor } from "../health/health-monitor.ts";
import type { ErrorResponse, SessionState } from "../shared/session.ts";
import { ApiError, toApiError } from "./api-error.ts";
import { csrfHeader, isFromConsoleUi } from "./request-guard.ts";
import type { Download, RequestContext, Route } from "./routes.ts";
import { runWrite } from "./run-write.ts";
import { storeIdOf } from "./store-id.ts";
import { nonEmptyString, validate } from "./validate.ts";

export interface ConsoleApiOptions extends Omit<SessionState, "isLoginRequired" | "user"> {
  readonly authenticator: Authenticator;
  readonly health: HealthMonitor;
  readonly cookieName: string;
  /** Whether the console serves HTTPS. Sets the cookie's `Secure` attribute. */
  readonly isSecure: boolean;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

interface Env {
  Bindings: HttpBindings;
  Variables: { controller: AbortController; principal: Principal };
}

const maxBodyBytes = 16 * 1024 * 1024;
/** Logins are unauthenticated requests, so their bodies get a much smaller limit. */
const maxLoginBytes = 4 * 1024;
/** Streams send an empty line at this interval, so that proxies do not close them as idle. */
const heartbeatMs = 15_000;

/** Names the user whose data the page shows, percent-encoded. It is empty if auth is disabled. */
const userHeader = "quorate-console-user";

/** In a response, the store that was read. In a write, the store whose data the page shows. */
const storeHeader = "quorate-console-store";
const attemptHeader = "quorate-console-attempt";

const attemptSchema = z.enum(["first", "check", "again"]).default("first");
const loginSchema = z.object({ name: nonEmptyString, password: nonEmptyString });

export class ConsoleApi {
  readonly app = new Hono<Env>();
  readonly #options: ConsoleApiOptions;
  /** Each request has its own controller: `AbortSignal.any` would leak an entry per request on a long-lived signal. */
  readonly #inFlight = new Map<Promise<void>, AbortController>();
  /** The connections on which a stream waits for the previous response. */
  readonly #awaitedSockets = new WeakSet<Socket>();
  #isClosed = false;

  constructor(options: ConsoleApiOptions) {
    this.#options = options;
    const { app } = this;
    const { authenticator, cookieName, isSecure, namespace, servicePrefix, canWrite, version } = options;
    const cookie = { path: "/ui", httpOnly: true, sameSite: "Strict", secure: isSecure } as const;

    app.onError((error, c) => this.#respondWithError(c, error));
    app.use((c, next) => {
      const controller = new AbortController();
      // Subscribe before the first await, because the browser can disconnect at any time.
      c.env.outgoing.once("close", () => controller.abort());
      if (this.#isClosed) controller.abort();
      c.set("controller", controller);
      c.header("cache-control", "no-store");
      // Hono would route HEAD to the GET handler and discard the body, leaving a stream that is never read.
      if (c.req.method === "HEAD") throw notFound(c);
      return this.#track(c, next());
    });

    app.get("/session", checkCsrf(), async (c) => {
      const user = authenticator.userOf(getCookie(c, cookieName));
      const isLoginRequired = user === undefined && (await authenticator.isAuthEnabled());
      return json(c, { isLoginRequired, user, namespace, servicePrefix, canWrite, version });
    });
    app.post("/login", checkCsrf(), limitBody(maxLoginBytes), async (c) => {
      const { name: username, password } = validate(loginSchema, await readJson(c));
      const address = unmapped(c.env.incoming.socket.remoteAddress ?? "");
      const sessionId = await authenticator.logIn({ username, password }, address, getCookie(c, cookieName));
      if (sessionId === undefined) deleteCookie(c, cookieName, cookie);
      else setCookie(c, cookieName, sessionId, cookie);
      return json(c, {});
    });
    app.post("/logout", checkCsrf(), (c) => {
      authenticator.logOut(deleteCookie(c, cookieName, cookie));
      return json(c, {});
    });
    for (const route of routes) {
      const [csrf, limit] = [checkCsrf("download" in route), limitBody(maxBodyBytes)];
      app.on(route.method, route.path, csrf, this.#authenticate(route), limit, (c) => this.#handle(c, route));
    }
    app.all("*", checkCsrf(), (c) => {
      throw notFound(c);
    });
  }

  /** Aborts all requests and waits up to `timeoutMs` for their handlers to finish. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosed = true;
    for (const controller of this.#inFlight.values()) controller.abort();
    await waitAtMost(this.#options.clock, Promise.allSettled(this.#inFlight.keys()), timeoutMs);
  }

  #track(c: Context<Env>, work: Promise<void>): Promise<void> {
    this.#inFlight.set(work, c.var.controller);
    return work.finally(() => this.#inFlight.delete(work));
  }

  /** Runs before the body is read, so that a rejected request cannot make the console buffer it. */
  #authenticate(route: Route): MiddlewareHandler<Env> {
    const { authenticator, cookieName, canWrite } = this.#options;
    return async (c, next) => {
      if (("write" in route || "isForWriters" in route) && !canWrite) {
        throw new ApiError(
          "READ_ONLY",
          "the console is read-only; start it with --write, or its member with --console-write",
        );
      }
      const isUserActivity = c.req.header(csrfHeader) !== "background";
      const principal = await authenticator.authenticate(getCookie(c, cookieName), isUserActivity);
      // Tabs share the cookie, so a page may belong to an earlier login. It must neither read nor write as the next one.
      const pageUser = c.req.header(userHeader);
      if (pageUser !== undefined && pageUser !== encodeURIComponent(principal.user ?? "")) {
        throw new ApiError("USER_CHANGED", "request rejected: this page belongs to an earlier login; reload it");
      }
      c.set("principal", principal);
      storeIdOf(principal.client);
      await next();
      const storeId = storeIdOf(principal.client);
      if (storeId !== undefined) c.res.headers.set(storeHeader, storeId);
    };
  }

  async #handle(c: Context<Env>, route: Route): Promise<Response> {
    const { clock, health } = this.#options;
    const { client, user } = c.var.principal;
    const { signal } = c.var.controller;
    const body = route.method === "POST" ? await readJson(c) : undefined;
    if ("stream" in route || "download" in route) await this.#awaitSocket(c);
    signal.throwIfAborted();
    const query = new URL(c.req.url).searchParams;
    const language = c.req.header("accept-language")?.startsWith("zh") ? "zh" : "en";
    const params = c.req.param();
    const context: RequestContext = { client, user, signal, clock, health, params, query, body, language };
    if ("stream" in route) return this.#sendMessages(c, route.stream(context));
    if ("download" in route) return this.#sendFile(c, await route.download(context));
    if ("read" in route) return json(c, await route.read(context));
    const attempt = validate(attemptSchema, c.req.header(attemptHeader));
    return json(c, await runWrite(route, context, { attempt, storeId: c.req.header(storeHeader) }));
  }

  /**
   * Waits until the previous response of the connection has finished. Before that, Node.js emits no `close` on this
   * response, so a stream might never end. One request may wait: with TLS, a client that does not pipeline can send its
   * next request before Node.js has confirmed the writes of the previous response.
   */
  async #awaitSocket({ env: { incoming, outgoing }, var: { controller } }: Context<Env>): Promise<void> {
    if (outgoing.socket !== null) return;
    const { socket } = incoming;
    if (this.#awaitedSockets.has(socket)) {
      throw new ApiError("INVALID", "failed to start a stream: its request is pipelined");
    }
    const abort = (): void => controller.abort();
    if (socket.destroyed) abort();
    this.#awaitedSockets.add(socket.once("close", abort));
    try {
      await once(outgoing, "socket", { signal: controller.signal });
    } finally {
      this.#awaitedSockets.delete(socket.off("close", abort));
    }
  }

  /** Streams newline-delimited JSON. The status is already sent, so an error becomes the last message. */
  #sendMessages(c: Context<Env>, messages: AsyncIterable<unknown>): Response {
    const { authenticator, clock } = this.#options;
    c.header("content-type", "application/x-ndjson");
    return this.#stream(c, async (out) => {
      const heartbeat = repeat(clock, heartbeatMs, () => {
        if (!c.env.outgoing.writableNeedDrain) void out.write("\n");
      });
      try {
        for await (const message of messages) {
          if (c.var.controller.signal.aborted) break;
          // A shared view keeps serving its last state after a logout, so check before every message.
          if (authenticator.isRevoked(c.var.principal)) {
            throw new ApiError("LOGIN_REQUIRED", "session expired; log in again");
          }
          await out.writeln(toJson(message));
        }
      } catch (error) {
        if (!c.var.controller.signal.aborted) await out.writeln(toJson(errorBody(this.#report(c, error))));
      } finally {
        heartbeat.cancel();
      }
    });
  }

  #sendFile(c: Context<Env>, { name, type, chunks }: Download): Response {
    c.header("content-type", type);
    c.header("content-disposition", `attachment; filename="${name.replace(/[^\w.-]/g, "_")}"`);
    return this.#stream(c, async (out) => {
      for await (const chunk of chunks) {
        if (c.var.controller.signal.aborted) break;
        await out.write(chunk);
      }
    });
  }

  /**
   * Streams a response, and destroys the socket if `write` fails or the request is aborted. Hono would end the response
   * normally, which makes a truncated export look complete.
   */
  #stream(c: Context<Env>, write: (out: StreamingApi) => Promise<void>): Response {
    const { signal } = c.var.controller;
    const { outgoing } = c.env;
    const destroy = (): void => void outgoing.destroy();
    return stream(c, async (out) => {
      signal.addEventListener("abort", destroy);
      try {
        signal.throwIfAborted();
        await this.#track(c, write(out));
      } catch (error) {
        if (!signal.aborted) this.#report(c, error);
        destroy();
      } finally {
        signal.removeEventListener("abort", destroy);
      }
    });
  }

  #respondWithError(c: Context<Env>, error: unknown): Response {
    if (c.env.incoming.socket.destroyed || this.#isClosed) {
      c.env.outgoing.destroy();
      return c.body(null, 503);
    }
    const apiError = this.#report(c, error);
    return json(c, errorBody(apiError), apiError.status as ContentfulStatusCode);
  }

  /** Converts an error for the response. Logs it if it is unexpected, and ends a session that the cluster rejected. */
  #report(c: Context<Env>, error: unknown): ApiError {
    const { authenticator, cookieName, logger } = this.#options;
    const known = toApiError(error);
    if (known === undefined)
      logger.log("error", "failed to handle console request", { url: c.env.incoming.url, error });
    if (known?.code === "LOGIN_REQUIRED") authenticator.invalidate(getCookie(c, cookieName));
    return known ?? new ApiError("FAILED", "internal error; see the console's log");
  }
}

/** A download link cannot send the custom header, so a download may rely on the browser's `Sec-Fetch-Site` instead. */
function checkCsrf(isDownload = false): MiddlewareHandler<Env> {
  return async (c, next) => {
    const isOwnLink = isDownload && c.req.header("sec-fetch-site") === "same-origin";
    if (!isOwnLink && !isFromConsoleUi(c.env.incoming)) {
      throw new ApiError("FORBIDDEN", `request rejected: expected a same-origin request with a ${csrfHeader} header`);
    }
    await next();
  };
}

function limitBody(maxSize: number): MiddlewareHandler<Env> {
  const limit = bodyLimit({
    maxSize,
    onError: () => {
      throw new ApiError("TOO_LARGE", `request body exceeds ${maxSize} bytes`);
    },
  });
  return (c, next) => {
    // Without Content-Length, `bodyLimit` copies the request with the global Request constructor, which rejects the
    // Node adapter's request class (test/compat/upstream/hono-body-limit-chunked.sh). Give it a native request.
    const { url, method, headers, body } = c.req.raw;
    if (body !== null) c.req.raw = new Request(url, { method, headers, body, duplex: "half" });
    return limit(c, next);
  };
}

async function readJson(c: Context<Env>): Promise<unknown> {
  const text = await c.req.text();
  try {
    return text === "" ? undefined : parseLimitedJson(text);
  } catch (error) {
    throw new ApiError("INVALID", `failed to parse request body: ${(error as Error).message}`);
  }
}

const notFound = ({ req }: Context<Env>): ApiError =>
  new ApiError("NOT_FOUND", `no route for ${req.method} ${req.path}`);

const errorBody = ({ code, message, details }: ApiError): ErrorResponse => ({ error: { code, message, details } });

const toJson = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? part.toString() : part)) ?? "null";

/** Like `c.json`, but encodes bigints as strings instead of throwing. */
const json = (c: Context<Env>, value: unknown, status: ContentfulStatusCode = 200): Response =>
  c.body(toJson(value), status, { "content-type": "application/json" });
