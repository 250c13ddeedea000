// The orderly end of a service: off the list first, then no new connections, then the end of what has begun, then everything
// else. It works without the cluster, and it does not take for ever.
import { Server as HttpServer } from "node:http";
import { Server as HttpsServer } from "node:https";
import { type Duration, toMs } from "../../sdk/index.ts";
import { reasonOf } from "../errors.ts";
import { sleep } from "../internal/waiting.ts";
import type { Registration } from "./registration.ts";

/** Time after which a connection without a request is closed once its server has stopped. */
const idleMs = 100;

/** A server of `node:http`, `node:https` or `node:net`. */
export interface StoppableServer {
  close(onClosed: (error?: Error) => void): unknown;
}

export interface ShutdownOptions {
  /** Taken off their lists first. */
  readonly registrations?: readonly Registration[];
  /** Time from then on until the servers stop, for clients to notice that the instance has gone. Default 2 s. */
  readonly drainDelay?: Duration;
  /**
   * Stopped then: they take no new connections and finish what has begun. A function for any other server, such as one of
   * gRPC: `() => promisify(server.tryShutdown.bind(server))()`.
   */
  readonly servers?: readonly (StoppableServer | (() => unknown))[];
  /** Closed at last, in this order: a pool of a database, the client. */
  readonly resources?: readonly (AsyncDisposable | (() => unknown))[];
  /** Time for all of that; then the process ends all the same. Default 25 s: Kubernetes kills after 30 s. */
  readonly gracePeriod?: Duration;
  /** Default: `SIGTERM` and `SIGINT`. */
  readonly signals?: readonly NodeJS.Signals[];
  /** Called at the end, with 0 if all went well. Default: `process.exit`. */
  readonly exit?: (code: number) => void;
}

/** From {@link gracefulShutdown}. Disposing of it stops listening to signals. */
export interface ShutdownHandle extends Disposable {
  /** Aborts when the end begins, for loops that should come to theirs. */
  readonly signal: AbortSignal;
  /** Begins the end without a signal. Resolves with the exit code, once `exit` has been called. */
  shutdown(): Promise<number>;
}

/**
 * Ends the process in order when it is told to. A second signal ends it at once. What goes wrong is told as a warning of the
 * process and makes the exit code 1; that the cluster is away is no reason to cut calls off, and none for that code.
 *
 * @example
 * import { createServer } from "node:http";
 * const server = createServer(handle).listen(8443);
 * const registration = await registry.register({ service: "billing", address: "10.0.0.7", port: 8443 });
 * gracefulShutdown({ registrations: [registration], servers: [server], resources: [client] });
 */
export function gracefulShutdown(options: ShutdownOptions): ShutdownHandle {
  const { signals = ["SIGTERM", "SIGINT"], exit = (code) => process.exit(code) } = options;
  const waitMs = toMs(options.drainDelay ?? "2s", "drainDelay");
  const limitMs = toMs(options.gracePeriod ?? "25s", "gracePeriod");
  const begun = new AbortController();
  let ending: Promise<number> | undefined;
  const end = async (): Promise<number> => {
    begun.abort();
    const done = new AbortController();
    const late = sleep(limitMs, done.signal).then(() => {
      if (!done.signal.aborted) warn(`not everything has ended within ${limitMs} ms`);
      return 1;
    });
    const code = await Promise.race([endInOrder(options, waitMs), late]);
    done.abort();
    exit(code);
    return code;
  };
  const shutdown = (): Promise<number> => (ending ??= end());
  // Whoever asks again does not want to wait.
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

async function endInOrder(options: ShutdownOptions, waitMs: number): Promise<number> {
  const { registrations = [], servers = [], resources = [] } = options;
  let code = 0;
  const step = async (what: string, work: () => unknown): Promise<void> => {
    try {
      await work();
    } catch (error) {
      code = 1;
      warn(`${what} failed to end: ${reasonOf(error)}`);
    }
  };
  for (const server of servers) if (typeof server !== "function") letConnectionsEnd(server);
  const removals = await Promise.all(registrations.map((registration) => registration.drain({ drainDelay: waitMs })));
  for (const removal of removals) if (!removal.removed) warn(removal.error.message);
  // What is not confirmed is still being tried, and not waited for again.
  const removed = registrations.filter((_, index) => removals[index]!.removed);
  await Promise.all(
    servers.map((server) => step("a server", typeof server === "function" ? server : () => closed(server))),
  );
  await Promise.all(removed.map((registration) => registration.close()));
  for (const last of resources) {
    await step("something", typeof last === "function" ? last : () => last[Symbol.asyncDispose]());
  }
  return code;
}

const isHttp = (server: StoppableServer): server is HttpServer | HttpsServer =>
  server instanceof HttpServer || server instanceof HttpsServer;

/** A connection that is kept alive goes on bringing requests after its server has stopped, unless its client is told. */
function letConnectionsEnd(server: StoppableServer): void {
  if (!isHttp(server)) return;
  server.prependListener("request", (_, response) => {
    if (!response.headersSent) response.setHeader("connection", "close");
  });
}

async function closed(server: StoppableServer): Promise<void> {
  // Answers to requests from before the end have kept their connections alive.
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
