// HTTP/1.1 by node:http: turns its requests and responses into those of http-handler.ts. Sockets are handed in by the
// front door; the server never listens, so node:http does not look after its connections, and this adapter does.

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { ConnectionInfo } from "../call-context.ts";
import { CallAborted } from "../grpc/grpc-status.ts";
import type { TransportLimits } from "../limits.ts";
import { type HttpHandler, type HttpRequest, type HttpResponse, respond } from "./http-handler.ts";

/** An HTTP/1.1 request that asks to become something else (a websocket). `head` are bytes read beyond it. */
export type UpgradeHandler = (request: IncomingMessage, socket: Duplex, head: Buffer) => void;

export interface Http1AdapterOptions {
  readonly handler: HttpHandler;
  readonly limits: TransportLimits;
  /** Whether waiting responses fill half of a pool. Stalled clients are then disconnected sooner. */
  readonly isCongested: () => boolean;
  readonly clock: Clock;
  readonly onError: (error: unknown, path: string) => void;
  /** Default: such requests are served as if they had not asked. */
  readonly onUpgrade?: UpgradeHandler;
}

/** From one response to the complete headers of the next request, however slowly they come. */
const keepAliveTimeoutMs = 120_000;
const sweepIntervalMs = 1_000;
const timeoutResponse = "HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

interface Exchange {
  readonly message: IncomingMessage;
  readonly response: ServerResponse;
  readonly startedAtMs: number;
  readonly controller: AbortController;
  isStreaming: boolean;
  /** Since when the client has taken nothing of a response that goes on. */
  blockedSinceMs: number | undefined;
}

interface Connection {
  readonly info: ConnectionInfo;
  /** Requests under way; more than one where the client sends them without waiting. */
  readonly exchanges: Set<Exchange>;
  /** Since when there is none, and how long that may last. */
  idleSinceMs: number;
  idleTimeoutMs: number;
}

export class Http1Adapter {
  readonly #options: Http1AdapterOptions;
  readonly #server: Server;
  readonly #connections = new Map<Duplex, Connection>();
  #timer: Timer | undefined;
  #isDraining = false;

