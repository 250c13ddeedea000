// Tests the health checks on synthetic reports with one fault each, and on real clusters.
import assert from "node:assert/strict";
import { connect as connectTcp } from "node:net";
import { test } from "node:test";
import { createServer } from "node:tls";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import type { ClusterReport, MemberReport, StatusReport } from "../../../tools/diagnostics/cluster-report.ts";
import type { CheckContext } from "../../../tools/diagnostics/doctor/check-context.ts";
import { evaluateChecks } from "../../../tools/diagnostics/doctor.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { type MemberMetrics, readMemberMetrics } from "../../../tools/diagnostics/member-metrics.ts";
import { runInProcess } from "../cli/run-program.ts";
import { eachServer, unhurried } from "./each-server.ts";

const dayMs = 24 * 3600 * 1000;
const nowMs = Date.parse("2030-06-01T12:00:00Z");
const gigabyte = 1024 ** 3;

const status: StatusReport = {
  ...{ tookMs: 2, revision: 900, leaderId: "a1", raftIndex: 1000, lag: 0 },
  ...{ dbSizeBytes: gigabyte / 2, dbSizeInUseBytes: gigabyte / 2, usedBytes: gigabyte / 2, quotaBytes: 2 * gigabyte },
  errors: [],
};
const metrics: MemberMetrics = {
  ...readMemberMetrics("", 0),
  startedAtMs: nowMs - 10 * dayMs,
  diskSync: { count: 1000, buckets: [{ seconds: 0.004, count: 1000 }] },
  ...{ leaderChanges: 2, descriptorsOpen: 40, maxDescriptors: 1000 },
};

type Change = Partial<Omit<MemberReport, "status" | "metrics">> & {
  readonly status?: Partial<StatusReport> | null;
  readonly metrics?: Partial<MemberMetrics>;
};

function member(index: number, change: Change = {}): MemberReport {
  const url = `http://10.0.0.${index}:2379`;
  return {
    ...{ id: `a${index}`, name: `m${index}`, clientUrls: [url], peerUrls: [`http://10.0.0.${index}:2380`] },
    ...{ isLearner: false, isLeader: index === 1, endpoint: url, failure: undefined, version: "3.6.0" },
    ...{ addresses: [{ url, failure: undefined }], clock: { aheadMinMs: -700, aheadMaxMs: 310 } },
    ...change,
    status: change.status === null ? undefined : { ...status, ...change.status },
    metrics: { ...metrics, ...change.metrics },
  };
}

const release = (version: string): Change => ({ version, metrics: { productVersion: version } });

interface PatientChange extends Partial<Omit<CheckContext, "report">> {
  readonly members?: readonly MemberReport[];
  readonly report?: Partial<ClusterReport>;
}

function checkContext({
  members = [member(1), member(2), member(3)],
  report = {},
  ...rest
}: PatientChange = {}): CheckContext {
  return {
    report: {
      ...{ atMs: nowMs, clusterId: "c", leaderId: "a1", members, alarms: [], deadEndpoints: [], failure: undefined },
      endpoints: ["http://10.0.0.1:2379"],
      ...report,
    },
    ...{ peerPorts: [], certificates: [], skipsVerification: false, ownCertificateEndsAtMs: undefined },
    ...rest,
  };
}

const refused = { code: "ECONNREFUSED", reason: "connection refused" };
const dead: Change = { endpoint: undefined, failure: refused, version: undefined, status: null, metrics: {} };
const certificate = {
  ...{ url: "https://10.0.0.1:2379", isPeer: false, endsAtMs: nowMs + 300 * dayMs, names: "IP Address:10.0.0.1" },
  ...{ startsAtMs: 0, isForHost: true, distrust: undefined, issuers: [] },
};

test("a healthy cluster has only good findings", () => {
  const findings = evaluateChecks(checkContext({ certificates: [certificate] }));
  assert.deepEqual(
    findings.filter(({ level }) => level !== "good"),
    [],
  );
  assert(findings.length > 8);
});

