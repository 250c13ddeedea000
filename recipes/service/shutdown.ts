// The shutdown sequence of a service, whether a signal, `close()` or a framework starts it. It works without the cluster
// and ends within the grace period.

import { type Client, ClosedError, type Duration } from "../../sdk/index.ts";
import { createDeferred, raceAbort } from "../../sdk/internal/abort.ts";
import {
  keepAliveDuring,
  keepProcessAlive,
  sleep,
  systemClock,
  type Timer,
  waitAtMost,
} from "../../sdk/internal/clock.ts";
import type { Job, Registered, WorkGroup } from "../../sdk/internal/guarded-work.ts";
import { unrefStandingWaits } from "../../sdk/internal/standing-waits.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { toMs } from "../../sdk/internal.ts";
import { reasonOf } from "../errors.ts";
import { cleanupTimeoutMs } from "../internal/waiting.ts";
import { pm2KillTimeoutMs, withinPm2Limit } from "./pm2.ts";
import { type Connections, closeAhead, ShutdownStep, type Stoppable } from "./stoppable.ts";

const defaultDrainDelayMs = 2000;
/** The end of the grace period is reserved for interrupted work, hooks and resources: this share, up to this limit. */
const reserve = { share: 0.2, maxMs: 5000 } as const;
/** How long after the cutoff a server's own time limit ends. If it ended first, the work that it cuts off would go unreported. */
const serverLimitMarginMs = 50;
/** When a slow shutdown reports its pending steps, in case the process is killed before the grace period ends. */
const progressAfterMs = 8000;
/** How long a signal waits for the cluster to confirm crash detection, and an immediate exit for callbacks. */
const lastCallTimeoutMs = 500;
const cutoffReason = "the grace period of the shutdown is ending";

const pm2Advice = (killTimeoutMs: number): string =>
  `PM2 kills the process ${killTimeoutMs} ms after its stop signal; raise its kill_timeout`;

/** Resolves the option `drainDelay`. Warns if the process would be killed during the delay. */
export function toDrainDelayMs(client: Client, drainDelay: Duration | undefined): number {
  if (drainDelay === undefined) return withinPm2Limit(defaultDrainDelayMs);
  const [delayMs, killTimeoutMs] = [toMs(drainDelay, "drainDelay"), pm2KillTimeoutMs()];
  if (killTimeoutMs !== undefined && delayMs >= killTimeoutMs) {
    warn(
      client,
      "QuorateShutdownWarning",
      `a shutdown cannot finish with a drain delay of ${delayMs} ms: ${pm2Advice(killTimeoutMs)}`,
    );
  }
  return delayMs;
}

export interface ShutdownPlan {
  readonly client: Client;
  /** The service's signal, which aborts in the state `stopping`. */
  readonly signal: AbortSignal;
  readonly drainDelayMs: number;
  /** Whether the delay applies without a registration, because callers find the server through a load balancer. */
  readonly isAlwaysDelayed: boolean;
  readonly gracePeriodMs: number;
  /** Resolves when a registration in progress has been stored or abandoned. */
  abandonRegistration(): Promise<void>;
  /** Closes what the service itself has opened on the client. */
  closeRecipes(): Promise<void>;
  onState(state: "draining" | "stopping" | "closed"): void;
}

/**
 * The sequence has three parts, and each runs once:
 * 1. Deregister, and keep serving for the drain delay.
 * 2. Stop the server, the workers and the jobs, and wait for the running callbacks. New lock callbacks may still start,
 *    because requests in flight need them. A framework finishes its requests and runs its hooks after this part.
 * 3. Refuse new callbacks and wait for the last ones. Close the resources and the client.
 *
 * At the cutoff, shortly before the grace period ends, connections are closed and callbacks are interrupted. From then
 * on, each step gets half of the remaining time, so that one that hangs leaves time for the following ones.
 *
 * If the application handles the signal, {@link handOver} comes first, and the rest follows when the application has
 * finished. Each of the two has the grace period, and the time between them has no limit.
 */
