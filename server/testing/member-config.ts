// The configuration of a test server: a single-member cluster with the defaults of `quorate serve` wherever clients
// could observe a difference.
import { defaultApiVersion, defaultQuotaBytes, type MemberConfig } from "../config.ts";
import { maintenanceIntervals } from "../core/replica/maintenance/maintenance-intervals.ts";
import { defaultKeepalive } from "../transport/http2/keepalive.ts";
import { defaultLimits } from "../transport/limits.ts";

/** @param clientUrl The advertised client URL. This is the proxy's address; the member listens on another port. */
export function memberConfigOf(clientUrl: string, settings: Partial<MemberConfig>): MemberConfig {
  const name = "test";
  // Never dialed, since there are no other members.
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
    // Gives each test server its own cluster ID.
    initialClusterToken: clientUrl,
    forceNewCluster: false,
    strictReconfigCheck: true,
    maxLearners: 1,
    preVote: true,
    snapshotCatchUpEntries: 5_000,
    keepalive: defaultKeepalive,
    maxConcurrentStreams: defaultLimits.maxStreams,
    // A single member elects itself immediately and needs no heartbeats; a long interval lets `advance` take fewer
    // steps. The election timeout is short enough for a minimum lease TTL of one second.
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
    autoCompaction: { mode: "adaptive", retentionMs: 24 * 60 * 60 * 1000 },
    // The in-memory store has no unused pages.
    autoDefrag: false,
    autoDisarm: true,
    enableGrpcGateway: true,
    enableV2: false,
    httpAccess: { corsOrigins: [], hostWhitelist: [] },
    maintenanceIntervals,
    initialCorruptCheck: false,
    authToken: { kind: "simple" },
    // The minimum bcrypt cost, to keep authentication fast in tests.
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
