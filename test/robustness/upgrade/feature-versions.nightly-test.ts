// The upgrade contract between feature versions. The later releases are copies of this build with a few lines changed.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Status } from "nice-grpc";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { DowngradeRequest_DowngradeAction } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { productVersion } from "../../../server/version.ts";
import { contentOf } from "../../support/local-member.ts";
import { type MemberSpec, planMembers } from "../../support/members.ts";
import { createMember } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { AcknowledgedWrites, shortWalRetention, withWire } from "../crash/fs-faults/writes.ts";
import type { Edit } from "../mutation/mutant.ts";
import { copyWithEdits } from "../mutation/mutate.ts";
import { type Build, featureVersionAt, RollingCluster } from "./rolling-cluster.ts";

const { min, max: current } = supportedFeatureVersions;
const next = current + 1;

/** A release in which Maintenance.Downgrade writes an entry kind that this build cannot decode. */
const nextRelease = (minVersion: number): Edit[] => [
  { file: "server/version.ts", line: `"${productVersion}"`, broken: '"99.0.0"' },
  { file: "server/core/state/command-codec.ts", line: "downgrade: 40,", broken: "downgrade: 250," },
  {
    file: "server/core/state/feature-version.ts",
    line: "number } = {};",
    broken: `number } = { downgrade: ${next} };`,
  },
  {
    file: "server/core/state/feature-version.ts",
    line: `{ min: ${min}, max: ${current} }`,
    broken: `{ min: ${minVersion}, max: ${next} }`,
  },
];
const [nextBuild, tooNewBuild, withoutGate, withoutPeerCheck] = [
  nextRelease(min),
  nextRelease(next),
  [
    ...nextRelease(min),
    {
      file: "server/core/replica/proposals/admission.ts",
      line: "(requiredFeatureVersions[command.kind] ?? 0) >",
      broken: "0 >",
    },
  ],
  [
    ...nextRelease(min),
    { file: "server/member/feature-version-monitor.ts", line: "maxVersionOf(id) ??", broken: "maxVersion ??" },
  ],
].map((edits) => ({ program: fileURLToPath(new URL("tools/cli/main.ts", copyWithEdits(edits))) })) as [
  Build,
  Build,
  Build,
  Build,
];
const held = [`--max-feature-version=${current}`];

const writeNewEntryKind = ({ clientUrl }: MemberSpec) =>
  withWire(new URL(clientUrl).host, ({ maintenance }) =>
    maintenance.downgrade({ action: DowngradeRequest_DowngradeAction.CANCEL }),
  );
const unavailable = { code: Status.FAILED_PRECONDITION, details: /requires a higher cluster feature version/ };

async function doctor({ clientUrl }: MemberSpec): Promise<string> {
  return (await runInProcess(["doctor", `--endpoints=${clientUrl}`, "--write-out=json"])).stdout.toString();
}

/** Checks that `build` refuses to start with `reason`, and leaves the data directory as it was. */
async function assertRefuses(spec: MemberSpec, build: Build, reason: RegExp): Promise<void> {
  const content = (): string => (existsSync(spec.dataDir) ? contentOf(spec.dataDir) : "member");
  const before = content();
  await using member = createMember(spec, build);
  await assert.rejects(member.start(), reason);
  assert(content() === before, "the data directory was changed");
}

test("rolling upgrade, rollback within the window, and a final upgrade, under writes", (t) =>
  RollingCluster.run(t, {}, async (cluster) => {
    const [first] = cluster.specs as [MemberSpec];
    await cluster.untilFeatureVersion(current);
    await cluster.replace(0, { ...nextBuild, args: held });
    assert.match(await doctor(first), /Members run different versions: .*99\.0\.0/);
    for (const i of [1, 2]) await cluster.replace(i, nextBuild);
    assert.match(await doctor(first), new RegExp(`held at feature version ${current} by m1\\.`));
    for (const spec of cluster.specs) await assert.rejects(writeNewEntryKind(spec), unavailable);

    for (const i of [2, 1, 0]) await cluster.replace(i, {});
    await cluster.untilFeatureVersion(current);

    for (const i of [0, 1, 2]) await cluster.replace(i, nextBuild);
    await cluster.untilFeatureVersion(next);
    await writeNewEntryKind(first);
    await cluster.members[0]!.stop();
    await assertRefuses(first, {}, new RegExp(`feature version ${next}, but this build supports at most ${current}`));
    await assertRefuses(first, { ...nextBuild, args: held }, /but --max-feature-version is \d+\. Remove the flag/);
    await cluster.replace(0, nextBuild);
  }));

