import type { MemberConfig } from "../config.ts";
import type { Logger } from "../lib/logger.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import type { Random } from "../lib/random.ts";
import type { DisposableStack } from "./disposable-stack.ts";
import type { Env } from "./env.ts";

/** What every startup step gets. A step passes each component only the dependencies that it needs, by name. */
export interface MemberContext {
  readonly env: Env;
  readonly config: MemberConfig;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: PrometheusMetrics;
  /** Cleanup functions, which run in reverse order when the member stops or its start fails. */
  readonly parts: DisposableStack;
  readonly onFailed: (error: unknown) => void;
}
