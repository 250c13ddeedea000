// Builds the member configuration from flags, environment variables and the configuration file. Validates rules that
// span several flags, and collects all errors instead of stopping at the first.

import { isIP } from "node:net";
import { totalmem } from "node:os";
import { type ParsedSite, parseHost, parseOrigin } from "../../../lib/net/foreign-requests.ts";
import { memoryLimitBytes } from "../../../lib/process/system-memory-limit.ts";
import { parseDurationMs } from "../../../lib/text/value-syntax.ts";
import type { ClientOptions } from "../../../sdk/index.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { defaultApiVersion, defaultQuotaBytes } from "../../../server/config.ts";
import type { AutoCompaction } from "../../../server/core/replica/maintenance/auto-compactor.ts";
import { maintenanceIntervals } from "../../../server/core/replica/maintenance/maintenance-intervals.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { defaultMemoryBudgetBytes, minMemoryBudgetBytes } from "../../../server/member/memory.ts";
import type { TokenSettings } from "../../../server/services/auth/auth-components.ts";
import { type JwtSignMethod, jwtSignMethods } from "../../../server/services/auth/jwt-sign-methods.ts";
import { defaultKeepalive } from "../../../server/transport/http2/keepalive.ts";
import { defaultLimits } from "../../../server/transport/limits.ts";
import { parseListenUrl } from "../../../server/transport/listen-url.ts";
import type { Environment } from "../client/flag-values.ts";
import { readKeyPairFiles, readPemFile } from "../client/read-input.ts";
import { checkSidecars } from "./check-sidecars.ts";
import { developmentUrls } from "./development-urls.ts";
import { parseEnvironment } from "./environment.ts";
import { parseInteger } from "./flag-value.ts";
import { clusterOf } from "./initial-cluster.ts";
import type { LogSettings } from "./log-output.ts";
import { parseFlags } from "./parse-flags.ts";
import type { Discovery } from "./peer-discovery/settings.ts";
import { resolveBackup } from "./resolve-backup.ts";
import { resolveJoin, resolveMaxSessionTtl } from "./resolve-join.ts";
import { resolveLog } from "./resolve-log.ts";
import { resolvePki } from "./resolve-pki.ts";
import { sidecarUserOf } from "./resolve-sidecar-user.ts";
import { resolveSidecars, type Sidecar } from "./resolve-sidecars.ts";
import { checkTlsProtocol, plaintextImageDefaults, resolveTls, tlsWarnings } from "./resolve-tls.ts";
import type { Problem, Settings } from "./setting.ts";
import { mergeSettings, type SettingsTable } from "./settings-table.ts";

export interface ServeConfig {
  readonly member: MemberConfig;
  /** Set if peers must be discovered first. `member.initialCluster` then contains only the local member. */
  readonly discovery: Discovery | undefined;
  readonly log: LogSettings;
  readonly sidecars: readonly Sidecar[];
  readonly warnings: readonly string[];
}

export type Resolved =
  | { readonly kind: "help" | "version" }
  | { readonly kind: "problems"; readonly problems: readonly Problem[]; readonly warnings: readonly string[] }
  | { readonly kind: "config"; readonly config: ServeConfig };

const maxElectionTimeoutMs = 50_000;
/** A larger entry would fit in neither a peer frame nor a snapshot chunk, and would block replication permanently. */
const maxRequestBytesLimit = 32 * 1024 * 1024;
const watchProgressMsDefault = 600_000;
const minWatchProgressMs = 100;

/**
 * Parses and validates all settings. It writes nothing.
 *
 * @param isInit Whether the command is `quorate init`.
 */