export class Shutdown {
  /**
   * Stopped concurrently: the server, unless a framework stops it, and the workers. The server comes first, so that it
   * no longer listens when a worker closes connections whose clients would reconnect.
   */
  readonly workers: ShutdownStep[] = [];
  /** The one of the workers that was passed to `serve`. */
  #server: ShutdownStep | undefined;
  /** Closes the framework after the drain. Its hooks call {@link drain} and {@link close}. */
  stopApplication: ((signal: NodeJS.Signals) => Promise<unknown>) | undefined;
  /** Closed in this order. */
  readonly resources: ShutdownStep[] = [];
  /** The connections of each server that a framework stops. */
  readonly connections: Connections[] = [];
  /**
   * Each makes such a server refuse new connections, and resolves when the open ones have ended. It gets a time limit that
   * ends just after the cutoff.
   */
  readonly closeServers: ((limitMs: number) => Promise<unknown>)[] = [];
  /** What failed or was cut off. Each entry has been reported as a warning. */
  readonly failures: string[] = [];
  /** Once this is set, a new resource would not be closed. */
  isClosingResources = false;
  #phase: "idle" | "handingOver" | "handedOver" | "closing" | "closed" = "idle";
  readonly #plan: ShutdownPlan;
  readonly #work: WorkGroup;
  readonly #pending = new Set<{ readonly label: string }>();
  /** What has had its step. A job or callback that outlasted it does not get another. */
  readonly #awaited = new WeakSet<object>();
  #cutoff = new AbortController();
  readonly #deregistered = createDeferred<void>();
  #timers: readonly Timer[] = [];
  #reserveMs = 0;
  #cutoffAtMs = 0;
  #deadlineAtMs = 0;
  #handedOver: Promise<void> | undefined;
  #drained: Promise<void> | undefined;
  #serversClosed: Promise<unknown> | undefined;
  #closed: Promise<void> | undefined;

  constructor(plan: ShutdownPlan) {
    this.#plan = plan;
    this.#work = plan.client.work.group;
  }

