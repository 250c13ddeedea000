// Scheduled backups of real clusters, to a directory.
import assert from "node:assert/strict";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { DirectoryStore } from "../../../server/backup/directory-store.ts";
import { backupNameOf, parseBackupName } from "../../../server/backup/location.ts";
import { maxCheckIntervalMs } from "../../../server/backup/scheduler.ts";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { iterations } from "../../support/iterations.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const dayMs = 24 * 3_600_000;
/** Periods of this length do not end during a test. */
const centuryFlag = `--backup-interval=${100 * 365 * 24}h`;
const saved = (cluster: LocalCluster) => cluster.logged("saved backup");

/** Lets the schedulers check, without waiting for their timers. */
async function checkUntil(
  cluster: LocalCluster,
  what: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  await waitFor(
    what,
    () => {
      cluster.clock.fireEarly(maxCheckIntervalMs);
      return condition();
    },
    60_000,
    20,
  );
}

/** Resolves once every scheduler has checked again and is idle. */
async function settle(cluster: LocalCluster): Promise<void> {
  const running = cluster.members.filter((member) => member !== undefined).length;
  const isIdle = () => cluster.clock.timersOf(maxCheckIntervalMs) >= running;
  await waitFor("the schedulers are idle", isIdle);
  cluster.clock.fireEarly(maxCheckIntervalMs);
  await waitFor("the schedulers have checked", isIdle);
}

async function moveLeader(cluster: LocalCluster): Promise<void> {
  const leader = await cluster.leader();
  await waitFor("another member leads", async () => {
    await cluster.members[leader]?.replica.leaderTransfer.transferToBest();
    return (await cluster.leader()) !== leader;
  });
}

test("a simulated year saves one backup per period and prunes only the cluster's own", async (t) => {
  const periods = iterations(5, 365);
  const intervalMs = (365 * dayMs) / periods;
  const dir = tempDir(t);
  const flags = [`--backup-location=${dir}`, `--backup-interval=${intervalMs}ms`, "--max-backups=3"];
  await using cluster = await LocalCluster.start(3, flags);
  await using client = await cluster.connectAsRoot();
  await checkUntil(cluster, "the first backup is saved", () => saved(cluster).length > 0);
  // Enabling auth may have made an extra backup due.
  cluster.clock.skipWall(1000);
  await settle(cluster);
  const { clusterId, replica } = cluster.members[0]!;
  const own = { clusterId, identity: replica.machine.historyId, createdAtMs: 0, revision: 1 };
  const foreign = [
    "notes.txt",
    backupNameOf({ ...own, identity: own.identity ^ 1n }),
    `${backupNameOf({ ...own, identity: own.identity ^ 1n })}.part`,
  ];
  for (const name of [...foreign, `${backupNameOf(own)}.part`]) writeFileSync(join(dir, name), "x");

  const before = saved(cluster).length;
  let revision = 0n;
  for (let period = 1; period <= periods; period++) {
    ({ revision } = await client.kv.put("period", String(period)));
    // The test counts log lines, and a member delays those that repeat too often within a minute.
    if (period % 10 === 0) cluster.clock.skip(60_000);
    cluster.clock.skipWall(intervalMs - (cluster.clock.wallMs() % intervalMs) + 1000);
    await checkUntil(cluster, "the next backup is saved", () => saved(cluster).length >= before + period);
    await settle(cluster);
    if (period % 2 === 0) await moveLeader(cluster);
    await settle(cluster);
    assert.equal(saved(cluster).length, before + period);
  }
  assert(new Set(saved(cluster).map(({ member }) => member)).size > 1);
  assert.deepEqual(cluster.logged("failed to save backup"), []);
  const newest = saved(cluster)
    .slice(-3)
    .map(({ fields }) => String(fields["url"]));
  const expected = [...foreign.map((name) => join(dir, name)), ...newest];
  assert.deepEqual(
    readdirSync(dir)
      .map((name) => join(dir, name))
      .sort(),
    expected.sort(),
  );

  const listed = JSON.parse((await runInProcess(["snapshot", "list", dir])).stdout.toString()).at(-1);
  assert.deepEqual(
    [listed.url, listed.revision, listed.clusterId],
    [newest[2], Number(revision), clusterId.toString(16)],
  );
  const status = await runInProcess(["snapshot", "status", listed.url, "-w", "json"]);
  assert.equal(JSON.parse(status.stdout.toString()).revision, Number(revision));
  const restored = await runInProcess([
    "snapshot",
    "restore",
    listed.url,
    "--data-dir",
    join(tempDir(t), "d"),
    "--exact",
  ]);
  assert.equal(restored.status, 0, restored.stderr);

  // The cluster remembers that the period is done, even if an operator moves its backup away.
  rmSync(listed.url);
  await moveLeader(cluster);
  await settle(cluster);
  assert.equal(saved(cluster).length, before + periods);
  cluster.clock.skipWall(intervalMs / 2);
  for (const index of [0, 1, 2]) {
    await cluster.members[index]?.replica.readBarrier();
    const ageMs = 1000 * (await cluster.metric(index, "quorate_backup_age_seconds"));
    assert(ageMs >= intervalMs / 2 && ageMs < intervalMs, `age ${ageMs}`);
    assert.equal(await cluster.metric(index, "quorate_backup_interval_seconds"), intervalMs / 1000);
  }
});

