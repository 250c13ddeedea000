// The health monitor behind the overview page.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import {
  type HealthIntervals,
  HealthMonitor,
  withKnownMembers,
  withoutResolved,
} from "../../../tools/console/health/health-monitor.ts";
import { HealthRecord } from "../../../tools/console/health/record.ts";
import type { Overview } from "../../../tools/console/shared/overview.ts";
import type { ErrorResponse } from "../../../tools/console/shared/session.ts";
import { type ClusterReport, evaluateChecks, probeEndpoints, reportCluster } from "../../../tools/diagnostics/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { enableAccounts } from "../diagnostics/enable-auth.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

interface Fixture extends AsyncDisposable {
  readonly monitor: HealthMonitor;
  readonly client: Client;
  /** The per-member clients cloned from `client`. */
  readonly members: readonly Client[];
}

async function startMonitor(
  { endpoint }: Pick<TestServer, "endpoint">,
  intervals: Partial<HealthIntervals>,
  clock: Clock = systemClock,
): Promise<Fixture> {
  const monitor = new HealthMonitor({ clock, tls: undefined, logger: silentLogger, intervals });
  const client = await connect(endpoint);
  const members: Client[] = [];
  const clone = client.clone.bind(client);
  client.clone = (options) => {
    const member = clone(options);
    members.push(member);
    return member;
  };
  return {
    monitor,
    client,
    members,
    async [Symbol.asyncDispose]() {
      await monitor.close();
      await client.close();
    },
  };
}

test("concurrent requests share one poll, and polling stops when idle", async () => {
  await using server = await startTestServer();
  const intervals = { intervalMs: 5, secondPollDelayMs: 5, retentionMs: 600_000, timeoutMs: 30_000 };
  // Skip the clock forward explicitly, so that a slow machine cannot trigger the idle timeout.
  let skippedMs = 0;
  const clock: Clock = { ...systemClock, nowMs: () => systemClock.nowMs() + skippedMs };
  await using fixture = await startMonitor(server, intervals, clock);
  const { monitor, client, members } = fixture;
  const shown = await Promise.all(Array.from({ length: 50 }, () => monitor.snapshot(client)));
  assert.equal(members.length, 1);
  assert.deepEqual(new Set(shown.map(({ timeline }) => timeline.agesMs.length)), new Set([1]));
  const [browserPage] = shown;
  assert.equal(browserPage?.members[0]?.role, "leader");
  assert.equal(browserPage.members[0].outage, undefined);
  await waitFor("a request rate is reported", async () =>
    (await monitor.snapshot(client)).timeline.requestsPerSecond.some((rate) => rate !== null && rate > 0),
  );
  skippedMs = intervals.retentionMs;
  await waitFor("polling stops", () => members.every(({ state }) => state === "closed"));
  await monitor.snapshot(client);
  assert.equal(members.length, 2, "the next request restarts polling");
});

test("reports an unreachable member with the reason, and its recovery", async () => {
  await using server = await startTestServer();
  await using fixture = await startMonitor(server, { intervalMs: 5, secondPollDelayMs: 5, timeoutMs: 5_000 });
  const { monitor, client } = fixture;
  const outage = async () => (await monitor.snapshot(client)).members[0]?.outage;
  assert.equal(await outage(), undefined);
  server.partition();
  await waitFor("the member is unreachable", async () => (await outage()) !== undefined);
  const found = await outage();
  assert(found !== undefined && found.reason !== "" && !found.isLowerBound);
  server.heal();
  await waitFor("the member is reachable", async () => (await outage()) === undefined);
});

test("with auth enabled and no quorum, a running member is not reported as down", async () => {
  const servers = await quorateTarget().startCluster(2);
  await using survivor = servers[0]!;
  await using other = servers[1]!;
  await using client = await connect({ endpoints: survivor.endpoint, ...lenientLiveness });
  await waitFor("both members have published their client URLs", async () =>
    (await client.cluster.list()).members.every(({ clientUrls }) => clientUrls.length > 0),
  );
  const before = await reportCluster(client, { timeoutMs: 30_000 });
  await enableAccounts(client);
  await other.kill();
  await using root = client.clone({ credentials: { username: "root", password: "secret" } });
  let report = before;
  await waitFor("the survivor has no leader", async () => {
    report = await reportCluster(root, { timeoutMs: 1_000, knownMembers: before.members });
    return report.deadEndpoints.some(({ isLeaderless }) => isLeaderless);
  });
  const known = withKnownMembers(report, before);
  const findings = evaluateChecks({ report: known, ...(await probeEndpoints(known, {})) });
  assert.deepEqual(
    known.members.map(({ endpoint }) => endpoint),
    [survivor.endpoint, undefined],
  );
  assert(findings.some(({ code }) => code === "endpoint.leaderless"));
  assert.equal(known.members[1]?.failure?.code, "ECONNREFUSED");
});