/** The newer member of two leads, and is asked for the new feature. The older member must keep running. */
async function checkMixedCluster(t: TestContext, build: Build): Promise<void> {
  const [newerSpec, olderSpec] = (await planMembers(tempDir(t), 2)) as [MemberSpec, MemberSpec];
  await using newer = createMember(newerSpec, build);
  // With this election timeout the older member never becomes the leader.
  await using older = createMember(olderSpec, { args: ["--election-timeout=50000"] });
  await Promise.all([newer.start(), older.start()]);
  await waitFor("the version has risen", async () => (await featureVersionAt(newerSpec))! >= current);
  await assert.rejects(writeNewEntryKind(newerSpec), unavailable);
  await new AcknowledgedWrites().write(older.endpoint, 1);
}

test("a mixed cluster uses only the features of its oldest member", (t) => checkMixedCluster(t, nextBuild));

test("the mixed-cluster check fails if the feature version gate is removed", (t) =>
  assert.rejects(checkMixedCluster(t, withoutGate), /Missing expected rejection/));

/** Starts a cluster of one member and adds a learner, which is not started. */
async function planLearner(t: TestContext, build: Build, writes = new AcknowledgedWrites(), walMebibytes = 1) {
  const [first, learner] = (await planMembers(tempDir(t), 2)) as [MemberSpec, MemberSpec];
  const leader = createMember({ ...first, initialCluster: `${first.name}=${first.peerUrl}` }, build);
  t.after(() => leader.kill());
  await leader.start();
  await writes.write(leader.endpoint, walMebibytes);
  const added = await runInProcess([
    "member",
    "add",
    "m2",
    "--learner",
    `--peer-urls=${learner.peerUrl}`,
    `--endpoints=${first.clientUrl}`,
  ]);
  assert.equal(added.status, 0, added.stderr);
  return { first, leader, learner };
}

const joining = ["--initial-cluster-state=existing"];

test("a build that is too old cannot join, and a supported one receives the version with a snapshot", async (t) => {
  const { leader, learner } = await planLearner(t, { ...nextBuild, args: shortWalRetention }, undefined, 18);
  await assertRefuses(learner, { args: joining }, /failed to join the cluster: .* this build supports at most/);
  await using member = createMember(learner, { ...nextBuild, args: joining });
  await member.start();
  assert.match(leader.log, /sending snapshot/);
  assert.equal(await featureVersionAt(learner), next);
});

test("a build with a higher minimum does not join a cluster, but opens its data and raises it", async (t) => {
  const writes = new AcknowledgedWrites();
  const { first, leader, learner } = await planLearner(t, {}, writes);
  const reason = new RegExp(`at feature version ${current}, but this build requires at least ${next}`);
  await assertRefuses(learner, { ...tooNewBuild, args: joining }, reason);
  await leader.stop();
  await using upgraded = createMember(first, tooNewBuild);
  await upgraded.start();
  assert.equal(await featureVersionAt(first), next);
  await writes.verify(upgraded.endpoint);
});

test("a learner that is down blocks a version raise, and exits with the reason if it missed one", async (t) => {
  const { first, leader, learner } = await planLearner(t, {});
  await using older = createMember(learner, { args: joining });
  await older.start();
  await older.stop();
  await leader.stop();
  await using upgraded = createMember(first, nextBuild);
  await upgraded.start();
  assert.equal(await featureVersionAt(first), current);

  // The mutant fails that check, and stands in for a raise that races with the learner's rollback.
  await upgraded.stop();
  await using racing = createMember(first, withoutPeerCheck);
  await racing.start();
  assert.equal(await featureVersionAt(first), next);
  await assert.rejects(older.start(), /failed to rejoin the cluster: .* this build supports at most/);
  await using recovered = createMember(learner, nextBuild);
  await recovered.start();
});

test("an older build stops with the reason if a crash kept the version from being recorded", async (t) => {
  for (const end of ["kill", "stop"] as const) {
    const [spec] = await planMembers(tempDir(t), 1);
    await using newer = createMember(spec, nextBuild);
    await newer.start();
    await writeNewEntryKind(spec);
    // After SIGKILL the version is only in the WAL; after a graceful shutdown it is in the store.
    await newer[end]();
    const dir = join(spec.dataDir, "member");
    const path = join(dir, "identity.json");
    await writeCheckedJson(systemDisk, dir, path, { ...readCheckedJson(systemDisk, path), featureVersion: current });
    await using older = createMember(spec);
    await assert.rejects(older.start(), /failed to load the cluster state: .* this build supports at most/);
    await newer.start();
  }
});
