import { randomBytes } from "node:crypto";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { SeededRandom } from "../../lib/seeded-random.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { Transport } from "../core/replica/transport.ts";
import type { Backend } from "../core/storage/backend.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import type { PeerVerifier } from "../peers/peer-verifier.ts";
import type { RejoinFile } from "./bootstrap/rejoin-file.ts";
import type { CleanupStack } from "./cleanup-stack.ts";
import type { Env } from "./env.ts";

/** What every startup step gets. A step passes each component only the dependencies that it needs, by name. */
export interface MemberContext {
  readonly env: Env;
  readonly config: MemberConfig;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  readonly metrics: PrometheusMetrics;
  /** Cleanup functions, which run in reverse order when the member stops or its start fails. */
  readonly parts: CleanupStack;
  readonly onFailed: (error: unknown) => void;
}

/** The parts of an opened member that its membership needs. */
export interface ClusterCore<T extends Transport = Transport> {
  /** Not running until the member starts it. */
  readonly replica: Replica;
  readonly peerVerifier: PeerVerifier;
  readonly transport: T;
  readonly backend: Backend;
}

export const randomId = (): bigint => randomBytes(8).readBigUInt64BE();

export function rejoinFileOf(
  { disk }: Pick<Env, "disk">,
  { rejoinFile, defaultRejoinFile }: MemberConfig,
): RejoinFile | undefined {
  const path = rejoinFile ?? defaultRejoinFile;
  return path === undefined ? undefined : { disk, path, isDefault: rejoinFile === undefined };
}
