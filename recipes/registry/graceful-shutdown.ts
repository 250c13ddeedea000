// Graceful shutdown of a service: deregister, stop accepting connections, finish in-flight requests, then close the
// remaining resources. It works without the cluster and is bounded by a grace period.

import { Server as HttpServer } from "node:http";
import { Server as HttpsServer } from "node:https";
import { type Duration, toMs } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { reasonOf } from "../errors.ts";
import type { Registration } from "./registration.ts";

/** Interval at which idle connections are closed once their server has stopped. */
const idleMs = 100;

/** A server from `node:http`, `node:https` or `node:net`. */
export interface StoppableServer {
  /** Stops accepting connections, and calls back when the open ones have ended. */
  close(onClosed: (error?: Error) => void): unknown;
}

/** Options of {@link gracefulShutdown}. */
export interface ShutdownOptions {
  /** Registrations to drain first. */
  readonly registrations?: readonly Registration[];
  /** Delay between deregistration and stopping the servers, so that clients can notice. Default: `"2s"`. */
  readonly drainDelay?: Duration;
  /**
   * Servers to stop after the delay. They stop accepting connections and finish in-flight requests. Pass a function for
   * other servers, such as gRPC's: `() => promisify(server.tryShutdown.bind(server))()`.
   */
  readonly servers?: readonly (StoppableServer | (() => unknown))[];
  /** Resources to close last, in order, such as a database pool and the client. */
  readonly resources?: readonly (AsyncDisposable | (() => unknown))[];
  /**
   * Time limit of the whole shutdown, after which the process exits with code 1. Default: `"25s"`, below the 30 s after
   * which Kubernetes sends SIGKILL.
   */
  readonly gracePeriod?: Duration;
  /** Signals that start the shutdown. Default: `SIGTERM` and `SIGINT`. */
  readonly signals?: readonly NodeJS.Signals[];
  /** Called at the end with the exit code: 0 on success, otherwise 1. Default: `process.exit`. */
  readonly exit?: (code: number) => void;
}

/** Returned by {@link gracefulShutdown}. Disposing of it removes the signal handlers. */
export interface ShutdownHandle extends Disposable {
  /** Aborts when the shutdown starts. Use it to stop background loops. */
  readonly signal: AbortSignal;
  /** Starts the shutdown without a signal. Resolves with the exit code after `exit` has been called. Idempotent. */
  shutdown(): Promise<number>;
}

/**
 * Shuts the process down gracefully on SIGTERM or SIGINT. A second signal exits immediately.
 *
 * A failed step is reported as a process warning and sets the exit code to 1. An unreachable cluster causes a warning,
 * but does not interrupt requests or change the exit code.
 *
 * @example
 * import { createServer } from "node:http";
 * const server = createServer(handle).listen(8443);
 * const registration = await registry.register({ service: "billing", address: "10.0.0.7", port: 8443 });
 * gracefulShutdown({ registrations: [registration], servers: [server], resources: [client] });
 */
export function gracefulShutdown(options: ShutdownOptions): ShutdownHandle {
  checkOptions(
    options,
    ["registrations", "drainDelay", "servers", "resources", "gracePeriod", "signals", "exit"],
    "gracefulShutdown",
  );
  const { signals = ["SIGTERM", "SIGINT"], exit = (code) => process.exit(code) } = options;
  const waitMs = toMs(options.drainDelay ?? "2s", "drainDelay");
  const limitMs = toMs(options.gracePeriod ?? "25s", "gracePeriod");
  const begun = new AbortController();
  let ending: Promise<number> | undefined;
  const end = async (): Promise<number> => {
    begun.abort();
    const done = new AbortController();
    const late = sleep(limitMs, done.signal).then(() => {
      if (!done.signal.aborted) warn(`shutdown did not finish within the grace period of ${limitMs} ms`);
      return 1;
    });
    const code = await Promise.race([runShutdown(options, waitMs), late]);
    done.abort();
    exit(code);
    return code;
  };
  const shutdown = (): Promise<number> => (ending ??= end());
  // A second signal forces an immediate exit.
  const onSignal = (): void => (ending === undefined ? void shutdown() : exit(1));
  for (const name of signals) process.on(name, onSignal);
  return {
    signal: begun.signal,
    shutdown,
    [Symbol.dispose]: () => {
      for (const name of signals) process.off(name, onSignal);
    },
  };
}

async function runShutdown(options: ShutdownOptions, waitMs: number): Promise<number> {
  const { registrations = [], servers = [], resources = [] } = options;
  let code = 0;
  const step = async (what: string, work: () => unknown): Promise<void> => {
    try {
      await work();
    } catch (error) {
      code = 1;
      warn(`failed to close ${what}: ${reasonOf(error)}`);
    }
  };
  for (const server of servers) if (typeof server !== "function") letConnectionsEnd(server);
  const removals = await Promise.all(registrations.map((registration) => registration.drain({ drainDelay: waitMs })));
  for (const removal of removals) if (!removal.removed) warn(removal.error.message);
  // Unconfirmed removals continue in the background; do not wait for them a second time.
  const removed = registrations.filter((_, index) => removals[index]!.removed);
  await Promise.all(
    servers.map((server) => step("a server", typeof server === "function" ? server : () => closed(server))),
  );
  await Promise.all(removed.map((registration) => registration.close()));
  for (const last of resources) {
    await step("a resource", typeof last === "function" ? last : () => last[Symbol.asyncDispose]());
  }
  return code;
}

const isHttp = (server: StoppableServer): server is HttpServer | HttpsServer =>
  server instanceof HttpServer || server instanceof HttpsServer;

/**
 * Sets `Connection: close` on responses. Otherwise keep-alive connections would keep sending requests after `close()`.
 */
function letConnectionsEnd(server: StoppableServer): void {
  if (!isHttp(server)) return;
  server.prependListener("request", (_, response) => {
    if (!response.headersSent) response.setHeader("connection", "close");
  });
}

async function closed(server: StoppableServer): Promise<void> {
  // Responses to requests that started before the shutdown leave their connections open.
  const sweeping = setInterval(() => isHttp(server) && server.closeIdleConnections(), idleMs);
  try {
    await new Promise<void>((resolve, reject) => {
      server.close((error) => (error === undefined ? resolve() : reject(error)));
    });
  } finally {
    clearInterval(sweeping);
  }
}

const warn = (text: string): void => process.emitWarning(text, "QuorateShutdownWarning");