export async function resolveConfig(
  args: readonly string[],
  environment: Environment,
  isInit = false,
): Promise<Resolved> {
  const flags = parseFlags(args);
  const asked = flags.settings.filter(({ text }) => text === "true").map(({ flag }) => flag.name);
  if (asked.includes("help") || args.includes("-h")) return { kind: "help" };
  if (asked.includes("version")) return { kind: "version" };

  const variables = parseEnvironment(environment);
  const file = await fileSettings([flags, variables]);
  const all = [flags, variables, file];
  const {
    pki,
    settings,
    problems: pkiProblems,
  } = await resolvePki(
    all.flatMap((part) => part.settings),
    isInit,
  );
  const dropped = plaintextImageDefaults(mergeSettings(settings).table);
  const kept = settings.filter((setting) => !dropped.includes(setting));
  const derived = developmentUrls(mergeSettings(kept).table);
  const merged = mergeSettings([...kept, ...derived]);
  const problems = [...all.flatMap((part) => part.problems), ...pkiProblems, ...merged.problems];
  const warnings = [...all.flatMap((part) => part.warnings), ...merged.warnings, ...tlsWarnings(merged.table)];
  for (const { label, text, flag } of dropped) {
    warnings.push(`${label}=${text} is ignored, because TLS is configured. Set --${flag.name}`);
  }
  const discovery = resolveDiscovery(merged.table, problems);
  const configured = resolveMember(merged.table, environment, problems, warnings);
  const log = resolveLog(merged.table, problems);
  problems.push(...(await checkSidecars(merged.table, environment)));
  if (problems.length > 0) return { kind: "problems", problems, warnings };
  const sidecarUser = sidecarUserOf(merged.table, environment);
  const member: MemberConfig = {
    ...configured,
    ...(derived.length > 0 && { hasDerivedPeerUrls: true }),
    ...(pki && { pki: { ...pki, ...(sidecarUser && { sidecarUser }) } }),
    // With a discovery service, the discovery token replaces --initial-cluster-token.
    ...(discovery?.kind === "registry" && { initialClusterToken: discovery.token }),
  };
  return { kind: "config", config: { member, discovery, log, sidecars: resolveSidecars(merged.table), warnings } };
}

async function fileSettings(parts: readonly Settings[]): Promise<Settings> {
  const { table } = mergeSettings(parts.flatMap(({ settings }) => settings));
  const setting = table.setting("config-file");
  if (setting === undefined || setting.text === "") return { settings: [], problems: [], warnings: [] };
  // Imported lazily, so that a start without a configuration file does not load the YAML parser.
  const { readConfigFile } = await import("./config-file.ts");
  return readConfigFile(setting.text, setting.label);
}

function resolveMember(
  table: SettingsTable,
  environment: Environment,
  problems: Problem[],
  warnings: string[],
): MemberConfig {
  const name = table.string("name");
  const peerUrls = table.list("initial-advertise-peer-urls");
  const initialCluster =
    table.setting("initial-cluster") === undefined ? [{ name, peerUrls }] : clusterOf(table.list("initial-cluster"));
  checkUrls(table, problems);
  checkRanges(table, problems);
  checkTlsProtocol(table, problems);
  if (table.setting("initial-cluster") !== undefined) checkCluster(table, initialCluster, problems);
  if (table.setting("listen-client-urls") !== undefined && table.setting("advertise-client-urls") === undefined) {
    problems.push({
      label: "--advertise-client-urls",
      found: `not set, but ${table.label("listen-client-urls")} is set`,
      expected: "the URLs that clients use to reach this member",
      suggestion: `--advertise-client-urls=${table.string("listen-client-urls")}`,
    });
  }
  const maxFeatureVersion = table.integer("max-feature-version");
  const progressMs = table.durationMs("watch-progress-notify-interval");
  const dataDir = table.setting("data-dir")?.text ?? `${name}.quorate`;
  const backup = resolveBackup(table, dataDir, problems, warnings);
  return {
    name,
    dataDir,
    walDir: table.string("wal-dir") === "" ? undefined : table.string("wal-dir"),
    listenClientUrls: table.list("listen-client-urls"),
    listenClientHttpUrls: table.list("listen-client-http-urls"),
    advertiseClientUrls: table.list("advertise-client-urls"),
    listenMetricsUrls: table.list("listen-metrics-urls"),
    listenPeerUrls: table.list("listen-peer-urls"),
    initialAdvertisePeerUrls: peerUrls,
    initialCluster,
    initialClusterState: table.string("initial-cluster-state") === "existing" ? "existing" : "new",
    initialClusterToken: table.string("initial-cluster-token"),
    ...resolveJoin(table, dataDir, environment, problems),
    forceNewCluster: table.boolean("force-new-cluster"),
    ...resolveMaxSessionTtl(table, problems),
    strictReconfigCheck: table.boolean("strict-reconfig-check"),
    authToken: resolveAuthToken(table, problems),
    authTokenTtlMs: table.integer("auth-token-ttl") * 1000,
    bcryptCost: table.integer("bcrypt-cost"),
    maxLearners: table.integer("max-learners"),
    ...(maxFeatureVersion === 0 ? {} : { maxFeatureVersion }),
    preVote: table.boolean("pre-vote"),
    snapshotCatchUpEntries: table.integer("snapshot-catchup-entries"),
    enableGrpcGateway: table.boolean("enable-grpc-gateway"),
    enableV2: table.boolean("enable-v2"),
    httpAccess: resolveHttpAccess(table, problems),
    clientTls: resolveTls(table, "client", problems),
    peerTls: resolveTls(table, "peer", problems),
    verifyPeerAddresses: !table.boolean("peer-skip-client-san-verification"),
    ...resolveConnections(table),
    heartbeatIntervalMs: table.integer("heartbeat-interval"),
    electionTimeoutMs: table.integer("election-timeout"),
    maxTxnOps: table.integer("max-txn-ops"),
    maxRequestBytes: table.sizeBytes("max-request-bytes"),
    auditLog: table.string("audit-log") || "default",
    auditLogWrites: table.boolean("audit-log-writes"),
    slowCallMs: table.durationMs("warning-unary-request-duration") || 300,
    slowApplyMs: table.durationMs("warning-apply-duration") || 100,
    defragmentThresholdMegabytes: table.integer("bootstrap-defrag-threshold-megabytes"),
    quotaBytes: quotaOf(table.sizeBytes("quota-backend-bytes")),
    memoryBudgetBytes:
      table.sizeBytes("memory-budget-bytes") || defaultMemoryBudgetBytes(memoryLimitBytes(), totalmem()),
    maintenanceIntervals: {
      ...maintenanceIntervals,
      corruptCheckIntervalMs: Math.max(0, table.durationMs("corrupt-check-time")),
      compactHashCheckIntervalMs: Math.max(0, table.durationMs("compact-hash-check-time")),
    },
    initialCorruptCheck: table.gate("InitialCorruptCheck"),
    autoCompaction: resolveAutoCompaction(table, problems, warnings),
    ...(backup && { backup }),
    autoDefrag: table.boolean("auto-defrag"),
    autoDisarm: table.boolean("auto-disarm"),
    watchProgressIntervalMs: progressMs <= 0 ? watchProgressMsDefault : Math.max(minWatchProgressMs, progressMs),
    enablePprof: table.boolean("enable-pprof"),
    apiVersion: apiVersionOf(environment, problems),
  };
}

