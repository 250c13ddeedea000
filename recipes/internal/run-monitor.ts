// A live process is not progress: a callback that never settles keeps its session, so no other instance takes over.
// A monitor enforces the time limit of one run of such a callback, and reports a run that takes long or ignores its signal.

import { createDeferred } from "../../lib/async/abort.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { type Duration, InvalidArgumentError, QuorateError, TimeoutError } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { type JobDiagnostics, jobChannel } from "../diagnostics.ts";

/** How long a run without a time limit may take before the first warning. */
export const slowRunMs = 5 * 60_000;
/** How long a run may take to settle after its signal has aborted, before it counts as stuck. */
const stuckRunMs = 30_000;
/** The interval between the warnings about one run doubles up to this. */
const maxWarningIntervalMs = 60 * 60_000;

/** Validates the `runTimeout` option. Returns `Infinity` if there is no limit. */
export function toRunTimeoutMs(runTimeout: Duration | undefined): number {
  const ms = runTimeout === undefined ? Number.POSITIVE_INFINITY : toMs(runTimeout, "runTimeout");
  if (ms === 0) throw new InvalidArgumentError("invalid runTimeout: expected a positive duration, got 0");
  return ms;
}

/** Returns after how long an observer in another process reports a run, given its time limit, if any. */
export const overdueAfterMs = (runTimeoutMs: number | undefined): number =>
  runTimeoutMs === undefined ? slowRunMs : runTimeoutMs + stuckRunMs;

export interface MonitoredRun {
  readonly clock: Clock;
  readonly kind: JobDiagnostics["kind"];
  /** Name of the job or queue. */
  readonly name: string;
  /** For messages, such as `the handler of item 7 of queue mail`. */
  readonly subject: string;
  /** The time limit, or `Infinity`. A run with a limit is not reported as slow, because the limit says what is normal. */
  readonly timeoutMs: number;
  /** Default: {@link slowRunMs}. `Infinity` for a callback that is meant to run forever. */
  readonly slowMs?: number;
  /** Completes the warning about a slow run. Default: the advice to set `runTimeout`. */
  readonly remedy?: string;
  /** For the warning about a stuck run. Default: that it may overlap with a later run. */
  readonly stuckEffect?: string;
  /** Called when `timeoutMs` has elapsed. It must abort the run's signal with `error`. */
  readonly abort?: (error: TimeoutError) => void;
  /** Reports a slow or stuck run, with the code `RUN_OVERDUE`. The caller reports a timeout, as the run's failure. */
  readonly warn: Warn;
}

/** Create it when the run starts, and dispose of it when the run has settled, even if nothing waits for the run any more. */
export class RunMonitor implements Disposable {
  readonly #run: MonitoredRun;
  readonly #startMs: number;
  readonly #stuck = createDeferred<void>();
  /** The next event: a warning or the timeout. `undefined` after disposal. */
  #timer: Timer | undefined;
  #isAborted = false;
  #timeout: TimeoutError | undefined;

  constructor(run: MonitoredRun) {
    this.#run = run;
    this.#startMs = run.clock.nowMs();
    if (Number.isFinite(run.timeoutMs)) this.#timer = run.clock.setTimer(run.timeoutMs, () => this.#onTimeout());
    else this.#warnAfter(run.slowMs ?? slowRunMs, "slow");
  }

  /** The error with which the run was aborted, if it exceeded its limit. It has then failed, whatever it returns. */
  get timeout(): TimeoutError | undefined {
    return this.#timeout;
  }

  /** `false` after disposal. */
  get isActive(): boolean {
    return this.#timer !== undefined;
  }

  /** Resolves if the run has not settled {@link stuckRunMs} after its signal aborted. Otherwise it stays pending. */
  get stuck(): Promise<void> {
    return this.#stuck.promise;
  }

  /** Tells the monitor that the run's signal has aborted for another reason than the time limit. */
  onAborted(): void {
    if (this.#isAborted || this.#timer === undefined) return;
    this.#isAborted = true;
    this.#timer.cancel();
    this.#warnAfter(stuckRunMs, "stuck");
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #onTimeout(): void {
    const { subject, timeoutMs, abort } = this.#run;
    this.#timeout = new TimeoutError(`${subject} exceeded its runTimeout of ${timeoutMs} ms`, { outcome: "unknown" });
    this.onAborted();
    this.#publish("timeout");
    abort?.(this.#timeout);
  }

  #warnAfter(delayMs: number, event: "slow" | "stuck"): void {
    this.#timer = this.#run.clock.setTimer(delayMs, () => {
      this.#warnAfter(Math.min(2 * delayMs, maxWarningIntervalMs), event);
      const { subject, remedy = "Set runTimeout to abort runs that hang" } = this.#run;
      const { stuckEffect = "It may overlap with a later run" } = this.#run;
      const seconds = Math.round((this.#run.clock.nowMs() - this.#startMs) / 1000);
      const text =
        event === "slow"
          ? `${subject} is still running after ${seconds} s. ${remedy}`
          : `${subject} is still running after ${seconds} s, although its signal has aborted. ` +
            `${stuckEffect}; make it stop when its signal aborts`;
      this.#publish(event);
      this.#run.warn(text, new QuorateError("RUN_OVERDUE", text, { outcome: "unknown" }));
      if (event === "stuck") this.#stuck.resolve();
    });
  }

  #publish(event: JobDiagnostics["event"]): void {
    const { kind, name } = this.#run;
    publishJobEvent({ kind, name, event, count: 1 });
  }
}

export function publishJobEvent(message: JobDiagnostics): void {
  if (jobChannel.hasSubscribers) jobChannel.publish(message);
}