/** Starts three members, each with a backup directory that the others cannot see. */
async function startWithLocalDisks(t: TestContext) {
  const dirs = [0, 1, 2].map(() => join(tempDir(t), "backups"));
  const flagsOf = (index: number): string[] => [`--backup-location=${dirs[index]}`, centuryFlag, "--max-backups=2"];
  const cluster = await LocalCluster.start(3, flagsOf);
  const backupsOf = (index: number) =>
    (existsSync(dirs[index]!) ? readdirSync(dirs[index]!).sort() : []).flatMap((name) => parseBackupName(name) ?? []);
  return { cluster, dirs, backupsOf };
}

test("every member's own directory has the recent backups, whoever leads", async (t) => {
  const { cluster, dirs, backupsOf } = await startWithLocalDisks(t);
  await using _ = cluster;
  await using client = await connect({ endpoints: cluster.endpoints, requestTimeout: "60s" });
  const untilAll = (what: string, expected: (index: number) => boolean) =>
    checkUntil(cluster, what, () => [0, 1, 2].every(expected));
  const revisionsOf = (index: number): string => `${backupsOf(index).map(({ revision }) => revision)}`;
  await untilAll("each has a backup", (index) => revisionsOf(index) === "1");
  for (const revision of [2, 3, 4]) {
    await settle(cluster);
    await client.kv.put(`key${revision}`, "value");
    cluster.clock.skipWall(100 * 365 * dayMs);
    await untilAll("each has the last two", (index) => revisionsOf(index) === `${revision - 1},${revision}`);
    await settle(cluster);
    await moveLeader(cluster);
  }
  // Extra backups replace each other, and no regular one.
  for (const user of ["first-user", "second-user"]) {
    await client.auth.users.add(user, undefined);
    cluster.clock.skip(3_600_000);
    const hasUser = (index: number): boolean =>
      readFileSync(join(dirs[index]!, backupNameOf(backupsOf(index).at(-1)!))).includes(user);
    await untilAll("each has the extra backup", (index) => revisionsOf(index) === "3,4,4" && hasUser(index));
    await settle(cluster);
    await moveLeader(cluster);
  }
  const count = saved(cluster).length;
  await cluster.stop(0);
  await cluster.start(0);
  await settle(cluster);
  assert.equal(saved(cluster).length, count);
  assert.deepEqual(
    cluster.lines.filter(({ message }) => /new identity|another cluster/.test(message)),
    [],
  );
  for (const dir of dirs) {
    const { stderr } = await runInProcess(["snapshot", "restore", dir, "--exact", `--data-dir=${tempDir(t)}/data`]);
    assert.match(stderr, /at revision 4 into .*\nThe backup was saved \S+ ago, at .* has 3 keys\./);
  }
});

