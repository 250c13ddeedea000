// Graceful shutdown of a service: deregister, stop accepting connections, finish in-flight requests, then close the
// remaining resources. It works without the cluster and is bounded by a grace period.

import { Client, type Duration } from "../../sdk/index.ts";
import { nextTurn, sleep, systemClock } from "../../sdk/internal/clock.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { toMs } from "../../sdk/internal.ts";
import { cleanupTimeoutMs } from "../internal/waiting.ts";
import type { Registration } from "../registry/registration/registration.ts";
import { pm2KillTimeoutMs, pm2SendsMessage, withinPm2Limit } from "./pm2.ts";
import { pendingSteps, ShutdownStep, type Stoppable, tracked, warnOfShutdown } from "./stoppable.ts";

const defaultDrainDelayMs = 2000;
/** npm forwards a signal that its child has also received from a terminal or a process manager. */
const repeatedSignalMs = 500;
/** When a slow shutdown reports its pending steps, in case the process is killed before the grace period ends. */
const progressAfterMs = 8000;

/** The shutdowns in progress. A process can have several handlers, such as the Fastify plugin's and its own. */
const shutdowns = { running: 0, exitCode: 0 };

/** Options of {@link gracefulShutdown}. */
export interface ShutdownOptions {
  /** Registrations to drain first. */
  readonly registrations?: readonly Registration[];
  /**
   * Delay between deregistration and stopping the servers, so that clients can notice. Default: `"2s"`; under PM2, at
   * most a quarter of its `kill_timeout`.
   */
  readonly drainDelay?: Duration;
  /**
   * Servers and workers to stop concurrently after the delay: HTTP and gRPC servers, NestJS and Fastify apps, queue
   * consumers, schedules and singletons. They stop accepting work and finish what is in flight.
   */
  readonly servers?: readonly Stoppable[];
  /** Resources to close afterwards, in order, such as a database pool. A {@link Client} is always closed last. */
  readonly resources?: readonly Stoppable[];
  /**
   * Time limit of the whole shutdown, after which the process reports the pending steps and exits with code 1.
   * Default: `"25s"`, below the 30 s after which Kubernetes sends SIGKILL.
   */
  readonly gracePeriod?: Duration;
  /** Signals that start the shutdown. Default: `SIGTERM` and `SIGINT`. */
  readonly signals?: readonly NodeJS.Signals[];
  /**
   * Called at the end with the exit code: 0 on success, otherwise 1. Default: `process.exit`, which is left to the last
   * shutdown if several are in progress.
   */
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
 * Shuts the process down gracefully on SIGTERM or SIGINT. A second signal exits immediately, unless it follows
 * within 500 ms.
 *
 * A failed step is reported as a process warning and sets the exit code to 1. An unreachable cluster causes a warning,
 * but does not interrupt requests or change the exit code.
 *
 * @throws {InvalidArgumentError} An entry of `servers` or `resources` is not {@link Stoppable}.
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
  const drainDelayMs = toDrainDelayMs(options.drainDelay);
  const gracePeriodMs = toMs(options.gracePeriod ?? "25s", "gracePeriod");
  const servers = (options.servers ?? []).map((server, index) => new ShutdownStep(server, `servers[${index}]`));
  const resources = (options.resources ?? [])
    .map((target, index) => ({ target, step: new ShutdownStep(target, `resources[${index}]`) }))
    // Other resources may need the client to finish their work.
    .sort((a, b) => Number(a.target instanceof Client) - Number(b.target instanceof Client))
    .map(({ step }) => step);
  const started = new AbortController();
  let result: Promise<number> | undefined;
  let startMs = 0;
  const run = async (): Promise<number> => {
    startMs = systemClock.nowMs();
    if (shutdowns.running++ === 0) shutdowns.exitCode = 0;
    started.abort();
    const finished = new AbortController();
    const code = await Promise.race([
      runSteps(options.registrations ?? [], drainDelayMs, servers, resources),
      enforceGracePeriod(gracePeriodMs, finished.signal),
    ]);
    finished.abort();
    // Node.js prints warnings on a later tick, so exiting now would discard them.
    await nextTurn(systemClock);
    shutdowns.running -= 1;
    // A custom `exit` reports its own code.
    if (options.exit === undefined) shutdowns.exitCode ||= code;
    if (shutdowns.running === 0) exit(code || shutdowns.exitCode);
    else options.exit?.(code);
    return code;
  };
  const shutdown = (): Promise<number> => (result ??= run());
  const onSignal = (): void => {
    if (result === undefined) void shutdown();
    else if (systemClock.nowMs() - startMs > repeatedSignalMs) exit(1);
  };
  const onMessage = (message: unknown): void => void (message === "shutdown" && shutdown());
  for (const name of signals) process.on(name, onSignal);
  if (signals.length > 0 && pm2SendsMessage()) process.on("message", onMessage);
  return {
    signal: started.signal,
    shutdown,
    [Symbol.dispose]: () => {
      for (const name of signals) process.off(name, onSignal);
      process.off("message", onMessage);
    },
  };
}

