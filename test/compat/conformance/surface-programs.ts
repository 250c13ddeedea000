// etcd's operational behavior: error codes, the command line, configuration files and limits.
import { cases, inFile, otherwise, type Row, row } from "./surface-row.ts";

const flags = inFile("e2e/cli/flags");
const serve = inFile("e2e/cli/serve");
const file = flags("the config file uses etcd's format");
const maps = flags("nested TLS, discovery and socket settings map to the same flags as in etcd");
const ownPeers = otherwise(
  "members speak a protocol of their own; a cluster moves by its snapshot, not member by member",
);

export const commandLineRows: readonly Row[] = [
  row(
    "E4",
    "codes that 3.6 changed",
    inFile("server/services/learner")(
      "a learner serves only status, serializable reads and snapshots until it is promoted",
    ),
    otherwise("FailedPrecondition, as from 3.6 on, where 3.5 says Unavailable"),
  ),
  row(
    "E5",
    "clients that ask again go by the code",
    inFile("compat/conformance/compare")("any change to a response is detected"),
    inFile("sdk/parts")("writes are retried only if unprocessed"),
  ),
  row(
    "F1",
    "flags in Go's forms, and what is wrong with them",
    flags("all Go flag syntaxes are accepted"),
    serve("invalid flags are all reported with status 2"),
    otherwise("a word that is no flag ends with status 2 as well, and all problems are told at once"),
  ),
  row(
    "F2",
    "the version in four lines",
    serve("invalid flags are all reported with status 2"),
    otherwise("the lines name Quorate and Node.js; the second one is etcd's"),
  ),
  row(
    "F3",
    "addresses to listen at need one to be told of",
    flags("listen URLs are validated, together with their advertise flags"),
  ),
  row(
    "F4",
    "what an address to listen at may be",
    flags("listen URLs are validated, together with their advertise flags"),
    inFile("server/transport/connection-mux")("listen URLs are read as etcd writes them"),
  ),
  row(
    "F5",
    "one way to find the first members",
    inFile("e2e/cli/discovery")("bootstrap methods are mutually exclusive"),
  ),
  row("F6", "bounds of heartbeats and elections", flags("heartbeat and election timeouts have etcd's limits")),
  row("F7", "the first cluster goes by the name", flags("--initial-cluster defaults to the name and peer URLs")),
  row(
    "F8",
    "how signals end it",
    serve("SIGTERM and SIGINT shut down gracefully and are re-raised"),
    serve("a second signal exits immediately"),
  ),
  row("F9", "systemd is told", serve("systemd is notified when the member is ready")),
  row(
    "F10",
    "variables stand for flags",
    flags("precedence is command line, QUORATE_, ETCD_, config file, default"),
    flags("unknown environment variables produce a warning"),
  ),
  row("F11", "features that are switched", flags("feature gates are parsed and validated")),
  row(
    "F12",
    "a proxy for TCP, and one for gRPC",
    inFile("server/proxy/process")("gateway start"),
    inFile("server/proxy/process")("grpc-proxy start"),
  ),
  row("Y1", "a file's maps for TLS", maps, file),
  row("Y2", "lists in texts, and lists", file),
  row("Y3", "times in nanoseconds", file),
  row("Y4", "a file's map for discovery", maps),
  row("Y5", "a file's map for sockets", maps),
  row(
    "Y6",
    "flags without a key",
    inFile("e2e/cli/sample-file")("a member starts with every key of etcd's sample configuration"),
    otherwise("a file may have a key for every flag but those that only make sense typed"),
  ),
  row(
    "Y7",
    "keys that nobody knows",
    file,
    inFile("e2e/cli/sample-file")("a member starts with every key of etcd's sample configuration"),
  ),
  row("Y8", "keys of older versions", maps, flags("deprecated aliases set their replacement flag")),
  row("P1", "messages between members", ownPeers),
  row("P2", "members and hashes for members", ownPeers),
  row("P3", "leases between members", ownPeers),
  row("P4", "versions between members", ownPeers),
  row(
    "P5",
    "the cluster's id between members",
    ownPeers,
    inFile("server/transport/member-peer-tls")("members over TLS: --peer-auto-tls makes a certificate on each"),
  ),
];

const lessor = inFile("server/replica/lessor");
const compactor = inFile("server/replica/auto-compactor");

/** N1 and N2 are in surface.ts, because cases refer to them. */
export const limitRows: readonly Row[] = [
  row(
    "N3",
    "operations of a txn",
    cases("small-limits: three operations and four", "kv-txn-check: the budget of nested txns"),
  ),
  row("N4", "the quota", cases("small-quota: a full store"), flags("defaults match etcd's")),
  row(
    "N5",
    "entries between snapshots",
    otherwise("the store flushes by its own rule; a snapshot is made when a member needs one"),
  ),
  row(
    "N6",
    "entries that are kept for who is behind",
    flags("defaults match etcd's"),
    inFile("server/replica/cluster")("a follower that fell behind the log"),
  ),
  row(
    "N7",
    "heartbeats and elections",
    flags("defaults match etcd's"),
    flags("heartbeat and election timeouts have etcd's limits"),
  ),
  row("N8", "the time of a request", inFile("server/replica/read-index")("without a leader, a read waits")),
  row(
    "N9",
    "how long members are connected before others change",
    inFile("server/replica/cluster")("strict reconfiguration"),
  ),
  row(
    "N10",
    "when a learner is ready",
    inFile("server/replica/cluster")("a learner is added, caught up, promoted only when it is"),
  ),
  row(
    "N11",
    "what may wait to be applied",
    inFile("server/replica/admission")("proposals are rejected when more than 5000"),
  ),
  row(
    "N12",
    "commits of the store",
    inFile("server/replica/single-member")("the store is flushed automatically"),
    otherwise("the log is what makes writes safe, so the store is written every few seconds, in large batches"),
  ),
  row(
    "N13",
    "steps of a compaction",
    inFile("server/replica/single-member")("a physical compaction resolves"),
    otherwise("steps go by the time they take, so that others get their turn on any machine"),
  ),
  row(
    "N14",
    "compactions by the clock",
    compactor("periodic: first compacts"),
    compactor("revision: compacts every five minutes"),
  ),
  row(
    "N15",
    "batches and buffers of watches",
    cases("quick-progress: an idle watcher hears of progress"),
    inFile("server/watch/limits")("many stalled clients use bounded memory"),
    otherwise("buffers are counted in bytes and shared, not in messages for each stream"),
  ),
  row(
    "N16",
    "times of leases, and how many end at once",
    lessor("100,000 leases that expire together"),
    lessor("checkpoints keep leader changes"),
  ),
  row(
    "N17",
    "raft's messages, and elections that ask before",
    inFile("server/raft/mutations", "stress-test")("the rules hold without a mutant"),
    flags("defaults match etcd's"),
  ),
  row(
    "N18",
    "files of the log",
    inFile("server/wal/release")("concurrent releases leave no gap"),
    otherwise("files are given up by what members still need, and used again"),
  ),
  row("N19", "simple tokens", cases("accounts: logins"), flags("defaults match etcd's")),
  row(
    "N20",
    "leases that locks make themselves",
    inFile("server/services/concurrency")("a lock without a lease gets a 60-second lease that is not renewed"),
  ),
  row("N21", "what a Go client sends at most", otherwise("a limit of that client, not of the server")),
  row("N22", "ids in hexadecimal", inFile("e2e/cli/etcdctl-same")("output matches etcdctl")),
];
