// Observed but undocumented behavior of etcd and its tools.
import { cases, inFile, notShown, otherwise, type Row, row } from "./surface-row.ts";

const access = inFile("server/services/auth/matrix")(
  "every API allows exactly the requests that the user has permission for",
);
const client = inFile("e2e/cli/client");
const flags = inFile("e2e/cli/flags");
const sameCommands = inFile("e2e/cli/etcdctl-same")("output matches etcdctl");
const tutorial = inFile("e2e/cli/tutorial/tutorial")("the tutorial's output matches etcd");

export const observedRows: readonly Row[] = [
  row(
    "O1",
    "the gateway leaves out what is zero",
    cases("gateway: the whole store", "gateway: Patroni"),
    inFile("server/services/gateway/json")("responses omit zero values"),
  ),
  row(
    "O2",
    "bodies that are empty, null, a list; fields nobody knows; both spellings at once",
    cases("gateway-paths: kv/range: an empty message", "gateway-paths: kv/range: no message"),
    cases("gateway: a field that nobody knows", "gateway: both spellings"),
  ),
  row(
    "O3",
    "both alphabets of base64, with padding and without, and mixed",
    cases("gateway: a key in the URL alphabet", "gateway: a key in the standard alphabet"),
    cases("gateway: a key in both alphabets", "gateway-values: bytes without padding"),
  ),
  row(
    "O4",
    "enums by name and number; a name that nobody knows is the default",
    cases("gateway: an order by name", "gateway: an order by number", "gateway: an order that nobody knows"),
    cases("gateway: a txn that compares a result nobody knows", "kv-sort: unknown sort order"),
  ),
  row(
    "O5",
    "64-bit numbers as number, text and with exponents; fractions and hexadecimal are none",
    cases("gateway: a limit with an exponent", "gateway: half a limit", "gateway: a limit in hexadecimal"),
    cases("gateway-values: a number as text", "gateway-paths: maintenance/hashkv: an empty message"),
  ),
  row(
    "O6",
    "comparisons without result and value, and with a key that is not there",
    cases("gateway: a txn that compares a version of a key that is not there"),
    cases("gateway: a txn that compares another value of a key that is not there"),
  ),
  row(
    "O7",
    "other methods than POST, and what browsers ask first",
    cases("gateway-paths: kv/range: other methods, other names", "pages: what browsers ask first"),
    inFile("server/services/feature-flags")(
      "the gateway and /v2 can be disabled, and only configured origins are allowed",
    ),
  ),
  row(
    "O8",
    "streams are lines, answers outlast their request, one body may hold several messages",
    cases("gateway: a watch of the past", "gateway: several watches in one body, one of them cancelled"),
    inFile("server/services/gateway/streams")("1,000 watches receive a change and are removed on disconnect"),
  ),
  row(
    "O9",
    "a compacted watch is confirmed and then cancelled; errors of streams",
    cases("gateway: a watch of what was compacted"),
    access,
  ),
  row(
    "O10",
    "heartbeats of leases that are gone; which paths leases have twice",
    cases("gateway: keepalives", "gateway-paths: kv/lease/revoke: an empty message"),
    cases("gateway-paths: kv/lease/timetolive: an empty message", "gateway-paths: kv/lease/leases: an empty message"),
  ),
  row(
    "O11",
    "HTTP's status for each code",
    cases("gateway-paths: lease/revoke: an empty message", "gateway-recipe-paths: election/leader: an empty message"),
    cases("alarms: no space for locks and candidates"),
    access,
  ),
  row(
    "O12",
    "a snapshot in lines",
    cases("gateway-values: the beginning of a snapshot"),
    inFile("server/backup/snapshots")("a snapshot under writes"),
  ),
  row(
    "O13",
    "a token as it is, and behind Bearer",
    cases("accounts: what a token may look like", "gateway-values: a token where there are no accounts"),
  ),
  row(
    "O14",
    "HTTP/2 for everything on the client port",
    inFile("server/transport/member-tls")("pages by HTTP/1.1 and HTTP/2"),
    inFile("server/transport/connection-mux")("an HTTP/2 client may mix gRPC and plain requests"),
    otherwise("plain HTTP/2 serves pages without TLS, too, where etcd answers 415"),
  ),
  row(
    "O15",
    "snapshots are saved, looked at and restored, and damage is found",
    tutorial,
    inFile("server/bbolt/file-reader", "external-test")("hashes of etcd's snapshots match"),
    inFile("server/backup/corruption")("a snapshot with a bit flip in any byte is rejected"),
    inFile("server/backup/migration")("Quorate and etcd start from each other's snapshots"),
  ),
  row(
    "O16",
    "how keys are hashed, and which compactions are remembered",
    cases(
      "hash-kv: deletes, at the compact revision and around it",
      "hash-kv: the last ten compactions are remembered",
    ),
  ),
  row("O17", "alarms are listed and disarmed by command", sameCommands, cases("alarms: no space", "alarms: corrupt")),
  row(
    "O18",
    "endpoints are defragmented one by one, whichever of them fails",
    sameCommands,
    client("unreachable endpoints exit with status 2"),
  ),
  row(
    "O19",
    "what a full store still does, and what locks say then",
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
    "accounts need root with its role; the command gives it that",
    cases("accounts: the switch needs root with its role"),
    sameCommands,
  ),
  row(
    "O22",
    "a wrong password and an unknown user are one answer",
    cases("accounts: logins"),
    otherwise("both take the same time here; etcd answers sooner where there is no such user"),
    notShown("the time itself: a busy machine would break a test that goes by the clock"),
  ),
  row(
    "O23",
    "requests without a token and without the right, watches among them",
    cases("accounts: what a token may look like", "accounts-keys: ranges", "accounts-keys: watches"),
  ),
  row(
    "O24",
    "simple tokens: their form, their life, and that every member knows them",
    cases("accounts: logins"),
    inFile("server/services/auth/cluster")(
      "auth state reaches every member, survives a restart and is included in snapshots",
    ),
    inFile("sdk/auth")("manages users, roles and permissions"),
  ),
  row(
    "O25",
    "parts of a permitted range, ranges that leave it, forbidden keys in the branch that does not run",
    cases("accounts-keys: ranges", "accounts-keys: txns"),
    inFile("server/state/authorize")("authorization of random requests matches the per-key model"),
  ),
  row(
    "O26",
    "the keys of a lease are shown to those who may read them, and a lease with keys of others is not for everybody",
    cases("accounts-keys: puts"),
    access,
  ),
  row("O27", "changes of accounts count by themselves", cases("accounts: the switch needs root with its role")),
  row("O28", "who may ask for what while accounts are on", cases("accounts-keys: maintenance and members"), access),
  row(
    "O29",
    "the keys of locks and campaigns, and the same lease twice",
    cases("ownership: a lock is taken, given back and taken by the next"),
    cases("ownership: a second call under the same lease"),
  ),
  row(
    "O30",
    "nobody leads",
    cases("two-faults: the leader of nothing", "gateway-recipe-paths: election/leader: an empty message"),
  ),
  row(
    "O31",
    "what a command under a lock is told, and how an election is followed",
    client("lock is held while a command runs"),
    client("elect holds leadership until it is interrupted"),
    otherwise("ETCD_LOCK_REV is the revision of the lock's own key, which serves as a fencing token"),
  ),
  row(
    "O32",
    "Patroni's requests, in their order, and versions in whole numbers",
    cases("gateway: Patroni", "pages: version"),
  ),
  row(
    "O33",
    "Kubernetes goes by the version of Status, and tries RangeStream",
    cases("services: status", "range-stream: a short range"),
    otherwise("its own tests run by `npm run interop`, which takes longer than a test may"),
  ),
  row(
    "O34",
    "metrics that alerts and dashboards read",
    inFile("server/services/metrics")("all metrics that external tools require are exported"),
    inFile("server/peers/round-trip")("the round-trip time is measured"),
  ),
  row(
    "O35",
    "systemd is told once, when the member serves",
    inFile("e2e/cli/serve")("systemd is notified when the member is ready"),
  ),
  row(
    "O36",
    "settings of a file, the command line and variables, all at once",
    flags("precedence is command line, QUORATE_, ETCD_, config file, default"),
    otherwise("they add up, the nearest winning, where etcd ignores all but the file or refuses a setting given twice"),
  ),
  row(
    "O37",
    "flags that later versions dropped",
    flags("deprecated aliases set their replacement flag"),
    flags("ineffective flags produce warnings"),
    otherwise("all are taken, so that an old start script works"),
  ),
  row("O38", "etcd3gw's requests, with 63-bit lease ids as bare numbers", cases("gateway: etcd3gw")),
  row("O39", "keys alone come with their lease", cases("kv-range: keys only")),
  row(
    "O40",
    "conditions inside a txn see the store before all of it",
    cases("kv-txn: nested conditions see the state before any write"),
  ),
  row("O41", "a page that is not there is text, not JSON", cases("pages: what is not there")),
];