/** Reports each flag whose value has the right type but is out of range. */
function checkRanges(table: SettingsTable, problems: Problem[]): void {
  const expect = (isValid: boolean, name: string, expected: string, example: string): void => {
    if (!isValid) problems.push(table.problem(name, expected, example));
  };

  const heartbeatIntervalMs = table.integer("heartbeat-interval");
  const electionTimeoutMs = table.integer("election-timeout");
  expect(heartbeatIntervalMs > 0, "heartbeat-interval", "at least 1 millisecond", "100");
  if (electionTimeoutMs < 5 * heartbeatIntervalMs) {
    const least = 5 * heartbeatIntervalMs;
    expect(false, "election-timeout", `at least ${least} (five times --heartbeat-interval)`, `${least}`);
  }
  expect(electionTimeoutMs <= maxElectionTimeoutMs, "election-timeout", `at most ${maxElectionTimeoutMs}`, "1000");
  const maxFeatureVersion = table.integer("max-feature-version");
  const { min: minFeatureVersion } = supportedFeatureVersions;
  expect(
    maxFeatureVersion === 0 || maxFeatureVersion >= minFeatureVersion,
    "max-feature-version",
    `0 or at least ${minFeatureVersion}`,
    "0",
  );
  const retentionHint = "a positive duration; --auto-compaction-retention=0 disables compaction";
  expect(table.durationMs("history-retention") > 0, "history-retention", retentionHint, "24h");
  expect(table.integer("max-txn-ops") > 0, "max-txn-ops", "at least 1", "128");
  expect(table.sizeBytes("max-request-bytes") > 0, "max-request-bytes", "at least 1", "1572864");
  expect(
    table.sizeBytes("max-request-bytes") <= maxRequestBytesLimit,
    "max-request-bytes",
    `at most ${maxRequestBytesLimit} (32 MiB)`,
    `${maxRequestBytesLimit}`,
  );
  const memoryBudgetBytes = table.sizeBytes("memory-budget-bytes");
  const isBudgetValid = memoryBudgetBytes === 0 || memoryBudgetBytes >= minMemoryBudgetBytes;
  expect(isBudgetValid, "memory-budget-bytes", `0, or at least ${minMemoryBudgetBytes} (128 MiB)`, "536870912");
  expect(table.integer("auth-token-ttl") > 0, "auth-token-ttl", "at least 1 second", "300");
  const cost = table.integer("bcrypt-cost");
  expect(cost >= 4 && cost <= 31, "bcrypt-cost", "an integer from 4 to 31", "10");
  const name = table.string("name");
  expect(name !== "" && !/[=,]/.test(name), "name", 'a non-empty name without "=" or ","', "a");
}

