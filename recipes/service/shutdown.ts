// The shutdown sequence of a service, whether a signal, `close()` or a framework starts it. It works without the cluster
// and ends within the grace period.

import { once } from "node:events";
import { type Client, ClosedError, type Duration } from "../../sdk/index.ts";
import { createDeferred, raceAbort } from "../../sdk/internal/abort.ts";
import { keepProcessAlive, sleep, systemClock, type Timer } from "../../sdk/internal/clock.ts";
import type { Job, Registered, WorkGroup } from "../../sdk/internal/guarded-work.ts";
import { warn } from "../../sdk/internal/warn.ts";
import { toMs } from "../../sdk/internal.ts";
import { reasonOf } from "../errors.ts";
import { cleanupTimeoutMs } from "../internal/waiting.ts";
import { pm2KillTimeoutMs, withinPm2Limit } from "./pm2.ts";
import type { Connections, ShutdownStep } from "./stoppable.ts";

const defaultDrainDelayMs = 2000;
/** The end of the grace period is reserved for interrupted work, hooks and resources: this share, up to this limit. */
const reserve = { share: 0.2, maxMs: 5000 } as const;
/** How long after the cutoff a server's own time limit ends. If it ended first, the work that it cuts off would go unreported. */
const serverLimitMarginMs = 50;
/** When a slow shutdown reports its pending steps, in case the process is killed before the grace period ends. */
const progressAfterMs = 8000;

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
 */
export class Shutdown {
  /**
   * Stopped concurrently: the server, unless a framework stops it, and the workers. The server comes first, so that it
   * no longer listens when a worker closes connections whose clients would reconnect.
   */
  readonly workers: ShutdownStep[] = [];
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
  hasEnded = false;
  readonly #plan: ShutdownPlan;
  readonly #work: WorkGroup;
  readonly #pending = new Set<{ readonly label: string }>();
  /** The jobs and callbacks that have had their step. One that outlasted it does not get another. */
  readonly #awaited = new WeakSet<object>();
  readonly #cutoff = new AbortController();
  readonly #untilCutoff = once(this.#cutoff.signal, "abort");
  readonly #deregistered = createDeferred<void>();
  #timers: readonly Timer[] = [];
  #reserveMs = 0;
  #cutoffAtMs = 0;
  #deadlineAtMs = 0;
  #drained: Promise<void> | undefined;
  #serversClosed: Promise<unknown> | undefined;
  #closed: Promise<void> | undefined;

  constructor(plan: ShutdownPlan) {
    this.#plan = plan;
    this.#work = plan.client.work.group;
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
    await Promise.race([work, this.#untilCutoff]);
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

  async #drain(): Promise<void> {
    this.#startTimers();
    this.#plan.onState("draining");
    for (const connections of this.connections) {
      connections.disableKeepAlive();
      connections.closeWhenIdle();
    }
    for (const worker of this.workers) worker.prepare();
    await this.step("the registration", () => this.#deregister());
    this.#deregistered.resolve();
    // The server stops listening before the service's signal ends the streams, so their clients cannot reconnect to it.
    const limitMs = Math.max(0, Math.ceil(this.#cutoffAtMs - systemClock.nowMs())) + serverLimitMarginMs;
    this.#serversClosed = Promise.all(this.closeServers.map((close) => close(limitMs)));
    // Part 3 reports a failure.
    this.#serversClosed.catch(() => undefined);
    const stopping = this.workers.map((worker) => this.#stop(worker));
    // A new leader would miss the abort of the signal, and keep the other candidates waiting.
    this.#work.refuses = "leaderships";
    this.#plan.onState("stopping");
    await Promise.all([...stopping, this.#finishGuardedWork()]);
    // Requests and workers may have started more.
    await this.#finishGuardedWork();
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
    for (const resource of this.resources) await this.#stop(resource);
    // A resource may have started more.
    await this.#finishAllWork();
    await this.step("the service's recipes", () => this.#plan.closeRecipes());
    // A callback that outlasted its step keeps its lock, and therefore the client, until it returns or the process exits.
    if (client.work.callbacks().length > 0) client.close().catch((error: unknown) => this.warn(reasonOf(error)));
    else await this.step("the client", () => client.close());
    for (const timer of this.#timers) timer.cancel();
    this.hasEnded = true;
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
    const jobs = work.jobs().filter((job) => !this.#awaited.has(job));
    const callbacks = work.callbacks().filter((callback) => !this.#awaited.has(callback));
    for (const item of [...jobs, ...callbacks]) this.#awaited.add(item);
    if (this.#cutoff.signal.aborted) this.#interruptCallbacks();
    await Promise.all([
      ...jobs.map((job) => this.step(job.label, () => this.#stopJob(job))),
      ...callbacks.map((callback) => this.step(callback.label, () => work.untilReturned(callback))),
    ]);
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
    this.#timers = [
      keepProcessAlive(),
      systemClock.setTimer(progressMs, () => this.warn(`shutdown is ${this.describePending()}${advice}`)),
      systemClock.setTimer(cutoffMs, () => this.#cutOff()),
    ];
  }

  #cutOff(): void {
    // The step of a framework outlasts the shutdown if a hook runs after the one that closes the service.
    if (this.#cutoff.signal.aborted || this.hasEnded) return;
    this.fail(
      `failed to shut down in time: the grace period of ${this.#plan.gracePeriodMs} ms is ending, ${this.describePending()}. ` +
        "Connections are closed and callbacks are interrupted; raise gracePeriod, or end long-running work when the service's signal aborts",
    );
    this.#cutoff.abort();
    for (const connections of this.connections) connections.destroy();
    for (const worker of this.workers) worker.force();
    this.#interruptCallbacks();
  }

  #interruptCallbacks(): void {
    const reason = new ClosedError("the grace period of the shutdown is ending");
    for (const callback of this.#work.callbacks()) callback.interrupt(reason);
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
