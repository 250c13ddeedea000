// Runs one probe of a persistent instance periodically, and applies its thresholds to the outcomes.

import type { Client } from "../../../sdk/index.ts";
import { type Check, type CheckStatus, maxProbeTimeoutMs } from "../../registry/records/check-options.ts";
import {
  type CheckResult,
  failureOutput,
  type PersistentRecord,
  truncateOutput,
} from "../../registry/records/state-record.ts";
import { HealthProbe, type Limiter } from "../../registry/registration/health-probe.ts";
import type { ProbeAllowList } from "./allow-list.ts";
import { createProbe } from "./probes.ts";

export interface RunnerContext {
  readonly client: Client;
  readonly allowList: ProbeAllowList;
  readonly minIntervalMs: number;
  readonly limitProbes: Limiter;
}

const defaultIntervalMs = 10_000;
const defaultTimeoutMs = 2000;

/** A result holds only for the definition that was probed. */
export const definitionOf = ({ instanceId, address }: PersistentRecord, check: Check): string =>
  JSON.stringify([instanceId, address, check]);

export class CheckRunner {
  readonly #check: Check;
  readonly #probe: HealthProbe;
  readonly #initialStatus: CheckStatus;
  #result: CheckResult | undefined;
  #successes = 0;
  #failures = 0;

  /** Starts from the `stored` status, so that a change of checker does not bypass the thresholds. */
  constructor(context: RunnerContext, check: Check, stored: CheckResult | undefined, onProbed: () => void) {
    this.#check = check;
    this.#initialStatus = stored?.status ?? "critical";
    const probe = createProbe(check, context.allowList);
    let warning: string | undefined;
    const options = {
      run: async (attempt: { readonly signal: AbortSignal }) => {
        warning = await probe(attempt);
      },
      interval: Math.max(check.interval ?? defaultIntervalMs, context.minIntervalMs),
      timeout: Math.min(check.timeout ?? defaultTimeoutMs, maxProbeTimeoutMs),
    };
    const onResult = (): void => {
      const { failure } = this.#probe;
      this.#result = (failure === undefined ? this.#onSuccess(warning) : this.#onFailure(failure)) ?? this.#result;
      onProbed();
    };
    this.#probe = new HealthProbe(context.client.clock, options, onResult, context.limitProbes);
    this.#probe.start();
  }

  /** The latest result; `undefined` until the probes have reached a threshold or confirmed a failure. */
  get result(): CheckResult | undefined {
    return this.#result;
  }

  close(): void {
    this.#probe.close();
  }

  #onSuccess(warning: string | undefined): CheckResult | undefined {
    this.#failures = 0;
    if (++this.#successes < (this.#check.successThreshold ?? 1)) return undefined;
    return { status: warning === undefined ? "passing" : "warning", output: truncateOutput(warning ?? "") };
  }

  #onFailure(failure: unknown): CheckResult | undefined {
    const { failureThreshold = 2, warningThreshold = failureThreshold } = this.#check;
    this.#successes = 0;
    this.#failures += 1;
    const output = failureOutput(failure);
    // A failure must not turn a critical check into a warning, which receives traffic.
    const isCritical = (this.#result?.status ?? this.#initialStatus) === "critical";
    if (isCritical || this.#failures >= failureThreshold) return { status: "critical", output };
    return this.#failures >= warningThreshold ? { status: "warning", output } : undefined;
  }
}