test("a failed status request is a problem if no member responds to it", () => {
  const hasProblem = (...changes: Change[]): boolean => {
    const members = changes.map((change, index) => member(index + 1, change));
    return evaluateChecks(checkContext({ members })).some(({ level }) => level === "problem");
  };
  for (const code of ["TIMEOUT", "STARTING", "PERMISSION_DENIED"]) {
    const failed = { status: null, failure: { code, reason: "" } };
    assert.equal(hasProblem({}, {}, failed), false, code);
    assert.equal(hasProblem(failed, failed, failed), code !== "PERMISSION_DENIED", code);
  }
});

const looseStore = { dbSizeBytes: gigabyte, dbSizeInUseBytes: gigabyte / 4 };
const slowDisk = { diskSync: { count: 1000, buckets: [{ seconds: 0.256, count: 1000 }] } };

/** Each case has one fault, with the expected codes and advice. */
const cases: readonly (readonly [string, PatientChange, readonly string[], string?])[] = [
  [
    "a dead member",
    { members: [member(1), member(2), member(3, dead)] },
    ["member.dead", "member.replace", "quorum.bare"],
    "quorate member remove a3 && quorate member add m3 --learner --peer-urls=http://10.0.0.3:2380",
  ],
  [
    "an anonymous request to a cluster with auth enabled",
    { members: [], report: { failure: { code: "UNAUTHENTICATED", reason: "user name is empty" } } },
    ["login.missing"],
    "quorate doctor --user=root",
  ],
  [
    "a status that is for root alone",
    {
      members: [1, 2, 3].map((index) =>
        member(index, { status: null, failure: { code: "PERMISSION_DENIED", reason: "" } }),
      ),
    },
    ["status.denied"],
  ],
  [
    "too few that answer",
    {
      members: [member(1, { status: { leaderId: undefined } }), member(2, dead), member(3, dead)],
      report: { leaderId: undefined },
    },
    ["member.dead", "member.dead", "quorum.lost", "quorum.force", "leader.none"],
  ],
  ...[1, 2].map((damaged): (typeof cases)[number] => [
    `no quorum, and ${damaged} of three waiting for a repair`,
    {
      members: [
        member(1, { status: { leaderId: undefined } }),
        { ...member(2, dead), failure: { code: "REPAIRING", reason: "no leader" } },
        { ...member(3, dead), ...(damaged === 2 && { failure: { code: "REPAIRING", reason: "no leader" } }) },
      ],
      report: { leaderId: undefined },
    },
    damaged === 2
      ? ["member.repairing", "member.repairing", "quorum.damaged", "quorum.force", "leader.none"]
      : ["member.repairing", "member.dead", "quorum.lost", "quorum.force", "leader.none"],
  ]),
  [
    "a lone survivor whose flags name another address",
    {
      members: [
        member(1, {
          status: { leaderId: undefined },
          metrics: {
            isLeaderless: true,
            memberId: "a1",
            peers: { known: ["a2", "a3"], active: [] },
            moves: [{ id: "a1", peerUrls: "http://10.0.0.9:2380" }],
          },
        }),
        ...[2, 3].map((index) => ({ ...member(index, dead), metrics: undefined })),
      ],
      report: { leaderId: undefined },
    },
    ["member.dead", "member.dead", "quorum.lost", "quorum.force", "leader.none"],
  ],
  [
    "members that only we cannot reach",
    { members: [member(1), member(2, dead), member(3, dead)] },
    ["member.dead", "member.dead", "quorum.hidden"],
  ],
  [
    "a member that never started",
    { members: [member(1), member(2), member(3), member(4, { ...dead, name: "", clientUrls: [], addresses: [] })] },
    ["member.unstarted", "quorum.bare", "quorum.even"],
    "quorate member remove a4",
  ],
  [
    "a running member whose client URL refuses connections",
    {
      members: [
        member(1, { metrics: { peers: { known: ["a2", "a3"], active: ["a2", "a3"] } } }),
        member(2),
        member(3, dead),
      ],
    },
    ["member.hidden"],
  ],
  [
    "a link that fails in one direction",
    { members: [member(1), member(2, { metrics: { peers: { known: ["a1", "a3"], active: ["a1"] } } }), member(3)] },
    ["peer.oneWay"],
  ],
  ["one member", { members: [member(1)] }, ["quorum.single"]],
  [
    "a member that is cut off",
    { members: [member(1), member(2), member(3, { status: { leaderId: undefined } })] },
    ["leader.partitioned"],
  ],
  [
    "a restless cluster",
    { members: [member(1), member(2), member(3, { metrics: { leaderChanges: 900 } })] },
    ["leader.flapping"],
  ],
  [
    "a member far behind",
    { members: [member(1), member(2), member(3, { status: { lag: 80_000 } })] },
    ["member.behind"],
  ],
  [
    "a learner left over",
    { members: [member(1), member(2), member(3), member(4, { isLearner: true })] },
    ["learner.ready"],
    "quorate member promote a4",
  ],
  [
    "a learner on its way",
    { members: [member(1), member(2), member(3), member(4, { isLearner: true, status: { lag: 9000 } })] },
    ["learner.behind"],
  ],
  ["two versions", { members: [member(1), member(2), member(3, { version: "3.5.9" })] }, ["version.mixed"]],
  [
    "a member that holds the feature version",
    {
      members: [1, 2, 3].map((index) =>
        member(index, { metrics: { featureVersions: { current: 2, supported: 3, max: index === 1 ? 2 : 3 } } }),
      ),
    },
    ["version.held"],
  ],
  [
    "two releases, and a member whose product version is unknown",
    { members: [member(1, release("1.0.0-dev")), member(2, release("1.0.0")), member(3)] },
    ["version.mixed"],
  ],
  [
    "one release, and a member whose product version is unknown",
    { members: [member(1, release("1.0.0-dev")), member(2), member(3)] },
    [],
  ],
  [
    "a clock that is off",
    { members: [member(1), member(2), member(3, { clock: { aheadMinMs: 4000, aheadMaxMs: 5010 } })] },
    ["clock.off"],
  ],
  [
    "our own clock",
    { members: [1, 2, 3].map((index) => member(index, { clock: { aheadMinMs: -9000, aheadMaxMs: -8000 } })) },
    ["clock.here"],
  ],
  ["a slow disk", { members: [member(1), member(2), member(3, { metrics: slowDisk })] }, ["disk.slow"]],
  [
    "few descriptors",
    { members: [member(1), member(2), member(3, { metrics: { descriptorsOpen: 990 } })] },
    ["descriptors.few"],
  ],
  [
    "a store that fills up",
    { members: [member(1), member(2), member(3, { status: { usedBytes: 1.7 * gigabyte } })] },
    ["space.low"],
    "quorate compaction 900 --physical && quorate defrag --endpoints=http://10.0.0.1:2379,http://10.0.0.2:2379,http://10.0.0.3:2379",
  ],
  [
    "a file with much empty room",
    { members: [member(1), member(2), member(3, { status: looseStore })] },
    ["space.fragmented"],
    "quorate defrag --endpoints=http://10.0.0.3:2379",
  ],
  [
    "a corrupt store",
    { report: { alarms: [{ memberId: "a2", alarm: "CORRUPT" }] } },
    ["store.corrupt"],
    "quorate member remove a2 && quorate alarm disarm && quorate member add m2 --learner --peer-urls=http://10.0.0.2:2380",
  ],
  [
    "a corrupt store in a cluster of two",
    { members: [member(1), member(2)], report: { alarms: [{ memberId: "a2", alarm: "CORRUPT" }] } },
    ["store.corrupt", "quorum.bare", "quorum.even"],
    "quorate member remove a2 && quorate alarm disarm && quorate member add m2 --learner --peer-urls=http://10.0.0.2:2380",
  ],
  [
    "a corrupt member whose removal would lose the quorum",
    { members: [member(1), member(2), member(3, dead)], report: { alarms: [{ memberId: "a2", alarm: "CORRUPT" }] } },
    ["member.dead", "store.diverged", "quorum.bare", "member.replace"],
  ],
  [
    "a corrupt member that is the client's endpoint",
    { report: { alarms: [{ memberId: "a1", alarm: "CORRUPT" }] } },
    ["store.corrupt"],
    ["member remove a1", "alarm disarm", "member add m1 --learner --peer-urls=http://10.0.0.1:2380"]
      .map((words) => `quorate ${words} --endpoints=http://10.0.0.2:2379,http://10.0.0.3:2379`)
      .join(" && "),
  ],
  ["corruption without a majority", { report: { alarms: [{ memberId: "0", alarm: "CORRUPT" }] } }, ["store.diverged"]],
  [
    "the CORRUPT alarm of a removed member",
    { report: { alarms: [{ memberId: "ff", alarm: "CORRUPT" }] } },
    ["store.corruptRemoved"],
    "quorate alarm disarm",
  ],
  [
    "NOSPACE after the history has been compacted",
    {
      members: [member(1, { metrics: { compactRevision: 900 } })],
      report: { alarms: [{ memberId: "a1", alarm: "NOSPACE" }] },
    },
    ["space.alarm", "quorum.single"],
    "quorate defrag --endpoints=http://10.0.0.1:2379 && quorate alarm disarm",
  ],
  [
    "an error that has no check of its own",
    { members: [member(1), member(2), member(3, { status: { errors: ["another member's history has diverged"] } })] },
    ["member.error"],
  ],
  [
    "a disk that is almost full",
    {
      members: [
        member(1),
        member(2),
        member(3, { metrics: { volumes: [{ freeBytes: gigabyte, totalBytes: 50 * gigabyte }] } }),
      ],
    },
    ["disk.low"],
  ],
  [
    "a large disk with a small share of free space",
    {
      members: [
        member(1),
        member(2),
        member(3, { metrics: { volumes: [{ freeBytes: 9 * gigabyte, totalBytes: 500 * gigabyte }] } }),
      ],
    },
    [],
  ],
  [
    "a peer CA that only the metrics show",
    {
      members: [
        member(1),
        member(2),
        member(3, { metrics: { certificates: [{ use: "peer-ca", endsAtMs: nowMs + dayMs }] } }),
      ],
    },
    ["certificate.file"],
  ],
  [
    "a loopback address among others",
    { members: [member(1), member(2), member(3, { peerUrls: ["http://127.0.0.1:2380"] })] },
    ["peer.loopback"],
    "quorate member update a3 --peer-urls=http://10.0.0.3:2380",
  ],
  [
    "clients sent to themselves",
    { members: [member(1), member(2), member(3, { clientUrls: ["http://localhost:2379"] })] },
    ["client.loopback"],
  ],
  [
    "a closed port among members",
    { peerPorts: [{ memberId: "a2", url: "http://10.0.0.2:2380", failure: refused }] },
    ["peer.unreachable"],
  ],
  [
    "a certificate that ends soon",
    { certificates: [{ ...certificate, endsAtMs: nowMs + 9.5 * dayMs }] },
    ["certificate.expiring"],
  ],
  [
    "a certificate that has ended",
    { certificates: [{ ...certificate, endsAtMs: nowMs - dayMs }] },
    ["certificate.expired"],
  ],
  ["a certificate for others", { certificates: [{ ...certificate, isForHost: false }] }, ["certificate.name"]],
  [
    "an unknown authority",
    { certificates: [{ ...certificate, distrust: "SELF_SIGNED_CERT_IN_CHAIN" }] },
    ["certificate.untrusted"],
  ],
  ["our own certificate", { ownCertificateEndsAtMs: nowMs + 3.5 * dayMs }, ["certificate.own"]],
];

