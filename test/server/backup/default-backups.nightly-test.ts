// Members keep backups in their data directories, unless they are told otherwise.
import assert from "node:assert/strict";
import { copyFileSync, existsSync, readdirSync, rmSync, statSync, truncateSync } from "node:fs";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { backupNameOf, parseBackupName } from "../../../server/backup/location.ts";
import { currentGeneration } from "../../../server/core/storage/generations.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { planMembers } from "../../support/members.ts";
import { createMember } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, type Node, untilVoter } from "../pki/managed-cluster.ts";

const [hourMs, mebibyte] = [3_600_000, 2 ** 20];
const dirOf = ({ dataDir }: Node): string => join(dataDir, "backups");
const backupsOf = (node: Node): string[] =>
  existsSync(dirOf(node)) ? readdirSync(dirOf(node)).filter(parseBackupName).sort() : [];
const untilBackup = (node: Node) => waitFor("the member has a backup", () => backupsOf(node).length > 0);
const findingsOf = async (node: Node): Promise<{ code: string; level: string; text: string }[]> =>
  JSON.parse(`${(await runInProcess(["doctor", `--pki-dir=${node.pki.path}`])).stdout}`);

test("backups are local by default, and `none` turns them off", async () => {
  const local = { location: resolve("d/backups"), intervalMs: 12 * hourMs, maxBackups: 5, isLocal: true };
  for (const [flags, isInit, expected] of [
    ["", true, local],
    ["--shared-ca-dir=/cas", false, local],
    ["--pki-dir=p --backup-interval=1h --max-backups=2", false, { ...local, intervalMs: hourMs, maxBackups: 2 }],
    ["--backup-location=/b", true, { location: "/b", intervalMs: hourMs, maxBackups: 72 }],
    ["--backup-location=none", true, undefined],
    ["--backup-location=", true, undefined],
    ["--backup-location=none", false, undefined],
    ["", false, local],
  ] as const) {
    const resolved = await resolveConfig(`--data-dir=d ${flags}`.trim().split(" "), {}, isInit);
    assert(resolved.kind === "config");
    assert.deepEqual([resolved.config.member.backup, resolved.config.warnings], [expected, []], flags);
  }
});

test("a test server saves no backups", async () => {
  await using server = await startTestServer();
  assert.doesNotMatch(
    await (await fetch(`${server.endpoint}/metrics`)).text(),
    /^quorate_backup_interval_seconds [^0]/m,
  );
});

test("a new member soon has a backup with its first writes, and does not start empty beside it", async (t) => {
  const [spec] = await planMembers(tempDir(t), 1);
  const { dataDir } = spec;
  await using member = createMember(spec);
  await member.start();
  const dir = join(dataDir, "backups");
  const hasBackupAt = (revision: number) => () =>
    existsSync(dir) && readdirSync(dir).some((name) => parseBackupName(name)?.revision === revision);
  await waitFor("the member has an empty backup", hasBackupAt(1));
  await runInProcess(["put", "a", "1", `--endpoints=${member.endpoint}`]);
  await waitFor("the member has a backup with the key", hasBackupAt(2), 60_000, 100);
  await member.stop();
  rmSync(join(dataDir, "member"), { recursive: true });
  await assert.rejects(member.start(), /an earlier cluster has saved/);
});

test("a join command repeats the choice of backups, but not a member's own directory", async () => {
  await using cluster = new ManagedCluster();
  const node = await cluster.define("init");
  for (const flags of ["", "--backup-interval 1h", "--backup-location none"]) {
    const started = await cluster.start({ ...node, flags: [...node.flags, ...flags.split(" ").filter(Boolean)] });
    const { command } = JSON.parse(await asRoot(node, "token", "create").finally(() => cluster.stop(started)));
    assert.equal(command.replace(/.*--token \S+ ?/, ""), flags);
  }
});

