// Declares every server flag: those of etcd from 3.5 to its main branch, with etcd 3.6's defaults, and Quorate's own.
// parse-flags.ts parses them, and resolve-config.ts turns them into a configuration.
import { allowUnterminatedFlag, namespaceFlag, servicePrefixFlag } from "../client/global-flags.ts";
import { type Flag, flag } from "../flag.ts";
import { consoleFlags, registryFlags } from "../sidecar-flags.ts";
import { ignored, noEffect, renamed, unsupported } from "./etcd-flag.ts";

interface FlagGroup {
  readonly title: string;
  readonly flags: readonly Flag[];
}

/** Derives a member's flag from that of a sidecar's command. A list stays text, which only the sidecar splits. */
const sidecarFlag = (sidecar: "console" | "registry", own: Flag, help: string): Flag => ({
  ...own,
  name: `${sidecar}-${own.name}`,
  type: own.type === "list" ? "string" : own.type,
  help,
});

const freeText = { isFreeText: true } as const;
const noOwnCalls = "a member never connects to its own client port";
const noFallback = "a member always exits if discovery fails";
const noOldDiscovery = "v2 discovery is not supported; use --discovery-endpoints and --discovery-token";
const ownTiming = "Raft and the peer transport manage this timing internally";
const notYet = "periodic downgrade checks are not implemented";
const ownStore = "the storage backend is LMDB, not bbolt";
const noFiles = "WAL segments are recycled, and no snapshot files are retained";
const noMemoryLock =
  "Node.js cannot lock memory; disable swap for the process instead (MemorySwapMax=0 in a systemd unit)";

