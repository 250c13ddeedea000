// The commands and flags of etcdctl and etcdutl, and those that Quorate lacks.

/** Flags that every command takes. */
export const globalFlagNames: readonly string[] = words(`
endpoints debug write-out hex dial-timeout command-timeout keepalive-time keepalive-timeout max-request-bytes
max-recv-bytes insecure-transport insecure-discovery insecure-skip-tls-verify cert key cacert auth-jwt-token user password
discovery-srv discovery-srv-name
`);

/** Flags by command name. */
export const commandFlags: ReadonlyMap<string, readonly string[]> = new Map(
  `
get: consistency order sort-by limit prefix from-key rev keys-only count-only print-value-only min-create-rev max-create-rev min-mod-rev max-mod-rev stream
put: lease prev-kv ignore-value ignore-lease
del: prefix prev-kv from-key range
txn: interactive
compaction: physical
watch: interactive prefix rev prev-kv progress-notify
lease grant:
lease revoke:
lease timetolive: keys
lease list:
lease keep-alive: once
member add: peer-urls learner
member remove:
member update: peer-urls
member list: consistency
member promote:
endpoint health: cluster
endpoint status: cluster
endpoint hashkv: cluster rev
alarm list:
alarm disarm:
defrag: cluster data-dir
snapshot save:
snapshot status:
snapshot restore: data-dir wal-dir initial-cluster initial-cluster-token initial-advertise-peer-urls name skip-hash-check initial-memory-map-size bump-revision mark-compacted
move-leader:
downgrade validate:
downgrade enable:
downgrade cancel:
lock: ttl
elect: listen
auth enable:
auth disable:
auth status:
user add: interactive new-user-password no-password
user delete:
user get: detail
user list:
user passwd: interactive
user grant-role:
user revoke-role:
role add:
role delete:
role get:
role list:
role grant-permission: prefix from-key
role revoke-permission: prefix from-key
make-mirror: prefix rev max-txn-ops dest-prefix no-dest-prefix dest-cert dest-key dest-cacert dest-insecure-transport dest-user dest-password
check perf: load prefix auto-compact auto-defrag
check datascale: load prefix auto-compact auto-defrag
completion:
version:
options:
hashkv: rev
migrate: data-dir target-version force
bbolt:
backup:
check v2store:
`
    .trim()
    .split("\n")
    .map((line) => [line.slice(0, line.indexOf(":")), words(line.slice(line.indexOf(":") + 1))] as const),
);

/** Unsupported commands and flags ("command --flag"), with the reason. */
export const missingCommands: { readonly [command: string]: string } = {
  "get --stream": "large ranges are returned in a single response",
  "defrag --data-dir": "a member defragments at startup with --bootstrap-defrag-threshold-megabytes",
  migrate: "the storage format is internal; use a snapshot to migrate to etcd",
  bbolt: "the store is not a bbolt file",
  backup: "applies to etcd's v2 store, which Quorate does not have",
  "check v2store": "applies to etcd's v2 store, which Quorate does not have",
};

function words(text: string): readonly string[] {
  return text.split(/\s+/).filter((word) => word !== "");
}
