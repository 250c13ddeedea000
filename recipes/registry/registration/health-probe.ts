// Runs an instance's health check periodically and decides whether the instance is healthy.

import type { Duration } from "../../../sdk/index.ts";
import { type Clock, sleep } from "../../../sdk/internal/clock.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { toMs } from "../../../sdk/internal.ts";
import { anySignal } from "../../internal/waiting.ts";
import { checkFailureThreshold } from "../records/check-options.ts";

/** A periodic health check; see {@link RegisterOptions.check}. */
export interface HealthCheck {
  /** The check. It fails if it throws, rejects or returns `false`, and passes otherwise. `signal` aborts on timeout. */
  readonly run: (context: { readonly signal: AbortSignal }) => unknown;
  /** Delay between the end of one check and the start of the next. Default: `"5s"`. */
  readonly interval?: Duration;
  /** Time after which a running check counts as failed. Default: `"2s"`. */
  readonly timeout?: Duration;
  /** Number of consecutive failures after which the instance is unhealthy. Default: 2. */
  readonly failureThreshold?: number;
}

export interface HealthProbeOptions {
  /** Delays a check until it may run. The delay does not count towards its timeout. */
  readonly limit?: (work: () => Promise<void>, signal: AbortSignal) => Promise<void>;
}

/** Runs a check until closed. `onResult` is called after each run. */
export class HealthProbe {
  readonly #clock: Clock;
  readonly #check: HealthCheck;
  readonly #onResult: (isHealthy: boolean) => void;
  readonly #limit: NonNullable<HealthProbeOptions["limit"]>;
  readonly #ending = new AbortController();
  readonly #intervalMs: number;
  readonly #timeoutMs: number;
  readonly #failureThreshold: number;
  #isHealthy = false;
  #failure: unknown;

  constructor(
    clock: Clock,
    check: HealthCheck,
    onResult: (isHealthy: boolean) => void,
    options: HealthProbeOptions = {},
  ) {
    checkOptions(check, ["run", "interval", "timeout", "failureThreshold"], "check");
    this.#clock = clock;
    this.#check = check;
    checkFailureThreshold(check.failureThreshold);
    this.#onResult = onResult;
    this.#limit = options.limit ?? ((work) => work());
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
    for (let failures = 0; !signal.aborted; ) {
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
    const late = new AbortController();
    const timer = this.#clock.setTimer(this.#timeoutMs, () =>
      late.abort(new Error(`health check timed out after ${this.#timeoutMs} ms`)),
    );
    const scope = anySignal(late.signal, this.#ending.signal);
    const aborted = new Promise<unknown>((resolve) =>
      scope.signal.addEventListener("abort", () => resolve(scope.signal.reason), { once: true }),
    );
    const running = (async () => {
      if ((await this.#check.run({ signal: scope.signal })) === false) throw new Error("health check returned false");
    })();
    try {
      return await Promise.race([running, aborted]);
    } catch (error) {
      return error ?? new Error("health check failed without an error");
    } finally {
      running.catch(() => undefined);
      timer?.cancel();
      scope.stop();
    }
  }
}