/** Converts etcd's convention (0: default, negative: unlimited) to MemberConfig's (0: unlimited). */
function quotaOf(flag: number): number {
  if (flag === 0) return defaultQuotaBytes;
  return Math.max(0, flag);
}

/** Returns the etcd API version to report. Test suites can override it with QUORATE_API_VERSION. */
export function apiVersionOf(environment: Environment, problems: Problem[] = []): string {
  const label = "QUORATE_API_VERSION";
  const text = environment[label] ?? "";
  if (text === "") return defaultApiVersion;
  if (!/^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?$/.test(text)) {
    problems.push({
      label,
      found: `"${text}"`,
      expected: "a semantic version",
      suggestion: `${label}=${defaultApiVersion}`,
    });
  }
  return text;
}

function checkCluster(table: SettingsTable, cluster: MemberConfig["initialCluster"], problems: Problem[]): void {
  const text = table.string("initial-cluster");
  const name = table.string("name");
  const advertised = table.list("initial-advertise-peer-urls");
  const example = advertised.map((url) => `${name}=${url}`).join(",");
  const report = (found: string, expected: string): void => {
    problems.push(table.problem("initial-cluster", expected, example, found));
  };
  const own = cluster.find((member) => member.name === name);
  if (cluster.length === 0 || cluster.some((member) => member.name === "")) {
    report(`"${text}"`, "comma-separated name=url pairs");
  } else if (own === undefined) {
    if (table.list("join").length === 0) report(`no member named "${name}"`, "an entry for this member's --name");
  } else if ([...own.peerUrls].sort().join() !== [...advertised].sort().join()) {
    const expected = `the URLs of --initial-advertise-peer-urls, ${advertised.join(",")}`;
    report(`${own.peerUrls.join(",")} for this member`, expected);
  }
}

function resolveHttpAccess(table: SettingsTable, problems: Problem[]): MemberConfig["httpAccess"] {
  const read = (name: string, parse: (text: string) => ParsedSite): string[] =>
    table.list(name).flatMap((text) => {
      const site = parse(text);
      if (typeof site === "string") return [site];
      problems.push(table.problem(name, site.expected, site.example, `"${text}"`));
      return [];
    });
  return { corsOrigins: read("cors", parseOrigin), hostWhitelist: read("host-whitelist", parseHost) };
}

const listenFlags = ["listen-client-urls", "listen-peer-urls", "listen-client-http-urls", "listen-metrics-urls"];
const optionalFlags = ["listen-client-http-urls", "listen-metrics-urls"];
const advertiseFlags = ["advertise-client-urls", "initial-advertise-peer-urls"];

function checkUrls(table: SettingsTable, problems: Problem[]): void {
  // Port 0 selects a free port, so it never conflicts.
  const isTaken = (name: string, url: string): boolean =>
    name === "listen-client-http-urls" && !url.endsWith(":0") && table.list("listen-client-urls").includes(url);
  for (const name of [...listenFlags, ...advertiseFlags]) {
    const urls = table.list(name);
    const example = name.includes("peer") ? "http://127.0.0.1:2380" : "http://127.0.0.1:2379";
    if (urls.length === 0 && !optionalFlags.includes(name)) {
      problems.push(table.problem(name, "at least one URL", example, "no URL"));
    }
    for (const url of urls) {
      const expected = faultOfUrl(url, listenFlags.includes(name));
      if (expected !== undefined) problems.push(table.problem(name, expected, example, url));
      else if (isTaken(name, url)) {
        const apart = "a URL that is not also in --listen-client-urls";
        problems.push(table.problem(name, apart, "http://127.0.0.1:2381", url));
      }
    }
  }
}

function faultOfUrl(url: string, isListener: boolean): string | undefined {
  try {
    const { isTls, target } = parseListenUrl(url);
    if (target.kind === "unix") return undefined;
    // An advertised https URL is valid without local TLS settings, because a proxy may terminate TLS.
    if (!isListener) return target.host === "" && !isTls ? "a URL with a host" : undefined;
    // As in etcd, `localhost` is the only hostname allowed, because a name can resolve to several addresses.
    if (target.host === "localhost" || isIP(target.host) !== 0) return undefined;
    return "an IP address or localhost as the host";
  } catch (error) {
    // Keep only the expectation. The problem report shows the value separately.
    return (error as Error).message.replace(/^invalid URL: (expected )?|, got .*$/g, "");
  }
}