test("keeps the member list and polls the other members when the only endpoint fails", async () => {
  const servers = await quorateTarget().startCluster(2);
  await using asked = servers[0]!;
  await using other = servers[1]!;
  await using fixture = await startMonitor(asked, { intervalMs: 50, secondPollDelayMs: 50 });
  const shown = async (): Promise<string> =>
    (await fixture.monitor.snapshot(fixture.client)).members
      .map(({ name, address, outage }) => `${name} ${outage === undefined ? address : "silent"}`)
      .join();
  await waitFor(
    "both members are reachable",
    async () => (await shown()) === `m1 ${asked.endpoint},m2 ${other.endpoint}`,
  );
  await asked.kill();
  // The client's only endpoint is down, so the member list must come from the other member.
  await waitFor("the stopped member is reported", async () =>
    (await fixture.monitor.snapshot(fixture.client)).findings.some(({ code }) => code === "member.dead"),
  );
  await waitFor("only one member is unreachable", async () => (await shown()) === `m1 silent,m2 ${other.endpoint}`);
});

test("the monitor stops using a user's credentials after that user logs out", async () => {
  await using server = await startTestServer();
  await using fixture = await startMonitor(server, { intervalMs: 5, secondPollDelayMs: 5 });
  const { monitor, client, members } = fixture;
  await monitor.snapshot(client);
  await client.close();
  await using next = await connect(server.endpoint);
  await monitor.snapshot(next);
  await waitFor("the first user's member client is closed", () => members[0]?.state === "closed");
  const { length } = (await monitor.snapshot(next)).timeline.agesMs;
  await waitFor("polling continues", async () => {
    const { timeline, members: shown } = await monitor.snapshot(next);
    return timeline.agesMs.length > length && shown[0]?.outage === undefined;
  });
});

test("health history is bounded", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const report = await reportCluster(client);
  const record = new HealthRecord(0, 60_000);
  for (let second = 0; second < 7_200; second++) {
    record.add({ ...report, leaderId: second % 2 === 0 ? report.leaderId : undefined }, second * 1000);
  }
  const { timeline, leaderChanges, omittedLeaderChanges } = record.snapshot(7_200_000);
  assert.equal(timeline.agesMs.length, 61);
  assert.deepEqual([leaderChanges.length, omittedLeaderChanges], [20, 7_179]);
});

test("the slow disk warning clears once recent fsyncs are fast", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const report = await reportCluster(client);
  const withSyncs = (quick: number, slow: number, readAtMs: number): ClusterReport => ({
    ...report,
    members: report.members.map((member) => {
      const buckets = [
        { seconds: 0.001, count: quick },
        { seconds: 1, count: quick + slow },
      ];
      const diskSync = { count: quick + slow, buckets };
      return { ...member, metrics: { ...member.metrics!, readAtMs, diskSync } };
    }),
  });
  const codesOf = (before: ClusterReport | undefined, now: ClusterReport): readonly string[] =>
    withoutResolved(evaluateChecks({ report: now, ...probes }), before, now).map(({ code }) => code);
  const probes = await probeEndpoints(report);
  const slow = withSyncs(1_000, 200, 0);
  assert(codesOf(undefined, slow).includes("disk.slow"));
  assert(codesOf(slow, withSyncs(1_000, 400, 60_000)).includes("disk.slow"), "the disk is still slow");
  assert(!codesOf(slow, withSyncs(9_000, 200, 60_000)).includes("disk.slow"), "the disk has recovered");
});

test("with auth enabled, the overview requires a login", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  for (const name of ["root", "ada"]) await client.auth.users.add(name, "secret");
  await client.auth.users.grantRole("root", "root");
  await client.auth.enable();
  await using shown = await startConsole({ endpoints: server.endpoint });
  const rejected = await callApi<ErrorResponse>(shown, "/overview");
  assert.equal(rejected.body.error.code, "LOGIN_REQUIRED");
  const { cookie } = await callApi(shown, "/login", { body: { name: "ada", password: "secret" } });
  const { body } = await callApi<Overview>(shown, "/overview", { cookie });
  assert.equal(body.members[0]?.outage, undefined);
  assert.equal(body.members[0]?.role, "leader");
  await callApi(shown, "/logout", { body: {}, cookie });
  assert.equal((await callApi(shown, "/overview", { cookie })).status, 401);
});

test("switches to the caller's credentials when the cluster refuses those of the monitor", async () => {
  await using server = await quorateTarget().start();
  await using client = await connect({
    endpoints: server.endpoint,
    credentials: { username: "root", password: "secret" },
  });
  await using shown = await startConsole({ endpoints: server.endpoint });
  const logIn = async (name: string) => (await callApi(shown, "/login", { body: { name, password: "secret" } })).cookie;
  const expectCurrent = async (cookie: string | undefined): Promise<void> => {
    const { revision } = await client.kv.put("changed", "");
    await waitFor("the overview has a later sample", async () => {
      const [member] = (await callApi<Overview>(shown, "/overview", { cookie })).body.members;
      assert.doesNotMatch(member?.outage?.reason ?? "", /authentication failed|user name/);
      return (member?.revision ?? 0) >= revision;
    });
  };
  await expectCurrent(undefined);
  await client.auth.roles.add("root");
  for (const name of ["root", "bob"]) {
    await client.auth.users.add(name, "secret");
    await client.auth.users.grantRole(name, "root");
  }
  await client.auth.enable();
  await expectCurrent(await logIn("bob"));
  await client.auth.users.changePassword("bob", "another");
  await expectCurrent(await logIn("root"));
});
