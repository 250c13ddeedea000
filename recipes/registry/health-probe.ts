// Asks an instance's own check again and again, and says when its answer has changed for good.
import { type Duration, toMs } from "../../sdk/index.ts";
import { followSignals, sleep, timerMsMax } from "../internal/waiting.ts";

export interface HealthCheck {
  /** Returns or resolves for "use me", throws or returns `false` for "do not". */
  readonly run: (context: { readonly signal: AbortSignal }) => unknown;
  /** Time between two answers. Default 5 s. */
  readonly interval?: Duration;
  /** Time that one answer may take; later counts as failed. Default 2 s. */
  readonly timeout?: Duration;
  /** Failures in a row after which the instance is taken off the list. Default 2. */
  readonly failureThreshold?: number;
}

/** Runs a check until it is closed. `onChange` hears `true` at the first success and whenever the answer turns. */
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
    this.#check = check;
    this.#onChange = onChange;
    this.#intervalMs = toMs(check.interval ?? "5s", "check.interval");
    this.#timeoutMs = toMs(check.timeout ?? "2s", "check.timeout");
    this.#failureThreshold = check.failureThreshold ?? 2;
  }

  /** Why the last answer was no, as far as the check has said. */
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
      await sleep(this.#intervalMs, signal, false);
    }
  }

  /** Returns why the instance should not be used; `undefined` when it may be. */
  async #ask(): Promise<unknown> {
    const late = new AbortController();
    const timer = setTimeout(
      () => late.abort(new Error(`no answer within ${this.#timeoutMs} ms`)),
      Math.min(this.#timeoutMs, timerMsMax),
    );
    timer.unref();
    const scope = followSignals(late.signal, this.#ending.signal);
    const over = new Promise<unknown>((resolve) =>
      scope.signal.addEventListener("abort", () => resolve(scope.signal.reason), { once: true }),
    );
    const asked = (async () => {
      if ((await this.#check.run({ signal: scope.signal })) === false) throw new Error("it said no");
    })();
    try {
      return await Promise.race([asked, over]);
    } catch (error) {
      return error ?? new Error("it failed without saying why");
    } finally {
      asked.catch(() => undefined);
      clearTimeout(timer);
      scope.stop();
    }
  }
}
