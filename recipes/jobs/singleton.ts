// A task that runs on one instance at a time. The elected instance runs it, and the next takes over when that instance
// stops, crashes or is partitioned.

import { onAbort } from "../../lib/async/abort.ts";
import { safeEmit } from "../../lib/async/safe-emit.ts";
import { backoffMs, noJitter } from "../../lib/time/backoff.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { sleep } from "../../lib/time/timers.ts";
import { createDeadlineSignal, type DeadlineSignal, toMs } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, type Duration, op, type QuorateError } from "../../sdk/index.ts";
import { ContextEmitter } from "../../sdk/internal/async-context.ts";
import type { Job } from "../../sdk/internal/guarded-work.ts";
import { checkCallOptions, checkOptions, checkType } from "../../sdk/internal/options.ts";
import { type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { jobFailingChannel } from "../diagnostics.ts";
import { Election, type Leadership } from "../election/election.ts";
import { reasonOf } from "../errors.ts";
import { emitFailure } from "../internal/callbacks.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { identifyError } from "../internal/describe-failure.ts";
import { processName } from "../internal/order.ts";
import { runCallback, type Settled, settle } from "../internal/run-callback.ts";
import { cleanupTimeoutMs, waitForCompletion } from "../internal/waiting.ts";
import type { RecipeOptions } from "../options.ts";
import { describeHolder, lenientText } from "../ownership/contenders.ts";
import { Session } from "../session/session.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { JobControls } from "./job-controls.ts";
import {
  controlsVersions,
  decodeHistory,
  emptyHistory,
  historyKey,
  type JobResult,
  publishFailing,
  publishResult,
  withResult,
} from "./job-records.ts";
import { addLocalJob, type LocalJob } from "./local-jobs.ts";
import { RestartMarker } from "./restart-marker.ts";

/**
 * State of a {@link Singleton} on this instance.
 * - `waiting`: campaigning; another instance is running the task, the cluster is unavailable, or the job is paused.
 * - `running`: the task is running here.
 * - `backoff`: the task ended here, and this instance waits before it campaigns again.
 * - `closed`: stopped. Final.
 */
export type SingletonState = "waiting" | "running" | "backoff" | "closed";

/** Options of {@link startSingleton}. */
export interface SingletonOptions extends RecipeOptions {
  /** A label stored with this instance's host name and process ID, visible to other clients. */
  readonly label?: string;
  /**
   * Delay before this instance campaigns again after its task has ended. Doubles with each consecutive failure, up to 1
   * minute. Default: `"1s"`.
   */
  readonly restartDelay?: Duration;
}

/** The argument of the task passed to {@link startSingleton}. */
export interface SingletonContext {
  /**
   * Aborts when the task must stop: leadership was lost and another instance may start, the job was paused, or `close()`
   * was called. In the last two cases, leadership is kept until the task returns.
   */
  readonly signal: AbortSignal;
  /** Use {@link Leadership.commit} or {@link Leadership.token} for writes that only the running instance may make. */
  readonly leadership: Leadership;
}

/** @internal What a schedule adds to the singleton that elects its instance. */
export interface Scheduler {
  /** How a shutdown stops it. */
  readonly job: Job;
  /** Further fields of the candidate's value. */
  readonly details: object;
  readonly local: LocalJob;
}

export const maxRestartDelayMs = 60_000;
const pauseStepMs = 500;

/** A task that runs on one instance at a time, returned by {@link startSingleton}. */
export class Singleton
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: SingletonState, previous: SingletonState];
    /** This instance has stopped: with the error if its fixed session was lost, and otherwise with `undefined`. Emitted once. */
    close: [error: unknown];
    /** The task threw or the campaign failed; it will be retried. Without a listener, this becomes a warning. */
    failure: [error: unknown];
    /**
     * The task is still running 30 s after its signal aborted (`RUN_OVERDUE`). This instance does not campaign again until
     * it returns. Repeated at growing intervals.
     */
    warning: [warning: QuorateError];
  }>
  implements AsyncDisposable
{
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #warn: Warn;
  readonly #election: Election;
  readonly #body: (context: SingletonContext) => unknown;
  readonly #session: SessionInit | undefined;
  readonly #label: string | undefined;
  readonly #restartDelayMs: number;
  readonly #scheduler: Scheduler | undefined;
  readonly #marker: RestartMarker;
  readonly #closing = new AbortController();
  readonly #running: Promise<void>;
  #state: SingletonState = "waiting";

  /** @internal Use {@link startSingleton}. */
  constructor(
    client: Client,
    name: string,
    body: (context: SingletonContext) => unknown,
    options: SingletonOptions = {},
    scheduler?: Scheduler,
  ) {
    super();
    checkOptions(options, ["session", "label", "restartDelay"], "startSingleton");
    checkType(body, "function", "callback");
    this.name = name;
    this.#client = client;
    this.#election = new Election(client, name, { session: options.session });
    noteUse(client, "singletons", name);
    this.#warn = warnFor(client, "QuorateJobWarning", this);
    this.#marker = new RestartMarker(sessionsOf(client, options.session), name, this.#warn);
    this.#body = body;
    this.#session = options.session;
    this.#label = options.label;
    this.#restartDelayMs = toMs(options.restartDelay === undefined ? "1s" : options.restartDelay, "restartDelay");
    this.#scheduler = scheduler;
    const job = scheduler?.job ?? { label: `job ${name}`, stop: () => this.close().then(() => true) };
    const removeLocal = addLocalJob(client, name, {
      pattern: scheduler?.local.pattern,
      isClosing: () => this.#closing.signal.aborted || scheduler?.local.isClosing() === true,
    });
    // Keep the process alive both on standby and while running.
    client.work.jobs.add(job);
    const running = this.#run().finally(() => {
      client.work.jobs.delete(job);
      removeLocal();
    });
    this.#running = keepAliveDuring(running);
  }

  /** The current state. */
  get state(): SingletonState {
    return this.#state;
  }

  /**
   * Stops this instance: aborts the task's signal, waits for the task, and resigns so that another instance takes over.
   * Idempotent.
   *
   * @throws {TimeoutError} `timeout` (default: no limit) elapsed before the task returned. Closing continues.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkCallOptions(options, []);
    this.#closing.abort();
    await waitForCompletion(this.#client, `job ${this.name} to stop`, options, this.#running);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    let lostSession: unknown;
    const details = { ...(this.#scheduler?.details ?? { singleton: true }), controls: controlsVersions.slots };
    if (jobFailingChannel.hasSubscribers) void this.#publishStoredFailures();
    for (let failures = 0; !signal.aborted;) {
      try {
        this.#report("waiting");
        const value = describeHolder(this.#client, this.#label, details);
        const leadership = await this.#election.campaignForRecipe(value, { signal });
        const wasAborted = await this.#lead(leadership);
        failures = 0;
        // A schedule that has handed over rejoins at once, because the next leader counts the candidates.
        if (this.#scheduler !== undefined && !wasAborted) continue;
      } catch (error) {
        if ((signal.aborted || this.#client.isClosing) && !(error instanceof BodyFailure)) break;
        failures += 1;
        // A fixed session cannot be replaced, so retrying is pointless.
        if (this.#session instanceof Session && this.#session.lost !== undefined) {
          lostSession = this.#session.lost;
          this.#closing.abort();
        }
        this.#reportFailure(error instanceof BodyFailure ? error.cause : error);
      }
      if (signal.aborted) break;
      this.#report("backoff");
      await this.#pause(
        backoffMs({ initialMs: this.#restartDelayMs, maxMs: maxRestartDelayMs }, failures + 1, noJitter),
      );
    }
    await this.#marker.close();
    this.#report("closed");
    safeEmit(() => this.emit("close", lostSession));
  }

  /** A run that kills its process may do so before any scrape, so the next process publishes that while it stands by. */
  async #publishStoredFailures(): Promise<void> {
    const { signal } = this.#closing;
    try {
      const stored = await this.#client.kv.get(historyKey(this.name), { codec: lenientText, signal });
      const history = decodeHistory(stored?.value);
      if (history !== undefined) publishFailing(this.name, history, this.#client.clock.wallMs());
    } catch (error) {
      if (!signal.aborted && !this.#client.isClosing)
        this.#warn(`failed to read the results of job ${this.name} for its metrics: ${reasonOf(error)}`, error);
    }
  }

  /** Sleeps in short steps, so that the backoff ends soon after the client is closed. */
  async #pause(ms: number): Promise<void> {
    const endMs = this.#client.clock.nowMs() + ms;
    for (let leftMs = ms; leftMs > 0 && !this.#client.isClosing; leftMs = endMs - this.#client.clock.nowMs()) {
      if (this.#closing.signal.aborted) return;
      await sleep(this.#client.clock, Math.min(leftMs, pauseStepMs), this.#closing.signal);
    }
  }

  /** Runs the task and resigns. Returns whether the task's signal had aborted when it returned. */
  async #lead(leadership: Leadership): Promise<boolean> {
    const deadlineSignal = createDeadlineSignal(() => {
      if (leadership.lost !== undefined) deadlineSignal.abort(leadership.lost);
    });
    const onLost = (): void => deadlineSignal.abort(leadership.lost!);
    const onClosing = (): void => deadlineSignal.abort(new Error(`job ${this.name} is closing`));
    const listeners = [onAbort(leadership.signal, onLost), onAbort(this.#closing.signal, onClosing)];
    const { signal } = deadlineSignal;
    const call = (): unknown => {
      this.#report("running");
      return this.#body({ signal, leadership });
    };
    // A schedule pauses, monitors and records each of its runs instead.
    const run = (): Promise<Settled<unknown> | undefined> =>
      this.#scheduler === undefined
        ? this.#supervise(call, leadership, deadlineSignal)
        : settle(call, () => abortReasonsOf({ signal, leadership }));
    try {
      const guard = leadership.guard({ label: `job ${this.name}`, interrupt: deadlineSignal.abort });
      const settled = await guard.enter(run).finally(guard.end);
      const isHandover = this.#scheduler !== undefined && settled?.status === "returned" && !signal.aborted;
      if (!isHandover) this.#announceRestart(leadership);
      if (settled?.status === "failed") throw new BodyFailure(settled.error);
      return deadlineSignal.signal.aborted;
    } finally {
      for (const remove of listeners) remove();
      // An unconfirmed resignation is retried in the background, and the key expires with the session at the latest.
      await leadership.resign().catch(() => undefined);
    }
  }

  /** Calls the task once the job is not paused, stops it at a pause, and records how it ended. */
  async #supervise(
    call: () => unknown,
    leadership: Leadership,
    { signal, abort }: DeadlineSignal,
  ): Promise<Settled<unknown> | undefined> {
    const { clock } = this.#client;
    using controls = new JobControls(this.#client, this.name, this.#warn);
    if (!(await controls.untilResumed(signal))) return undefined;
    controls.onPaused(() => abort(new Error(`job ${this.name} is paused`)));
    const [startedAt, startMs] = [new Date(clock.wallMs()), clock.nowMs()];
    const { settled } = await runCallback(call, {
      clock,
      kind: "singleton",
      name: this.name,
      subject: `job ${this.name}`,
      timeoutMs: Number.POSITIVE_INFINITY,
      slowMs: Number.POSITIVE_INFINITY,
      warn: this.#warn,
      onStop: (listener) => onAbort(signal, listener),
      abortReasons: () => abortReasonsOf({ signal, leadership }),
    });
    this.#announceRestart(leadership);
    const error = settled?.status === "failed" ? identifyError(settled.error) : undefined;
    if (error !== undefined || !signal.aborted) {
      const start = { startedAt, by: processName(), requestedBy: undefined };
      const durationMs = Math.round(clock.nowMs() - startMs);
      await this.#record({ ...start, state: error === undefined ? "done" : "failed", durationMs, error }, leadership);
    }
    return settled;
  }

  #announceRestart({ value }: Leadership): void {
    if (!this.#closing.signal.aborted && !this.#client.isClosing) this.#marker.show(value);
  }

  /** Makes one attempt, because the restart must not wait for it. */
  async #record(result: JobResult, leadership: Leadership): Promise<void> {
    const key = historyKey(this.name);
    const call = { timeout: cleanupTimeoutMs, signal: leadership.signal };
    try {
      const stored = decodeHistory((await this.#client.kv.get(key, { ...call, codec: lenientText }))?.value);
      const history = withResult(stored?.kind === "singleton" ? stored : emptyHistory("singleton"), result);
      publishResult(this.name, history);
      await leadership.commit(this.#client.txn().then(op.put(key, JSON.stringify(history))), call);
    } catch (error) {
      if (leadership.lost === undefined && !this.#client.isClosing)
        this.#warn(`failed to record the result of job ${this.name}: ${reasonOf(error)}`, error);
    }
  }

  #reportFailure(error: unknown): void {
    // A process warning has no time of its own, by which to find it from a result.
    const time = new Date(this.#client.clock.wallMs()).toISOString();
    emitFailure(this, this.#warn, `job ${this.name} failed; restarting: ${reasonOf(error)} (at ${time})`, error);
  }

  #report(state: SingletonState): void {
    const previous = this.#state;
    if (state === previous) return;
    this.#state = state;
    safeEmit(() => this.emit("state", state, previous));
  }
}

/** Wraps an error thrown by the task, to distinguish it from campaign errors. */
class BodyFailure extends Error {
  constructor(cause: unknown) {
    super("task failed", { cause });
  }
}

/** The leadership can be lost after the signal has aborted for another reason, and a commit then throws that loss. */
export const abortReasonsOf = ({ signal, leadership }: SingletonContext): readonly unknown[] =>
  signal.aborted ? [signal.reason, leadership.lost] : [];

/**
 * Keeps `body` running on one instance at a time. Every instance that calls this function is a standby. When `body`
 * returns or throws, the instance resigns, waits for `restartDelay` and campaigns again.
 *
 * On a partitioned or paused instance, `signal` aborts before another instance can start, provided that its clock keeps
 * running. Use `leadership` for writes that must not overlap. If `options.session` is a {@link Session}, the singleton
 * closes when that session is lost; otherwise it opens a new one.
 *
 * @throws {InvalidArgumentError} This client already runs a schedule of this name, which is not closing.
 *
 * @example
 * import { setTimeout } from "node:timers/promises";
 * await using cleanup = startSingleton(client, "jobs/cleanup", async ({ signal, leadership }) => {
 *   while (!signal.aborted) {
 *     await leadership.commit(client.txn().then(op.delete({ prefix: "trash/" })));
 *     await setTimeout(60_000, undefined, { signal });
 *   }
 * });
 * cleanup.on("state", (state) => console.log("cleanup is", state));
 */
export const startSingleton = (
  client: Client,
  name: string,
  body: (context: SingletonContext) => unknown,
  options: SingletonOptions = {},
): Singleton => new Singleton(client, name, body, options);
