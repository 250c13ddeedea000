// Runs an instance's health check periodically and reports transitions between healthy and unhealthy.

import { type Duration, toMs } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { maxTimerMs, sleep } from "../../sdk/internal/sleep.ts";
import { anySignal } from "../internal/waiting.ts";

/** A periodic health check; see {@link RegisterOptions.check}. */
export interface HealthCheck {
  /** The check. It fails if it throws, rejects or returns `false`, and passes otherwise. `signal` aborts on timeout. */
  readonly run: (context: { readonly signal: AbortSignal }) => unknown;
  /** Delay between the end of one check and the start of the next. Default: `"5s"`. */
  readonly interval?: Duration;
  /** Time after which a running check counts as failed. Default: `"2s"`. */
  readonly timeout?: Duration;
  /** Number of consecutive failures after which the instance is deregistered. Default: 2. */
  readonly failureThreshold?: number;
}

/** Runs a check until closed. `onChange` is called on the first success and on every later transition. */
export class HealthProbe {
  readonly #check: HealthCheck;
  readonly #onChange: (isHealthy: boolean) => void;
  readonly #ending = new AbortController();
  readonly #intervalMs: number;
  readonly #timeoutMs: number;
  readonly #failureThreshold: number;
  #isHealthy = false;
  #failure: unknown;

  constructor(check: HealthCheck, onChange: (isHealthy: boolean) => void) {
    checkOptions(check, ["run", "interval", "timeout", "failureThreshold"], "check");
    this.#check = check;
    this.#onChange = onChange;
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
      this.#failure = await this.#ask();
      const isPassed = this.#failure === undefined;
      if (signal.aborted) return;
      failures = isPassed ? 0 : failures + 1;
      const isHealthy = isPassed || (this.#isHealthy && failures < this.#failureThreshold);
      if (isHealthy !== this.#isHealthy) {
        this.#isHealthy = isHealthy;
        this.#onChange(isHealthy);
      }
      await sleep(this.#intervalMs, signal, { ref: false });
    }
  }

  /** Runs the check once. Returns its error, or `undefined` if it passed. */
  async #ask(): Promise<unknown> {
    const late = new AbortController();
    const timer = setTimeout(
      () => late.abort(new Error(`health check timed out after ${this.#timeoutMs} ms`)),
      Math.min(this.#timeoutMs, maxTimerMs),
    );
    timer.unref();
    const scope = anySignal(late.signal, this.#ending.signal);
    const over = new Promise<unknown>((resolve) =>
      scope.signal.addEventListener("abort", () => resolve(scope.signal.reason), { once: true }),
    );
    const asked = (async () => {
      if ((await this.#check.run({ signal: scope.signal })) === false) throw new Error("health check returned false");
    })();
    try {
      return await Promise.race([asked, over]);
    } catch (error) {
      return error ?? new Error("health check failed without an error");
    } finally {
      asked.catch(() => undefined);
      clearTimeout(timer);
      scope.stop();
    }
  }
}
