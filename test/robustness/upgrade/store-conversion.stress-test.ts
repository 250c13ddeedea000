// Upgrades from data directory format 1, against the real build that wrote it.
import assert from "node:assert/strict";
import { cpSync, linkSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { supportedFeatureVersions } from "../../../server/state/feature-version.ts";
import { contentOf } from "../../support/local-member.ts";
import { createMember, type MemberSpec, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sweepFaults } from "../crash/fs-faults/sweep.ts";
import { AcknowledgedWrites, shortWalRetention as args, withWire } from "../crash/fs-faults/writes.ts";
import { buildCommit, lastFormat1Commit } from "./old-build.ts";
import { featureVersionAt, RollingCluster } from "./rolling-cluster.ts";

const program = buildCommit(lastFormat1Commit);
const storeDirOf = (spec: MemberSpec): string => join(spec.dataDir, "member", "store");

/** Leaves a format 1 data directory whose oldest writes are no longer in the WAL. */
async function writeWithOldBuild(spec: MemberSpec, writes = new AcknowledgedWrites()): Promise<AcknowledgedWrites> {
  await using old = createMember(spec, { program, args });
  await old.start();
  await writes.write(old.endpoint, 18);
  return writes;
}

async function upgradeAndVerify(spec: MemberSpec, writes: AcknowledgedWrites): Promise<void> {
  await using member = createMember(spec, { args });
  await member.start();
  await writes.verify(member.endpoint);
  assert.deepEqual(readdirSync(storeDirOf(spec)), ["gen-1"]);
}

test("conversion leaves the old file unmodified, and the old build refuses the result", async (t) => {
  const dir = tempDir(t);
  const [spec] = await planMembers(dir, 1);
  const writes = await writeWithOldBuild(spec);
  const oldFile = join(dir, "old.mdb");
  linkSync(join(storeDirOf(spec), "data.mdb"), oldFile);
  const oldBytes = readFileSync(oldFile);
  await upgradeAndVerify(spec, writes);
  assert(readFileSync(oldFile).equals(oldBytes));

  const converted = contentOf(spec.dataDir);
  await using old = createMember(spec, { program });
  await assert.rejects(old.start(), /written by a newer version \(format 2\)/);
  assert(contentOf(spec.dataDir) === converted, "the old build changed the directory");
});

test("a store that was defragmented is converted after SIGKILL, but not while the old build runs", async (t) => {
  const [spec] = await planMembers(tempDir(t), 1);
  const writes = await writeWithOldBuild(spec);
  await using old = createMember(spec, { program, args });
  await old.start();
  await withWire(old.endpoint, ({ maintenance }) => maintenance.defragment({}));
  await using early = createMember(spec);
  await assert.rejects(early.start(), new RegExp(`in use by process ${old.pid}`));
  assert.deepEqual(readdirSync(storeDirOf(spec)), ["2"]);
  await writes.write(old.endpoint, 2);
  await old.kill();
  await upgradeAndVerify(spec, writes);
});

test("no store is deleted when the newest one does not match the WAL", async (t) => {
  const dir = tempDir(t);
  const [spec] = await planMembers(dir, 1);
  const storeDir = storeDirOf(spec);
  // The old build leaves this state when it keeps writing to the previous store after a failed defragmentation.
  const writes = await writeWithOldBuild(spec);
  cpSync(storeDir, join(dir, "stale"), { recursive: true });
  await writeWithOldBuild(spec, writes);
  renameSync(join(dir, "stale"), join(storeDir, "2"));
  await using member = createMember(spec);
  await assert.rejects(member.start(), /files are missing or were replaced/);
  // The recovery steps of docs/operations/upgrading.md.
  for (const name of ["gen-1", "2"]) rmSync(join(storeDir, name), { recursive: true });
  await upgradeAndVerify(spec, writes);
});

test("a missing store is an error, and is converted once it is put back", async (t) => {
  const dir = tempDir(t);
  const [spec] = await planMembers(dir, 1);
  const writes = await writeWithOldBuild(spec);
  const file = join(storeDirOf(spec), "data.mdb");
  renameSync(file, join(dir, "moved"));
  await using member = createMember(spec);
  await assert.rejects(member.start(), /data\.mdb is missing or empty/);
  renameSync(join(dir, "moved"), file);
  await upgradeAndVerify(spec, await writeWithOldBuild(spec, writes));
});

test("a store whose rows cannot all be copied is neither converted nor deleted", async (t) => {
  const [spec] = await planMembers(tempDir(t), 1);
  await writeWithOldBuild(spec);
  const file = join(storeDirOf(spec), "data.mdb");
  const intact = readFileSync(file, "latin1");
  for (const [from, to, error] of [
    ["current", "currenu", /unknown table/],
    ["key/12", "key/92", /table current has 19 rows, but \d+ could be copied/],
  ] as const) {
    writeFileSync(file, intact.replaceAll(from, to), "latin1");
    const before = contentOf(spec.dataDir);
    await using member = createMember(spec);
    await assert.rejects(member.start(), error);
    assert(contentOf(spec.dataDir) === before, "the directory was changed");
  }
});

test("without free space for the copy, conversion changes nothing and the old build still starts", async (t) => {
  const dir = tempDir(t);
  const [spec] = await planMembers(dir, 1);
  const writes = await writeWithOldBuild(spec);
  const before = contentOf(spec.dataDir);
  // Mounting a small file system needs privileges, so every thread is given a statfs that reports 10 MiB.
  const preload = join(dir, "small-disk.cjs");
  writeFileSync(preload, 'require("node:fs").statfsSync = () => ({ type: 0xef53, bavail: 2560, bsize: 4096 });');
  await using member = createMember(spec, { env: { NODE_OPTIONS: `--require ${preload}` } });
  await assert.rejects(member.start(), /requires 65 MiB of free disk space, but only 10 MiB is available/);
  assert(contentOf(spec.dataDir) === before, "the directory was changed");
  await upgradeAndVerify(spec, await writeWithOldBuild(spec, writes));
});

test("conversion survives file-system faults", (t) =>
  sweepFaults(t, async (dir) => {
    const [spec] = await planMembers(dir, 1);
    const initial = await writeWithOldBuild(spec);
    return {
      faultDir: spec.dataDir,
      first: /\/store/,
      last: /^unlink .*\/store\/lock\.mdb/,
      async run({ env, attempt }) {
        const writes = new AcknowledgedWrites(initial);
        await using member = createMember(spec, { args, env });
        if (await attempt(() => member.start())) await attempt(() => writes.write(member.endpoint, 1));
        await member.stop();
        // An operator may go back after a failed upgrade. The old build either refuses, or its writes count.
        await writeWithOldBuild(spec, writes).catch((error) =>
          assert.match(String(error), /written by a newer version/),
        );
        await upgradeAndVerify(spec, writes);
      },
    };
  }));

test("a rolling upgrade under writes loses no acknowledged write, and raises the feature version at its end", (t) =>
  RollingCluster.run(t, { program }, async (cluster) => {
    for (const [i, spec] of cluster.specs.entries()) {
      assert.match((await cluster.replace(i, {})).log, /converted the store/);
      if (i < 2) assert.equal(await featureVersionAt(spec), 1);
    }
    await cluster.untilFeatureVersion(supportedFeatureVersions.max);
  }));