for (const [what, change, codes, advice] of cases) {
  test(`reports exactly: ${what}`, () => {
    const findings = evaluateChecks(checkContext(change)).filter(({ level }) => level !== "good");
    assert.deepEqual(findings.map(({ code }) => code).sort(), [...codes].sort());
    if (advice !== undefined)
      assert(
        findings.some((finding) => finding.advice === advice),
        JSON.stringify(findings),
      );
    for (const { text } of findings) assert.doesNotMatch(text, /[{}]|undefined|NaN/);
  });
}

test("different loopback names count as one host", () => {
  const members = ["localhost", "127.0.0.1", "127.0.0.2"].map((host, index) => {
    const endpoint = `http://${host}:${index + 1}2379`;
    return member(index + 1, { endpoint, clientUrls: [endpoint], peerUrls: [`http://${host}:${index + 1}2380`] });
  });
  assert.deepEqual(
    evaluateChecks(checkContext({ members })).filter(({ level }) => level !== "good"),
    [],
  );
});

test("a hostname mismatch in an auto-TLS peer certificate is not a problem", () => {
  const levelOf = (isPeer: boolean, distrust: string) => {
    const findings = evaluateChecks(
      checkContext({ certificates: [{ ...certificate, isForHost: false, isPeer, distrust }] }),
    );
    return findings.find(({ code }) => code === "certificate.name")?.level;
  };
  assert.equal(levelOf(true, "DEPTH_ZERO_SELF_SIGNED_CERT"), "note");
  assert.equal(levelOf(true, "SELF_SIGNED_CERT_IN_CHAIN"), "problem");
  assert.equal(levelOf(false, "DEPTH_ZERO_SELF_SIGNED_CERT"), "problem");
});