  constructor(options: Http1AdapterOptions) {
    this.#options = options;
    const { limits, onUpgrade } = options;
    const serverOptions = { maxHeaderSize: limits.maxHeaderListBytes, keepAliveTimeout: keepAliveTimeoutMs };
    this.#server = createServer(serverOptions, (message, response) => {
      this.#serve(message, response).catch((error: unknown) => {
        options.onError(error, message.url ?? "");
        response.destroy();
      });
    });
    if (onUpgrade === undefined) return;
    this.#server.on("upgrade", (message, socket, head) => {
      // Whatever it becomes, it is not ours to look after any more.
      this.#connections.delete(socket);
      onUpgrade(message, socket, head);
    });
  }

  /** Serves a connection; what was read from it has been put back. */
  accept(socket: Duplex, info: ConnectionInfo): void {
    const { clock, limits } = this.#options;
    const exchanges = new Set<Exchange>();
    this.#connections.set(socket, {
      info,
      exchanges,
      idleSinceMs: clock.nowMs(),
      idleTimeoutMs: limits.incompleteFrameTimeoutMs,
    });
    socket.once("close", () => {
      this.#connections.delete(socket);
      // Node.js emits `close` only on the response that has the socket, not on pipelined ones that wait for it.
      for (const { response } of exchanges) if (response.socket === null) response.destroy().emit("close");
    });
    this.#startSweeping();
    this.#server.emit("connection", socket);
  }

  /** Finishes what is under way, ends streams, and closes connections as they fall idle. */
  drain(): void {
    this.#isDraining = true;
    for (const [socket, { exchanges }] of [...this.#connections]) {
      if (exchanges.size === 0) socket.destroy();
      for (const { controller, isStreaming } of exchanges) {
        if (isStreaming) controller.abort(new CallAborted("shutdown"));
      }
    }
  }

  /** Closes every connection. */
  close(): void {
    this.#isDraining = true;
    this.#timer?.cancel();
    for (const socket of [...this.#connections.keys()]) socket.destroy();
  }

  async #serve(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const { handler, onError, clock } = this.#options;
    const connection = this.#connections.get(message.socket)!;
    const exchange: Exchange = {
      message,
      response,
      startedAtMs: clock.nowMs(),
      controller: new AbortController(),
      isStreaming: false,
      blockedSinceMs: undefined,
    };
    connection.exchanges.add(exchange);
    response.on("close", () => {
      connection.exchanges.delete(exchange);
      connection.idleSinceMs = clock.nowMs();
      connection.idleTimeoutMs = keepAliveTimeoutMs;
      if (!response.writableFinished) exchange.controller.abort(new CallAborted("disconnected"));
      // The client was told that the connection stays, before we knew better.
      else if (this.#isDraining && connection.exchanges.size === 0) message.socket.end();
    });
    const result = await respond(handler, toRequest(exchange, connection.info), onError);
    if (response.destroyed || response.headersSent) return;
    try {
      await this.#send(exchange, result);
    } catch (error) {
      if (!exchange.controller.signal.aborted) onError(error, message.url ?? "");
      response.destroy();
    }
    if (!message.complete) response.once("finish", () => this.#closeUnread(message));
  }

  async #send(exchange: Exchange, result: HttpResponse): Promise<void> {
    const { message, response } = exchange;
    const { body } = result;
    if (this.#isDraining) response.setHeader("connection", "close");
    if (body === undefined || typeof body === "string" || body instanceof Uint8Array) {
      const bytes = body === undefined ? Buffer.alloc(0) : typeof body === "string" ? Buffer.from(body) : body;
      const length = result.status === 204 || result.status < 200 ? {} : { "content-length": String(bytes.length) };
      response.writeHead(result.status, { ...result.headers, ...length });
      response.end(message.method === "HEAD" ? undefined : bytes);
      return;
    }
    exchange.isStreaming = true;
    response.writeHead(result.status, result.headers);
    // Whoever waits for a stream wants to know that it has begun.
    response.flushHeaders();
    for await (const chunk of body) {
      if (response.destroyed) return;
      if (response.write(chunk)) continue;
      exchange.blockedSinceMs = this.#options.clock.nowMs();
      await drained(response);
      exchange.blockedSinceMs = undefined;
    }
    response.end();
  }

  /**
   * A body that nobody read would be taken for the next request. Node tells of a body's last bytes before it tells of its
   * end, and a quick answer comes between the two.
   */
  #closeUnread(message: IncomingMessage): void {
    this.#options.clock.nextTurn(() => {
      if (!message.complete) message.destroy();
    });
  }

  #startSweeping(): void {
    if (this.#timer !== undefined) return;
    this.#timer = this.#options.clock.setTimer(sweepIntervalMs, () => {
      this.#timer = undefined;
      const nowMs = this.#options.clock.nowMs();
      for (const [socket, connection] of [...this.#connections]) this.#sweep(socket, connection, nowMs);
      if (this.#connections.size > 0) this.#startSweeping();
    });
  }

  get #stallTimeoutMs(): number {
    const { sendStallTimeoutMs, congestedStallTimeoutMs } = this.#options.limits;
    return this.#options.isCongested() ? Math.min(congestedStallTimeoutMs, sendStallTimeoutMs) : sendStallTimeoutMs;
  }

  /** Ends a connection that sends headers or a body too slowly, or nothing for too long. */
  #sweep(socket: Duplex, { exchanges, idleSinceMs, idleTimeoutMs }: Connection, nowMs: number): void {
    if (exchanges.size === 0) {
      if (nowMs - idleSinceMs < idleTimeoutMs) return;
      // Only a connection that has never asked anything is worth an explanation.
      if (idleTimeoutMs === keepAliveTimeoutMs) socket.destroy();
      else socket.end(timeoutResponse, () => socket.destroy());
      return;
    }
    for (const { message, response, startedAtMs, isStreaming, blockedSinceMs } of exchanges) {
      if (blockedSinceMs !== undefined && nowMs - blockedSinceMs >= this.#stallTimeoutMs) socket.destroy();
      const isLate = !message.complete && nowMs - startedAtMs >= this.#options.limits.requestTimeoutMs;
      // Where the response is a stream, the request may be one too.
      if (!isLate || isStreaming) continue;
      if (response.headersSent) message.destroy();
      else {
        response.once("finish", () => message.destroy());
        response.writeHead(408, { connection: "close", "content-length": "0" }).end();
      }
    }
  }
}

/** Resolves when the client has made room, or is gone. Leaves no listener behind: a stream may pause for ever and ever. */
function drained(response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      response.off("drain", done).off("close", done);
      resolve();
    };
    response.on("drain", done).on("close", done);
  });
}

function toRequest({ message, controller }: Exchange, connection: ConnectionInfo): HttpRequest {
  const headers = new Map<string, string>();
  for (const [name, value] of Object.entries(message.headers)) {
    if (value !== undefined) headers.set(name, Array.isArray(value) ? value.join(", ") : value);
  }
  return {
    method: message.method ?? "",
    target: message.url ?? "",
    host: message.headers.host ?? "",
    headers,
    protocol: "HTTP/1.1",
    connection,
    signal: controller.signal,
    body: message as AsyncIterable<Buffer>,
  };
}