test("the other members save backups while the leader cannot, and doctor reports any member that fails", async (t) => {
  const { cluster, dirs, backupsOf } = await startWithLocalDisks(t);
  await using _ = cluster;
  await checkUntil(cluster, "each has a backup", () => [0, 1, 2].every((index) => backupsOf(index).length === 1));
  await settle(cluster);
  const leader = await cluster.leader();
  const others = [0, 1, 2].filter((index) => index !== leader);
  rmSync(dirs[leader]!, { recursive: true });
  writeFileSync(dirs[leader]!, "not a directory");
  cluster.clock.skipWall(100 * 365 * dayMs);
  await settle(cluster);
  cluster.clock.skip(10 * 60_000);
  await checkUntil(cluster, "the others save", () => others.every((index) => backupsOf(index).length === 2));
  await moveLeader(cluster);
  await checkUntil(cluster, "doctor reports the former leader", async () =>
    (await runInProcess(["doctor", `--endpoints=${cluster.endpoints}`])).stdout.includes("backup.failing"),
  );
});

test("a restore says how old its backup or file is", async (t) => {
  const dir = tempDir(t);
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag]);
  await settle(cluster);
  const [name] = readdirSync(dir) as [string];
  const oldMs = Math.floor(Date.now() / 1000) * 1000 - 2 * dayMs;
  const [backup, manual] = [join(dir, backupNameOf({ ...parseBackupName(name)!, createdAtMs: oldMs })), `${dir}/a.db`];
  for (const path of [backup, manual]) {
    copyFileSync(join(dir, name), path);
    if (path === manual) utimesSync(path, oldMs / 1000, oldMs / 1000);
    const { stderr } = await runInProcess(["snapshot", "restore", path, "--exact", `--data-dir=${tempDir(t)}/data`]);
    assert.match(stderr, /was (saved|written) 48h\dm\d+s ago/);
  }
});

test("a restart keeps the period's backup that a crash left unrecorded, and replaces a corrupt one", async (t) => {
  const dir = join(tempDir(t), "backups");
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag]);
  const restart = async (): Promise<void> => {
    const { replica } = cluster.members[0]!;
    await replica.proposeInternal({ kind: "setting", name: "backup/last", value: undefined }, systemUser);
    await cluster.stop(0);
    await cluster.start(0);
    await settle(cluster);
  };
  await settle(cluster);
  const path = join(dir, readdirSync(dir)[0]!);
  writeFileSync(path, readFileSync(path).fill(1, 5000, 5010));
  await restart();
  assert.deepEqual([saved(cluster).length, readdirSync(dir).length], [2, 1]);

  const intact = join(dir, readdirSync(dir)[0]!);
  await restart();
  // The credentials in an adopted backup are unknown, so an extra backup may have followed it.
  const last = JSON.parse(cluster.members[0]!.replica.machine.settings.get("backup/last")!);
  assert(last.credentials === "" || last.isExtra, "the period's backup was saved again");
  assert(existsSync(intact));
});

test("backups with times from a fast clock neither displace newer ones nor hide their age", async (t) => {
  const dir = tempDir(t);
  const intervalMs = 100 * 365 * dayMs;
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag, "--max-backups=2"]);
  await using client = await connect({ endpoints: cluster.endpoints, requestTimeout: "60s" });
  await settle(cluster);
  const backUpAfter = async (periods: number): Promise<void> => {
    await client.kv.put("k", "v");
    cluster.clock.skipWall(periods * intervalMs);
    await settle(cluster);
  };
  for (const periods of [10, -9, 1]) await backUpAfter(periods);
  assert.deepEqual(
    readdirSync(dir).map((name) => parseBackupName(name)?.revision),
    [3, 4],
  );

  await backUpAfter(10);
  rmSync(dir, { recursive: true });
  writeFileSync(dir, "not a directory");
  await backUpAfter(-10);
  cluster.clock.skip(dayMs);
  assert((await cluster.metric(0, "quorate_backup_age_seconds")) >= dayMs / 1000);
});