eachServer((world) => {
  test("reports the alarm of a removed member", async () => {
    const client = await world.connect();
    const alarm = { memberId: 0xabcn, alarm: "NOSPACE" } as const;
    await client.maintenance.raiseAlarm(alarm);
    await assert.rejects(client.kv.put("full", "y"), { code: "NO_SPACE" });
    const [worst] = await runDoctor(client, unhurried);
    await runInProcess(["--endpoints", world.endpoint, "alarm", "disarm"]);
    assert.deepEqual([worst?.code, worst?.values], ["space.alarm", { member: "abc" }]);
  });

  test("the advice for a NOSPACE alarm clears it", async () => {
    const client = await world.connect();
    const { header } = await client.kv.put("full", "x");
    await client.maintenance.raiseAlarm({ memberId: header.memberId, alarm: "NOSPACE" });
    await assert.rejects(client.kv.put("full", "y"), { code: "NO_SPACE" });
    const [worst] = await runDoctor(client, unhurried);
    assert.equal(worst?.code, "space.alarm");
    for (const command of worst!.advice!.split(" && ")) {
      const [program, ...args] = command.split(" ");
      assert.equal(program, "quorate");
      const { status: ended, stderr } = await runInProcess(["--endpoints", world.endpoint, ...args]);
      assert.equal(ended, 0, `${command}: ${stderr}`);
    }
    await client.kv.put("full", "y");
    assert.equal(
      (await runDoctor(client, unhurried)).find(({ level }) => level === "problem"),
      undefined,
    );
  });
});

