// etcd's operational behavior: error codes, the command line, configuration files and limits.
import { cases, inFile, otherwise, type Row, row } from "./surface-row.ts";

const flags = inFile("e2e/cli/flags");
const serve = inFile("e2e/cli/serve");
const file = flags("the config file uses etcd's format");
const maps = flags("nested TLS, discovery and socket settings map to the same flags as in etcd");
const ownPeers = otherwise("the peer protocol differs from etcd's; migrate with a snapshot, not member by member");

export const commandLineRows: readonly Row[] = [
  row(
    "E4",
    "status codes changed in 3.6",
    inFile("server/services/learner")(
      "a learner serves only status, serializable reads and snapshots until it is promoted",
    ),
    otherwise("FailedPrecondition, as in 3.6 and later; 3.5 returns Unavailable"),
  ),
  row(
    "E5",
    "clients decide on retries by status code",
    inFile("compat/conformance/compare")("any change to a response is detected"),
    inFile("sdk/parts")("writes are retried only if unprocessed"),
  ),
  row(
    "F1",
    "Go flag syntax and parse errors",
    flags("all Go flag syntaxes are accepted"),
    serve("invalid flags are all reported with status 2"),
    otherwise("a positional argument also exits with status 2, and all errors are reported together"),
  ),
  row(
    "F2",
    "the four-line version output",
    serve("invalid flags are all reported with status 2"),
    otherwise("the output names Quorate and Node.js; the second line matches etcd's"),
  ),
  row(
    "F3",
    "listen URLs require advertise URLs",
    flags("listen URLs are validated, together with their advertise flags"),
  ),
  row(
    "F4",
    "valid listen URLs",
    flags("listen URLs are validated, together with their advertise flags"),
    inFile("server/transport/connection-mux")("listen URLs are parsed as in etcd"),
  ),
  row(
    "F5",
    "only one bootstrap method may be used",
    inFile("e2e/cli/discovery")("bootstrap methods are mutually exclusive"),
  ),
  row(
    "F6",
    "limits for the heartbeat interval and election timeout",
    flags("heartbeat and election timeouts have etcd's limits"),
  ),
  row(
    "F7",
    "the default initial cluster uses the member name",
    flags("--initial-cluster defaults to the name and peer URLs"),
  ),
  row(
    "F8",
    "shutdown on signals",
    serve("SIGTERM and SIGINT shut down gracefully and are re-raised"),
    serve("a second signal exits immediately"),
  ),
  row("F9", "systemd readiness notification", serve("systemd is notified when the member is ready")),
  row(
    "F10",
    "environment variables for flags",
    flags("precedence is command line, QUORATE_, ETCD_, config file, default"),
    flags("unknown environment variables produce a warning"),
  ),
  row("F11", "feature gates", flags("feature gates are parsed and validated")),
  row(
    "F12",
    "the TCP gateway and the gRPC proxy",
    inFile("server/proxy/process")("gateway start"),
    inFile("server/proxy/process")("grpc-proxy start"),
  ),
  row("Y1", "TLS sections of the config file", maps, file),
  row("Y2", "comma-separated strings and YAML lists", file),
  row("Y3", "durations in nanoseconds", file),
  row("Y4", "the discovery section of the config file", maps),
  row("Y5", "the socket options section of the config file", maps),
  row(
    "Y6",
    "flags without a config file key",
    inFile("e2e/cli/sample-file")("a member starts with every key of etcd's sample configuration"),
    otherwise("the config file accepts every flag except those that apply only to the command line"),
  ),
  row(
    "Y7",
    "unknown config file keys",
    file,
    inFile("e2e/cli/sample-file")("a member starts with every key of etcd's sample configuration"),
  ),
  row("Y8", "config file keys of older releases", maps, flags("deprecated aliases set their replacement flag")),
  row("P1", "peer messages", ownPeers),
  row("P2", "peer endpoints for membership and hashes", ownPeers),
  row("P3", "peer endpoints for leases", ownPeers),
  row("P4", "peer version endpoints", ownPeers),
  row(
    "P5",
    "cluster ID checks between peers",
    ownPeers,
    inFile("server/transport/member-peer-tls")(
      "peer TLS: --peer-auto-tls generates certificates, and a member of another cluster is rejected",
    ),
  ),
];

const lessor = inFile("server/replica/lessor");
const compactor = inFile("server/replica/auto-compactor");

/** N1 and N2 are in surface.ts, because cases refer to them. */
export const limitRows: readonly Row[] = [
  row(
    "N3",
    "maximum operations per txn",
    cases("small-limits: three operations and four", "kv-txn-check: the budget of nested txns"),
  ),
  row("N4", "the backend quota", cases("small-quota: a full store"), flags("defaults match etcd's")),
  row(
    "N5",
    "entries between snapshots",
    otherwise("the store has its own flush policy; snapshots are created on demand"),
  ),
  row(
    "N6",
    "entries retained for slow followers",
    flags("defaults match etcd's"),
    inFile("server/replica/cluster")("a follower that fell behind the log"),
  ),
  row(
    "N7",
    "heartbeat interval and election timeout",
    flags("defaults match etcd's"),
    flags("heartbeat and election timeouts have etcd's limits"),
  ),
  row("N8", "the request timeout", inFile("server/replica/read-index")("without a leader, a read waits")),
  row(
    "N9",
    "how long members must be connected before a reconfiguration",
    inFile("server/replica/cluster")("strict reconfiguration"),
  ),
  row(
    "N10",
    "learner readiness for promotion",
    inFile("server/replica/cluster")("a learner is added, caught up, promoted only when it is"),
  ),
  row(
    "N11",
    "the maximum apply backlog",
    inFile("server/replica/admission")("proposals are rejected when more than 5000"),
  ),
  row(
    "N12",
    "backend commits",
    inFile("server/replica/single-member")("the store is flushed automatically"),
    otherwise("the WAL provides durability, so the store is flushed every few seconds in large batches"),
  ),
  row(
    "N13",
    "compaction batches",
    inFile("server/replica/single-member")("a physical compaction resolves"),
    otherwise("batches are limited by time, so that other requests are served on hardware of any speed"),
  ),
  row(
    "N14",
    "auto-compaction",
    compactor("periodic: first compacts"),
    compactor("revision: compacts every five minutes"),
  ),
  row(
    "N15",
    "watch batches and buffers",
    cases("quick-progress: an idle watcher hears of progress"),
    inFile("server/watch/limits")("many stalled clients use bounded memory"),
    otherwise("buffers are shared and limited in bytes, not in messages per stream"),
  ),
  row(
    "N16",
    "lease TTLs and the revocation rate",
    lessor("100,000 leases that expire together"),
    lessor("checkpoints keep leader changes"),
  ),
  row(
    "N17",
    "Raft message limits and pre-vote",
    inFile("server/raft/mutations", "stress-test")("the rules hold without a mutant"),
    flags("defaults match etcd's"),
  ),
  row(
    "N18",
    "WAL segments",
    inFile("server/wal/release")("concurrent releases leave no gap"),
    otherwise("segments are released when no member needs them, and are recycled"),
  ),
  row("N19", "simple tokens", cases("accounts: logins"), flags("defaults match etcd's")),
  row(
    "N20",
    "leases granted implicitly by locks",
    inFile("server/services/concurrency")("a lock without a lease gets a 60-second lease that is not renewed"),
  ),
  row("N21", "the Go client's maximum send size", otherwise("a client limit, not a server limit")),
  row("N22", "hexadecimal IDs", inFile("e2e/cli/etcdctl-parity")("output matches etcdctl")),
];