// Parses --auth-token: `simple`, an empty string, or `jwt,sign-method=RS512,pub-key=FILE,priv-key=FILE,ttl=10m`.

const jwtTtlMsDefault = 5 * 60 * 1000;
const jwtOptions = ["sign-method", "pub-key", "priv-key", "ttl"];

function resolveAuthToken(table: SettingsTable, problems: Problem[]): TokenSettings {
  const text = table.string("auth-token");
  const fail = (found: string, expected: string): void => {
    const example = "jwt,sign-method=RS256,pub-key=jwt.pub,priv-key=jwt.key";
    problems.push(table.problem("auth-token", expected, example, found));
  };
  const [kind, ...parts] = text.split(",");
  if (text === "") return { kind: "none" };
  if (kind === "simple") return { kind: "simple" };
  if (kind !== "jwt") {
    fail(`"${text}"`, "simple, jwt followed by its options, or an empty string");
    return { kind: "none" };
  }
  const options = new Map(parts.map((part) => [part.replace(/=.*/s, ""), part.replace(/^[^=]*=?/, "")]));
  for (const name of options.keys()) {
    if (!jwtOptions.includes(name)) fail(`unknown option "${name}"`, `one of ${jwtOptions.join(", ")}`);
  }
  const signMethod = jwtSignMethods.find((method) => method === options.get("sign-method"));
  if (signMethod === undefined) {
    fail(`sign-method "${options.get("sign-method") ?? ""}"`, `one of ${jwtSignMethods.join(", ")}`);
  }
  const ttlMs = options.has("ttl") ? parseDurationMs(options.get("ttl") ?? "") : jwtTtlMsDefault;
  if (ttlMs === undefined || ttlMs <= 0) fail(`ttl "${options.get("ttl")}"`, "a positive duration such as 10m");
  const publicKeyFile = options.get("pub-key");
  const privateKeyFile = options.get("priv-key");
  if (publicKeyFile === undefined && privateKeyFile === undefined) fail("no key", "pub-key or priv-key, or both");
  const method: JwtSignMethod = signMethod ?? "RS256";
  return { kind: "jwt", signMethod: method, publicKeyFile, privateKeyFile, ttlMs: ttlMs ?? jwtTtlMsDefault };
}

// Resolves --history-retention, --auto-compaction-mode and --auto-compaction-retention.

const hourMs = 60 * 60 * 1000;
const retentionName = "auto-compaction-retention";

/**
 * As in etcd, a plain number means hours, or revisions in revision mode. In revision mode etcd also accepts a duration
 * and uses its nanoseconds as the revision count; Quorate rejects that.
 */
function resolveAutoCompaction(
  table: SettingsTable,
  problems: Problem[],
  warnings: string[],
): AutoCompaction | undefined {
  const text = table.string(retentionName);
  const isRevisions = table.string("auto-compaction-mode") === "revision";
  const isExplicit = text !== "" || isRevisions;
  if (isExplicit && table.setting("history-retention") !== undefined)
    warnings.push(`${table.label("history-retention")} is ignored, because etcd's auto-compaction flags are set`);
  if (!isExplicit) return { mode: "adaptive", retentionMs: table.durationMs("history-retention") };
  // Unlike an integer flag, etcd reads this count as decimal, whatever its first digit.
  const count = parseInteger((text || "0").replace(/^0+(?=\d)/, ""));
  const amount = isRevisions || count !== undefined ? count : parseDurationMs(text);
  if (amount === undefined || amount < 0) {
    const expected = isRevisions
      ? "a number of revisions, or 0 to disable auto-compaction"
      : "a number of hours, a duration such as 90m, or 0 to disable auto-compaction";
    problems.push(table.problem(retentionName, expected, isRevisions ? "10000" : "8"));
    return undefined;
  }
  if (amount === 0) return undefined;
  if (isRevisions) return { mode: "revision", retentionRevisions: amount };
  return { mode: "periodic", retentionMs: count === undefined ? amount : amount * hourMs };
}

// Resolves the flags for client connections: keepalive, concurrent streams and port reuse.

/** grpc-go's default minimum interval between client pings. */
const pingIntervalMsOfGrpc = 300_000;

type ConnectionSettings = Pick<MemberConfig, "keepalive" | "maxConcurrentStreams" | "reusePort">;

