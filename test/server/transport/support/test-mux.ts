// A ConnectionMux with the echo service, test HTTP endpoints and an in-memory logger.
import type { LogFields, LogLevel, StructuredLogger } from "../../../../lib/log/logger.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import {
  ConnectionMux,
  type Listener,
  type RejectionKind,
  type ServedProtocols,
} from "../../../../server/transport/connection-mux.ts";
import { GrpcServer, type GrpcServerOptions } from "../../../../server/transport/grpc-server.ts";
import { HttpError, type HttpHandler, readBody } from "../../../../server/transport/http/http-handler.ts";
import { TlsContext, type TlsOptions } from "../../../../server/transport/tls/tls-context.ts";
import { createEchoService, createJournal, EchoDefinition, type EchoJournal } from "./echo-service.ts";

export interface LogLine {
  readonly level: LogLevel;
  readonly message: string;
  readonly fields: LogFields;
}

export interface MemoryLogger extends StructuredLogger {
  readonly lines: LogLine[];
  /** Resolves with the first past or future log line that matches. */
  until(matches: (line: LogLine) => boolean): Promise<LogLine>;
}

export function createMemoryLogger(): MemoryLogger {
  const lines: LogLine[] = [];
  let waiting: { readonly matches: (line: LogLine) => boolean; readonly resolve: (line: LogLine) => void }[] = [];
  const logger: MemoryLogger = {
    lines,
    log(level, message, fields = {}) {
      const line = { level, message, fields };
      lines.push(line);
      for (const waiter of waiting) if (waiter.matches(line)) waiter.resolve(line);
      waiting = waiting.filter((waiter) => !waiter.matches(line));
    },
    child: () => logger,
    until(matches) {
      const said = lines.find(matches);
      return said === undefined ? new Promise((resolve) => waiting.push({ matches, resolve })) : Promise.resolve(said);
    },
  };
  return logger;
}

/** Serves `/page` (text), `/echo`, `/stream` (numbers), `/wait` (until aborted) and `/fail`. */
export function createTestHandler(journal: EchoJournal): HttpHandler {
  return async (request) => {
    switch (request.target.split("?")[0]) {
      case "/page":
        return {
          status: 200,
          headers: { "content-type": "text/plain", "x-protocol": request.protocol },
          body: "a page\n",
        };
      case "/echo": {
        const body = await readBody(request, 100_000);
        const names = [...request.headers.keys()].filter((name) => name.startsWith("x-"));
        const { method, target, host, connection } = request;
        const seen = { method, target, host, isTls: connection.isTls, names, body: body.toString() };
        return { status: 200, headers: { "content-type": "application/json" }, body: JSON.stringify(seen) };
      }
      case "/large":
        return { status: 200, body: Buffer.alloc(3_000_000, "L") };
      case "/empty":
        return { status: 204 };
      case "/stream":
        return { status: 200, body: numbers(Number(new URLSearchParams(request.target.split("?")[1]).get("count"))) };
      case "/wait":
        return { status: 200, body: untilAborted(request.signal, journal) };
      case "/teapot":
        throw new HttpError(418, "short and stout");
      case "/fail":
        throw new Error("secret internals");
      default:
        return { status: 404, body: "404 page not found\n" };
    }
  };
}

async function* numbers(count: number): AsyncIterable<string> {
  for (let i = 0; i < count; i++) yield `${i}\n`;
}

async function* untilAborted(signal: AbortSignal, journal: EchoJournal): AsyncIterable<string> {
  yield "waiting\n";
  journal.note("http waiting");
  await new Promise((resolve) => signal.addEventListener("abort", resolve));
  journal.note("http aborted");
  yield "done\n";
}

export interface TestMux {
  readonly mux: ConnectionMux;
  readonly grpc: GrpcServer;
  readonly journal: EchoJournal;
  readonly logger: MemoryLogger;
  readonly errors: unknown[];
  /** The kind of each rejected connection. */
  readonly rejections: RejectionKind[];
  readonly tls: TlsContext | undefined;
  listen(url: string, serves?: ServedProtocols): Promise<Listener>;
  [Symbol.asyncDispose](): Promise<void>;
}

export async function createTestMux(
  options: GrpcServerOptions & { readonly tlsOptions?: TlsOptions } = {},
): Promise<TestMux> {
  const journal = createJournal();
  const logger = createMemoryLogger();
  const errors: unknown[] = [];
  const rejections: RejectionKind[] = [];
  const onRejected = (kind: RejectionKind): void => {
    rejections.push(kind);
  };
  const onError = (error: unknown): void => {
    errors.push(error);
  };
  const http = options.http ?? createTestHandler(journal);
  const grpc = new GrpcServer({ http, onError, ...options }).add(EchoDefinition, createEchoService(journal));
  const tls =
    options.tlsOptions === undefined ? undefined : await TlsContext.open(options.tlsOptions, systemClock, logger);
  const mux = new ConnectionMux({ grpc, http, logger, onError, onRejected, ...(tls === undefined ? {} : { tls }) });
  return {
    mux,
    grpc,
    journal,
    logger,
    errors,
    rejections,
    tls,
    listen: (url, serves) => mux.listen(url, serves),
    async [Symbol.asyncDispose]() {
      tls?.close();
      await mux.close();
    },
  };
}
