// One run of a schedule: records its start, calls the job, and records its end.

import { onAbort } from "../../lib/async/abort.ts";
import { repeat } from "../../lib/time/timers.ts";
import { createDeadlineSignal } from "../../sdk/for-recipes.ts";
import { compare } from "../../sdk/index.ts";
import type { Leadership } from "../election/election.ts";
import { identifyError } from "../internal/describe-failure.ts";
import { processName } from "../internal/order.ts";
import { type RunResult, runCallback } from "../internal/run-callback.ts";
import type { RunMonitor } from "../internal/run-monitor.ts";
import { anySignal } from "../internal/waiting.ts";
import { type JobResult, pauseKey, publishResult, type RunStart, resumedKey, withResult } from "./job-records.ts";
import { consume, type StoredRequest } from "./job-requests.ts";
import type { ScheduleRecord, ScheduleRun } from "./schedule-record.ts";
import { type ScheduledJob, sleepMs, type Term } from "./scheduled-job.ts";
import { abortReasonsOf } from "./singleton.ts";
import { interruptionError, pendingRetry, startOf } from "./unfinished-runs.ts";

export class ScheduleRunner {
  readonly #job: ScheduledJob;
  #running: Promise<unknown> = Promise.resolve();
  /** Keeps reporting the last run that was abandoned. Earlier ones are dropped, so that their timers do not accumulate. */
  #abandoned: RunMonitor | undefined;

  constructor(job: ScheduledJob) {
    this.#job = job;
  }

  /** Resolves when the run in progress has been recorded. */
  get running(): Promise<unknown> {
    return this.#running;
  }

  /** Returns `false` if there is a pause, or the end of one, to apply first. The store decides that, because the watch may lag. */
  runSlot(slot: Date, term: Term): Promise<boolean> {
    return this.#track(this.#runSlot(slot, term));
  }

  runRequested(request: StoredRequest, term: Term): Promise<void> {
    return this.#track(this.#runRequested(request, term));
  }