  addServer(server: Stoppable): void {
    this.#server = new ShutdownStep(server, "the server");
    this.workers.unshift(this.#server);
  }

  get isRunning(): boolean {
    return this.#phase === "handingOver" || this.#phase === "closing";
  }

  /** Whether the application has stopped its server or framework, as far as that can be seen. */
  get serverState(): "none" | "open" | "stopped" {
    if (this.#drained !== undefined || this.#server?.server?.listening === false) return "stopped";
    return (this.#server ?? this.stopApplication) ? "open" : "none";
  }

  /**
   * Prepares for the application's own shutdown: runs part 1, and stops the workers and jobs. The server, the callbacks,
   * the resources and the client continue, because the application may need them. Never rejects.
   */
  handOver(signal: NodeJS.Signals): Promise<void> {
    if (this.#drained !== undefined) return this.#deregistered.promise;
    return (this.#handedOver ??= Promise.resolve().then(() => this.#handOver(signal)));
  }

  /** Runs the whole sequence, and closes the framework within it. Never rejects. */
  async closeApplication(signal: NodeJS.Signals): Promise<void> {
    await this.drain();
    await this.step("the application", async () => this.stopApplication?.(signal));
    await this.close();
  }

  /** Excludes the connections and callbacks from the sequence, because the application has not waited for them either. */
  async abandonWork(reason: string): Promise<void> {
    if (this.#server !== undefined) this.#awaited.add(this.#server);
    this.#work.refuses = "all";
    this.interruptCallbacks(reason);
    const returned = Promise.all(this.#claim(this.#work.callbacks()).map((each) => this.#work.untilReturned(each)));
    await keepAliveDuring(waitAtMost(systemClock, returned, lastCallTimeoutMs, undefined));
    for (const { label } of this.#work.callbacks()) this.warn(`the process exits during the callback of ${label}`);
  }

  /** For an immediate exit. Crash detection frees the locks of a callback that does not return in time. */
  async releaseLocks(): Promise<void> {
    await this.#work.detectExit(lastCallTimeoutMs);
    await this.#plan.client.close({ timeout: lastCallTimeoutMs }).catch((error) => this.warn(reasonOf(error)));
  }

  /** For the application's `process.exit`, in which only synchronous code runs. Returns a message for each resource. */
  abandonResources(): string[] {
    if (this.#phase !== "handedOver") return [];
    return this.#claim(this.resources).map((resource) => {
      void resource.stop();
      return `the application exits without waiting for ${resource.label}; await the service's close() before it exits`;
    });
  }

  /** Runs parts 1 and 2. A caller for which part 2 waits is resumed after part 1. Never rejects. */
  drain(): Promise<void> {
    const isInside = this.#work.isInside();
    // Deferred, so that a listener that calls `close()` finds the promise.
    this.#drained ??= Promise.resolve().then(() => this.#drain());
    return isInside ? this.#deregistered.promise : this.#drained;
  }

  /** Runs the whole sequence. Never rejects; see {@link failures}. */
  close(): Promise<void> {
    void this.drain();
    return (this.#closed ??= this.#drained!.then(() => this.#close()));
  }

  /** Resolves when the servers have closed, or at the cutoff. Never rejects. */
  waitForServers(): Promise<void> {
    return this.waitUntilCutoff(Promise.allSettled([this.#serversClosed]));
  }

  /** Resolves when `work` has, or at the cutoff, which leaves time for the hooks of a framework. */
  async waitUntilCutoff(work: Promise<unknown>): Promise<void> {
    await waitAtMost(systemClock, work, Number.POSITIVE_INFINITY, this.#cutoff.signal);
  }

  /** Runs `work` within its share of the grace period, and records its failure. Only valid after {@link drain}. */
  async step(label: string, work: () => Promise<unknown>): Promise<void> {
    const nowMs = systemClock.nowMs();
    const shareMs = Math.max(0, Math.min(this.#reserveMs, this.#deadlineAtMs - nowMs)) / 2;
    const limit = new AbortController();
    const timer = systemClock.setTimer(Math.max(0, this.#cutoffAtMs - nowMs) + shareMs, () => {
      // After an event loop stall, timers that are due within a few milliseconds of each other may fire in either order.
      this.#cutOff();
      limit.abort(new Error(`it did not finish within the grace period of ${this.#plan.gracePeriodMs} ms`));
    });
    const step = { label };
    this.#pending.add(step);
    try {
      await raceAbort(work(), limit.signal);
    } catch (error) {
      this.fail(`failed to stop ${label}: ${reasonOf(error)}`);
    } finally {
      this.#pending.delete(step);
      timer.cancel();
    }
  }

  async #handOver(signal: NodeJS.Signals): Promise<void> {
    this.#phase = "handingOver";
    this.#startTimers();
    await this.#leave();
    // The application may call `process.exit`, after which no lease can be revoked.
    await this.#work.detectExit(withinPm2Limit(lastCallTimeoutMs));
    // Closing a framework runs the remaining parts in their usual order.
    if (this.stopApplication === undefined) {
      await Promise.all([
        this.#stopWorkers(this.workers.filter((worker) => worker !== this.#server)),
        this.#stopJobs(),
      ]);
    }
    this.#phase = "handedOver";
    this.#cutoff = new AbortController();
    const { gracePeriodMs } = this.#plan;
    this.#replaceTimers(
      // Not at once, because a listener may start its shutdown from a timer that does not keep the process alive.
      systemClock.setTimer(gracePeriodMs / 4, () => this.#unrefServers()),
      systemClock.setTimer(gracePeriodMs, () => void this.#stopLeftovers(signal)),
    );
  }

  /** Lets the process become idle if the listener stops nothing. A server still accepts while anything else runs. */
  #unrefServers(): void {
    this.#server?.server?.unref();
    for (const connections of this.connections) connections.unref();
  }

  /** Stops what the application has left to the service, which may be all that keeps the process alive. */
  async #stopLeftovers(signal: NodeJS.Signals): Promise<void> {
    this.warn(
      `the process still runs ${this.#plan.gracePeriodMs} ms after another listener received ${signal}, so the service stops ` +
        "its server, leaders and resources. If that listener needs longer, raise gracePeriod. If it has finished, " +
        "call the service's close() at its end, or set signals to exit regardless",
    );
    if (this.stopApplication !== undefined) return this.closeApplication(signal);
    this.interruptCallbacks("the grace period of the shutdown has ended", { onlyLeaders: true });
    unrefStandingWaits("work");
    // The application may still close the server, which must not fail.
    if (this.#server?.server) void closeAhead([this.#server.server]);
    for (const target of [...this.workers, ...this.resources]) {
      if (this.#phase !== "handedOver" || this.#claim([target]).length === 0) continue;
      await target.stop().catch((error) => this.fail(`failed to stop ${target.label}: ${reasonOf(error)}`));
    }
  }

  async #leave(): Promise<void> {
    this.#plan.onState("draining");
    for (const connections of this.connections) {
      connections.disableKeepAlive();
      connections.closeWhenIdle();
    }
    for (const worker of this.workers) worker.prepare();
    await this.step("the registration", () => this.#deregister());
    this.#deregistered.resolve();
  }

  async #drain(): Promise<void> {
    if (this.#handedOver !== undefined) await this.#handedOver;
    this.#phase = "closing";
    this.#startTimers();
    if (this.#handedOver === undefined) await this.#leave();
    // The server stops listening before the service's signal ends the streams, so their clients cannot reconnect to it.
    const limitMs = Math.max(0, Math.ceil(this.#cutoffAtMs - systemClock.nowMs())) + serverLimitMarginMs;
    this.#serversClosed = Promise.all(this.closeServers.map((close) => close(limitMs)));
    // Part 3 reports a failure.
    this.#serversClosed.catch(() => undefined);
    await Promise.all([this.#stopWorkers(this.workers), this.#finishGuardedWork()]);
    // Requests and workers may have started more.
    await this.#finishGuardedWork();
  }

  async #stopWorkers(workers: readonly ShutdownStep[]): Promise<void> {
    const stopping = this.#claim(workers).map((worker) => this.#stop(worker));
    // A new leader would miss the abort of the signal, and keep the other candidates waiting.
    if (this.#work.refuses === "none") this.#work.refuses = "leaderships";
    this.#plan.onState("stopping");
    await Promise.all(stopping);
  }

  /** Returns the items that have not had their step, which the caller now runs. */
  #claim<Item extends object>(items: readonly Item[]): Item[] {
    const unclaimed = items.filter((item) => !this.#awaited.has(item));
    for (const item of unclaimed) this.#awaited.add(item);
    return unclaimed;
  }

  async #deregister(): Promise<void> {
    const { drainDelayMs, isAlwaysDelayed } = this.#plan;
    await this.#plan.abandonRegistration();
    const registrations = this.#work.registrations();
    await Promise.all(registrations.map((registration) => this.deregister(registration)));
    if (registrations.length > 0 || isAlwaysDelayed) await sleep(systemClock, drainDelayMs, this.#cutoff.signal);
  }

  async #close(): Promise<void> {
    const { client } = this.#plan;
    // The framework has waited for its requests, unless the application closes the service directly.
    await this.step("the server", async () => this.#serversClosed);
    this.#work.refuses = "all";
    await this.#finishAllWork();
    this.isClosingResources = true;
    for (const resource of this.#claim(this.resources)) await this.#stop(resource);
    // A resource may have started more.
    await this.#finishAllWork();
    await this.step("the service's recipes", () => this.#plan.closeRecipes());
    // A callback that outlasted its step keeps its lock, and therefore the client, until it returns or the process exits.
    if (client.work.callbacks().length > 0) client.close().catch((error: unknown) => this.warn(reasonOf(error)));
    else await this.step("the client", () => client.close());
    this.#replaceTimers();
    this.#phase = "closed";
    this.#plan.onState("closed");
  }

  #stop(target: ShutdownStep): Promise<void> {
    return this.step(target.label, () => this.#plan.client.work.within(target.label, () => target.stop()));
  }

  /** Also waits for what the running work starts meanwhile. Only valid once new callbacks are refused. */
  async #finishAllWork(): Promise<void> {
    do await this.#finishGuardedWork();
    while (systemClock.nowMs() < this.#deadlineAtMs && this.#hasNewWork());
  }

  #hasNewWork(): boolean {
    return [...this.#work.jobs(), ...this.#work.callbacks()].some((item) => !this.#awaited.has(item));
  }

  /** Stops the jobs, and waits for them and for the callbacks that are running now. */
  async #finishGuardedWork(): Promise<void> {
    const work = this.#work;
    const callbacks = this.#claim(work.callbacks());
    if (this.#cutoff.signal.aborted) this.interruptCallbacks(cutoffReason);
    await Promise.all([
      this.#stopJobs(),
      ...callbacks.map((callback) => this.step(callback.label, () => work.untilReturned(callback))),
    ]);
  }

  async #stopJobs(): Promise<void> {
    await Promise.all(this.#claim(this.#work.jobs()).map((job) => this.step(job.label, () => this.#stopJob(job))));
  }

  async #stopJob(job: Job): Promise<void> {
    if (!(await job.stop(this.#cutoff.signal))) throw new Error("its work in flight was interrupted");
  }

  #startTimers(): void {
    const { gracePeriodMs } = this.#plan;
    this.#reserveMs = Math.min(gracePeriodMs * reserve.share, reserve.maxMs);
    const cutoffMs = gracePeriodMs - this.#reserveMs;
    const nowMs = systemClock.nowMs();
    this.#cutoffAtMs = nowMs + cutoffMs;
    this.#deadlineAtMs = nowMs + gracePeriodMs;
    const killTimeoutMs = pm2KillTimeoutMs();
    const isKilledFirst = killTimeoutMs !== undefined && killTimeoutMs < gracePeriodMs;
    const progressMs = isKilledFirst ? Math.min(progressAfterMs, killTimeoutMs * 0.8) : progressAfterMs;
    const advice = isKilledFirst ? `. ${pm2Advice(killTimeoutMs)}` : "";
    this.#replaceTimers(
      keepProcessAlive(),
      systemClock.setTimer(progressMs, () => this.warn(`shutdown is ${this.describePending()}${advice}`)),
      systemClock.setTimer(cutoffMs, () => this.#cutOff()),
    );
  }

  #replaceTimers(...timers: Timer[]): void {
    for (const timer of this.#timers) timer.cancel();
    this.#timers = timers;
  }

  #cutOff(): void {
    // The step of a framework outlasts the shutdown if a hook runs after the one that closes the service.
    if (this.#cutoff.signal.aborted || !this.isRunning) return;
    this.fail(
      `failed to shut down in time: the grace period of ${this.#plan.gracePeriodMs} ms is ending, ${this.describePending()}. ` +
        "Connections are closed and callbacks are interrupted; raise gracePeriod, or end long-running work when the service's signal aborts",
    );
    this.#cutoff.abort();
    for (const worker of this.workers) if (worker !== this.#server) worker.force();
    // The application has not received the signal yet, so its own work is not late.
    if (this.#phase === "handingOver") return;
    this.#server?.force();
    for (const connections of this.connections) connections.destroy();
    this.interruptCallbacks(cutoffReason);
  }

  /** Unlike other callbacks, that of a leader usually runs until it is told to stop. */
  interruptCallbacks(reason: string, { onlyLeaders = false } = {}): void {
    const error = new ClosedError(reason);
    for (const callback of this.#work.callbacks()) if (callback.isLeadership || !onlyLeaders) callback.interrupt(error);
  }

  /** Whether `error` only says that the service's signal has aborted. Node.js wraps the reason in an `AbortError`. */
  isAbort(error: Error): boolean {
    const { aborted, reason } = this.#plan.signal;
    return aborted && (error === reason || error.cause === reason);
  }

  describePending(): string {
    const labels = new Set([...this.#pending].map(({ label }) => label));
    // Between parts 2 and 3, only a framework is at work.
    return `still waiting for ${labels.size === 0 ? "the application" : [...labels].join(", ")}`;
  }

  /** Reports a failure, which makes the shutdown incomplete. */
  fail(message: string): void {
    this.failures.push(message);
    this.warn(message);
  }

  /** The failures that went to a logger, which may not be flushed before the process exits. */
  get loggedFailures(): readonly string[] {
    return this.#plan.client.logger === undefined ? [] : this.failures;
  }

  warn(message: string): void {
    warn(this.#plan.client, "QuorateShutdownWarning", message);
  }

  /** An unreachable cluster causes a warning, but is no failure: the registration expires with its session. */
  async deregister(registration: Registered): Promise<void> {
    try {
      await registration.close({ timeout: withinPm2Limit(cleanupTimeoutMs) });
    } catch (error) {
      this.warn(reasonOf(error));
    }
  }
}
