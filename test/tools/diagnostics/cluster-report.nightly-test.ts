// Tests the cluster report for reachable and unreachable members, and the rates between two reports.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { evaluateChecks, probeEndpoints } from "../../../tools/diagnostics/doctor.ts";
import {
  type ClusterReport,
  type Histogram,
  quantile,
  ratesBetween,
  reportCluster,
  runDoctor,
} from "../../../tools/diagnostics/index.ts";
import { readMemberMetrics } from "../../../tools/diagnostics/member-metrics.ts";
import { eachTarget, lenientLiveness } from "../../sdk/harness.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateTarget, targets } from "../../support/server-under-test.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { waitFor } from "../../support/wait.ts";
import { unhurried } from "./each-server.ts";
import { enableAccounts } from "./enable-auth.ts";

eachTarget((world) => {
  test("reports a member's identity, status and metrics", async () => {
    const client = await world.connect();
    const before = await reportCluster(client, unhurried);
    for (let index = 0; index < 20; index++) await client.kv.put(`report/${index}`, "x");
    const after = await reportCluster(client, unhurried);

    const member = after.members[0]!;
    assert.equal(after.members.length, 1);
    assert.equal(member.name, "default");
    assert.equal(member.endpoint, world.server.endpoint);
    assert.deepEqual(member.peerUrls, [world.server.peerUrl]);
    assert.equal(member.isLeader, true);
    assert.equal(member.id, after.leaderId);
    assert.equal(member.failure, undefined);
    assert.match(member.version ?? "", /^\d+\.\d+\.\d+/);
    const { status, metrics, clock } = member;
    assert(status !== undefined && metrics !== undefined && clock !== undefined);
    assert.equal(status.lag, 0);
    assert.equal(status.revision, before.members[0]!.status!.revision + 20);
    assert(status.quotaBytes !== undefined && status.quotaBytes > 0);
    assert.equal(metrics.keys, 20);
    // The member shares our clock, so the offset range contains 0.
    assert(clock.aheadMinMs <= 0 && clock.aheadMaxMs >= 0, JSON.stringify(clock));
    assert.deepEqual(JSON.parse(JSON.stringify(after)).members[0].status, status);

    const [rates] = ratesBetween(before, after);
    assert(rates !== undefined);
    assert(rates.requestsPerSecond! * rates.seconds >= 20);
    assert(rates.diskSyncP99Seconds !== undefined && rates.diskSyncP99Seconds > 0);
    assert.deepEqual(ratesBetween(after, before), []);
  });

  test("reports an unreachable endpoint separately from the members", async () => {
    const client = await world.connect({ endpoints: [world.server.endpoint, "http://127.0.0.1:1"] });
    const { members, deadEndpoints } = await reportCluster(client, unhurried);
    assert.equal(members.length, 1);
    assert.deepEqual(
      deadEndpoints.map(({ url, failure }) => [url, failure?.code]),
      [["http://127.0.0.1:1", "ECONNREFUSED"]],
    );
  });
});

test("reports a stopped member and a stopped cluster with the cause", async (context) => {
  const target = quorateTarget();
  const servers = await target.startCluster(3);
  const client = await connect({ endpoints: servers.map(({ endpoint }) => endpoint), ...lenientLiveness });
  try {
    // The leader raises the version only while it is connected to all members, which can be after they are ready.
    await waitFor("the feature version is raised", async () => {
      const versions = (await reportCluster(client, unhurried)).members.map(({ metrics }) => metrics?.featureVersions);
      return versions.length === 3 && versions.every((one) => one !== undefined && one.current === one.supported);
    });
    await servers[1]!.kill();
    let report: ClusterReport | undefined;
    await waitFor("the others have a leader", async () => {
      report = await reportCluster(client, unhurried);
      // The survivors briefly keep reporting the stopped leader.
      const leader = report.members.find(({ isLeader, status }) => isLeader && status !== undefined);
      return leader !== undefined && report.members.filter(({ status }) => status?.leaderId === leader.id).length === 2;
    });
    assert.deepEqual(
      report!.members.map(({ name, failure, isLeader }) => [name, failure?.code, isLeader && failure !== undefined]),
      [
        ["m1", undefined, false],
        ["m2", "ECONNREFUSED", false],
        ["m3", undefined, false],
      ],
    );
    // Reuse this report: under load, another one could coincide with an election.
    const findings = evaluateChecks({ report: report!, ...(await probeEndpoints(report!, unhurried)) });
    const restless = report!.members.filter(({ metrics }) => (metrics?.leaderChanges ?? 0) >= 4);
    assert.deepEqual(
      findings.filter(({ level }) => level !== "good").map(({ code, values }) => [code, values["member"]]),
      [
        ["member.dead", "m2"],
        ["quorum.bare", undefined],
        ...restless.map(({ name }) => ["leader.flapping", name]),
        ["member.rejoin", "m2"],
      ],
    );
    await servers[2]!.kill();
    await waitFor("the last one knows that it is alone", async () => {
      const alone = await reportCluster(client, unhurried);
      assert.equal(alone.members.length, 3, "one member remembers all");
      return alone.leaderId === undefined;
    });
    const alarms = context.mock.method(client.maintenance, "alarms");
    const helpless = await runDoctor(client, unhurried);
    assert.equal(alarms.mock.callCount(), 0, "no member could respond");
    assert(helpless.some(({ code }) => code === "quorum.lost"));
    await servers[0]!.kill();
    const last = await reportCluster(client, { timeoutMs: 500 });
    assert.deepEqual(last.members, []);
    assert.equal(last.deadEndpoints.length, 3);
    assert.notEqual(last.failure, undefined);
    const end = await runDoctor(client, { timeoutMs: 500 });
    assert.deepEqual(
      end.map(({ code }) => code),
      ["endpoint.dead", "endpoint.dead", "endpoint.dead"],
    );
  } finally {
    await client.close({ revokeLeases: false });
    await Promise.all(servers.map((server) => server.dispose()));
  }
});

