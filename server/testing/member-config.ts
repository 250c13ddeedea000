// What a member for tests is started with: a cluster of its own, with the defaults of `quorate start` where a client could
// notice.
import { defaultApiVersion, defaultQuotaBytes, type MemberConfig } from "../config.ts";
import { maintenanceIntervals } from "../replica/maintenance/maintenance-intervals.ts";
import { defaultKeepalive } from "../transport/http2/keepalive.ts";
import { defaultLimits } from "../transport/limits.ts";

/** What a test may set otherwise: limits that its program is to run into, and times. */
export type TestSettings = Partial<
  Pick<
    MemberConfig,
    | "apiVersion"
    | "authTokenTtlMs"
    | "autoCompaction"
    | "quotaBytes"
    | "maxRequestBytes"
    | "maxTxnOps"
    | "watchProgressIntervalMs"
  >
>;

/** @param clientUrl Where clients find it, which is not where it listens. */
export function memberConfigOf(clientUrl: string, settings: TestSettings): MemberConfig {
  const name = "test";
  // Nobody calls there: it has no other members.
  const peerUrls = ["http://127.0.0.1:0"];
  return {
    name,
    dataDir: "",
    walDir: undefined,
    listenClientUrls: ["http://127.0.0.1:0"],
    listenClientHttpUrls: [],
    advertiseClientUrls: [clientUrl],
    listenMetricsUrls: [],
    listenPeerUrls: [],
    reusePort: false,
    initialAdvertisePeerUrls: peerUrls,
    initialCluster: [{ name, peerUrls }],
    initialClusterState: "new",
    // Servers side by side are clusters of their own, which clients can tell apart.
    initialClusterToken: clientUrl,
    forceNewCluster: false,
    strictReconfigCheck: true,
    maxLearners: 1,
    preVote: true,
    snapshotCatchUpEntries: 5_000,
    keepalive: defaultKeepalive,
    maxConcurrentStreams: defaultLimits.maxStreams,
    // It elects itself at once, and has nobody to send heartbeats to: without them, time that a test lets pass has few
    // steps. The election timeout is one at which leases of a second are granted.
    heartbeatIntervalMs: 10_000,
    electionTimeoutMs: 600,
    maxTxnOps: 128,
    maxRequestBytes: 1.5 * 1024 * 1024,
    slowCallMs: 300,
    slowApplyMs: 100,
    defragmentThresholdMegabytes: 0,
    quotaBytes: defaultQuotaBytes,
    memoryBudgetBytes: 4 * 1024 ** 3,
    watchProgressIntervalMs: 600_000,
    autoCompaction: undefined,
    enableGrpcGateway: true,
    enableV2: true,
    httpAccess: { corsOrigins: ["*"], hostWhitelist: ["*"] },
    maintenanceIntervals,
    initialCorruptCheck: false,
    authToken: { kind: "simple" },
    // The least that bcrypt does: tests log in often, and nobody guesses their passwords.
    bcryptCost: 4,
    authTokenTtlMs: 300_000,
    clientTls: undefined,
    peerTls: undefined,
    verifyPeerAddresses: true,
    enablePprof: false,
    apiVersion: defaultApiVersion,
    ...settings,
  };
}