const pm2Advice = (killTimeoutMs: number): string =>
  `PM2 kills the process ${killTimeoutMs} ms after its stop signal; raise its kill_timeout`;

/** Resolves the option `drainDelay`. Warns if the process would be killed during the delay. */
export function toDrainDelayMs(drainDelay: Duration | undefined): number {
  if (drainDelay === undefined) return withinPm2Limit(defaultDrainDelayMs);
  const [delayMs, killTimeoutMs] = [toMs(drainDelay, "drainDelay"), pm2KillTimeoutMs()];
  if (killTimeoutMs !== undefined && delayMs >= killTimeoutMs) {
    warnOfShutdown(`a shutdown cannot finish with a drain delay of ${delayMs} ms: ${pm2Advice(killTimeoutMs)}`);
  }
  return delayMs;
}

async function runSteps(
  registrations: readonly Registration[],
  drainDelayMs: number,
  servers: readonly ShutdownStep[],
  resources: readonly ShutdownStep[],
): Promise<number> {
  for (const server of servers) server.prepare();
  await Promise.all(registrations.map((registration) => deregister(registration, drainDelayMs)));
  const results = await Promise.all(servers.map((server) => server.run()));
  for (const resource of resources) results.push(await resource.run());
  return results.includes(false) ? 1 : 0;
}

/** Deregisters an instance, and gives its callers `drainDelayMs` to notice. Warns if that is not confirmed. */
export async function deregister(registration: Registration, drainDelayMs: number): Promise<void> {
  // Unlike a drain, closing cannot be undone by a resume request that arrives during the shutdown.
  const closing = registration.close({ timeout: withinPm2Limit(cleanupTimeoutMs) });
  await tracked(`the deregistration of ${registration.service}`, closing).catch((error: Error) =>
    warnOfShutdown(error.message),
  );
  await tracked(`the drain delay of ${drainDelayMs} ms`, sleep(systemClock, drainDelayMs));
}

/** Resolves with exit code 1 when the grace period ends, or when `finished` aborts. */
export async function enforceGracePeriod(gracePeriodMs: number, finished: AbortSignal): Promise<number> {
  const waiting = (): string => `still waiting for ${pendingSteps().join(", ")}`;
  const killTimeoutMs = pm2KillTimeoutMs();
  const isKilledFirst = killTimeoutMs !== undefined && killTimeoutMs < gracePeriodMs;
  void sleep(
    systemClock,
    isKilledFirst ? Math.min(progressAfterMs, killTimeoutMs * 0.8) : progressAfterMs,
    finished,
  ).then(() => {
    if (!finished.aborted)
      warnOfShutdown(`shutdown is ${waiting()}${isKilledFirst ? `. ${pm2Advice(killTimeoutMs)}` : ""}`);
  });
  await sleep(systemClock, gracePeriodMs, finished);
  if (!finished.aborted)
    warnOfShutdown(`failed to shut down within the grace period of ${gracePeriodMs} ms: ${waiting()}`);
  return 1;
}
