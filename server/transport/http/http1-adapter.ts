// Serves an HttpHandler over HTTP/1.1 using node:http. Sockets come from ConnectionMux. Because the node:http server
// never listens, it does not enforce its connection timeouts, so this adapter implements them.

import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { assert } from "../../../lib/assert.ts";
import { PipeliningLimit } from "../../../lib/net/system-pipelining.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { nextTurn } from "../../../lib/time/timers.ts";
import type { ConnectionInfo } from "../call-context.ts";
import { CallAborted } from "../grpc/grpc-status.ts";
import { streamOverheadBytes, type TransportLimits } from "../limits.ts";
import {
  ChunkStart,
  discardResponse,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
  respond,
} from "./http-handler.ts";

export interface Http1AdapterOptions {
  readonly handler: HttpHandler;
  readonly limits: TransportLimits;
  /** Whether buffered responses fill half of a pool. Stalled clients are then disconnected sooner. */
  readonly isCongested: () => boolean;
  readonly clock: Clock;
  readonly onError: (error: unknown, path: string) => void;
}

/** Maximum time from the end of a response until the next request's headers are complete. */
const keepAliveTimeoutMs = 120_000;
const sweepIntervalMs = 1_000;
/** Time for the client to read a response that precedes the end of its request. The same as in Go's net/http. */
const lingerMs = 500;
const timeoutResponse = "HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

interface Exchange {
  readonly message: IncomingMessage;
  readonly response: ServerResponse;
  readonly startedAtMs: number;
  readonly controller: AbortController;
  isStreaming: boolean;
  /** When the streaming response became blocked by backpressure. Undefined if it is not blocked. */
  blockedSinceMs: number | undefined;
  /** Called once, when the response is complete or its connection has closed. */
  readonly onEnd: Set<() => void>;
}

interface Connection {
  readonly info: ConnectionInfo;
  /** In-flight requests. There can be several if the client uses pipelining. */
  readonly exchanges: Set<Exchange>;
  /** When the connection last became idle. */
  idleSinceMs: number;
  idleTimeoutMs: number;
  /** Whether the last response has been sent and the connection is about to close. */
  isLingering: boolean;
}

export class Http1Adapter {
  readonly #options: Http1AdapterOptions;
  readonly #server: Server;
  readonly #pipelining = new PipeliningLimit();
  readonly #connections = new Map<Duplex, Connection>();
  #timer: Timer | undefined;
  #isDraining = false;

