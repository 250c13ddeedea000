// Maps each effective server flag to the tests that cover it. test/e2e/cli/flags.test.ts checks that all of etcd's
// flags are accepted.
import { cases, inFile, notShown, type Shown } from "./surface-row.ts";

const flags = inFile("e2e/cli/flags");
const serve = inFile("e2e/cli/serve");
const tls = inFile("server/transport/member-tls");
const peerTls = inFile("server/transport/member-peer-tls");
const outsiders = inFile("server/transport/tls-rejections")("every port rejects clients without a valid certificate");
const keepalive = inFile("server/transport/lifecycle");

export const shownFlags: readonly (readonly [names: string, ...shown: readonly Shown[]])[] = [
  [
    `name data-dir config-file listen-client-urls advertise-client-urls listen-peer-urls initial-advertise-peer-urls`,
    serve("settings are read from a config file and the environment"),
  ],
  [
    "initial-cluster initial-cluster-state initial-cluster-token",
    inFile("e2e/cli/tutorial/tutorial")("the tutorial's output matches etcd"),
    flags("--initial-cluster defaults to the name and peer URLs"),
  ],
  ["version", serve("invalid flags are all reported with status 2")],
  [
    "wal-dir",
    inFile("robustness/crash/wal-dir")("a separate WAL directory survives a crash, and a foreign one is rejected"),
  ],
  [
    "snapshot-catchup-entries",
    flags("defaults match etcd's"),
    inFile("server/replica/cluster")("a follower that fell behind the log gets a snapshot"),
  ],
  ["heartbeat-interval election-timeout", flags("heartbeat and election timeouts have etcd's limits")],
  [
    "listen-client-http-urls listen-metrics-urls enable-pprof log-level",
    inFile("server/services/http-endpoints")("HTTP endpoints respond like etcd's, on the client and metrics ports"),
  ],
  ["quota-backend-bytes", cases("small-quota: a full store")],
  ["max-txn-ops", cases("small-limits: three operations and four")],
  ["max-request-bytes", cases("small-limits: requests of more than 4 KiB")],
  ["watch-progress-notify-interval", cases("quick-progress: an idle watcher hears of progress")],
  ["host-whitelist", cases("hosts: a host that is not on the list")],
  [
    "bootstrap-defrag-threshold-megabytes",
    inFile("robustness/crash/defragment")(
      "a member killed during defragmentation loses nothing, and can defragment at startup",
    ),
  ],
  [
    "force-new-cluster",
    inFile("robustness/chaos/new-cluster")(
      "--force-new-cluster recovers from one of three members and rejects the old members",
    ),
  ],
  [
    "max-concurrent-streams",
    flags("defaults match etcd's"),
    inFile("server/transport/protocol")(
      "protocol: streams over the limit are rejected, and a stream counts until its handler finishes",
    ),
  ],
  [
    "grpc-keepalive-min-time",
    flags("defaults match etcd's"),
    keepalive("keepalive: pings must be at least five seconds apart while a stream is open"),
  ],
  [
    "grpc-keepalive-interval grpc-keepalive-timeout",
    flags("defaults match etcd's"),
    keepalive("keepalive: an idle client is pinged, and closed if it does not respond"),
  ],
  ["socket-reuse-port", notShown("SO_REUSEPORT requires Node.js 22.12, and the tests must also pass on Node.js 20")],
  [
    "enable-grpc-gateway enable-v2 cors",
    inFile("server/services/feature-flags")(
      "the gateway and /v2 can be disabled, and only configured origins are allowed",
    ),
  ],
  ["strict-reconfig-check", inFile("server/replica/cluster")("strict reconfiguration")],
  ["pre-vote", inFile("server/raft/mutations", "stress-test")("the rules hold without a mutant")],
  [
    "max-feature-version",
    inFile("robustness/upgrade/feature-versions", "stress-test")("rolling upgrade, rollback within the window"),
  ],
  ["audit-log", inFile("server/services/audit")("auth, membership and maintenance are audited")],
  ["audit-log-writes", inFile("server/services/audit")("writes are audited by option")],
  ["memory-budget-bytes", inFile("server/limits/budget")("large responses stay within the budget")],
  ["join rejoin-file", inFile("server/member/join")("a single member grows to three and heals without commands")],
  ["token token-file", inFile("server/member/join")("with auth enabled, joining requires a valid credential")],
  [
    "auto-remove-members-after",
    inFile("e2e/cli/stateful-set")("the StatefulSet survives a lost volume and scales from 3 to 5 to 3"),
  ],
  [
    "max-learners",
    inFile("server/services/learner")(
      "a learner serves only status, serializable reads and snapshots until it is promoted",
    ),
  ],
  ["discovery-srv discovery-srv-name", inFile("e2e/cli/discovery")("SRV discovery uses etcd's record names")],
  [
    "discovery-endpoints discovery-token",
    inFile("e2e/cli/discovery")("members discover each other through an existing Quorate or etcd cluster"),
  ],
  [
    `discovery-dial-timeout discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout discovery-insecure-transport
     discovery-insecure-skip-tls-verify discovery-cert discovery-key discovery-cacert discovery-user discovery-password`,
    flags("nested TLS, discovery and socket settings map to the same flags as in etcd"),
    notShown("discovery with TLS or auth: the flags map to client options, which are tested separately"),
  ],
  [
    "history-retention auto-defrag auto-disarm",
    flags("--history-retention applies unless"),
    inFile("server/replica/storage-maintenance")("members defragment one at a time"),
    inFile("server/replica/storage-maintenance")("etcd's manual sequence"),
  ],
  [
    "backup-location backup-interval max-backups",
    flags("backup flags are validated"),
    inFile("server/backup/scheduled")("a simulated year saves one backup per period"),
  ],
  [
    "auto-compaction-mode auto-compaction-retention",
    flags("auto-compaction retention accepts hours, a duration or revisions"),
    inFile("server/replica/auto-compactor")("periodic: first compacts"),
  ],
  [
    "corrupt-check-time compact-hash-check-time",
    flags("deprecated aliases set their replacement flag"),
    inFile("server/replica/corruption-checks")("a member with another value gets the alarm"),
  ],
  ["feature-gates", flags("feature gates are parsed and validated")],
  ["cert-file key-file trusted-ca-file client-cert-auth client-crl-file client-cert-allowed-hostname", outsiders],
  [
    "peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth peer-crl-file peer-cert-allowed-cn",
    outsiders,
    peerTls("peer TLS: members replicate before and after certificate rotation"),
  ],
  [
    "peer-cert-allowed-hostname",
    inFile("server/transport/tls")("tls: every listener and protocol applies the same rules"),
  ],
  [
    "peer-client-cert-file peer-client-key-file peer-skip-client-san-verification",
    inFile("server/transport/member-client-certificates")(
      "peer TLS: a separate client certificate may have a different SAN",
    ),
  ],
  [
    "auto-tls self-signed-cert-validity",
    tls("member: --auto-tls generates and reuses a certificate, and can still require client certificates"),
  ],
  [
    "peer-auto-tls",
    peerTls("peer TLS: --peer-auto-tls generates certificates, and a member of another cluster is rejected"),
  ],
  [
    "pki-dir advertise-host",
    inFile("server/pki/enrollment")(
      "managed certificates change the defaults of the URLs and reject conflicting flags",
    ),
  ],
  ["cipher-suites tls-min-version tls-max-version", tls("member: --tls-min-version, --tls-max-version")],
  [
    "auth-token",
    inFile("server/services/auth/secrets")("a JWT authenticates its user until the auth revision changes"),
  ],
  ["auth-token-ttl", inFile("sdk/auth")("manages users, roles and permissions")],
  ["bcrypt-cost", inFile("server/services/auth/secrets")("no password and no token is in any file")],
  ["logger log-format", serve("logs are JSON on stderr"), serve("logs are written to the configured outputs")],
  ["log-outputs", serve("logs are written to the configured outputs")],
  [
    "enable-log-rotation log-rotation-config-json",
    serve("log rotation renames full files and limits the number of backups"),
  ],
  [
    "warning-unary-request-duration warning-apply-duration",
    inFile("e2e/cli/log-lines")("listeners, slow requests, slow commands and compactions"),
  ],
  [
    "console console-addr console-write registry-dns-addr registry-http-addr registry-domain",
    inFile("e2e/cli/sidecars")("requested sidecars start with the member and exit when it is killed"),
  ],
  [
    "registry-check-allow registry-consul-register registry-consul-advertise-addr registry-consul-kv-prefix registry-max-udp-payload-bytes",
    inFile("server/discovery/consul-auth")(
      "the sidecar runs checks as its own user, and Consul requests as the caller",
    ),
  ],
];