  #track<T>(running: Promise<T>): Promise<T> {
    this.#running = Promise.allSettled([running]);
    return running;
  }

  async #runSlot(slot: Date, term: Term): Promise<boolean> {
    const { store } = term;
    const run: ScheduleRun = {
      scheduledAt: slot,
      state: "running",
      startedAt: this.#job.now(),
      finishedAt: undefined,
      by: processName(),
    };
    const { crashes = 0, attempt = 1 } = term.retry ?? {};
    const attempts = { crashes, attempt: attempt > 1 ? attempt : undefined, retryAt: undefined };
    const record = { ...store.record, ...attempts, isClosing: undefined, handedOverAt: undefined, run };
    const conditions = [compare(pauseKey(this.#job.name)).missing(), compare(resumedKey(this.#job.name)).missing()];
    if (!(await store.write({ record, conditions }))) return false;
    term.retry = undefined;
    this.#job.slots.onStarted(slot);
    await this.#execute(slot, startOf(run, record), term);
    return true;
  }

  /**
   * The write that records the start consumes the request, so no leader runs it again. The schedule's position does not
   * change, so the run neither replaces a slot nor is repeated like one.
   */
  async #runRequested(stored: StoredRequest, term: Term): Promise<void> {
    const { store, controls } = term;
    const { id, from, to, next, by, user, reason } = stored.request;
    const startedAt = this.#job.now();
    // Slots are whole seconds, and the time of a run without one must differ from each.
    const scheduledAt = next ?? new Date(startedAt.getTime() + (startedAt.getTime() % 1000 === 0 ? 1 : 0));
    const start = {
      startedAt,
      scheduledAt,
      by: processName(),
      requestedBy: by,
      reason,
      request: { id, from, to, user },
    };
    const isStarted = await store.write({
      history: { ...store.history, requested: start },
      conditions: [compare(stored.kv.key).modRevision("==", stored.kv.modRevision)],
      ops: [consume(stored)],
    });
    controls.onHandled(stored);
    if (isStarted) await this.#execute(scheduledAt, start, term);
  }

  /** Returns when the last slot, which has just failed, is attempted again, if it is. */
  #retryTime({ attempt = 1 }: ScheduleRecord): Date | undefined {
    const { client, retry } = this.#job;
    return attempt < retry.maxAttempts ? new Date(client.clock.wallMs() + retry.retryMs(attempt)) : undefined;
  }

  /** Calls the job after its start has been recorded, and records its end. */
  async #execute(slot: Date, start: RunStart, term: Term): Promise<void> {
    const { context, store } = term;
    const { clock } = this.#job.client;
    this.#job.publishNext();
    const startMs = clock.nowMs();
    const isSlot = start.requestedBy === undefined;
    const untilNoted = isSlot ? this.#noteShutdown(term) : undefined;
    const { settled, timeout } = await this.#callBody(slot, start.attempt ?? 1, term);
    const failure = settled?.status === "failed" ? settled : undefined;
    await untilNoted?.();
    // A job may react to its signal by returning, so a normal return does not show that it has finished.
    let state: JobResult["state"] = failure === undefined ? "done" : "failed";
    if (context.signal.aborted) state = "interrupted";
    if (timeout !== undefined) state = "failed";
    const error = state === "failed" ? identifyError(timeout ?? failure?.error) : undefined;
    const result = { ...start, state, durationMs: Math.round(clock.nowMs() - startMs), error };
    const end: ScheduleRun = {
      scheduledAt: slot,
      state,
      startedAt: start.startedAt,
      finishedAt: this.#job.now(),
      by: start.by,
    };
    const retryAt = state === "failed" ? this.#retryTime(store.record) : undefined;
    const slotFields = isSlot ? { run: end, retryAt, isClosing: undefined } : {};
    const record = { ...store.record, ...slotFields, timedOut: timeout !== undefined || undefined };
    await store.write({ record, history: withResult(store.history, result) });
    if (isSlot) term.retry = pendingRetry(record, this.#job.retry, this.#job.now());
    // A run that timed out may have left work behind. Only a new leadership, with a new token, fences that work.
    term.mustResign = timeout !== undefined;
    publishResult(this.#job.name, store.history);
    this.#job.reportRun(end);
    if (failure !== undefined) this.#job.reportFailure(failure.error, slot);
    if (state !== "interrupted" || (isSlot && this.#job.retriesInterrupted)) return;
    // The next leader reports the failure, but there may be none for a long time.
    const warning = interruptionError(`job ${this.#job.name} was shut down during its run for ${slot.toISOString()}`);
    this.#job.warn(warning.message, warning);
  }

  /**
   * Records that a shutdown has begun during a run, because the process may be killed before the run returns. The returned
   * function ends that, and waits for the write.
   */
  #noteShutdown({ context, store }: Term): () => Promise<unknown> {
    const closing = anySignal(this.#job.closing, context.signal);
    let noted: Promise<unknown> = Promise.resolve();
    const stopListening = onAbort(closing.signal, () => {
      // If this write fails, so does that of the result, which reports it.
      if (context.leadership.lost === undefined)
        noted = Promise.allSettled([store.write({ record: { ...store.record, isClosing: true } })]);
    });
    return () => {
      stopListening();
      closing[Symbol.dispose]();
      return noted;
    };
  }

  /** Calls the job and waits until it has settled or is abandoned. A timeout is reported at once, because it may never settle. */
  async #callBody(slot: Date, attempt: number, { context, controls }: Term): Promise<RunResult<unknown>> {
    const { client, name, body, slots, runTimeoutMs, warn } = this.#job;
    const { signal, leadership } = context;
    // Reading the leader's signal checks the session deadline, and aborts this one through the listener below.
    const own = createDeadlineSignal(() => void signal.aborted);
    // Slots are reported as they are skipped, not only when the run ends. Those of a pause are not reported at all.
    const hasPause = (): boolean => controls.isPaused || controls.resumedRevision > 0n;
    const skipping = repeat(client.clock, sleepMs, () => signal.aborted || hasPause() || slots.next());
    const running = runCallback(() => body({ signal: own.signal, leadership, scheduledAt: slot, attempt }), {
      clock: client.clock,
      kind: "schedule",
      name,
      subject: `the run of job ${name} for ${slot.toISOString()}`,
      timeoutMs: runTimeoutMs,
      abort: (error) => {
        own.abort(error);
        this.#job.reportFailure(error, slot);
      },
      warn,
      onStop: (listener) =>
        onAbort(signal, () => {
          own.abort(signal.reason);
          // A closing instance keeps its leadership for the run, so a time limit must stay in force.
          if (leadership.lost !== undefined || !Number.isFinite(runTimeoutMs)) listener();
        }),
      abortReasons: () => abortReasonsOf(context),
      onStuck: (monitor) => this.#abandon(monitor, leadership),
    });
    return running.finally(() => skipping.cancel());
  }

  async #abandon(monitor: RunMonitor, leadership: Leadership): Promise<true> {
    // Without a timeout, nothing has permitted an overlap for as long as this instance is the leader.
    if (monitor.timeout === undefined) await new Promise<void>((resolve) => onAbort(leadership.endSignal, resolve));
    if (monitor.isActive) {
      this.#abandoned?.[Symbol.dispose]();
      this.#abandoned = monitor;
    }
    return true;
  }
}
