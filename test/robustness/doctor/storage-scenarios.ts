// Exhausted quotas, full disks, fragmentation and backups.
import assert from "node:assert/strict";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Client } from "../../../sdk/index.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import type { DoctorCluster } from "./doctor-cluster.ts";
import { memberDown } from "./member-scenarios.ts";
import { quoted, type Scenario } from "./scenario.ts";

export const quotaBytes = 16 * 2 ** 20;
const value = "v".repeat(256 * 1024);

/** Writes until a put fails with `code`. */
async function putUntil(code: string, client: Client, keyOf: (count: number) => string): Promise<void> {
  for (let count = 0; ; count++) {
    assert(count < 1000, `no put failed with ${code}`);
    const [result] = await Promise.allSettled([client.kv.put(keyOf(count), value)]);
    if (result.status === "fulfilled") continue;
    assert.equal(result.reason.code, code);
    return;
  }
}

async function fillWithHistory(cluster: DoctorCluster): Promise<void> {
  await using client = await cluster.connect();
  await putUntil("NO_SPACE", client, () => "overwritten");
}

/** For three members with a small quota and no automatic maintenance. */
export const quotaScenarios: readonly Scenario[] = [
  {
    title: "history has filled the quota",
    isForEtcd: true,
    async run(cluster) {
      await fillWithHistory(cluster);
      await cluster.run((await cluster.diagnose(["space.alarm"]))("space.alarm"));
    },
  },
  {
    title: "history has filled the quota while a member is down",
    isInCi: true,
    isForEtcd: true,
    async run(cluster) {
      await cluster.stop(cluster.member("m1"));
      await fillWithHistory(cluster);
      await cluster.run((await cluster.diagnose([...memberDown(cluster), "space.alarm"]))("space.alarm"));
      await cluster.diagnose(memberDown(cluster));
      await using client = await cluster.connect();
      await client.kv.put("overwritten", "small");
      cluster.start(cluster.member("m1"));
      await cluster.defragment(cluster.member("m1"));
    },
  },
  {
    title: "the stores are fragmented",
    async run(cluster) {
      await using client = await cluster.connect();
      for (let count = 0; count < 32; count++) await client.kv.put("overwritten", value);
      // Defragmenting flushes the history to the file, which then keeps its size.
      for (const member of cluster.members) await cluster.defragment(member);
      await client.kv.compact((await client.kv.put("overwritten", "small")).header.revision, { physical: true });
      for (let left = 3; left > 0; left--) {
        const found = await cluster.diagnose(Array.from({ length: left }, () => "space.fragmented"));
        await cluster.run(found("space.fragmented"));
      }
    },
  },
  {
    title: "a prefix quota is exhausted",
    isInCi: true,
    async run(cluster) {
      const prefix = "tenant a && quorate b/";
      const flags = cluster.flags("root");
      assert.equal(
        (await runInProcess([...flags, "quota", "set", prefix, "--max-keys=2", "--max-bytes=9MiB"])).status,
        0,
      );
      await using client = await cluster.connect();
      await putUntil("QUOTA_EXCEEDED", client, (count) => prefix + count);
      await cluster.run((await cluster.diagnose(["quota.keys"]))("quota.keys"));
      await client.kv.put(`${prefix}more`, "v");
      const { stdout } = await runInProcess([...flags, "quota", "list"]);
      assert.match(stdout.toString(), /9437184/, "the other limit is unchanged");
    },
  },
];

/** For one member with a small quota and the default maintenance. */
export const liveDataScenario: Scenario = {
  title: "current keys have filled the quota",
  async run(cluster) {
    await using client = await cluster.connect();
    await putUntil("NO_SPACE", client, (count) => `big/${count}`);
    const live = (await cluster.diagnose(["space.live", "quorum.single"]))("space.live");
    assert.match(await cluster.run(live), /big\//);
    assert.match(live.text, /Delete keys/);
    await client.kv.delete({ prefix: "big/" });
    // The member compacts and clears the alarm by itself, but defragments only later.
    await cluster.run((await cluster.diagnose(["space.fragmented", "quorum.single"]))("space.fragmented"));
  },
};

/** For one member on a small disk. */
export const diskScenario: Scenario = {
  title: "another process has filled the disk",
  isInCi: true,
  async run(cluster) {
    cluster.member("m1").volume.fill(0);
    const full = (await cluster.diagnose(["disk.full", "quorum.single"]))("disk.full");
    await using client = await cluster.connect();
    await assert.rejects(client.kv.put("k", "v"), { code: "NO_SPACE" });
    cluster.member(quoted(full, /disk of (\S+) is full.* Free or add disk space/)).volume.free();
  },
};

const backupFlags = ({ dir }: DoctorCluster, interval: string): readonly string[] => [
  `--backup-location=${join(dir, "backups")}`,
  `--backup-interval=${interval}`,
];

/** For one member. */
export const failingBackupScenario: Scenario = {
  title: "scheduled backups fail",
  isInCi: true,
  async run(cluster) {
    const location = join(cluster.dir, "backups");
    writeFileSync(location, "a file in place of the directory");
    await cluster.restart(cluster.member("m1"), ...backupFlags(cluster, "4s"));
    // This is quorate_backup_consecutive_failures, which must return to 0 before the cluster counts as healthy.
    const failing = (await cluster.diagnose(["backup.failing", "quorum.single"]))("backup.failing");
    await cluster.run(failing);
    assert(readdirSync(cluster.dir).some((name) => /^snapshot-\w+\.db$/.test(name)));
    assert.match(failing.text, /Make its --backup-location writable/);
    rmSync(location);
  },
};

/** For three members. */
export const staleBackupScenario: Scenario = {
  title: "backups are stale, because only a follower has a backup location",
  async run(cluster) {
    const [leader, follower, other] = await cluster.byRole();
    const flags = backupFlags(cluster, "4s");
    await cluster.restart(follower, ...flags);
    const stale = (await cluster.diagnose(["backup.stale"]))("backup.stale");
    await cluster.run(stale);
    assert.match(stale.text, /set --backup-location on every member/);
    await cluster.restart(follower, ...backupFlags(cluster, "1h"));
    await cluster.diagnose(["backup.partial", "backup.partial"]);
    for (const member of [other, leader]) await cluster.restart(member, ...backupFlags(cluster, "1h"));
  },
};