export const flagGroups: readonly FlagGroup[] = [
  {
    title: "Member and storage",
    flags: [
      flag.string("name", "Human-readable name of this member.", "default"),
      flag.string("data-dir", "Path to the data directory.", "<name>.quorate"),
      flag.string("wal-dir", "Path to a dedicated WAL directory. By default the WAL is inside --data-dir."),
      noEffect(
        flag.integer("snapshot-count", "Number of committed entries between snapshots.", "10000"),
        "the store is flushed by size and time instead",
      ),
      flag.integer("snapshot-catchup-entries", "Number of log entries retained for slow followers.", "5000"),
      noEffect(flag.integer("max-snapshots", "Maximum number of snapshot files to retain.", "5"), noFiles),
      noEffect(flag.integer("max-wals", "Maximum number of WAL files to retain.", "5"), noFiles),
      flag.integer("heartbeat-interval", "Heartbeat interval in milliseconds.", "100"),
      flag.integer("election-timeout", "Election timeout in milliseconds.", "1000"),
      noEffect(
        flag.boolean("initial-election-tick-advance", "Fast-forward election ticks at startup.", "true"),
        ownTiming,
      ),
      flag.urls(
        "listen-client-urls",
        "Comma-separated URLs to listen on for client traffic. A single member that serve starts on loopback needs no other URL flag: it advertises these, and its peer port is the next port.",
        "http://localhost:2379",
      ),
      flag.urls("listen-peer-urls", "Comma-separated URLs to listen on for peer traffic.", "http://localhost:2380"),
      flag.urls(
        "listen-client-http-urls",
        "Comma-separated URLs for HTTP client traffic. If set, --listen-client-urls serves only gRPC.",
      ),
      flag.urls("listen-metrics-urls", "Additional URLs that serve /metrics and the health endpoints."),
      noEffect(flag.boolean("memory-mlock", "Lock the process memory to prevent swapping."), noMemoryLock),
      flag.size(
        "memory-budget-bytes",
        "Memory budget, at least 128MiB. 0 uses 3/4 of the cgroup limit, or half of the RAM.",
      ),
      flag.size(
        "quota-backend-bytes",
        "Storage quota, such as 8GiB. 0 uses 2 GiB; a negative value disables the quota.",
      ),
      noEffect(
        flag.string("backend-bbolt-freelist-type", "Freelist type of bbolt.", "map", { choices: ["map", "array"] }),
        ownStore,
      ),
      noEffect(flag.duration("backend-batch-interval", "Maximum time between backend commits."), ownStore),
      noEffect(flag.integer("backend-batch-limit", "Maximum number of operations per backend commit."), ownStore),
      flag.integer(
        "bootstrap-defrag-threshold-megabytes",
        "Defragment at startup if at least this many megabytes can be freed. 0 disables it.",
      ),
      noEffect(
        flag.boolean("unsafe-no-fsync", "Disable fsync."),
        "writes are always fsynced before they are acknowledged",
      ),
      flag.boolean(
        "force-new-cluster",
        "Start a new one-member cluster from this member's data, removing all other members. Revokes sessions, bumps the revision and compacts the history.",
      ),
      flag.duration(
        "max-session-ttl",
        "Longest TTL of a session that holds locks. --force-new-cluster and --initial-snapshot wait for it before serving; 0 skips the wait.",
        "60s",
      ),
    ],
  },
  {
    title: "Requests and transport",
    flags: [
      flag.integer("max-txn-ops", "Maximum number of operations in a transaction.", "128"),
      flag.size("max-request-bytes", "Maximum client request size, up to 32MiB.", "1572864"),
      flag.integer(
        "max-concurrent-streams",
        "Maximum number of concurrent streams per client connection, capped at 10000.",
        "4294967295",
      ),
      flag.duration("grpc-keepalive-min-time", "Minimum interval allowed between a client's pings.", "5s"),
      flag.duration("grpc-keepalive-interval", "Idle time after which the server pings a client.", "2h0m0s"),
      flag.duration("grpc-keepalive-timeout", "Time to wait for a ping response before closing the connection.", "20s"),
      flag.boolean("socket-reuse-port", "Set SO_REUSEPORT on listeners."),
      noEffect(
        flag.boolean("socket-reuse-address", "Set SO_REUSEADDR on listeners."),
        "Node.js always sets SO_REUSEADDR",
      ),
      noEffect(flag.duration("raft-read-timeout", "Read timeout of peer connections.", "5s"), ownTiming),
      noEffect(flag.duration("raft-write-timeout", "Write timeout of peer connections.", "5s"), ownTiming),
      flag.boolean("enable-grpc-gateway", "Serve the v3 API as JSON over HTTP.", "true"),
      flag.boolean("enable-v2", "Serve the v2 keys API at /v2/keys."),
      flag.list("cors", "Comma-separated origins whose web pages may send HTTP requests, or * for any."),
      flag.list(
        "host-whitelist",
        "The only Host header values accepted in plaintext HTTP requests, or * for any. By default, unknown public names are rejected on loopback and from browsers.",
      ),
    ],
  },
  {
    title: "Clustering",
    flags: [
      flag.urls(
        "advertise-client-urls",
        "Client URLs to advertise to the cluster and to clients.",
        "http://localhost:2379",
      ),
      flag.urls("initial-advertise-peer-urls", "Peer URLs to advertise to the other members.", "http://localhost:2380"),
      flag.list(
        "initial-cluster",
        "Initial cluster members, as name=url,name=url,...",
        "<name>=<initial-advertise-peer-urls>",
      ),
      flag.string("initial-cluster-state", "Whether to bootstrap a new cluster or join an existing one.", "new", {
        choices: ["new", "existing"],
      }),
      flag.string(
        "initial-cluster-token",
        "Token that distinguishes clusters at bootstrap. The cluster ID is derived from it.",
        "etcd-cluster",
      ),
      flag.boolean("strict-reconfig-check", "Reject membership changes that would cause quorum loss.", "true"),
      flag.boolean("pre-vote", "Enable Raft pre-vote, so that a partitioned member cannot disrupt the leader.", "true"),
      flag.list("join", "Comma-separated peer URLs of a cluster to join if the data directory is empty."),
      flag.string("token", "Join token for --join; required if the cluster uses auth or TLS.", "", freeText),
      flag.string("token-file", "Path of a file that contains the join token."),
      flag.string(
        "rejoin-file",
        'File outside the data volume with which a wiped member rejoins, or "none"; by default in ~/.local/state/quorate.',
      ),
      flag.string(
        "initial-snapshot",
        "Snapshot file, backup directory or s3:// URL to restore if no member of --initial-cluster has data.",
      ),
      flag.string(
        "kubernetes-statefulset",
        "Name of this pod's StatefulSet. The cluster shrinks with it, and is never bootstrapped in it twice.",
      ),
      flag.duration(
        "auto-remove-members-after",
        "Remove a voter that is unreachable for this long, down to the size set by `member resize`; 0 means never.",
      ),
      flag.list(
        "moved-members",
        "New peer URLs, as ID=URL pairs, after so many addresses have changed that the quorum is lost; `doctor` prints them.",
      ),
      flag.integer("max-learners", "Maximum number of learners in the cluster.", "1"),
      flag.integer(
        "max-feature-version",
        "Highest cluster feature version to accept, to keep a rollback possible; 0 means no limit.",
      ),
      flag.string("discovery-srv", "Domain whose SRV records are used to discover peers at bootstrap."),
      flag.string("discovery-srv-name", "Suffix of the SRV service name."),
      noEffect(
        flag.string("discovery-fallback", "Behavior when discovery fails.", "exit", { choices: ["exit", "proxy"] }),
        noFallback,
      ),
      flag.string(
        "discovery-token",
        "Token under which the members of the new cluster register in the discovery service.",
      ),
      flag.list(
        "discovery-endpoints",
        "Comma-separated client URLs of an existing cluster, used to discover peers at bootstrap.",
      ),
      flag.duration("discovery-dial-timeout", "Dial timeout for the discovery service.", "2s"),
      flag.duration("discovery-request-timeout", "Request timeout for the discovery service.", "5s"),
      flag.duration("discovery-keepalive-time", "Idle time before a keepalive probe to the discovery service.", "2s"),
      flag.duration("discovery-keepalive-timeout", "Keepalive timeout for the discovery service.", "6s"),
      flag.boolean(
        "discovery-insecure-transport",
        "Use plaintext for discovery endpoints that have no URL scheme.",
        "true",
      ),
      flag.boolean("discovery-insecure-skip-tls-verify", "Skip verification of the discovery service's certificate."),
      flag.string("discovery-cert", "Client certificate file for the discovery service."),
      flag.string("discovery-key", "Private key file for --discovery-cert."),
      flag.string("discovery-cacert", "CA bundle for verifying the discovery service's certificate."),
      flag.string("discovery-user", "Username or username:password for the discovery service.", "", freeText),
      flag.string("discovery-password", "Password for --discovery-user.", "", freeText),
      unsupported(flag.string("discovery", "URL of a v2 discovery service."), noOldDiscovery),
      noEffect(flag.string("discovery-proxy", "HTTP proxy for the v2 discovery service."), noOldDiscovery),
    ],
  },
  {
    title: "Compaction, corruption checks and features",
    flags: [
      flag.string(
        "auto-compaction-mode",
        "Whether --auto-compaction-retention is a time or a number of revisions.",
        "periodic",
        { choices: ["periodic", "revision"] },
      ),
      flag.string(
        "auto-compaction-retention",
        "History retained by auto-compaction: hours (8) or a duration (90m), or revisions in revision mode. 0 disables it. " +
          "If set, it replaces --history-retention, and history is never compacted early.",
      ),
      flag.duration(
        "history-retention",
        "How long history is retained. It is compacted earlier if the store approaches its quota.",
        "24h",
      ),
      flag.boolean("auto-defrag", "Defragment, one member at a time, when half of the store stays unused.", "true"),
      flag.boolean(
        "auto-disarm",
        "Disarm NOSPACE below 90% of the quota, and CORRUPT once all voters are intact and agree.",
        "true",
      ),
      noEffect(
        flag.integer("compaction-batch-limit", "Maximum number of revisions deleted per compaction batch."),
        "compaction always runs incrementally",
      ),
      noEffect(
        flag.duration("compaction-sleep-interval", "Delay between compaction batches."),
        "compaction always runs incrementally",
      ),
      flag.duration(
        "corrupt-check-time",
        "Interval between corruption checks, which compare the members' hashes. 0s disables them.",
        "1h0m0s",
      ),
      flag.duration(
        "compact-hash-check-time",
        "Interval between comparisons of the members' compaction hashes.",
        "1m0s",
      ),
      flag.duration(
        "watch-progress-notify-interval",
        "Interval between progress notifications on idle watches. 0 uses 10m.",
      ),
      noEffect(flag.duration("downgrade-check-time", "Interval between downgrade status checks.", "5s"), notYet),
      flag.list("feature-gates", "Feature gates to enable or disable, as Name=true,Name=false,..."),
      noEffect(
        flag.string("v2-deprecation", "Deprecation stage of the v2 store.", "write-only", {
          choices: ["not-yet", "write-only", "write-only-drop-data", "gone"],
        }),
        "there is no separate v2 store",
      ),
    ],
  },
  {
    title: "Backups",
    flags: [
      flag.string(
        "backup-location",
        "Directory or s3://bucket/prefix for scheduled backups; add ?endpoint=URL for other S3 servers. " +
          "The default is <data-dir>/backups. `none` disables them.",
      ),
      flag.duration("backup-interval", "Time between scheduled backups; 12h in the default location.", "1h"),
      flag.integer("max-backups", "Number of scheduled backups that are retained; 5 in the default location.", "72"),
    ],
  },
  {
    title: "TLS and authentication",
    flags: [
      flag.string("cert-file", "Server certificate file for client connections."),
      flag.string("key-file", "Private key file for --cert-file."),
      flag.boolean("client-cert-auth", "Require clients to present a certificate signed by --trusted-ca-file."),
      noEffect(
        flag.string("client-cert-file", "Client certificate file for connections to this member's client port."),
        noOwnCalls,
      ),
      noEffect(flag.string("client-key-file", "Private key file for --client-cert-file."), noOwnCalls),
      flag.string("client-crl-file", "Certificate revocation list (CRL) file for client certificates."),
      flag.list("client-cert-allowed-cn", "Common Names allowed in client certificates."),
      flag.list("client-cert-allowed-hostname", "Hostnames allowed in client certificates."),
      flag.string("trusted-ca-file", "CA bundle for verifying client certificates."),
      flag.boolean("auto-tls", "Generate a self-signed certificate for client connections."),
      flag.string("peer-cert-file", "Server certificate file for peer connections."),
      flag.string("peer-key-file", "Private key file for --peer-cert-file."),
      flag.boolean("peer-client-cert-auth", "Require peers to present a certificate signed by --peer-trusted-ca-file."),
      flag.string(
        "peer-client-cert-file",
        "Client certificate file for outgoing peer connections. Defaults to --peer-cert-file.",
      ),
      flag.string("peer-client-key-file", "Private key file for --peer-client-cert-file."),
      flag.string("peer-trusted-ca-file", "CA bundle for verifying peer certificates."),
      flag.list("peer-cert-allowed-cn", "Common Names allowed in peer certificates."),
      flag.list("peer-cert-allowed-hostname", "Hostnames allowed in peer certificates."),
      flag.boolean("peer-auto-tls", "Generate a self-signed certificate for peer connections."),
      flag.string("peer-crl-file", "Certificate revocation list (CRL) file for peer certificates."),
      flag.boolean(
        "peer-skip-client-san-verification",
        "Do not check a peer's source address against the SANs of its certificate.",
      ),
      flag.string(
        "pki-dir",
        "Directory of the managed CAs and certificates. Defaults to <data-dir>.pki with `init` or its join tokens.",
      ),
      flag.string(
        "shared-ca-dir",
        "Directory from `cert create-ca` that all members share. Enables managed certificates and RBAC without `init` or a token.",
      ),
      flag.list("tls-san", "Further host names or IP addresses for the managed certificate of the client port."),
      flag.string(
        "advertise-host",
        "Host in the default advertised URLs with managed certificates. Defaults to this machine's address.",
      ),
      flag.integer("self-signed-cert-validity", "Validity of generated self-signed certificates, in years.", "1"),
      flag.list("cipher-suites", "Comma-separated TLS cipher suites to allow."),
      flag.string("tls-min-version", "Minimum TLS version.", "TLS1.2", { choices: ["TLS1.2", "TLS1.3"] }),
      flag.string("tls-max-version", "Maximum TLS version.", "", { choices: ["", "TLS1.2", "TLS1.3"] }),
      flag.string("auth-token", "Auth token type: simple, or jwt followed by its options.", "simple"),
      flag.integer("auth-token-ttl", "Idle time in seconds after which a simple token expires.", "300"),
      flag.integer("bcrypt-cost", "bcrypt cost factor for password hashes, from 4 to 31.", "10"),
    ],
  },
  {
    title: "Logging, metrics and tracing",
    flags: [
      flag.string("logger", "Logger type. Only zap (etcd's log format) is supported.", "zap", { choices: ["zap"] }),
      flag.list(
        "log-outputs",
        "Comma-separated log outputs: default (stderr), stderr, stdout or file paths.",
        "default",
      ),
      flag.string("log-level", "Minimum log level.", "info", {
        choices: ["debug", "info", "warn", "error", "panic", "fatal"],
      }),
      flag.string(
        "log-format",
        "Log format. If unset, a terminal gets human-readable output instead of JSON.",
        "json",
        { choices: ["json", "console"] },
      ),
      flag.boolean("enable-log-rotation", "Rotate the log file by size. Requires a single file in --log-outputs."),
      flag.string(
        "log-rotation-config-json",
        "Log rotation settings: maxsize in megabytes, maxage in days, maxbackups, localtime and compress.",
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        freeText,
      ),
      flag.string(
        "audit-log",
        "Destination of audit events: default (the server log), off, or stdout, stderr or a file path for JSON lines.",
        "default",
      ),
      flag.boolean(
        "audit-log-writes",
        "Audit all writes of keys and leases, not only range deletes. Values are never logged.",
      ),
      flag.duration(
        "warning-unary-request-duration",
        "Log a warning for unary requests that take longer than this.",
        "300ms",
      ),
      flag.duration(
        "warning-apply-duration",
        "Log a warning for entries that take longer than this to apply.",
        "100ms",
      ),
      noEffect(
        flag.string("metrics", "Level of detail of the exported metrics.", "basic", {
          choices: ["basic", "extensive"],
        }),
        "all metrics are always exported",
      ),
      flag.boolean("enable-pprof", "Serve pprof profiles at /debug/pprof/."),
      noEffect(
        flag.boolean("enable-distributed-tracing", "Enable OpenTelemetry tracing."),
        "server-side tracing is not implemented",
      ),
      noEffect(
        flag.string("distributed-tracing-address", "Address of the trace collector.", "localhost:4317"),
        "server-side tracing is not implemented",
      ),
      noEffect(
        flag.string("distributed-tracing-service-name", "Service name reported in traces.", "etcd"),
        "server-side tracing is not implemented",
      ),
      noEffect(
        flag.string("distributed-tracing-instance-id", "Instance ID reported in traces."),
        "server-side tracing is not implemented",
      ),
      noEffect(
        flag.integer("distributed-tracing-sampling-rate", "Number of spans sampled per million."),
        "server-side tracing is not implemented",
      ),
    ],
  },
  {
    title: "Sidecars",
    flags: [
      flag.boolean("console", "Run the web console alongside the member."),
      sidecarFlag("console", consoleFlags.addr, "Listen address of the web console. Off loopback, it serves HTTPS."),
      sidecarFlag(
        "console",
        consoleFlags.certFile,
        "Certificate of the web console. Default off loopback: that of the client port.",
      ),
      sidecarFlag("console", consoleFlags.keyFile, "Private key for --console-cert-file."),
      sidecarFlag(
        "console",
        consoleFlags.plaintext,
        "Serve the web console over HTTP, as behind a proxy that terminates TLS.",
      ),
      sidecarFlag("console", consoleFlags.write, "Run the web console with write access. Implies --console."),
      sidecarFlag(
        "console",
        namespaceFlag,
        "Namespace that the web console shows, such as staging/. Implies --console.",
      ),
      sidecarFlag(
        "registry",
        namespaceFlag,
        "Namespace that DNS, the Consul API, xDS and the checker serve, such as staging/.",
      ),
      {
        ...allowUnterminatedFlag,
        help: "Accept a --console-namespace or --registry-namespace without a final slash, to reach existing keys.",
      },
      {
        ...servicePrefixFlag,
        help: "Key prefix of the service registry, for the web console, DNS, the Consul API, xDS and the checker; or none.",
      },
      sidecarFlag(
        "registry",
        registryFlags.dnsAddr,
        "Address on which to serve the service registry over DNS, such as 127.0.0.1:8600.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.httpAddr,
        "Address on which to serve the Consul API and Prometheus service discovery, such as 127.0.0.1:8500.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.xdsAddr,
        "Address on which to serve the service registry over xDS, for gRPC clients and Envoy, such as 127.0.0.1:8502.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.serverUrls,
        "Comma-separated URLs of the HTTP APIs of all registry servers. A stale server fails DNS queries and /routable while one of them is current.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.certFile,
        "Server certificate file for --registry-http-addr and --registry-xds-addr. Enables TLS.",
      ),
      sidecarFlag("registry", registryFlags.keyFile, "Private key file for --registry-cert-file."),
      sidecarFlag("registry", registryFlags.domain, "DNS domain of registered services."),
      sidecarFlag("registry", registryFlags.maxUdpPayloadBytes, "Maximum size of a DNS response over UDP."),
      sidecarFlag(
        "registry",
        registryFlags.checkAllow,
        "Comma-separated NETWORK:PORTS that health checks may probe, such as 10.0.0.0/8:8080, or none. Runs the checker.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.consulRegister,
        "Let Consul clients register services (experimental). Requires --registry-http-addr and --registry-check-allow.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.consulAdvertiseAddr,
        "IP address of this host, for Consul clients that run on it. By default it is detected. Requires --registry-http-addr.",
      ),
      sidecarFlag(
        "registry",
        registryFlags.consulKvPrefix,
        "Comma-separated key prefixes that Consul clients may read, or * for all keys. Requires --registry-http-addr.",
      ),
    ],
  },
  {
    title: "Other",
    flags: [
      flag.string("config-file", "Path to a YAML configuration file in etcd's format."),
      flag.boolean("version", "Print the version and exit.", "false", { isCommandLineOnly: true }),
      flag.boolean("help", "Print this help and exit.", "false", { isCommandLineOnly: true }),
    ],
  },
];

