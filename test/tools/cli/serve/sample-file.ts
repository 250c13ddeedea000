// Two configuration files: one with the keys of etcd's sample, including removed ones, and one with every valid key.
import type { Flag } from "../../../../tools/cli/flag.ts";
import { flagGroups, olderFlags } from "../../../../tools/cli/serve/flags-table.ts";

export const sampleFile = `
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
`;

/** Flags that are nested in the file, or cannot be set in it. */
const notTopLevel =
  /^(config-file|.*-crl-file|raft-.*-timeout|(peer-)?(cert-file|key-file|client-.*|trusted-ca-file|auto-tls)|.*-allowed-.*|.*skip-client-san-verification|socket-.*|discovery-.*)$/;

/** Returns a file with every top-level key set to its default. */
export function everyKeyFile(): string {
  const flags = [...flagGroups.flatMap(({ flags: group }) => group), ...olderFlags];
  const lines = flags
    .filter(({ name, isCommandLineOnly }) => isCommandLineOnly !== true && !notTopLevel.test(name))
    .map((flag) => `${flag.name}: ${textOf(flag)}`);
  return `${lines.join("\n")}
client-transport-security:
  {cert-file: , key-file: , client-cert-file: , client-key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false, allowed-hostname: [], skip-client-san-verification: false}
peer-transport-security:
  {cert-file: , key-file: , client-cert-file: , client-key-file: , client-cert-auth: false, trusted-ca-file: , auto-tls: false, allowed-cn: [], allowed-hostname: [], skip-client-san-verification: false}
socket-options: {reuse-port: true, reuse-address: true}
`;
}

function textOf({ name, type, default: preset }: Flag): string {
  if (name === "strict-reconfig-check") return "false";
  if (name === "initial-cluster" || name === "data-dir" || preset === "") return "";
  // Only the durations that etcd has may be nanoseconds.
  if (["max-session-ttl", "history-retention", "backup-interval"].includes(name)) return "5s";
  if (type === "duration") return preset.startsWith("0") ? "0" : "5000000000";
  return `'${preset}'`;
}
