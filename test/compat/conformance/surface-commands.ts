// The commands and flags of etcdctl and etcdutl, the differences in Quorate, and the tests that cover their behavior.
import { inFile, otherwise, type Row, row } from "./surface-row.ts";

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

const sameOutput = inFile("e2e/cli/etcdctl-parity")("output matches etcdctl");
const client = inFile("e2e/cli/client");
const tutorial = inFile("e2e/cli/tutorial/tutorial")("the tutorial's output matches etcd");
const text = inFile("e2e/cli/text");
const operators = inFile("e2e/cli/operators")("a snapshot's hash matches the member's");

export const commandRows: readonly Row[] = [
  row("CT1", "get", sameOutput, otherwise("no --stream")),
  row("CT2", "put", sameOutput, client("binary values round-trip through stdin and stdout")),
  row("CT3", "del", sameOutput),
  row("CT4", "txn", sameOutput, tutorial),
  row("CT5", "compaction", sameOutput),
  row(
    "CT6",
    "watch",
    client("watch prints events until it is interrupted"),
    client("watch runs a command for each event"),
  ),
  row("CT7", "lease", sameOutput, client("lease keep-alive runs until the lease is revoked")),
  row("CT8", "member", sameOutput, tutorial),
  row("CT9", "endpoint", sameOutput),
  row("CT10", "alarm", sameOutput),
  row("CT11", "defrag", sameOutput, client("unreachable endpoints exit with status 2")),
  row("CT12", "snapshot", tutorial),
  row("CT13", "move-leader", tutorial),
  row("CT14", "downgrade", inFile("e2e/cli/operators")("downgrade validate, enable and cancel")),
  row(
    "CT15",
    "lock and elect",
    client("lock is held while a command runs"),
    client("elect holds leadership until it is interrupted"),
  ),
  row("CT16", "auth", sameOutput, tutorial),
  row("CT17", "user", sameOutput),
  row("CT18", "role", sameOutput),
  row(
    "CT19",
    "make-mirror",
    inFile("e2e/cli/mirror")("make-mirror copies keys and changes despite disconnects and compactions"),
  ),
  row("CT20", "check perf", inFile("e2e/cli/check")("check reports a verdict and deletes its keys"), tutorial),
  row("CT21", "check datascale", inFile("e2e/cli/check")("check reports a verdict and deletes its keys"), tutorial),
  row(
    "CT22",
    "completion, version, help, options",
    text("every command has help that lists its flags"),
    inFile("e2e/cli/check")("completion prints a script for each shell and suggests the next words"),
  ),
  row(
    "CT23",
    "global flags, their environment variables, and exit codes",
    sameOutput,
    text("flags come from the command line, then QUORATECTL_"),
    text("commands can be abbreviated to a unique prefix"),
    client("unreachable endpoints exit with status 2"),
  ),
  row(
    "UT1",
    "snapshot status",
    tutorial,
    inFile("server/bbolt/file-reader", "external-test")("hashes of etcd's snapshots match"),
  ),
  row("UT2", "snapshot restore", tutorial, operators),
  row(
    "UT3",
    "offline defragmentation",
    inFile("robustness/crash/defragment")(
      "a member killed during defragmentation loses nothing, and can defragment at startup",
    ),
    otherwise("a member defragments at startup; no other program opens its store"),
  ),
  row("UT4", "hashkv of a file", operators),
  row("UT5", "migrate", otherwise("use a snapshot to migrate to etcd")),
  row("UT6", "bbolt", otherwise("the store is not a bbolt file")),
  row("UT7", "backup, check v2store", otherwise("applies to etcd's v2 store, which Quorate does not have")),
  row(
    "UT8",
    "completion, version",
    inFile("e2e/cli/check")("completion prints a script for each shell and suggests the next words"),
  ),
];