const gates = "feature-gates";
const noV2 = "/v2/keys is always backed by the v3 store";
const noProxy = "the v2 proxy is not supported; use `quorate grpc-proxy start` or `quorate gateway start`";

/** Flags of etcd 3.5 and 3.6 that later versions removed. */
export const olderFlags: readonly Flag[] = [
  renamed("experimental-bootstrap-defrag-threshold-megabytes", "integer", "bootstrap-defrag-threshold-megabytes"),
  renamed("experimental-compact-hash-check-enabled", "boolean", gates, "CompactHashCheck"),
  renamed("experimental-compact-hash-check-time", "duration", "compact-hash-check-time"),
  renamed("experimental-compaction-batch-limit", "integer", "compaction-batch-limit"),
  renamed("experimental-compaction-sleep-interval", "duration", "compaction-sleep-interval"),
  renamed("experimental-corrupt-check-time", "duration", "corrupt-check-time"),
  renamed("experimental-distributed-tracing-address", "string", "distributed-tracing-address"),
  renamed("experimental-distributed-tracing-instance-id", "string", "distributed-tracing-instance-id"),
  renamed("experimental-distributed-tracing-sampling-rate", "integer", "distributed-tracing-sampling-rate"),
  renamed("experimental-distributed-tracing-service-name", "string", "distributed-tracing-service-name"),
  renamed("experimental-downgrade-check-time", "duration", "downgrade-check-time"),
  renamed("experimental-enable-distributed-tracing", "boolean", "enable-distributed-tracing"),
  renamed("experimental-enable-lease-checkpoint", "boolean", gates, "LeaseCheckpoint"),
  renamed("experimental-enable-lease-checkpoint-persist", "boolean", gates, "LeaseCheckpointPersist"),
  renamed("experimental-initial-corrupt-check", "boolean", gates, "InitialCorruptCheck"),
  renamed("experimental-memory-mlock", "boolean", "memory-mlock"),
  renamed("experimental-peer-skip-client-san-verification", "boolean", "peer-skip-client-san-verification"),
  renamed("experimental-snapshot-catchup-entries", "integer", "snapshot-catchup-entries"),
  renamed("experimental-stop-grpc-service-on-defrag", "boolean", gates, "StopGRPCServiceOnDefrag"),
  renamed("experimental-txn-mode-write-with-shared-buffer", "boolean", gates, "TxnModeWriteWithSharedBuffer"),
  renamed("experimental-warning-apply-duration", "duration", "warning-apply-duration"),
  renamed("experimental-warning-unary-request-duration", "duration", "warning-unary-request-duration"),
  renamed("experimental-watch-progress-notify-interval", "duration", "watch-progress-notify-interval"),
  noEffect(flag.string("experimental-enable-v2v3", "Serve the v2 API from the v3 store."), noV2),
  unsupported(
    flag.string("proxy", "Run as a v2 proxy instead of a member.", "off", { choices: ["off", "readonly", "on"] }),
    noProxy,
  ),
  noEffect(flag.integer("proxy-failure-wait", "Failure wait of the v2 proxy, in milliseconds.", "5000"), noProxy),
  noEffect(
    flag.integer("proxy-refresh-interval", "Refresh interval of the v2 proxy, in milliseconds.", "30000"),
    noProxy,
  ),
  noEffect(flag.integer("proxy-dial-timeout", "Dial timeout of the v2 proxy, in milliseconds.", "1000"), noProxy),
  noEffect(flag.integer("proxy-write-timeout", "Write timeout of the v2 proxy, in milliseconds.", "5000"), noProxy),
  noEffect(flag.integer("proxy-read-timeout", "Read timeout of the v2 proxy, in milliseconds."), noProxy),
];

