// Runs an instance's health check periodically and decides whether the instance is healthy.

import { raceAbort } from "../../../lib/async/abort.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleep } from "../../../lib/time/timers.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import type { Duration } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { anySignal } from "../../internal/waiting.ts";
import { checkThreshold } from "../records/check-options.ts";

/** A periodic health check; see {@link RegisterOptions.check}. */
export interface HealthCheck {
  /** The check. It fails if it throws, rejects or returns `false`, and passes otherwise. `signal` aborts on timeout. */
  readonly run: (context: { readonly signal: AbortSignal }) => unknown;
  /** Delay between the end of one check and the start of the next. Default: `"5s"`. */
  readonly interval?: Duration | undefined;
  /** Time after which a running check counts as failed. Default: `"2s"`. */
  readonly timeout?: Duration | undefined;
  /** Number of consecutive failures after which the instance is unhealthy. Default: 2. */
  readonly failureThreshold?: number | undefined;
}

/** Runs `work` once there is capacity, or returns without running it if `signal` aborts first. */
export type Limiter = (work: () => Promise<void>, signal: AbortSignal) => Promise<void>;

/** Runs a check until closed. `onResult` is called after each run. */
export class HealthProbe {
  readonly #clock: Clock;
  readonly #check: HealthCheck;
  readonly #onResult: (isHealthy: boolean) => void;
  readonly #limit: Limiter;
  readonly #ending = new AbortController();
  readonly #intervalMs: number;
  readonly #timeoutMs: number;
  readonly #failureThreshold: number;
  #isHealthy = false;
  #failure: unknown;

  /** @param limit Delays a check until it may run. The delay does not count towards its timeout. */
  constructor(clock: Clock, check: HealthCheck, onResult: (isHealthy: boolean) => void, limit?: Limiter) {
    checkOptions(check, ["run", "interval", "timeout", "failureThreshold"], "check");
    this.#clock = clock;
    this.#check = check;
    checkThreshold(check.failureThreshold, "check.failureThreshold");
    this.#onResult = onResult;
    this.#limit = limit ?? ((work) => work());
    this.#intervalMs = toMs(check.interval ?? "5s", "check.interval");
    this.#timeoutMs = toMs(check.timeout ?? "2s", "check.timeout");
    this.#failureThreshold = check.failureThreshold ?? 2;
  }

  /** The error of the last check; `undefined` if it passed. */
  get failure(): unknown {
    return this.#failure;
  }

  start(): void {
    void this.#run();
  }

  close(): void {
    this.#ending.abort();
  }

  async #run(): Promise<void> {
    const { signal } = this.#ending;
    for (let failures = 0; !signal.aborted;) {
      await this.#limit(async () => {
        this.#failure = await this.#runOnce();
      }, signal);
      const isPassed = this.#failure === undefined;
      if (signal.aborted) return;
      failures = isPassed ? 0 : failures + 1;
      this.#isHealthy = isPassed || (this.#isHealthy && failures < this.#failureThreshold);
      this.#onResult(this.#isHealthy);
      await sleep(this.#clock, this.#intervalMs, signal, { ref: false });
    }
  }

  /** Runs the check once. Returns its error, or `undefined` if it passed. */
  async #runOnce(): Promise<unknown> {
    using scope = anySignal(this.#ending.signal);
    const timer = this.#clock.setTimer(this.#timeoutMs, () =>
      scope.abort(new Error(`health check timed out after ${this.#timeoutMs} ms`)),
    );
    try {
      const result = await raceAbort(Promise.resolve(this.#check.run({ signal: scope.signal })), scope.signal);
      return result === false ? new Error("health check returned false") : undefined;
    } catch (error) {
      return error ?? new Error("health check failed without an error");
    } finally {
      timer?.cancel();
    }
  }
}