test("detects an expiring certificate on a real connection", async () => {
  await using member = await startTestServer();
  const port = Number(new URL(member.endpoint).port);
  const { keyPem, certificatePem } = await createSelfSigned({
    ...{ hosts: ["127.0.0.1"], validYears: 10.5 / 365, nowMs: Date.now() },
  });
  // Terminate TLS in front of the member, like a load balancer.
  const front = createServer({ key: keyPem, cert: certificatePem, ALPNProtocols: ["h2", "http/1.1"] }, (outer) => {
    const inner = connectTcp(port, "127.0.0.1");
    outer.pipe(inner).pipe(outer);
    for (const [one, other] of [
      [outer, inner],
      [inner, outer],
    ] as const)
      one.on("error", () => other.destroy());
  });
  const faults: Error[] = [];
  front.on("tlsClientError", (error) => faults.push(error));
  await new Promise<void>((resolve) => front.listen(0, "127.0.0.1", resolve));
  const { port: frontPort } = front.address() as { readonly port: number };
  const tls = { ca: certificatePem };
  const client = await connect({ endpoints: `https://127.0.0.1:${frontPort}`, tls });
  try {
    const findings = await runDoctor(client, { tls, ...unhurried });
    const found = findings.find(({ code }) => code === "certificate.expiring");
    assert.deepEqual(found?.values["days"], 10);
    assert.equal(
      findings.find(({ level }) => level === "problem"),
      undefined,
    );
    // Reading the certificate must not cause a handshake error on the server.
    for (let look = 0; look < 6; look++) await runDoctor(client, { tls, ...unhurried });
    assert.deepEqual(faults, []);
    const untrusting = await runDoctor(client, unhurried);
    assert(untrusting.some(({ code }) => code === "certificate.untrusted"));
  } finally {
    await client.close();
    front.close();
  }
});