for (const target of targets()) {
  test(`${target.name}: reports a gRPC-only member without its metrics`, async () => {
    const [httpPort] = await freePorts(1);
    await using server = await target.start({ args: ["--listen-client-http-urls", `http://127.0.0.1:${httpPort}`] });
    await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
    const [member] = (await reportCluster(client, unhurried)).members;
    assert.deepEqual([member?.endpoint, member?.failure, member?.metrics], [server.endpoint, undefined, undefined]);
    assert(member?.status !== undefined);
  });
}

test("lists the members of a slow cluster", async () => {
  await using server = await startTestServer();
  await using proxy = await TcpProxy.start(server.endpoint);
  await using client = await connect({ endpoints: proxy.endpoint, ...lenientLiveness });
  await using near = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  proxy.delay(1100, "toClient");
  const { failure, members } = await reportCluster(client, { ...unhurried, clientOf: async () => near });
  assert.equal(failure, undefined);
  assert.notEqual(members[0]!.name, "");
});

test("with auth enabled and no quorum, doctor reports the missing leader instead of a login failure", async () => {
  const servers = await quorateTarget().startCluster(2);
  await using survivor = servers[0]!;
  await using other = servers[1]!;
  await using client = await connect({ endpoints: survivor.endpoint, ...lenientLiveness });
  await enableAccounts(client);
  await other.kill();
  const credentials = { username: "root", password: "secret" };
  await using root = await connect({ endpoints: survivor.endpoint, credentials, lazy: true });
  for (const asker of [client, root]) {
    await waitFor("the leader is missed, and nothing else", async () => {
      const findings = await runDoctor(asker, { timeoutMs: 1000 });
      return findings.map(({ code }) => code).join() === "endpoint.leaderless,endpoint.peers,quorum.unknown";
    });
  }
});

test("a member whose URL reaches another cluster is not reported as unstarted", async () => {
  await using server = await startTestServer();
  await using other = await quorateTarget().start();
  await using client = await connect({ endpoints: server.endpoint, ...lenientLiveness });
  await using astray = await connect({ endpoints: other.endpoint, ...lenientLiveness });
  const { members } = await reportCluster(client, { ...unhurried, clientOf: async () => astray });
  assert.equal(members[0]?.failure?.code, "OTHER_CLUSTER");
});

test("an abort signal cancels a report", async () => {
  const client = await connect({ endpoints: "http://127.0.0.1:1", lazy: true });
  await assert.rejects(reportCluster(client, { signal: AbortSignal.abort(new Error("enough")) }), /enough/);
  await client.close();
});

const histogram = (...counts: readonly number[]): Histogram => ({
  count: counts.at(-1)!,
  buckets: counts.slice(0, -1).map((count, index) => ({ seconds: 2 ** index, count })),
});

test("quantile interpolates within histogram buckets", () => {
  assert.equal(quantile(histogram(0, 0, 0), 0.99), undefined);
  assert.equal(quantile(histogram(100, 100, 100), 0.5), 0.5);
  assert.equal(quantile(histogram(50, 100, 100), 0.75), 1.5);
  assert.equal(quantile(histogram(50, 60, 100), 0.99), 2, "beyond the last bucket");
});

test("rates handle a counter reset after a restart", () => {
  const page = (calls: number): string =>
    [
      `grpc_server_handled_total{grpc_code="OK",grpc_method="Put"} ${calls}`,
      `grpc_server_handled_total{grpc_code="OK",grpc_method="Range"} 1`,
    ].join("\n");
  const report = (calls: number, atMs: number): ClusterReport =>
    ({ members: [{ id: "a", metrics: readMemberMetrics(page(calls), atMs) }] }) as unknown as ClusterReport;
  const rateOf = (from: number, to: number) => ratesBetween(report(from, 0), report(to, 2000))[0]?.requestsPerSecond;
  assert.equal(rateOf(100, 300), 100);
  assert.equal(rateOf(300, 99), 50);
});

test("metrics parsing sums series, filters by label and leaves missing metrics undefined", () => {
  const metrics = readMemberMetrics(
    [
      "# HELP grpc_server_handling_seconds Time",
      'grpc_server_handling_seconds_bucket{grpc_type="unary",grpc_method="Put",le="0.1"} 3',
      'grpc_server_handling_seconds_bucket{grpc_type="unary",grpc_method="Range",le="0.1"} 4',
      'grpc_server_handling_seconds_bucket{grpc_type="unary",grpc_method="Put",le="+Inf"} 5',
      'grpc_server_handling_seconds_bucket{grpc_type="bidi_stream",grpc_method="Watch",le="0.1"} 9',
      'grpc_server_handling_seconds_count{grpc_type="unary",grpc_service="quoratepb.Wait",grpc_method="Txn"} 7',
      'grpc_server_handling_seconds_count{grpc_type="unary",grpc_method="Lock"} 7',
      'grpc_server_handling_seconds_count{grpc_type="unary",grpc_method="Put"} 5',
      'grpc_server_handling_seconds_count{grpc_type="unary",grpc_method="Range"} 4',
      "process_open_fds 12",
      "os_fd_limit 1.048576e+06 1712345678000",
    ].join("\n"),
    0,
  );
  assert.deepEqual(metrics.latency, { count: 9, buckets: [{ seconds: 0.1, count: 7 }] });
  assert.equal(metrics.descriptorsOpen, 12);
  assert.equal(metrics.maxDescriptors, 1_048_576);
  assert.equal(metrics.diskSync, undefined);
  assert.equal(metrics.requestsHandled, undefined);
});
