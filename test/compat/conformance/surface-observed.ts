// Observed but undocumented behavior of etcd and its tools.
import { cases, inFile, notShown, otherwise, type Row, row } from "./surface-row.ts";

const access = inFile("server/services/auth/matrix")(
  "every API allows exactly the requests that the user has permission for",
);
const client = inFile("e2e/cli/client");
const flags = inFile("e2e/cli/flags");
const sameCommands = inFile("e2e/cli/etcdctl-parity")("output matches etcdctl");
const tutorial = inFile("e2e/cli/tutorial/tutorial")("the tutorial's output matches etcd");

export const observedRows: readonly Row[] = [
  row(
    "O1",
    "the gateway omits zero values",
    cases("gateway: the whole store", "gateway: Patroni"),
    inFile("server/services/gateway/json")("responses omit zero values"),
  ),
  row(
    "O2",
    "empty, null and array bodies; unknown fields; both field name spellings in one body",
    cases("gateway-paths: kv/range: an empty message", "gateway-paths: kv/range: no message"),
    cases("gateway: a field that nobody knows", "gateway: both spellings"),
  ),
  row(
    "O3",
    "standard and URL-safe base64, padded, unpadded and mixed",
    cases("gateway: a key in the URL alphabet", "gateway: a key in the standard alphabet"),
    cases("gateway: a key in both alphabets", "gateway-values: bytes without padding"),
  ),
  row(
    "O4",
    "enums by name and number; an unknown name selects the default",
    cases("gateway: an order by name", "gateway: an order by number", "gateway: an order that nobody knows"),
    cases("gateway: a txn that compares a result nobody knows", "kv-sort: unknown sort order"),
  ),
  row(
    "O5",
    "64-bit integers as numbers, strings and with exponents; fractions and hexadecimal are invalid",
    cases("gateway: a limit with an exponent", "gateway: half a limit", "gateway: a limit in hexadecimal"),
    cases("gateway-values: a number as text", "gateway-paths: maintenance/hashkv: an empty message"),
  ),
  row(
    "O6",
    "comparisons without a result or value, and on a missing key",
    cases("gateway: a txn that compares a version of a key that is not there"),
    cases("gateway: a txn that compares another value of a key that is not there"),
  ),
  row(
    "O7",
    "HTTP methods other than POST, and CORS preflight requests",
    cases("gateway-paths: kv/range: other methods, other names", "pages: what browsers ask first"),
    inFile("server/services/feature-flags")(
      "the gateway and /v2 can be disabled, and only configured origins are allowed",
    ),
  ),
  row(
    "O8",
    "streams are newline-delimited, responses outlive the request body, and a body may hold several messages",
    cases("gateway: a watch of the past", "gateway: several watches in one body, one of them cancelled"),
    inFile("server/services/gateway/streams")("1,000 watches receive a change and are removed on disconnect"),
  ),
  row(
    "O9",
    "a watch on a compacted revision is created and then cancelled; stream errors",
    cases("gateway: a watch of what was compacted"),
    access,
  ),
  row(
    "O10",
    "keepalives for expired leases; alias paths for lease RPCs",
    cases("gateway: keepalives", "gateway-paths: kv/lease/revoke: an empty message"),
    cases("gateway-paths: kv/lease/timetolive: an empty message", "gateway-paths: kv/lease/leases: an empty message"),
  ),
  row(
    "O11",
    "the HTTP status for each gRPC code",
    cases("gateway-paths: lease/revoke: an empty message", "gateway-recipe-paths: election/leader: an empty message"),
    cases("alarms: no space for locks and candidates"),
    access,
  ),
  row(
    "O12",
    "snapshots as newline-delimited JSON",
    cases("gateway-values: the beginning of a snapshot"),
    inFile("server/backup/snapshots")("a snapshot under writes"),
  ),
  row(
    "O13",
    "tokens with and without the Bearer prefix",
    cases("accounts: what a token may look like", "gateway-values: a token where there are no accounts"),
  ),
  row(
    "O14",
    "HTTP/2 for all endpoints on the client port",
    inFile("server/transport/member-tls")("HTTP endpoints over HTTP/1.1 and HTTP/2"),
    inFile("server/transport/connection-mux")("an HTTP/2 client may mix gRPC and plain requests"),
    otherwise("HTTP endpoints are also served over cleartext HTTP/2, where etcd returns 415"),
  ),
  row(
    "O15",
    "snapshot save, status and restore, and corruption detection",
    tutorial,
    inFile("server/bbolt/file-reader", "external-test")("hashes of etcd's snapshots match"),
    inFile("server/backup/corruption")("a snapshot with a bit flip in any byte is rejected"),
    inFile("server/backup/migration")("Quorate and etcd start from each other's snapshots"),
  ),
  row(
    "O16",
    "the key hash algorithm, and which compaction hashes are retained",
    cases(
      "hash-kv: deletes, at the compact revision and around it",
      "hash-kv: the last ten compactions are remembered",
    ),
  ),
  row("O17", "alarm list and alarm disarm", sameCommands, cases("alarms: no space", "alarms: corrupt")),
  row(
    "O18",
    "endpoints are defragmented sequentially, even if one fails",
    sameCommands,
    client("unreachable endpoints exit with status 2"),
  ),
  row(
    "O19",
    "requests allowed under a NOSPACE alarm, and the errors of lock calls",
    cases("small-quota: a full store", "small-quota: a put inside a nested txn of a full store"),
    cases("alarms: no space", "alarms: no space for locks and candidates"),
  ),
  row(
    "O20",
    "a downgrade by two versions",
    cases("services: downgrades that cannot be"),
    inFile("server/services/maintenance")("a downgrade is reported, also after a restart, until it is cancelled"),
  ),
  row(
    "O21",
    "enabling auth requires the root user with the root role; the CLI grants the role",
    cases("accounts: the switch needs root with its role"),
    sameCommands,
  ),
  row(
    "O22",
    "a wrong password and an unknown user return the same error",
    cases("accounts: logins"),
    otherwise("both take the same time; etcd responds faster for an unknown user"),
    notShown("response time: a timing assertion would be flaky under load"),
  ),
  row(
    "O23",
    "requests and watches without a token or without permission",
    cases("accounts: what a token may look like", "accounts-keys: ranges", "accounts-keys: watches"),
  ),
  row(
    "O24",
    "simple tokens: format, lifetime and validity on every member",
    cases("accounts: logins"),
    inFile("server/services/auth/cluster")(
      "auth state reaches every member, survives a restart and is included in snapshots",
    ),
    inFile("sdk/auth")("manages users, roles and permissions"),
  ),
  row(
    "O25",
    "subranges of a permitted range, ranges that exceed it, and forbidden keys in the branch not taken",
    cases("accounts-keys: ranges", "accounts-keys: txns"),
    inFile("server/state/authorize")("authorization of random requests matches the per-key model"),
  ),
  row(
    "O26",
    "listing a lease's keys requires read permission; using a lease requires permission for its attached keys",
    cases("accounts-keys: puts"),
    access,
  ),
  row("O27", "auth changes increment a separate auth revision", cases("accounts: the switch needs root with its role")),
  row(
    "O28",
    "permissions required for each RPC when auth is enabled",
    cases("accounts-keys: maintenance and members"),
    access,
  ),
  row(
    "O29",
    "lock and election key layout, and repeated calls with the same lease",
    cases("ownership: a lock is taken, given back and taken by the next"),
    cases("ownership: a second call under the same lease"),
  ),
  row(
    "O30",
    "an election without a leader",
    cases("two-faults: the leader of nothing", "gateway-recipe-paths: election/leader: an empty message"),
  ),
  row(
    "O31",
    "the environment of a command run under a lock, and observing an election",
    client("lock is held while a command runs"),
    client("elect holds leadership until it is interrupted"),
    otherwise("ETCD_LOCK_REV is the revision of the lock's own key, which serves as a fencing token"),
  ),
  row("O32", "Patroni's request sequence, and numeric version components", cases("gateway: Patroni", "pages: version")),
  row(
    "O33",
    "Kubernetes checks the version in Status and tries RangeStream",
    cases("services: status", "range-stream: a short range"),
    otherwise("the Kubernetes tests are too slow for this suite and run with `npm run interop`"),
  ),
  row(
    "O34",
    "metrics that alerts and dashboards read",
    inFile("server/services/metrics")("all metrics that external tools require are exported"),
    inFile("server/peers/round-trip")("the round-trip time is measured"),
  ),
  row(
    "O35",
    "systemd is notified once, when the member is ready",
    inFile("e2e/cli/serve")("systemd is notified when the member is ready"),
  ),
  row(
    "O36",
    "a config file combined with flags and environment variables",
    flags("precedence is command line, QUORATE_, ETCD_, config file, default"),
    otherwise("sources are merged by precedence; etcd uses only the file, or rejects a setting given twice"),
  ),
  row(
    "O37",
    "flags removed in later releases",
    flags("deprecated aliases set their replacement flag"),
    flags("ineffective flags produce warnings"),
    otherwise("all are accepted, so that existing startup scripts keep working"),
  ),
  row("O38", "etcd3gw's requests, with 63-bit lease ids as bare numbers", cases("gateway: etcd3gw")),
  row("O39", "keys-only reads include the lease", cases("kv-range: keys only")),
  row(
    "O40",
    "nested txn comparisons see the state before the outer txn",
    cases("kv-txn: nested conditions see the state before any write"),
  ),
  row("O41", "an unknown HTTP path returns plain text, not JSON", cases("pages: what is not there")),
];
