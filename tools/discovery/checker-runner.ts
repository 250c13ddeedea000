// Runs the health checker of persistent instances. The registry server may start before the cluster is reachable or
// its user has permission, so a failed start is retried.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import { createSampledLogger } from "../../lib/log/sampled-logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { type HealthChecker, Registry } from "../../recipes/for-tools.ts";
import type { Client } from "../../sdk/index.ts";

export interface CheckerSettings {
  /** The networks and ports that may be probed, such as `10.0.0.0/8:8080`. */
  readonly allow: readonly string[];
  /** An address of this host that none of its interfaces has, as behind NAT. */
  readonly hostAddress?: string | undefined;
  readonly maxConcurrency: number;
  readonly minIntervalMs: number;
}

export interface CheckerRunnerOptions {
  readonly settings: CheckerSettings;
  readonly prefix: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const retryDelayMs = 10_000;

export class CheckerRunner {
  readonly #abort = new AbortController();
  readonly #checker: Promise<HealthChecker | undefined>;

  constructor(client: Client, options: CheckerRunnerOptions) {
    this.#checker = this.#start(client, options);
  }

  async close(): Promise<void> {
    this.#abort.abort();
    await (await this.#checker)?.close();
  }

  async #start(client: Client, options: CheckerRunnerOptions): Promise<HealthChecker | undefined> {
    const { prefix, clock } = options;
    const { allow, hostAddress, maxConcurrency, minIntervalMs: minInterval } = options.settings;
    const logger = createSampledLogger(options.logger, clock).child("discovery/checker-runner");
    const { signal } = this.#abort;
    while (!signal.aborted) {
      try {
        const settings = { startsWith: prefix, allow, hostAddress, maxConcurrency, minInterval };
        const checker = await new Registry(client).startHealthChecker({ ...settings, signal });
        checker.on("warning", (error) => logger.log("warn", "failed to run health checks", { error: String(error) }));
        checker.on("change", ({ service, id, check: { status, output } }) =>
          logger.log("info", "health check changed", { service, id, status, output }),
        );
        return checker;
      } catch (error) {
        if (!signal.aborted) logger.log("error", "failed to start the health checker; retrying", { error });
        await sleepUnref(clock, retryDelayMs, signal);
      }
    }
    return undefined;
  }
}
