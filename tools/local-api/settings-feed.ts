// Hands each version of the configuration to the program, and collects its verdict.
import { randomUUID } from "node:crypto";
import { Waiters } from "../../lib/async/waiters.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import type { ConfigTree } from "../../recipes/for-tools.ts";
import { QuorateError } from "../../sdk/index.ts";

export interface Settings {
  /** Opaque. It is random, because a hash of the values would reveal weak secrets. */
  readonly version: string;
  readonly values: ConfigTree;
}

export class SettingsFeed {
  readonly #clock: Clock;
  readonly #startPeriodMs: number;
  readonly #changes = new Waiters();
  #accepted: Settings | undefined;
  /** The version that the program can still reject. `verdict` resolves with the reason of a rejection. */
  #offered: { readonly settings: Settings; readonly verdict: PromiseWithResolvers<string | undefined> } | undefined;
  #lastRejected: string | undefined;

  /** A version that is not rejected within `startPeriodMs` counts as accepted. */
  constructor(clock: Clock, startPeriodMs: number) {
    this.#clock = clock;
    this.#startPeriodMs = startPeriodMs;
  }

  /**
   * Makes `values` current. Calls must not overlap.
   *
   * @throws Error if the program rejects them. The previous values are then current again.
   */
  async apply(values: ConfigTree): Promise<void> {
    const verdict = Promise.withResolvers<string | undefined>();
    this.#offered = { settings: { version: randomUUID(), values }, verdict };
    this.#changes.wakeAll();
    await waitAtMost(this.#clock, verdict.promise, this.#startPeriodMs);
    this.settle(undefined);
    const reason = await verdict.promise;
    if (reason !== undefined) throw new Error(reason);
  }

  /** Returns the current version, once it differs from `after` or `waitMs` has passed. Asking for the next accepts `after`. */
  async next(after: string | undefined, waitMs: number, signal: AbortSignal): Promise<Settings> {
    if (after !== undefined && after === this.#offered?.settings.version) this.settle(undefined);
    for (const endMs = this.#clock.nowMs() + waitMs; ; signal.throwIfAborted()) {
      const current = this.#offered?.settings ?? this.#accepted;
      const remainingMs = endMs - this.#clock.nowMs();
      if (current !== undefined && (current.version !== after || remainingMs <= 0)) return current;
      if (remainingMs <= 0)
        throw new QuorateError(
          "CONFIG_UNAVAILABLE",
          "failed to get the configuration: no usable version has been loaded",
        );
      await this.#changes.wait(this.#clock, remainingMs, signal);
    }
  }

  /** @throws {QuorateError} `CONFLICT` if it is too late. Several workers may reject the same version. */
  reject(version: string, reason: string): void {
    if (version === this.#offered?.settings.version) this.settle(reason);
    if (version === this.#lastRejected) return;
    const cause = version === this.#accepted?.version ? "it is already accepted" : "it is not the current one";
    const remedy = "reject a version before asking for the next, and within --start-period";
    throw new QuorateError("CONFLICT", `failed to reject the version: ${cause}; ${remedy}`);
  }

  /** Gives the verdict on the version that awaits one, if there is any. Without a `rejection`, it is accepted. */
  settle(rejection: string | undefined): void {
    if (this.#offered === undefined) return;
    const { settings, verdict } = this.#offered;
    this.#offered = undefined;
    if (rejection === undefined) this.#accepted = settings;
    else this.#lastRejected = settings.version;
    verdict.resolve(rejection);
    this.#changes.wakeAll();
  }
}