test("a cluster that cannot record its uploads saves backups on the retry, and keeps its identity", async (t) => {
  const dir = tempDir(t);
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag, "--max-backups=1"]);
  await settle(cluster);
  const { replica } = cluster.members[0]!;
  t.mock.method(replica, "proposeInternal", () => Promise.reject(new Error("the disk is full")));
  for (const count of [2, 3]) {
    cluster.clock.skipWall(100 * 365 * dayMs);
    await settle(cluster);
    cluster.clock.skip(10 * 60_000);
    await settle(cluster);
    assert.equal(saved(cluster).length, count);
    // The first attempt gives up, because the next leader would take an unrecorded upload for that of a copy.
    assert.equal(await cluster.metric(0, "quorate_backup_failures_total"), count - 1);
  }
  assert.deepEqual(
    readdirSync(dir).map((name) => parseBackupName(name)?.identity),
    [replica.machine.historyId],
  );
});

test("a failed backup is counted and retried, and the last good one is never pruned", async (t) => {
  const dir = join(tempDir(t), "backups");
  writeFileSync(dir, "not a directory");
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag, "--max-backups=1"]);
  const lastError = () => String(cluster.logged("failed to save backup").at(-1)?.fields["error"]);
  const retry = async (): Promise<void> => {
    cluster.clock.skip(10 * 60_000);
    await settle(cluster);
  };
  await settle(cluster);
  assert.match(lastError(), /ENOTDIR/);
  assert((await cluster.metric(0, "quorate_backup_failures_total")) >= 1);

  rmSync(dir);
  mkdirSync(dir);
  await retry();
  const good = readdirSync(dir)[0]!;
  cluster.clock.skipWall(100 * 365 * dayMs);
  const read = t.mock.method(DirectoryStore.prototype, "read", async function* () {
    yield Buffer.alloc(4096);
  });
  await retry();
  assert.match(lastError(), /does not match its SHA-256 checksum/);
  assert.deepEqual(readdirSync(dir), [good]);
  read.mock.restore();

  await using client = await connect({ endpoints: cluster.endpoints, requestTimeout: "60s" });
  const alarm = { memberId: 42n, alarm: "CORRUPT" } as const;
  await client.maintenance.raiseAlarm(alarm);
  await retry();
  assert.match(lastError(), /CORRUPT/);
  await client.maintenance.disarmAlarm(alarm);
  await retry();
  assert(!existsSync(join(dir, good)));
  assert.deepEqual(
    readdirSync(dir).map((name) => parseBackupName(name)?.revision),
    [1],
  );
});

test("changed credentials cause an extra backup, which the next backup replaces", async (t) => {
  const dir = tempDir(t);
  await using cluster = await LocalCluster.start(1, [`--backup-location=${dir}`, centuryFlag, "--max-backups=1"]);
  await using client = await cluster.connectAsRoot();
  const check = async (skipMs: number): Promise<string[]> => {
    cluster.clock.skip(skipMs);
    await settle(cluster);
    return readdirSync(dir).sort();
  };
  await checkUntil(cluster, "the first backup is saved", () => saved(cluster).length > 0);
  const [first] = await check(1000);
  const hourMs = 3_600_000;
  const count = (await check(hourMs)).length;
  await client.kv.put("a", "1");
  assert.equal((await check(hourMs)).length, count);

  for (const user of ["first-user", "second-user"]) {
    await client.auth.users.add(user, undefined);
    const names = await check(hourMs);
    assert.deepEqual([names.length, names[0]], [2, first]);
    assert(readFileSync(join(dir, names[1]!)).includes(user));
  }
  const before = readdirSync(dir).sort();
  await client.auth.users.add("third-user", undefined);
  assert.deepEqual(await check(1000), before);

  cluster.clock.skipWall(100 * 365 * dayMs);
  const names = await check(0);
  assert(names.length === 1 && !before.includes(names[0]!));

  // While deletes fail, extra backups must not pile up.
  t.mock.method(DirectoryStore.prototype, "remove", () => Promise.reject(new Error("denied")));
  for (const user of ["a", "b", "c", "d"]) {
    await client.auth.users.add(user, undefined);
    await check(hourMs);
  }
  assert.equal(readdirSync(dir).length, 3);
});
