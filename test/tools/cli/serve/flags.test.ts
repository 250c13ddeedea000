// Server flags: coverage of etcd's flags, value syntax, precedence of sources, and error reporting.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { totalmem } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { parseDurationMs } from "../../../../lib/text/value-syntax.ts";
import { defaultMemoryBudgetBytes } from "../../../../server/member/memory.ts";
import type { Environment } from "../../../../tools/cli/client/flag-values.ts";
import { parseConfig } from "../../../../tools/cli/serve/config-file.ts";
import { faultOf, parseBoolean, parseInteger } from "../../../../tools/cli/serve/flag-value.ts";
import {
  featureGates,
  flagGroups,
  flagsByName,
  ignoredFlags,
  olderFlags,
} from "../../../../tools/cli/serve/flags-table.ts";
import { serveHelp } from "../../../../tools/cli/serve/help.ts";
import { type Resolved, resolveConfig, type ServeConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { formatProblems, type Problem } from "../../../../tools/cli/serve/setting.ts";
import { scopedTempDir } from "../../../support/temp-dir.ts";
import { etcdFlags, etcdGates, etcdIgnored } from "./etcd-flags.ts";

const resolve = (args: readonly string[], environment: Environment = {}): Promise<Resolved> =>
  resolveConfig(args, environment);

async function configOf(args: readonly string[], environment: Environment = {}): Promise<ServeConfig> {
  const resolved = await resolve(args, environment);
  assert(resolved.kind === "config", resolved.kind === "problems" ? formatProblems(resolved.problems) : resolved.kind);
  return resolved.config;
}

async function problemsOf(args: readonly string[], environment: Environment = {}): Promise<readonly Problem[]> {
  const resolved = await resolve(args, environment);
  assert(resolved.kind === "problems", `expected problems, found ${resolved.kind}`);
  return resolved.problems;
}

/** Runs `body` with a configuration file of this content. */
async function withFile<T>(content: string, body: (path: string) => Promise<T>): Promise<T> {
  using dir = scopedTempDir();
  const path = join(dir.path, "etcd.conf.yml");
  writeFileSync(path, content);
  return await body(path);
}

test("every etcd flag and feature gate is defined exactly once", () => {
  const all = [...flagGroups.flatMap(({ flags }) => flags), ...olderFlags, ...ignoredFlags].map(({ name }) => name);
  assert.equal(new Set(all).size, all.length);
  const beside = flagGroups.find(({ title }) => title === "Sidecars")!;
  const own = ["help", "max-feature-version", "memory-budget-bytes", ...beside.flags.map(({ name }) => name)];
  own.push("pki-dir", "advertise-host", "shared-ca-dir", "tls-san", "client-cert-allowed-cn");
  own.push("join", "token", "token-file", "rejoin-file", "auto-remove-members-after", "moved-members");
  own.push("initial-snapshot", "max-session-ttl", "kubernetes-statefulset");
  own.push("audit-log", "audit-log-writes");
  own.push("history-retention", "auto-defrag", "auto-disarm", "backup-location", "backup-interval", "max-backups");
  assert.deepEqual(all.toSorted(), [...etcdFlags, ...etcdIgnored, ...own].toSorted());
  assert.deepEqual(featureGates.map(({ name }) => name).toSorted(), etcdGates.toSorted());
});

test("every default is valid, and every deprecated alias refers to an existing flag", () => {
  for (const flag of flagsByName.values()) {
    const { effect } = flag;
    if (effect.kind === "renamed") {
      const target = flagsByName.get(effect.target);
      assert(target !== undefined && target.effect.kind !== "renamed", flag.name);
      if (effect.gate === undefined) assert.equal(flag.type, target.type, flag.name);
      else assert(etcdGates.includes(effect.gate), flag.name);
    } else assert.equal(faultOf(flag, flag.default), undefined, flag.name);
  }
});

test("defaults match etcd's, except for the data directory", async () => {
  const { member, log, warnings } = await configOf([]);
  assert.match(member.defaultRejoinFile ?? "", /state.quorate.rejoin-[0-9a-f]{16}\.json$/);
  assert.deepEqual(member, {
    name: "default",
    dataDir: "default.quorate",
    walDir: undefined,
    listenClientUrls: ["http://localhost:2379"],
    listenClientHttpUrls: [],
    advertiseClientUrls: ["http://localhost:2379"],
    listenMetricsUrls: [],
    listenPeerUrls: ["http://localhost:2380"],
    initialAdvertisePeerUrls: ["http://localhost:2380"],
    initialCluster: [{ name: "default", peerUrls: ["http://localhost:2380"] }],
    initialClusterState: "new",
    initialClusterToken: "etcd-cluster",
    defaultRejoinFile: member.defaultRejoinFile,
    forceNewCluster: false,
    strictReconfigCheck: true,
    maxLearners: 1,
    preVote: true,
    authToken: { kind: "simple" },
    authTokenTtlMs: 300_000,
    bcryptCost: 10,
    snapshotCatchUpEntries: 5000,
    enableGrpcGateway: true,
    enableV2: false,
    httpAccess: { corsOrigins: [], hostWhitelist: [] },
    clientTls: undefined,
    peerTls: undefined,
    verifyPeerAddresses: true,
    keepalive: { clientPingIntervalMinMs: 5000, serverPingAfterMs: 7_200_000, serverPingTimeoutMs: 20_000 },
    maxConcurrentStreams: 10_000,
    reusePort: false,
    heartbeatIntervalMs: 100,
    electionTimeoutMs: 1000,
    maxTxnOps: 128,
    maxRequestBytes: 1572864,
    auditLog: "default",
    auditLogWrites: false,
    slowCallMs: 300,
    slowApplyMs: 100,
    defragmentThresholdMegabytes: 0,
    quotaBytes: 2 * 1024 ** 3,
    memoryBudgetBytes: defaultMemoryBudgetBytes(process.constrainedMemory() ?? 0, totalmem()),
    autoCompaction: { mode: "adaptive", retentionMs: 86_400_000 },
    autoDefrag: true,
    autoDisarm: true,
    backup: {
      location: join(process.cwd(), "default.quorate", "backups"),
      intervalMs: 43_200_000,
      maxBackups: 5,
      isLocal: true,
    },
    maintenanceIntervals: {
      corruptCheckIntervalMs: 3_600_000,
      corruptCheckDelayMs: 30_000,
      compactHashCheckIntervalMs: 60_000,
      scrubPeriodMs: 3_000_000,
    },
    initialCorruptCheck: false,
    watchProgressIntervalMs: 600_000,
    enablePprof: false,
    apiVersion: "3.6.0",
  });
  assert.deepEqual(log, { level: "info", format: undefined, outputs: ["stderr"], rotation: undefined });
  assert.deepEqual(warnings, []);
});

test("all Go flag syntaxes are accepted, and the last occurrence wins", async () => {
  const both = (url: string) => ["--advertise-client-urls", url];
  for (const args of [["--name=a"], ["--name", "a"], ["-name=a"], ["-name", "a"], ["--name=b", "--name", "a"]]) {
    assert.equal((await configOf(args)).member.name, "a", args.join(" "));
  }
  const { member } = await configOf(["--listen-client-urls=http://127.0.0.1:1,http://[::1]:2", ...both("http://a:1")]);
  assert.deepEqual(member.listenClientUrls, ["http://127.0.0.1:1", "http://[::1]:2"]);
  assert.equal((await configOf(["--data-dir=-x="])).member.dataDir, "-x=");
  assert.equal((await configOf(["--data-dir="])).member.dataDir, "");
  assert.equal((await configOf(["--pre-vote=f"])).member.preVote, false);
  assert.equal((await configOf(["--pre-vote=f", "--pre-vote"])).member.preVote, true);
  assert.equal((await problemsOf(["--pre-vote", "false"]))[0]?.suggestion, "--pre-vote=false");
});

test("auto-compaction retention accepts hours, a duration or revisions", async () => {
  const autoCompactionOf = async (...args: string[]) =>
    (await configOf(args.map((arg) => `--auto-compaction-${arg}`))).member.autoCompaction;
  const hourMs = 3_600_000;
  assert.equal(await autoCompactionOf("mode=revision"), undefined);
  assert.equal(await autoCompactionOf("retention=0s"), undefined);
  assert.deepEqual(await autoCompactionOf("retention=8"), { mode: "periodic", retentionMs: 8 * hourMs });
  assert.deepEqual(await autoCompactionOf("retention=90m"), { mode: "periodic", retentionMs: 1.5 * hourMs });
  const revisions = await autoCompactionOf("mode=revision", "retention=1000");
  assert.deepEqual(revisions, { mode: "revision", retentionRevisions: 1000 });
  for (const args of [["retention=-1"], ["retention=soon"], ["mode=revision", "retention=5m"]]) {
    const problems = await problemsOf(args.map((arg) => `--auto-compaction-${arg}`));
    assert.deepEqual(
      problems.map(({ label }) => label),
      ["--auto-compaction-retention"],
    );
  }
});

test("--history-retention applies unless etcd's auto-compaction flags are set", async () => {
  const own = await configOf(["--history-retention=72h", "--auto-compaction-mode=periodic"]);
  assert.deepEqual(own.member.autoCompaction, { mode: "adaptive", retentionMs: 72 * 3_600_000 });
  const both = await configOf(["--history-retention=72h", "--auto-compaction-retention=0"]);
  assert.equal(both.member.autoCompaction, undefined);
  assert.match(both.warnings.join(), /--history-retention is ignored/);
  assert.equal((await problemsOf(["--history-retention=0s"]))[0]?.label, "--history-retention");
});

test("backup flags are validated, and credentials in the location are not repeated", async () => {
  const { member } = await configOf(["--backup-location=s3://b/p"]);
  assert.deepEqual(member.backup, { location: "s3://b/p", intervalMs: 3_600_000, maxBackups: 72 });
  assert.match(
    (await configOf(["--max-backups=5", "--backup-location=none"])).warnings.join(),
    /no effect, because backups/,
  );
  const problems = await problemsOf(["--backup-location=s3://k:hunter2@b", "--backup-interval=0s", "--max-backups=0"]);
  assert.deepEqual(
    problems.map(({ label }) => label),
    ["--backup-interval", "--max-backups", "--backup-location"],
  );
  assert.doesNotMatch(JSON.stringify(problems), /hunter2/);
});

test("flag values are parsed as in Go", () => {
  for (const text of ["1", "t", "T", "true", "True", "TRUE"]) assert.equal(parseBoolean(text), true);
  for (const text of ["0", "f", "F", "false", "False", "FALSE"]) assert.equal(parseBoolean(text), false);
  for (const text of ["", "yes", "tRUE", "01"]) assert.equal(parseBoolean(text), undefined);
  assert.deepEqual(["0", "-5", "+7", "0x1f", "010", "1_000"].map(parseInteger), [0, -5, 7, 31, 8, 1000]);
  assert.deepEqual(["", "1.5", "1e3", "abc", "99999999999999999999"].map(parseInteger), Array(5).fill(undefined));
  const durations = {
    "1h30m": 5_400_000,
    "1.5s": 1500,
    "100ms": 100,
    "250us": 0.25,
    "0": 0,
    "-2s": -2000,
    ".5m": 30_000,
  };
  for (const [text, ms] of Object.entries(durations)) assert.equal(parseDurationMs(text), ms, text);
  for (const text of ["", "5", "s", "5 s", "1w", "5sec"]) assert.equal(parseDurationMs(text), undefined, text);
});

test("precedence is command line, QUORATE_, ETCD_, config file, default", async () => {
  const file =
    "name: from-file\ndata-dir: file-dir\nmax-txn-ops: 5\nheartbeat-interval: 50\ninitial-cluster-token: t\n";
  await withFile(file, async (path) => {
    const environment = {
      ETCD_CONFIG_FILE: path,
      ETCD_NAME: "from-etcd",
      ETCD_DATA_DIR: "etcd-dir",
      ETCD_MAX_TXN_OPS: "6",
      QUORATE_NAME: "from-quorate",
      QUORATE_DATA_DIR: "quorate-dir",
      QUORATE_HEARTBEAT_INTERVAL: "",
    };
    const { member } = await configOf(["--name=from-flag"], environment);
    assert.equal(member.name, "from-flag");
    assert.equal(member.dataDir, "quorate-dir");
    assert.equal(member.maxTxnOps, 6);
    assert.equal(member.heartbeatIntervalMs, 50, "an empty variable is none");
    assert.equal(member.initialClusterToken, "t");
    assert.equal(member.electionTimeoutMs, 1000);
    const other = await configOf(["--config-file", path]);
    assert.equal(other.member.name, "from-file");
  });
});

test("unknown environment variables produce a warning with a suggestion", async () => {
  const { warnings } = await configOf([], {
    ETCD_NAM: "x",
    QUORATE_VERSION: "1",
    ETCDCTL_API: "3",
    ETCD_VERIFY: "all",
  });
  assert.deepEqual(warnings, [
    "unrecognized environment variable QUORATE_VERSION",
    "unrecognized environment variable ETCD_NAM; did you mean ETCD_NAME?",
  ]);
});

test("the API version can be overridden only by an environment variable", async () => {
  assert.equal((await configOf([], { QUORATE_API_VERSION: "3.5.7" })).member.apiVersion, "3.5.7");
  assert.equal((await problemsOf([], { QUORATE_API_VERSION: "new" }))[0]?.label, "QUORATE_API_VERSION");
});

test("the config file uses etcd's format (TLS maps, lists, nanoseconds), and unknown keys produce warnings", async () => {
  const content = `
name: 007
data-dir:
initial-cluster-token: 1e3
listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2
advertise-client-urls:
  - http://a:1
  - http://b:2
watch-progress-notify-interval: 5000000000
initial-cluster: "007=http://localhost:2380"
client-transport-security:
  cert-file:
  client-cert-auth: false
peer-transport-security:
  cert-file: ""
  allowed-cn: []
  nonsense: 1
log-outputs: [stderr, default]
discovery-proxy:
proxy: 'off'
nmae: x
`;
  await withFile(content, async (path) => {
    const { member, log, warnings } = await configOf(["--config-file", path]);
    assert.equal(member.name, "007");
    assert.equal(member.dataDir, "007.quorate");
    assert.equal(member.initialClusterToken, "1e3");
    assert.deepEqual(member.listenClientUrls, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
    assert.deepEqual(member.advertiseClientUrls, ["http://a:1", "http://b:2"]);
    assert.equal(member.watchProgressIntervalMs, 5000);
    assert.deepEqual(log.outputs, ["stderr"]);
    assert.deepEqual(warnings, [
      `ignoring unknown configuration key peer-transport-security.nonsense in ${path}`,
      `ignoring unknown configuration key nmae in ${path}; did you mean name?`,
    ]);
  });
});

test("nested TLS, discovery and socket settings map to the same flags as in etcd", () => {
  const content = `
client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: ca, client-cert-auth: true, auto-tls: true, allowed-hostname: [h1, h2]}
peer-transport-security: {cert-file: pc, allowed-cn: [x], allowed-hostname: [y], skip-client-san-verification: true}
discovery-config: {token: t, client: {endpoints: [e1, e2], dial-timeout: 1000000, secure: {cert: dc, insecure-transport: true}, auth: {username: u, password: p}}}
socket-options: {reuse-port: true, reuse-address: false}
experimental-snapshot-catch-up-entries: 7
`;
  const { settings, problems, warnings } = parseConfig(content, "f");
  assert.deepEqual([problems, warnings], [[], []]);
  assert.deepEqual(Object.fromEntries(settings.map(({ flag, text }) => [flag.name, text])), {
    "cert-file": "c",
    "key-file": "k",
    "trusted-ca-file": "ca",
    "client-cert-auth": "true",
    "auto-tls": "true",
    "client-cert-allowed-hostname": "h1,h2",
    "peer-cert-file": "pc",
    "peer-cert-allowed-cn": "x",
    "peer-cert-allowed-hostname": "y",
    "peer-skip-client-san-verification": "true",
    "discovery-token": "t",
    "discovery-endpoints": "e1,e2",
    "discovery-dial-timeout": "1000000ns",
    "discovery-cert": "dc",
    "discovery-insecure-transport": "true",
    "discovery-user": "u",
    "discovery-password": "p",
    "socket-reuse-port": "true",
    "socket-reuse-address": "false",
    "experimental-snapshot-catchup-entries": "7",
  });
});

test("an unreadable, malformed or mistyped configuration file is reported", async () => {
  const missing = await problemsOf(["--config-file", "/nonexistent/etcd.yml"]);
  assert.match(missing[0]?.found ?? "", /ENOENT/);
  await withFile("name: [a\n", async (path) => {
    assert.equal((await problemsOf(["--config-file", path]))[0]?.label, path);
    writeFileSync(path, "data-dir: caf\u00e9\n", "latin1");
    assert.match((await problemsOf(["--config-file", path]))[0]?.found ?? "", /it is not UTF-8 text/);
  });
  await withFile("- a\n", async (path) => {
    assert.equal((await problemsOf(["--config-file", path]))[0]?.found, "a scalar or a sequence");
  });
  await withFile("max-txn-ops: {a: 1}\nheartbeat-interval: soon\n", async (path) => {
    const labels = (await problemsOf(["--config-file", path])).map(({ label }) => label);
    assert.deepEqual(labels, [`max-txn-ops in ${path}`, `heartbeat-interval in ${path}`]);
  });
});

test("--max-request-bytes is limited to what peers can replicate", async () => {
  const most = 32 * 1024 * 1024;
  assert.equal((await resolve([`--max-request-bytes=${most}`], {})).kind, "config");
  const problems = await problemsOf([`--max-request-bytes=${most + 1}`]);
  assert.deepEqual(
    problems.map(({ label, suggestion }) => [label, suggestion]),
    [["--max-request-bytes", `--max-request-bytes=${most}`]],
  );
});

test("unusable TLS versions and cipher suites are rejected with the flags, before any file is created", async () => {
  for (const [args, found] of [
    [["--cipher-suites=TLS_NOTHING"], /unexpected TLS cipher suite "TLS_NOTHING"/],
    [["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], /greater than max version/],
    [["--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"], /only TLS1.3/],
  ] as const) {
    const problems = await problemsOf(args);
    assert.deepEqual(
      problems.map(({ label }) => label),
      [args.map((arg) => arg.split("=")[0]).join(", ")],
    );
    assert.match(problems[0]!.found, found);
  }
});

test("all configuration errors are reported together, with suggestions", async () => {
  await withFile("max-txn-ops: 0\n", async (path) => {
    const problems = await problemsOf(
      [
        "--heartbeat-interval=abc",
        "--lisen-client-urls=x",
        "stray",
        "--listen-client-urls=http://example.com:1",
        "--proxy=on",
        "--feature-gates=Nope=true,LeaseCheckpoint=maybe",
        "--election-timeout=60000",
        "--log-level=loud",
        "--config-file",
        path,
      ],
      { ETCD_DISCOVERY: "http://x/y", QUORATE_GRPC_KEEPALIVE_TIMEOUT: "soon" },
    );
    const labels = problems.map(({ label }) => label).toSorted();
    const expected = [
      "--advertise-client-urls",
      "--election-timeout",
      "--feature-gates",
      "--feature-gates",
      "--heartbeat-interval",
      "--lisen-client-urls",
      "--listen-client-urls",
      "--log-level",
      "--proxy",
      "ETCD_DISCOVERY",
      "QUORATE_GRPC_KEEPALIVE_TIMEOUT",
      `max-txn-ops in ${path}`,
      "stray",
    ];
    assert.deepEqual(labels, expected.toSorted());
    for (const { found, expected: wanted, suggestion } of problems)
      assert(found !== "" && wanted !== "" && suggestion !== "");
    const text = formatProblems(problems);
    assert.match(text, /^quorate: invalid configuration \(13 errors\)\n/);
    assert.match(
      text,
      /--heartbeat-interval\n {4}found: {5}"abc"\n {4}expected: {2}an integer\n {4}try: {7}--heartbeat-interval=100\n/,
    );
  });
});

test("a flag without a value does not consume the next flag", async () => {
  const problems = await problemsOf(["--name", "--data-dir", "d"]);
  assert.deepEqual(
    problems.map(({ label, found }) => [label, found]),
    [["--name", "no value"]],
  );
  assert.equal((await problemsOf(["--data-dir"]))[0]?.found, "no value");
});

test("ineffective flags produce warnings, and unsupported flags are rejected", async () => {
  const harmless = ["--max-wals=9", "--raft-read-timeout=7s", "--metrics=extensive", "--snapshot=1"];
  assert.equal((await configOf(harmless)).warnings.length, 4);
  const defaults = ["--max-wals=5", "--grpc-keepalive-interval=2h", "--proxy=off", "--cors=*"];
  assert.deepEqual((await configOf(defaults)).warnings, []);
  const refused = [...flagsByName.values()].filter(({ effect }) => effect.kind === "unsupported");
  assert.deepEqual(refused.map(({ name }) => name).toSorted(), ["discovery", "proxy"], "nothing else stops a start");
  for (const flag of refused) {
    const other = flag.choices?.find((choice) => choice !== flag.default) ?? otherThan(flag.type);
    const [problem] = await problemsOf([`--${flag.name}=${other}`]);
    assert.equal(problem?.label, `--${flag.name}`);
    assert.match(problem.expected, /: ./, "says why");
  }
});

function otherThan(type: string): string {
  if (type === "boolean") return "true";
  return type === "duration" ? "7s" : type === "integer" ? "7" : "x";
}

test("deprecated aliases set their replacement flag, and a later flag overrides them", async () => {
  const old = "--experimental-watch-progress-notify-interval";
  assert.equal((await configOf([`${old}=2s`])).member.watchProgressIntervalMs, 2000);
  const { member } = await configOf([`${old}=2s`, "--watch-progress-notify-interval=3s"]);
  assert.equal(member.watchProgressIntervalMs, 3000);
  const checks = await configOf(["--experimental-corrupt-check-time=5m", "--compact-hash-check-time=10s"]);
  assert.equal(checks.member.maintenanceIntervals.corruptCheckIntervalMs, 300_000);
  assert.equal(checks.member.maintenanceIntervals.compactHashCheckIntervalMs, 10_000);
  assert.equal((await configOf(["--experimental-enable-lease-checkpoint"])).warnings.length, 1);
});

test("feature gates are parsed and validated", async () => {
  for (const flag of ["--feature-gates=InitialCorruptCheck=true", "--experimental-initial-corrupt-check=true"]) {
    const { member, warnings } = await configOf([flag]);
    assert.deepEqual({ compares: member.initialCorruptCheck, warnings }, { compares: true, warnings: [] });
  }
  assert.deepEqual((await configOf(["--feature-gates=FastLeaseKeepAlive=true, LeaseCheckpoint=false"])).warnings, []);
  assert.equal((await configOf(["--feature-gates=AllAlpha=true,LeaseCheckpoint=true"])).warnings.length, 1);
  assert.equal((await problemsOf(["--feature-gates=LeaseCheckpoint"])).length, 1);
});

test("listen URLs are validated, together with their advertise flags", async () => {
  const bad = ["http://example.com:1", "http://127.0.0.1", "ftp://127.0.0.1:1", "127.0.0.1:1", "https://127.0.0.1:1"];
  for (const url of [...bad, "http://127.0.0.1:99999", "http://127.0.0.1:1/path"]) {
    const problems = await problemsOf([`--listen-client-urls=${url}`, "--advertise-client-urls=http://a:1"]);
    assert.deepEqual(
      problems.map(({ label }) => label),
      ["--listen-client-urls"],
      url,
    );
  }
  for (const url of [
    "http://127.0.0.1:0",
    "http://[::1]:1",
    "http://localhost:1",
    "unix://a.sock",
    "http://0.0.0.0:1",
  ]) {
    await configOf([`--listen-client-urls=${url}`, "--advertise-client-urls=http://example.com:1"]);
  }
});

test("a single member on loopback derives its other URLs, and any other member must advertise its own", async () => {
  const client = "http://127.0.0.1:12379";
  const urlsOf = async (...flags: string[]) => {
    const { member } = await configOf([`--listen-client-urls=${client}`, ...flags]);
    return [member.advertiseClientUrls, member.listenPeerUrls, member.initialAdvertisePeerUrls].flat();
  };
  assert.deepEqual(await urlsOf(), [client, "http://localhost:12380", "http://localhost:12380"]);
  assert.deepEqual(await urlsOf("--listen-peer-urls=http://[::1]:7"), [client, "http://[::1]:7", "http://[::1]:7"]);
  const asInEtcd = [client, "http://localhost:2380", "http://localhost:2380"];
  assert.deepEqual(await urlsOf(`--advertise-client-urls=${client}`), asInEtcd);
  for (const flag of [
    "--listen-client-urls=http://0.0.0.0:12379",
    "--listen-client-urls=http://10.0.0.1:12379",
    "--listen-client-urls=http://127.0.0.1:0",
    "--listen-peer-urls=http://0.0.0.0:2380",
    "--initial-advertise-peer-urls=http://localhost:2380",
    "--initial-cluster=default=http://localhost:2380",
    "--initial-cluster-state=existing",
    "--join=http://127.0.0.1:1",
    "--discovery-srv=example.com",
  ]) {
    const problems = await problemsOf([flag], { ETCD_LISTEN_CLIENT_URLS: client });
    assert.deepEqual(
      problems.map(({ label }) => label),
      ["--advertise-client-urls"],
      flag,
    );
  }
});

test("--initial-cluster defaults to the name and peer URLs, and must match them if set", async () => {
  assert.deepEqual((await configOf(["--name=a"])).member.initialCluster, [
    { name: "a", peerUrls: ["http://localhost:2380"] },
  ]);
  const peer = "--initial-advertise-peer-urls=http://127.0.0.1:5";
  assert.deepEqual((await configOf([peer])).member.initialCluster, [
    { name: "default", peerUrls: ["http://127.0.0.1:5"] },
  ]);
  const problemIn = async (cluster: string) => (await problemsOf([peer, `--initial-cluster=${cluster}`]))[0]?.label;
  for (const cluster of ["b=http://127.0.0.1:5", "default=http://127.0.0.1:6", "http://127.0.0.1:5", ","]) {
    assert.equal(await problemIn(cluster), "--initial-cluster", cluster);
  }
  await configOf([peer, "--initial-cluster=default=http://127.0.0.1:5"]);
});

test("heartbeat and election timeouts have etcd's limits", async () => {
  await configOf(["--heartbeat-interval=200", "--election-timeout=1000"]);
  await configOf(["--heartbeat-interval=10000", "--election-timeout=50000"]);
  assert.equal((await problemsOf(["--heartbeat-interval=201"]))[0]?.label, "--election-timeout");
  assert.equal((await problemsOf(["--election-timeout=50001"]))[0]?.label, "--election-timeout");
  assert.equal((await problemsOf(["--heartbeat-interval=0"]))[0]?.label, "--heartbeat-interval");
  assert.equal((await configOf(["--watch-progress-notify-interval=1ms"])).member.watchProgressIntervalMs, 100);
  assert.equal((await configOf(["--quota-backend-bytes=-1"])).member.quotaBytes, 0);
  assert.equal((await configOf(["--quota-backend-bytes=5"])).member.quotaBytes, 5);
});

test("logging flags set outputs, level and rotation", async () => {
  const { log } = await configOf([
    "--log-outputs=a.log",
    "--log-level=debug",
    "--log-format=console",
    "--enable-log-rotation",
    '--log-rotation-config-json={"maxsize": 1, "maxbackups": 3}',
  ]);
  assert.deepEqual(log, {
    level: "debug",
    format: "console",
    outputs: ["a.log"],
    rotation: { maxSizeBytes: 1024 * 1024, maxBackups: 3, maxAgeDays: 0, isLocalTime: false, compresses: false },
  });
  assert.deepEqual((await configOf(["--log-outputs=systemd/journal,default"])).log.outputs, ["stderr"]);
  assert.equal((await problemsOf(["--enable-log-rotation"])).length, 1);
  const rotating = ["--enable-log-rotation", "--log-outputs=a.log"];
  for (const json of ["{", "[]", '{"maxsize": -1}', '{"compress": true, "maxage": "x"}', '{"what": 1}']) {
    assert.equal((await problemsOf([...rotating, `--log-rotation-config-json=${json}`])).length, 1, json);
  }
});

test("help lists every flag by group, with its default", async () => {
  const text = await serveHelp("serve");
  for (const [name, { effect }] of flagsByName) if (effect.kind !== "ignored") assert(text.includes(`--${name}`), name);
  for (const { title } of flagGroups.filter(({ flags }) => flags.some(({ effect }) => effect.kind === "used"))) {
    assert(text.includes(`${title}:`), title);
  }
  assert.match(text, /--election-timeout .*\[default: 1000\]/);
  assert.equal((await resolve(["--help", "--nonsense"])).kind, "help");
  assert.equal((await resolve(["-h"])).kind, "help");
  assert.equal((await resolve(["--version"])).kind, "version");
});

test("a size with an unknown unit is rejected with the expected form", async () => {
  assert.equal((await configOf(["--memory-budget-bytes", "128MiB"])).member.memoryBudgetBytes, 2 ** 27);
  const [problem] = await problemsOf(["--memory-budget-bytes", "128megs"]);
  assert.match(problem!.expected, /a size such as/);
});

test("origins and host names are normalized, or rejected if no request can match them", async () => {
  const { member } = await configOf([
    "--cors=http://localhost:5173/,HTTPS://App.example:443,capacitor://localhost,null,*",
    "--host-whitelist=a.example,[::1],fd00::1,*",
  ]);
  assert.deepEqual(member.httpAccess, {
    corsOrigins: ["http://localhost:5173", "https://app.example", "capacitor://localhost", "null", "*"],
    hostWhitelist: ["a.example", "::1", "fd00::1", "*"],
  });
  for (const [given, advised] of [
    ["--cors=localhost:5173", "--cors=http://localhost:5173"],
    ["--cors=https://a.example/app", "--cors=https://a.example"],
    ["--cors=https://*.a.example", "--cors=https://app.example.com"],
    ["--host-whitelist=http://a.example", "--host-whitelist=a.example"],
    ["--host-whitelist=a.example:2379", "--host-whitelist=a.example"],
    ["--host-whitelist=a.example/v3", "--host-whitelist=a.example"],
    ["--host-whitelist=*.a.example", "--host-whitelist=etcd.example.com"],
  ] as const) {
    const advice = (await problemsOf([given])).map(({ suggestion }) => suggestion);
    assert.deepEqual(advice, [advised]);
  }
});
