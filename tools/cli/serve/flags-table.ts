// Declares every server flag: those of etcd from 3.5 to its main branch, with etcd 3.6's defaults, and Quorate's own.
// parse-flags.ts parses them, and resolve-config.ts turns them into a configuration.
import { type Flag, type FlagGroup, ignored, noEffect, renamed, unsupported, used } from "./flag.ts";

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
      used("name", "string", "default", "Human-readable name of this member."),
      used("data-dir", "string", "<name>.quorate", "Path to the data directory."),
      used("wal-dir", "string", "", "Path to a dedicated WAL directory. By default the WAL is inside --data-dir."),
      noEffect(
        "snapshot-count",
        "integer",
        "10000",
        "Number of committed entries between snapshots.",
        "the store is flushed by size and time instead",
      ),
      used("snapshot-catchup-entries", "integer", "5000", "Number of log entries retained for slow followers."),
      noEffect("max-snapshots", "integer", "5", "Maximum number of snapshot files to retain.", noFiles),
      noEffect("max-wals", "integer", "5", "Maximum number of WAL files to retain.", noFiles),
      used("heartbeat-interval", "integer", "100", "Heartbeat interval in milliseconds."),
      used("election-timeout", "integer", "1000", "Election timeout in milliseconds."),
      noEffect(
        "initial-election-tick-advance",
        "boolean",
        "true",
        "Fast-forward election ticks at startup.",
        ownTiming,
      ),
      used(
        "listen-client-urls",
        "urls",
        "http://localhost:2379",
        "Comma-separated URLs to listen on for client traffic. A single member that serve starts on loopback needs no other URL flag: it advertises these, and its peer port is the next port.",
      ),
      used("listen-peer-urls", "urls", "http://localhost:2380", "Comma-separated URLs to listen on for peer traffic."),
      used(
        "listen-client-http-urls",
        "urls",
        "",
        "Comma-separated URLs for HTTP client traffic. If set, --listen-client-urls serves only gRPC.",
      ),
      used("listen-metrics-urls", "urls", "", "Additional URLs that serve /metrics and the health endpoints."),
      noEffect("memory-mlock", "boolean", "false", "Lock the process memory to prevent swapping.", noMemoryLock),
      used(
        "memory-budget-bytes",
        "size",
        "0",
        "Memory budget, at least 128MiB. 0 uses 3/4 of the cgroup limit, or half of the RAM.",
      ),
      used(
        "quota-backend-bytes",
        "size",
        "0",
        "Storage quota, such as 8GiB. 0 uses 2 GiB; a negative value disables the quota.",
      ),
      noEffect("backend-bbolt-freelist-type", "string", "map", "Freelist type of bbolt.", ownStore, {
        choices: ["map", "array"],
      }),
      noEffect("backend-batch-interval", "duration", "0s", "Maximum time between backend commits.", ownStore),
      noEffect("backend-batch-limit", "integer", "0", "Maximum number of operations per backend commit.", ownStore),
      used(
        "bootstrap-defrag-threshold-megabytes",
        "integer",
        "0",
        "Defragment at startup if at least this many megabytes can be freed. 0 disables it.",
      ),
      noEffect(
        "unsafe-no-fsync",
        "boolean",
        "false",
        "Disable fsync.",
        "writes are always fsynced before they are acknowledged",
      ),
      used(
        "force-new-cluster",
        "boolean",
        "false",
        "Start a new one-member cluster from this member's data, removing all other members. Revokes sessions, bumps the revision and compacts the history.",
      ),
      used(
        "max-session-ttl",
        "duration",
        "60s",
        "Longest TTL of a session that holds locks. --force-new-cluster and --initial-snapshot wait for it before serving; 0 skips the wait.",
      ),
    ],
  },
  {
    title: "Requests and transport",
    flags: [
      used("max-txn-ops", "integer", "128", "Maximum number of operations in a transaction."),
      used("max-request-bytes", "size", "1572864", "Maximum client request size, up to 32MiB."),
      used(
        "max-concurrent-streams",
        "integer",
        "4294967295",
        "Maximum number of concurrent streams per client connection, capped at 10000.",
      ),
      used("grpc-keepalive-min-time", "duration", "5s", "Minimum interval allowed between a client's pings."),
      used("grpc-keepalive-interval", "duration", "2h0m0s", "Idle time after which the server pings a client."),
      used(
        "grpc-keepalive-timeout",
        "duration",
        "20s",
        "Time to wait for a ping response before closing the connection.",
      ),
      used("socket-reuse-port", "boolean", "false", "Set SO_REUSEPORT on listeners."),
      noEffect(
        "socket-reuse-address",
        "boolean",
        "false",
        "Set SO_REUSEADDR on listeners.",
        "Node.js always sets SO_REUSEADDR",
      ),
      noEffect("raft-read-timeout", "duration", "5s", "Read timeout of peer connections.", ownTiming),
      noEffect("raft-write-timeout", "duration", "5s", "Write timeout of peer connections.", ownTiming),
      used("enable-grpc-gateway", "boolean", "true", "Serve the v3 API as JSON over HTTP."),
      used("enable-v2", "boolean", "false", "Serve the v2 keys API at /v2/keys."),
      used("cors", "list", "", "Comma-separated origins whose web pages may send HTTP requests, or * for any."),
      used(
        "host-whitelist",
        "list",
        "",
        "The only Host header values accepted in plaintext HTTP requests, or * for any. By default, unknown public names are rejected on loopback and from browsers.",
      ),
    ],
  },
  {
    title: "Clustering",
    flags: [
      used(
        "advertise-client-urls",
        "urls",
        "http://localhost:2379",
        "Client URLs to advertise to the cluster and to clients.",
      ),
      used(
        "initial-advertise-peer-urls",
        "urls",
        "http://localhost:2380",
        "Peer URLs to advertise to the other members.",
      ),
      used(
        "initial-cluster",
        "list",
        "<name>=<initial-advertise-peer-urls>",
        "Initial cluster members, as name=url,name=url,...",
      ),
      used("initial-cluster-state", "string", "new", "Whether to bootstrap a new cluster or join an existing one.", {
        choices: ["new", "existing"],
      }),
      used(
        "initial-cluster-token",
        "string",
        "etcd-cluster",
        "Token that distinguishes clusters at bootstrap. The cluster ID is derived from it.",
      ),
      used("strict-reconfig-check", "boolean", "true", "Reject membership changes that would cause quorum loss."),
      used(
        "pre-vote",
        "boolean",
        "true",
        "Enable Raft pre-vote, so that a partitioned member cannot disrupt the leader.",
      ),
      used("join", "list", "", "Comma-separated peer URLs of a cluster to join if the data directory is empty."),
      used("token", "string", "", "Join token for --join; required if the cluster uses auth or TLS.", freeText),
      used("token-file", "string", "", "Path of a file that contains the join token."),
      used(
        "rejoin-file",
        "string",
        "",
        'File outside the data volume with which a wiped member rejoins, or "none"; by default in ~/.local/state/quorate.',
      ),
      used(
        "initial-snapshot",
        "string",
        "",
        "Snapshot file, backup directory or s3:// URL to restore if no member of --initial-cluster has data.",
      ),
      used(
        "kubernetes-statefulset",
        "string",
        "",
        "Name of this pod's StatefulSet. The cluster shrinks with it, and is never bootstrapped in it twice.",
      ),
      used(
        "auto-remove-members-after",
        "duration",
        "0s",
        "Remove a voter that is unreachable for this long, down to the size set by `member resize`; 0 means never.",
      ),
      used(
        "moved-members",
        "list",
        "",
        "New peer URLs, as ID=URL pairs, after so many addresses have changed that the quorum is lost; `doctor` prints them.",
      ),
      used("max-learners", "integer", "1", "Maximum number of learners in the cluster."),
      used(
        "max-feature-version",
        "integer",
        "0",
        "Highest cluster feature version to accept, to keep a rollback possible; 0 means no limit.",
      ),
      used("discovery-srv", "string", "", "Domain whose SRV records are used to discover peers at bootstrap."),
      used("discovery-srv-name", "string", "", "Suffix of the SRV service name."),
      noEffect("discovery-fallback", "string", "exit", "Behavior when discovery fails.", noFallback, {
        choices: ["exit", "proxy"],
      }),
      used(
        "discovery-token",
        "string",
        "",
        "Token under which the members of the new cluster register in the discovery service.",
      ),
      used(
        "discovery-endpoints",
        "list",
        "",
        "Comma-separated client URLs of an existing cluster, used to discover peers at bootstrap.",
      ),
      used("discovery-dial-timeout", "duration", "2s", "Dial timeout for the discovery service."),
      used("discovery-request-timeout", "duration", "5s", "Request timeout for the discovery service."),
      used(
        "discovery-keepalive-time",
        "duration",
        "2s",
        "Idle time before a keepalive probe to the discovery service.",
      ),
      used("discovery-keepalive-timeout", "duration", "6s", "Keepalive timeout for the discovery service."),
      used(
        "discovery-insecure-transport",
        "boolean",
        "true",
        "Use plaintext for discovery endpoints that have no URL scheme.",
      ),
      used(
        "discovery-insecure-skip-tls-verify",
        "boolean",
        "false",
        "Skip verification of the discovery service's certificate.",
      ),
      used("discovery-cert", "string", "", "Client certificate file for the discovery service."),
      used("discovery-key", "string", "", "Private key file for --discovery-cert."),
      used("discovery-cacert", "string", "", "CA bundle for verifying the discovery service's certificate."),
      used("discovery-user", "string", "", "Username or username:password for the discovery service.", freeText),
      used("discovery-password", "string", "", "Password for --discovery-user.", freeText),
      unsupported("discovery", "string", "", "URL of a v2 discovery service.", noOldDiscovery),
      noEffect("discovery-proxy", "string", "", "HTTP proxy for the v2 discovery service.", noOldDiscovery),
    ],
  },
  {
    title: "Compaction, corruption checks and features",
    flags: [
      used(
        "auto-compaction-mode",
        "string",
        "periodic",
        "Whether --auto-compaction-retention is a time or a number of revisions.",
        {
          choices: ["periodic", "revision"],
        },
      ),
      used(
        "auto-compaction-retention",
        "string",
        "",
        "History retained by auto-compaction: hours (8) or a duration (90m), or revisions in revision mode. 0 disables it. " +
          "If set, it replaces --history-retention, and history is never compacted early.",
      ),
      used(
        "history-retention",
        "duration",
        "24h",
        "How long history is retained. It is compacted earlier if the store approaches its quota.",
      ),
      used("auto-defrag", "boolean", "true", "Defragment, one member at a time, when half of the store stays unused."),
      used(
        "auto-disarm",
        "boolean",
        "true",
        "Disarm NOSPACE below 90% of the quota, and CORRUPT once all voters are intact and agree.",
      ),
      noEffect(
        "compaction-batch-limit",
        "integer",
        "0",
        "Maximum number of revisions deleted per compaction batch.",
        "compaction always runs incrementally",
      ),
      noEffect(
        "compaction-sleep-interval",
        "duration",
        "0s",
        "Delay between compaction batches.",
        "compaction always runs incrementally",
      ),
      used(
        "corrupt-check-time",
        "duration",
        "1h0m0s",
        "Interval between corruption checks, which compare the members' hashes. 0s disables them.",
      ),
      used(
        "compact-hash-check-time",
        "duration",
        "1m0s",
        "Interval between comparisons of the members' compaction hashes.",
      ),
      used(
        "watch-progress-notify-interval",
        "duration",
        "0s",
        "Interval between progress notifications on idle watches. 0 uses 10m.",
      ),
      noEffect("downgrade-check-time", "duration", "5s", "Interval between downgrade status checks.", notYet),
      used("feature-gates", "list", "", "Feature gates to enable or disable, as Name=true,Name=false,..."),
      noEffect(
        "v2-deprecation",
        "string",
        "write-only",
        "Deprecation stage of the v2 store.",
        "there is no separate v2 store",
        {
          choices: ["not-yet", "write-only", "write-only-drop-data", "gone"],
        },
      ),
    ],
  },
  {
    title: "Backups",
    flags: [
      used(
        "backup-location",
        "string",
        "",
        "Directory or s3://bucket/prefix for scheduled backups; add ?endpoint=URL for other S3 servers. " +
          "With managed certificates, the default is <data-dir>/backups. `none` disables them.",
      ),
      used("backup-interval", "duration", "1h", "Time between scheduled backups; 12h in the default location."),
      used("max-backups", "integer", "72", "Number of scheduled backups that are retained; 5 in the default location."),
    ],
  },
  {
    title: "TLS and authentication",
    flags: [
      used("cert-file", "string", "", "Server certificate file for client connections."),
      used("key-file", "string", "", "Private key file for --cert-file."),
      used(
        "client-cert-auth",
        "boolean",
        "false",
        "Require clients to present a certificate signed by --trusted-ca-file.",
      ),
      noEffect(
        "client-cert-file",
        "string",
        "",
        "Client certificate file for connections to this member's client port.",
        noOwnCalls,
      ),
      noEffect("client-key-file", "string", "", "Private key file for --client-cert-file.", noOwnCalls),
      used("client-crl-file", "string", "", "Certificate revocation list (CRL) file for client certificates."),
      used("client-cert-allowed-cn", "list", "", "Common Names allowed in client certificates."),
      used("client-cert-allowed-hostname", "list", "", "Hostnames allowed in client certificates."),
      used("trusted-ca-file", "string", "", "CA bundle for verifying client certificates."),
      used("auto-tls", "boolean", "false", "Generate a self-signed certificate for client connections."),
      used("peer-cert-file", "string", "", "Server certificate file for peer connections."),
      used("peer-key-file", "string", "", "Private key file for --peer-cert-file."),
      used(
        "peer-client-cert-auth",
        "boolean",
        "false",
        "Require peers to present a certificate signed by --peer-trusted-ca-file.",
      ),
      used(
        "peer-client-cert-file",
        "string",
        "",
        "Client certificate file for outgoing peer connections. Defaults to --peer-cert-file.",
      ),
      used("peer-client-key-file", "string", "", "Private key file for --peer-client-cert-file."),
      used("peer-trusted-ca-file", "string", "", "CA bundle for verifying peer certificates."),
      used("peer-cert-allowed-cn", "list", "", "Common Names allowed in peer certificates."),
      used("peer-cert-allowed-hostname", "list", "", "Hostnames allowed in peer certificates."),
      used("peer-auto-tls", "boolean", "false", "Generate a self-signed certificate for peer connections."),
      used("peer-crl-file", "string", "", "Certificate revocation list (CRL) file for peer certificates."),
      used(
        "peer-skip-client-san-verification",
        "boolean",
        "false",
        "Do not check a peer's source address against the SANs of its certificate.",
      ),
      used(
        "pki-dir",
        "string",
        "",
        "Directory of the managed CAs and certificates. Defaults to <data-dir>.pki with `init` or its join tokens.",
      ),
      used(
        "shared-ca-dir",
        "string",
        "",
        "Directory from `cert create-ca` that all members share. Enables managed certificates and RBAC without `init` or a token.",
      ),
      used("tls-san", "list", "", "Further host names or IP addresses for the managed certificate of the client port."),
      used(
        "advertise-host",
        "string",
        "",
        "Host in the default advertised URLs with managed certificates. Defaults to this machine's address.",
      ),
      used("self-signed-cert-validity", "integer", "1", "Validity of generated self-signed certificates, in years."),
      used("cipher-suites", "list", "", "Comma-separated TLS cipher suites to allow."),
      used("tls-min-version", "string", "TLS1.2", "Minimum TLS version.", { choices: ["TLS1.2", "TLS1.3"] }),
      used("tls-max-version", "string", "", "Maximum TLS version.", { choices: ["", "TLS1.2", "TLS1.3"] }),
      used("auth-token", "string", "simple", "Auth token type: simple, or jwt followed by its options."),
      used("auth-token-ttl", "integer", "300", "Idle time in seconds after which a simple token expires."),
      used("bcrypt-cost", "integer", "10", "bcrypt cost factor for password hashes, from 4 to 31."),
    ],
  },
  {
    title: "Logging, metrics and tracing",
    flags: [
      used("logger", "string", "zap", "Logger type. Only zap (etcd's log format) is supported.", { choices: ["zap"] }),
      used(
        "log-outputs",
        "list",
        "default",
        "Comma-separated log outputs: default (stderr), stderr, stdout or file paths.",
      ),
      used("log-level", "string", "info", "Minimum log level.", {
        choices: ["debug", "info", "warn", "error", "panic", "fatal"],
      }),
      used(
        "log-format",
        "string",
        "json",
        "Log format. If unset, a terminal gets human-readable output instead of JSON.",
        {
          choices: ["json", "console"],
        },
      ),
      used(
        "enable-log-rotation",
        "boolean",
        "false",
        "Rotate the log file by size. Requires a single file in --log-outputs.",
      ),
      used(
        "log-rotation-config-json",
        "string",
        '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}',
        "Log rotation settings: maxsize in megabytes, maxage in days, maxbackups, localtime and compress.",
        freeText,
      ),
      used(
        "audit-log",
        "string",
        "default",
        "Destination of audit events: default (the server log), off, or stdout, stderr or a file path for JSON lines.",
      ),
      used(
        "audit-log-writes",
        "boolean",
        "false",
        "Audit all writes of keys and leases, not only range deletes. Values are never logged.",
      ),
      used(
        "warning-unary-request-duration",
        "duration",
        "300ms",
        "Log a warning for unary requests that take longer than this.",
      ),
      used(
        "warning-apply-duration",
        "duration",
        "100ms",
        "Log a warning for entries that take longer than this to apply.",
      ),
      noEffect(
        "metrics",
        "string",
        "basic",
        "Level of detail of the exported metrics.",
        "all metrics are always exported",
        {
          choices: ["basic", "extensive"],
        },
      ),
      used("enable-pprof", "boolean", "false", "Serve pprof profiles at /debug/pprof/."),
      noEffect(
        "enable-distributed-tracing",
        "boolean",
        "false",
        "Enable OpenTelemetry tracing.",
        "server-side tracing is not implemented",
      ),
      noEffect(
        "distributed-tracing-address",
        "string",
        "localhost:4317",
        "Address of the trace collector.",
        "server-side tracing is not implemented",
      ),
      noEffect(
        "distributed-tracing-service-name",
        "string",
        "etcd",
        "Service name reported in traces.",
        "server-side tracing is not implemented",
      ),
      noEffect(
        "distributed-tracing-instance-id",
        "string",
        "",
        "Instance ID reported in traces.",
        "server-side tracing is not implemented",
      ),
      noEffect(
        "distributed-tracing-sampling-rate",
        "integer",
        "0",
        "Number of spans sampled per million.",
        "server-side tracing is not implemented",
      ),
    ],
  },
  {
    title: "Sidecars",
    flags: [
      used("console", "boolean", "false", "Run the web console alongside the member."),
      used(
        "console-addr",
        "string",
        "127.0.0.1:2390",
        "Listen address of the web console. Off loopback, it serves HTTPS.",
      ),
      used(
        "console-cert-file",
        "string",
        "",
        "Certificate of the web console. Default off loopback: that of the client port.",
      ),
      used("console-key-file", "string", "", "Private key for --console-cert-file."),
      used(
        "console-plaintext",
        "boolean",
        "false",
        "Serve the web console over HTTP, as behind a proxy that terminates TLS.",
      ),
      used("console-write", "boolean", "false", "Run the web console with write access. Implies --console."),
      used(
        "console-namespace",
        "string",
        "",
        "Namespace that the web console shows, such as staging/. Implies --console.",
      ),
      used(
        "registry-namespace",
        "string",
        "",
        "Namespace that DNS, the Consul API, xDS and the checker serve, such as staging/.",
      ),
      used(
        "service-prefix",
        "string",
        "services/",
        "Key prefix of the service registry, for the web console, DNS, the Consul API, xDS and the checker; or none.",
      ),
      used(
        "registry-dns-addr",
        "string",
        "",
        "Address on which to serve the service registry over DNS, such as 127.0.0.1:8600.",
      ),
      used(
        "registry-http-addr",
        "string",
        "",
        "Address on which to serve the Consul API and Prometheus service discovery, such as 127.0.0.1:8500.",
      ),
      used(
        "registry-xds-addr",
        "string",
        "",
        "Address on which to serve the service registry over xDS, for gRPC clients and Envoy, such as 127.0.0.1:8502.",
      ),
      used(
        "registry-server-urls",
        "string",
        "",
        "Comma-separated URLs of the HTTP APIs of all registry servers. A stale server fails DNS queries and /routable while one of them is current.",
      ),
      used(
        "registry-cert-file",
        "string",
        "",
        "Server certificate file for --registry-http-addr and --registry-xds-addr. Enables TLS.",
      ),
      used("registry-key-file", "string", "", "Private key file for --registry-cert-file."),
      used("registry-domain", "string", "quorate", "DNS domain of registered services."),
      used("registry-max-udp-payload-bytes", "size", "1232", "Maximum size of a DNS response over UDP."),
      used(
        "registry-check-allow",
        "string",
        "",
        "Comma-separated NETWORK:PORTS that health checks may probe, such as 10.0.0.0/8:8080, or none. Runs the checker (experimental).",
      ),
      used(
        "registry-consul-register",
        "boolean",
        "false",
        "Let Consul clients register services (experimental). Requires --registry-http-addr and --registry-check-allow.",
      ),
      used(
        "registry-consul-advertise-addr",
        "string",
        "",
        "IP address of this host, for Consul clients that run on it. By default it is detected. Requires --registry-http-addr.",
      ),
      used(
        "registry-consul-kv-prefix",
        "string",
        "",
        "Comma-separated key prefixes that Consul clients may read, or * for all keys. Requires --registry-http-addr.",
      ),
    ],
  },
  {
    title: "Other",
    flags: [
      used("config-file", "string", "", "Path to a YAML configuration file in etcd's format."),
      used("version", "boolean", "false", "Print the version and exit.", { isCommandLineOnly: true }),
      used("help", "boolean", "false", "Print this help and exit.", { isCommandLineOnly: true }),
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
  noEffect("experimental-enable-v2v3", "string", "", "Serve the v2 API from the v3 store.", noV2),
  unsupported("proxy", "string", "off", "Run as a v2 proxy instead of a member.", noProxy, {
    choices: ["off", "readonly", "on"],
  }),
  noEffect("proxy-failure-wait", "integer", "5000", "Failure wait of the v2 proxy, in milliseconds.", noProxy),
  noEffect("proxy-refresh-interval", "integer", "30000", "Refresh interval of the v2 proxy, in milliseconds.", noProxy),
  noEffect("proxy-dial-timeout", "integer", "1000", "Dial timeout of the v2 proxy, in milliseconds.", noProxy),
  noEffect("proxy-write-timeout", "integer", "5000", "Write timeout of the v2 proxy, in milliseconds.", noProxy),
  noEffect("proxy-read-timeout", "integer", "0", "Read timeout of the v2 proxy, in milliseconds.", noProxy),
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
  [...flagGroups.flatMap(({ flags }) => flags), ...olderFlags, ...ignoredFlags].map((flag) => [flag.name, flag]),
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