/** Obsolete flags that etcd accepts and ignores. */
export const ignoredFlags: readonly Flag[] = [
  "cluster-active-size",
  "cluster-remove-delay",
  "cluster-sync-interval",
  "config",
  "force",
  "max-result-buffer",
  "max-retry-attempts",
  "peer-heartbeat-interval",
  "peer-election-timeout",
  "retry-interval",
  "snapshot",
  "v",
  "vv",
  "test.coverprofile",
  "test.outputdir",
].map(ignored);

export const flagsByName: ReadonlyMap<string, Flag> = new Map(
  [...flagGroups.flatMap(({ flags }) => flags), ...olderFlags, ...ignoredFlags].map((each) => [each.name, each]),
);

/** One of etcd's feature gates, with its default and stage. */
export interface FeatureGate {
  readonly name: string;
  readonly default: boolean;
  readonly stage: "alpha" | "beta";
  /** Set if the gate is implemented. The other gates have no effect. */
  readonly isUsed?: true;
}

export const featureGates: readonly FeatureGate[] = [
  { name: "StopGRPCServiceOnDefrag", default: false, stage: "alpha" },
  { name: "InitialCorruptCheck", default: false, stage: "alpha", isUsed: true },
  { name: "CompactHashCheck", default: false, stage: "alpha" },
  { name: "TxnModeWriteWithSharedBuffer", default: true, stage: "beta" },
  { name: "LeaseCheckpoint", default: false, stage: "alpha" },
  { name: "LeaseCheckpointPersist", default: false, stage: "alpha" },
  { name: "SetMemberLocalAddr", default: false, stage: "alpha" },
  { name: "FastLeaseKeepAlive", default: true, stage: "beta" },
  { name: "PriorityRequest", default: false, stage: "alpha" },
];