  constructor(options: Http1AdapterOptions) {
    this.#options = options;
    const { limits } = options;
    const serverOptions = { maxHeaderSize: limits.maxHeaderListBytes, keepAliveTimeout: keepAliveTimeoutMs };
    const { IncomingMessage } = this.#pipelining;
    this.#server = createServer({ ...serverOptions, IncomingMessage }, (message, response) => {
      this.#serve(message, response).catch((error: unknown) => {
        options.onError(error, message.url ?? "");
        response.destroy();
      });
    });
  }

  /** Serves a connection. Bytes that were already read must have been returned with `unshift`. */
  accept(socket: Duplex, info: ConnectionInfo): void {
    const { clock, limits } = this.#options;
    const exchanges = new Set<Exchange>();
    this.#connections.set(socket, {
      info,
      exchanges,
      idleSinceMs: clock.nowMs(),
      idleTimeoutMs: limits.incompleteFrameTimeoutMs,
      isLingering: false,
    });
    socket.once("close", () => {
      this.#connections.delete(socket);
      // Node.js emits `close` only on the response that has the socket, not on pipelined ones that wait for it.
      for (const exchange of exchanges) {
        if (exchange.response.socket !== null) continue;
        exchange.response.destroy();
        endExchange(exchange);
      }
    });
    this.#startSweeping();
    this.#server.emit("connection", socket);
  }

  /**
   * Starts a graceful shutdown: aborts streaming responses, lets other requests finish, and closes idle connections.
   */
  drain(): void {
    this.#isDraining = true;
    for (const [socket, { exchanges }] of [...this.#connections]) {
      if (exchanges.size === 0) socket.destroy();
      for (const { controller, isStreaming } of exchanges) {
        if (isStreaming) controller.abort(new CallAborted("shutdown"));
      }
    }
  }

  /** Closes all connections immediately. */
  close(): void {
    this.#isDraining = true;
    this.#timer?.cancel();
    for (const socket of [...this.#connections.keys()]) socket.destroy();
  }

  async #serve(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const { handler, onError, clock } = this.#options;
    // Node.js sets `message.socket` to null if the handler stops reading the body.
    const { socket } = message;
    const connection = this.#connections.get(socket)!;
    // A pipelined request must not run if it cannot get a response.
    if (connection.isLingering) return;
    const exchange: Exchange = {
      message,
      response,
      startedAtMs: clock.nowMs(),
      controller: new AbortController(),
      isStreaming: false,
      blockedSinceMs: undefined,
      onEnd: new Set(),
    };
    if (!chargeExchange(connection, exchange)) return;
    connection.exchanges.add(exchange);
    response.on("close", () => endExchange(exchange));
    exchange.onEnd.add(() => {
      connection.exchanges.delete(exchange);
      connection.idleSinceMs = clock.nowMs();
      connection.idleTimeoutMs = keepAliveTimeoutMs;
      if (!response.writableFinished) exchange.controller.abort(new CallAborted("disconnected"));
      // The response may have been sent with keep-alive before the shutdown began.
      else if (this.#isDraining && connection.exchanges.size === 0) socket.end();
    });
    const result = await respond(handler, toRequest(exchange, socket, connection.info), onError);
    // Node.js delivers the last body chunk before it marks the message as complete.
    await (message.complete ? this.#pipelining.beforeResponse(socket) : nextTurn(clock));
    try {
      if (response.destroyed || response.headersSent) await discardResponse(result);
      else await this.#send(connection, exchange, result);
    } catch (error) {
      if (!exchange.controller.signal.aborted) onError(error, message.url ?? "");
      response.destroy();
    }
  }

  async #send(connection: Connection, exchange: Exchange, result: HttpResponse): Promise<void> {
    const { message, response, controller } = exchange;
    const { body } = result;
    // Keeping the connection would mean reading the rest of an unwanted request body, which has no size limit.
    if (this.#isDraining || !message.complete) response.setHeader("connection", "close");
    if (body === undefined || typeof body === "string" || body instanceof Uint8Array) {
      const bytes = body === undefined ? Buffer.alloc(0) : typeof body === "string" ? Buffer.from(body) : body;
      const length = result.status === 204 || result.status < 200 ? {} : { "content-length": String(bytes.length) };
      response.writeHead(result.status, { ...result.headers, ...length });
      const content = message.method === "HEAD" ? undefined : bytes;
      if (message.complete) {
        response.end(content);
        return;
      }
      // `end` closes the socket. Closing with unread data sends RST, and a client that is still writing would see that
      // instead of the response.
      connection.isLingering = true;
      response.flushHeaders();
      if (content !== undefined) response.write(content);
      await sleepUnref(this.#options.clock, lingerMs, controller.signal);
      response.end();
      return;
    }
    exchange.isStreaming = true;
    response.writeHead(result.status, result.headers);
    // Send the headers now, so that the client knows that the stream has started.
    response.flushHeaders();
    const write = createBodyWriter(response);
    for await (const part of body) {
      if (response.destroyed) return;
      if (write(part)) continue;
      exchange.blockedSinceMs = this.#options.clock.nowMs();
      await drained(exchange);
      exchange.blockedSinceMs = undefined;
    }
    response.end();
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

  /** Closes the connection if it is idle for too long, sends its request too slowly, or stops reading a response. */
  #sweep(socket: Duplex, { exchanges, idleSinceMs, idleTimeoutMs }: Connection, nowMs: number): void {
    if (exchanges.size === 0) {
      if (nowMs - idleSinceMs < idleTimeoutMs) return;
      // Send 408 only if the connection has never completed a request.
      if (idleTimeoutMs === keepAliveTimeoutMs) socket.destroy();
      else socket.end(timeoutResponse, () => socket.destroy());
      return;
    }
    for (const { message, response, controller, startedAtMs, isStreaming, blockedSinceMs } of exchanges) {
      if (blockedSinceMs !== undefined && nowMs - blockedSinceMs >= this.#stallTimeoutMs) socket.destroy();
      const isLate = !message.complete && nowMs - startedAtMs >= this.#options.limits.requestTimeoutMs;
      // If the response is streaming, the request body may be a long-lived stream too.
      if (!isLate || isStreaming) continue;
      controller.abort(new CallAborted("rejected"));
      // A pipelined response waits behind others, and the handler must not get the rest of the body meanwhile.
      if (response.headersSent || response.socket === null) message.destroy();
      else {
        response.once("finish", () => message.destroy());
        response.writeHead(408, { connection: "close", "content-length": "0" }).end();
      }
    }
  }
}

/** Returns a function like `response.write`. Node.js makes a chunk of each write, so a {@link ChunkStart} is framed here. */
function createBodyWriter(response: ServerResponse): (part: string | Uint8Array | ChunkStart) => boolean {
  let missingBytes = 0;
  return (part) => {
    if (part instanceof ChunkStart) {
      // HTTP/1.0 has no chunks.
      if (!response.chunkedEncoding) return true;
      response.chunkedEncoding = false;
      missingBytes = part.chunkBytes;
      return response.write(`${missingBytes.toString(16)}\r\n`);
    }
    const sizeBytes = Buffer.byteLength(part);
    // For UTF-8, Node.js reserves three bytes per character until the client has read them. ASCII is the same in Latin-1.
    // Converting to a Buffer instead would leave garbage that fragments the memory of the C library.
    const encoding = sizeBytes === part.length ? "latin1" : "utf8";
    if (missingBytes === 0) return response.write(part, encoding);
    missingBytes -= sizeBytes;
    assert(missingBytes >= 0, "a chunk is longer than announced");
    if (missingBytes > 0) return response.write(part, encoding);
    response.write(part, encoding);
    const hasSpace = response.write("\r\n");
    response.chunkedEncoding = true;
    return hasSpace;
  };
}

function endExchange({ onEnd }: Exchange): void {
  for (const callback of onEnd) callback();
  onEnd.clear();
}

/** Charges a request to its user like an HTTP/2 stream, or rejects it and returns false. */
function chargeExchange(connection: Connection, { message, response, onEnd }: Exchange): boolean {
  const share = connection.info.account?.shareOf("streams");
  if (share === undefined) return true;
  const bytes = message.rawHeaders.reduce((sum, text) => sum + text.length, streamOverheadBytes);
  const isPipelined = connection.exchanges.size > 0;
  if (share.admit(bytes, !isPipelined)) {
    share.take(bytes);
    onEnd.add(() => share.release(bytes));
    return true;
  }
  connection.isLingering = true;
  // The response to a pipelined request would wait behind others that may never end, while more requests arrive.
  if (isPipelined) message.socket.destroy();
  else response.writeHead(429, { connection: "close" }).end("too many requests in flight\n");
  return false;
}

/** Resolves on "drain" or when the exchange ends. Removes both callbacks, since a long-lived stream calls this many times. */
function drained({ response, onEnd }: Exchange): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      response.off("drain", done);
      onEnd.delete(done);
      resolve();
    };
    response.on("drain", done);
    onEnd.add(done);
  });
}

function toRequest({ message, controller }: Exchange, socket: Duplex, connection: ConnectionInfo): HttpRequest {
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
    abortResponse: () => socket.destroy(),
    body: message as AsyncIterable<Buffer>,
  };
}
