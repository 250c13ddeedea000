// Stops servers, workers and resources, whichever convention they follow.

import { Server as HttpServer, type ServerResponse } from "node:http";
import type { Http2Session } from "node:http2";
import { Server as NetServer, type Socket } from "node:net";
import type { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { repeat, systemClock } from "../../sdk/internal/clock.ts";

/**
 * Something that the shutdown of a {@link QuorateService} can stop. The first form that matches is used:
 * 1. A function.
 * 2. A server from `node:http`, `node:https`, `node:http2` or `node:net`.
 * 3. A writable stream, which is ended and flushed.
 * 4. An `AsyncDisposable`, such as a Fastify app.
 * 5. An object with `tryShutdown` (grpc-js), `close` (a NestJS app), `shutdown` and `forceShutdown` (nice-grpc), or
 *    `stop` (`Bun.serve`).
 * 6. A `Disposable`.
 *
 * A function or method that declares a parameter and is not `async` receives a Node-style callback, except `stop`. It has
 * finished when it calls the callback or the promise that it returns settles.
 */
export type Stoppable =
  | ((done: (error?: unknown) => void) => unknown)
  | AsyncDisposable
  | Disposable
  | Record<"close", (done: never) => unknown>
  | Record<"tryShutdown", (done: never) => unknown>
  | Record<"shutdown" | "forceShutdown", (done: never) => unknown>
  | Record<"stop", () => unknown>;

/** Interval at which idle connections are closed once their server has stopped. */
const idleSweepMs = 100;
/** How long after that a new connection may still start its first request. */
const firstRequestWaitMs = 500;
const methodNames = [Symbol.asyncDispose, "tryShutdown", "close", "shutdown", "stop", Symbol.dispose] as const;

/** The shutdown of one {@link Stoppable}. */
export class ShutdownStep {
  readonly label: string;
  /** The Node.js server that the target is or wraps. */
  readonly server: NetServer | undefined;
  readonly #target: Stoppable;
  readonly #stop: () => Promise<unknown>;
  readonly #connections: Connections | undefined;

  /**
   * @param position Where the caller listed `target`, such as `workers[0]`.
   * @throws {InvalidArgumentError} `target` follows no known convention.
   */
  constructor(target: Stoppable, position: string) {
    this.#stop = stopFunctionOf(target, position);
    const description = describe(target);
    this.#target = target;
    this.label = description === "" ? position : `${position} (${description})`;
    this.server = serverOf(target);
    this.#connections = this.server && new Connections(this.server);
  }

  /** Makes callers drop their keep-alive connections. Requests are still served. */
  prepare(): void {
    this.#connections?.disableKeepAlive();
  }

  /** Stops the target, and waits for its work in flight. */
  async stop(): Promise<void> {
    // Closing a server again would emit a second `close` event.
    if (isServer(this.#target) && this.#connections?.hasClosed) return;
    this.#connections?.closeWhenIdle();
    await this.#stop();
  }

  /** Closes the remaining connections, if the target is a server. */
  force(): void {
    this.#connections?.destroy();
    const server = this.#target as { forceShutdown?(): void; pendingRequests?: number; stop?(force: true): unknown };
    // grpc-js and nice-grpc.
    server.forceShutdown?.();
    // Bun.serve.
    if (server.pendingRequests !== undefined) server.stop?.(true);
  }
}

/** Ends the long-lived connections of a server, for which `server.close()` would wait. */
export class Connections {
  readonly #server: NetServer & Partial<Pick<HttpServer, "closeIdleConnections" | "closeAllConnections">>;
  readonly #sessions = new Set<Http2Session>();
  readonly #sockets = new Set<Socket>();
  #isDestroyed = false;
  /** Whether the server has emitted `close`, which it does after its last connection. */
  hasClosed = false;

  constructor(server: NetServer) {
    this.#server = server;
    server.on("listening", () => (this.hasClosed = false)).on("close", () => (this.hasClosed = true));
    // Before Node.js 24, an HTTP/2 server does not close its sessions, and no version lists them.
    server.on("session", (session: Http2Session) => {
      this.#sessions.add(session);
      session.once("close", () => this.#sessions.delete(session));
    });
    for (const event of ["connection", "secureConnection"]) {
      server.on(event, (socket: Socket) => {
        this.#sockets.add(socket);
        socket.once("close", () => this.#sockets.delete(socket));
      });
    }
  }

  /** Lets the process exit while the server listens without connections. */
  unref(): void {
    this.#server.unref();
  }

  /** Sets `Connection: close` on HTTP/1 responses. Otherwise callers would keep sending requests after `close()`. */
  disableKeepAlive(): void {
    this.#server.prependListener("request", (request: { httpVersionMajor: number }, response: ServerResponse) => {
      if (request.httpVersionMajor === 1 && !response.headersSent) response.setHeader("connection", "close");
    });
  }

  /** Once the server has stopped listening, closes each connection when its requests have finished. */
  closeWhenIdle(): void {
    const server = this.#server;
    if (this.hasClosed) return;
    this.#spareUnsentData();
    let sweeps = 0;
    const sweep = repeat(systemClock, idleSweepMs, () => {
      // A framework may run its own hooks first. Until then, callers could not tell a closed connection from a crash.
      if (server.listening) return;
      if (this.#isDestroyed) this.destroy();
      server.closeIdleConnections?.();
      for (const session of this.#sessions) session.close();
      // Other protocols than HTTP may use a connection on which the client sends nothing.
      if (server.closeIdleConnections === undefined || ++sweeps * idleSweepMs < firstRequestWaitMs) return;
      // Browsers and proxies connect in advance. Node.js neither counts such a connection as idle nor times it out now.
      for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy();
    });
    server.once("close", () => sweep?.cancel());
  }

  /**
   * Node.js counts a connection as idle once its response has been ended, even if most of it is still to be sent. Since
   * `server.close()` and frameworks call `closeIdleConnections` too, the method itself is made to skip such moments.
   */
  #spareUnsentData(): void {
    const closeIdle = this.#server.closeIdleConnections?.bind(this.#server);
    if (closeIdle === undefined) return;
    this.#server.closeIdleConnections = () => {
      if ([...this.#sockets].every((socket) => socket.writableLength === 0)) closeIdle();
    };
  }

  /** Closes all connections, including WebSockets, and later those that the server accepts until it stops listening. */
  destroy(): void {
    this.#isDestroyed = true;
    this.#server.closeAllConnections?.();
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** Closes servers ahead of their owner, and resolves when all connections have ended. The owner's `close` only waits too. */
export async function closeAhead(servers: readonly NetServer[]): Promise<void> {
  const listening = servers.filter((server) => server.listening);
  const closed = Promise.all(listening.map((server) => new Promise((resolve) => server.close(resolve))));
  for (const server of listening) {
    // A second call would fail with `ERR_SERVER_NOT_RUNNING`, and emit `close` again.
    server.close = (callback) => {
      void closed.then(() => callback?.());
      return server;
    };
  }
  await closed;
}

/**
 * Returns the servers that a Fastify app has opened for the other addresses of `localhost`, and none for any other app.
 * Fastify neither waits for their requests nor exposes them, except under a symbol of the root instance.
 */
export function secondaryServersOf(app: object | null | undefined): readonly NetServer[] {
  if (!app) return [];
  const key = Object.getOwnPropertySymbols(app).find(({ description }) => description === "fastify.serverBindings");
  return key === undefined ? secondaryServersOf(Object.getPrototypeOf(app)) : Reflect.get(app, key);
}

/** In Bun, an HTTP server is no `net.Server`. */
const isServer = (value: unknown): value is NetServer => value instanceof NetServer || value instanceof HttpServer;

/** Returns the Node.js server that `target` is or wraps: Fastify has `server`, and NestJS `getHttpServer()`. */
function serverOf(target: Stoppable): NetServer | undefined {
  const app = target as { readonly server?: unknown; getHttpServer?(): unknown };
  return [target, app.server, app.getHttpServer?.()].find(isServer);
}

function stopFunctionOf(target: Stoppable, position: string): () => Promise<unknown> {
  if (typeof target === "function") {
    if (!("listen" in target)) return () => invoke(target, undefined);
    throw new InvalidArgumentError(
      `invalid ${position}: got an Express app; pass the server that app.listen() returns`,
    );
  }
  if (isServer(target)) {
    // The only error of `close` is that the server was already closed.
    return () => new Promise((resolve) => target.close(resolve));
  }
  const methods = Object(target) as Record<PropertyKey, unknown>;
  const has = (name: PropertyKey): boolean => typeof methods[name] === "function";
  // Disposing of a stream would destroy it, which discards its buffer without an error. Loggers often use the streams of
  // the package `readable-stream`, which are no instances of `Writable`.
  if (["write", "end", "on"].every(has)) return () => flush(Object(target));
  // On a Redis client, `shutdown` stops the Redis server.
  const name = methodNames.find((candidate) => has(candidate) && (candidate !== "shutdown" || has("forceShutdown")));
  // The parameter of Bun's `stop` closes the connections at once.
  if (name === "stop") return async () => (target as Record<"stop", () => unknown>).stop();
  if (name !== undefined) return () => invoke(methods[name] as StopMethod, target);
  throw new InvalidArgumentError(
    `invalid ${position}: expected a function, a disposable, a server, or an object with close() or stop(); ` +
      "wrap anything else in a function, such as () => pool.end()",
  );
}

function flush(stream: Writable): Promise<void> {
  const flushed = finished(stream, { readable: false });
  stream.end();
  return flushed;
}

type StopMethod = (done: (error?: unknown) => void) => unknown;

function invoke(method: StopMethod, receiver: unknown): Promise<unknown> {
  // The parameter of an async method is an option, such as `force`, which a callback would turn on.
  const takesCallback = method.length > 0 && method.constructor.name !== "AsyncFunction";
  return new Promise((resolve, reject) => {
    const done = (error?: unknown): void => (error ? reject(error) : resolve(undefined));
    const result = Reflect.apply(method, receiver, takesCallback ? [done] : []) as Partial<PromiseLike<unknown>> | null;
    if (typeof result?.then === "function") result.then(resolve, reject);
    else if (!takesCallback) resolve(undefined);
  });
}

/** Returns what is known about `target`, such as `Pool orders` or `Server on port 8080`. */
function describe(target: Stoppable): string {
  if (typeof target === "function") return target.name;
  const type = target.constructor?.name;
  const { name } = target as { readonly name?: unknown };
  const address = serverOf(target)?.address();
  return [
    type === "Object" ? undefined : type,
    typeof name === "string" ? name : undefined,
    address ? `on ${typeof address === "string" ? address : `port ${address.port}`}` : undefined,
  ]
    .filter(Boolean)
    .join(" ");
}