test("each member has private backups, which survive a repair and restore in place", async () => {
  await using cluster = new ManagedCluster();
  // The interval also determines how often a member looks for the leader's backup.
  const schedule = ["--backup-interval=8s", "--max-backups=100"];
  const founder = await cluster.start(await cluster.define("init", ...schedule));
  const joinFlags = [`--join=${founder.peerUrl}`, `--token=${founder.member!.joinToken}`, ...schedule];
  const joiner = async (): Promise<Node> => {
    const node = await cluster.start(await cluster.define(...joinFlags));
    await untilVoter(node);
    return node;
  };
  const nodes = [founder, await joiner(), await joiner()] as const;
  for (const node of nodes) {
    await untilBackup(node);
    const modes = [dirOf(node), join(dirOf(node), backupsOf(node)[0]!)].map((path) => statSync(path).mode & 0o777);
    assert.deepEqual(modes, [0o700, 0o600]);
  }
  // Doctor reads quorate_backup_local.
  const finding = (await findingsOf(founder)).find(({ code }) => code === "backup.local");
  assert.equal(finding?.level, "note");
  assert.match(finding.text, /do not survive the loss of the machines/);

  const [, , damaged] = nodes;
  await cluster.stop(damaged);
  const before = backupsOf(damaged);
  truncateSync(join(currentGeneration(join(damaged.dataDir, "member/store")), "data.mdb"));
  await cluster.start(damaged);
  assert(cluster.log.some((line) => line.includes("set the corrupt data aside")));
  assert.equal(backupsOf(damaged)[0], before[0]);

  await Promise.all(nodes.map((node) => cluster.stop(node)));
  rmSync(join(damaged.dataDir, "member"), { recursive: true });
  const restored = await runInProcess(["snapshot", "restore", dirOf(damaged), `--data-dir=${damaged.dataDir}`]);
  assert.equal(restored.status, 0, restored.stderr);
  assert.equal(backupsOf(damaged)[0], before[0]);
});

test("backups give way to the store, except small ones, and doctor reports when none fits", async (t) => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define("init", "--backup-interval=2s", "--max-backups=100"));
  await untilBackup(node);
  const [first] = backupsOf(node) as [string];
  // Sparse files stand for the earlier backups of a large store.
  const old = [1, 2, 3].map((day) => backupNameOf({ ...parseBackupName(first)!, createdAtMs: day * 24 * hourMs }));
  for (const name of old) {
    copyFileSync(join(dirOf(node), first), join(dirOf(node), name));
    truncateSync(join(dirOf(node), name), 1000 * mebibyte);
  }
  const sizeOf = (name: string): number => statSync(join(dirOf(node), name), { throwIfNoEntry: false })?.size ?? 0;
  let unusedBytes = 2000 * mebibyte + 900 * mebibyte;
  t.mock.method(systemDisk, "totalBytes", () => 8192 * mebibyte);
  t.mock.method(systemDisk, "freeBytes", () =>
    Math.max(
      300 * mebibyte,
      backupsOf(node).reduce((rest, name) => rest - sizeOf(name), unusedBytes),
    ),
  );
  await waitFor("the oldest backup is deleted", () => !backupsOf(node).includes(old[0]!));
  await waitFor("there is a further backup", () => backupsOf(node).at(-1) !== first);
  assert.deepEqual(backupsOf(node).slice(0, 3), [old[1], old[2], first]);

  unusedBytes = 300 * mebibyte;
  await waitFor("the large backups are deleted", () => backupsOf(node)[0] === first);
  await waitFor("doctor reports it", async () =>
    (await findingsOf(node)).some(({ code }) => code === "backup.failing"),
  );
  assert(cluster.log.some((line) => /failed to save backup.*the data volume needs/.test(line)));
  await asRoot(node, "put", "key", "value");
  assert.equal(backupsOf(node)[0], first);

  const latest = backupsOf(node).at(-1)!;
  truncateSync(join(dirOf(node), latest), 20 * mebibyte);
  await waitFor("all backups are deleted", () => backupsOf(node).length === 0);

  unusedBytes = 4000 * mebibyte;
  await untilBackup(node);
});