function resolveConnections(table: SettingsTable): ConnectionSettings {
  const minMs = table.durationMs("grpc-keepalive-min-time");
  const intervalMs = table.durationMs("grpc-keepalive-interval");
  const timeoutMs = table.durationMs("grpc-keepalive-timeout");
  // As in etcd, if either value is 0, both fall back to the defaults.
  const hasOwnPings = intervalMs > 0 && timeoutMs > 0;
  const { serverPingAfterMs, serverPingTimeoutMs } = defaultKeepalive;
  const streams = table.integer("max-concurrent-streams");
  return {
    keepalive: {
      clientPingIntervalMinMs: minMs > 0 ? minMs : pingIntervalMsOfGrpc,
      serverPingAfterMs: hasOwnPings ? intervalMs : serverPingAfterMs,
      serverPingTimeoutMs: hasOwnPings ? timeoutMs : serverPingTimeoutMs,
    },
    maxConcurrentStreams: streams > 0 ? Math.min(streams, defaultLimits.maxStreams) : defaultLimits.maxStreams,
    reusePort: table.boolean("socket-reuse-port"),
  };
}

// Resolves the flags for discovering peers at bootstrap.

/** Returns undefined if no discovery method is configured. */
function resolveDiscovery(table: SettingsTable, problems: Problem[]): Discovery | undefined {
  const endpoints = table.list("discovery-endpoints");
  const [domain, token] = [table.string("discovery-srv"), table.string("discovery-token")];
  const ways = [
    ...(table.setting("initial-cluster")?.text ? ["initial-cluster"] : []),
    ...(endpoints.length === 0 ? [] : ["discovery-endpoints"]),
    ...(domain === "" ? [] : ["discovery-srv"]),
  ];
  if (ways.length > 1) {
    const label = ways.map(table.label).join(" and ");
    const expected = "only one of --initial-cluster, --discovery-endpoints and --discovery-srv";
    problems.push({
      label,
      found: "conflicting bootstrap flags",
      expected,
      suggestion: "removing all but one of them",
    });
  }
  if ((endpoints.length === 0) !== (token === "")) {
    const missing = token === "" ? "discovery-token" : "discovery-endpoints";
    const present = token === "" ? "discovery-endpoints" : "discovery-token";
    const suggestion = table.assignment(missing, token === "" ? "$(uuidgen)" : "http://127.0.0.1:2379");
    const found = `not set, but ${table.label(present)} is set`;
    problems.push({
      label: `--${missing}`,
      found,
      expected: "both --discovery-endpoints and --discovery-token",
      suggestion,
    });
  }
  if (domain !== "") return { kind: "srv", domain, suffix: table.string("discovery-srv-name") };
  if (endpoints.length === 0) return undefined;
  const [certFile, keyFile] = ["discovery-cert", "discovery-key"].map(table.string);
  if ((certFile === "") !== (keyFile === "")) {
    const missing = certFile === "" ? "--discovery-cert" : "--discovery-key";
    const expected = "both a certificate and a key";
    problems.push({ label: missing, found: "not set", expected, suggestion: `${missing}=FILE` });
  }
  return { kind: "registry", token, endpoints, readClientOptions: () => readDiscoveryOptions(table) };
}

function readDiscoveryOptions(table: SettingsTable): ClientOptions {
  const scheme = table.boolean("discovery-insecure-transport") ? "http" : "https";
  const probeAfter = table.durationMs("discovery-keepalive-time");
  const [ca, cert, key] = [
    table.string("discovery-cacert"),
    table.string("discovery-cert"),
    table.string("discovery-key"),
  ];
  // As in etcdctl, the password is given either as `user:password` or in its own flag.
  const [username = "", ...rest] = table.string("discovery-user").split(":");
  const password = table.string("discovery-password") || rest.join(":");
  return {
    endpoints: table.list("discovery-endpoints").map((url) => (url.includes("://") ? url : `${scheme}://${url}`)),
    connectTimeout: table.durationMs("discovery-dial-timeout"),
    requestTimeout: table.durationMs("discovery-request-timeout"),
    liveness: { probeAfter, deadAfter: probeAfter + table.durationMs("discovery-keepalive-timeout") },
    tls: {
      ...(ca === "" ? {} : { ca: readPemFile(ca, "certificate") }),
      ...(cert === "" ? {} : readKeyPairFiles(cert, key)),
      ...(table.boolean("discovery-insecure-skip-tls-verify") ? { rejectUnauthorized: false } : {}),
    },
    ...(username === "" ? {} : { credentials: { username, password } }),
  };
}
