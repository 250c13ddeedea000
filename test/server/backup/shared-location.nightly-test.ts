// Several clusters with one backup location. Single members with the default peer URL all have the same cluster ID.
import assert from "node:assert/strict";
import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { DirectoryStore } from "../../../server/backup/directory-store.ts";
import { maxCheckIntervalMs } from "../../../server/backup/scheduler.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { quorate } from "../../robustness/disaster/local-site.ts";
import { freePorts } from "../../support/free-ports.ts";
import { SkippingClock } from "../../support/local-cluster.ts";
import { copyOf, startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { createMemoryLogger } from "../transport/support/test-mux.ts";

/** Periods of this length end only when a test advances the clock. */
const intervalMs = 100 * 365 * 24 * 3_600_000;

/** Starts a single member that keeps two backups in `location`, and resolves once its scheduler is idle. */
async function start(dataDir: string, location: string, period = 0, more: readonly string[] = []) {
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
  const resolved = await resolveConfig(
    [
      ...[`--data-dir=${dataDir}`, `--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
      ...["--listen-peer-urls=http://127.0.0.1:0", "--initial-advertise-peer-urls=http://localhost:2380"],
      ...[`--backup-location=${location}`, `--backup-interval=${intervalMs}ms`, "--max-backups=2", ...more],
    ],
    {},
  );
  assert(resolved.kind === "config");
  const [clock, logger] = [new SkippingClock(), createMemoryLogger()];
  clock.skipWall(period * intervalMs);
  const onFailed = (error: unknown): never => assert.fail(error as Error);
  const env = { ...systemEnv, clock, hasOwnProcess: false };
  const member = await startMemberOn(env, resolved.config.member, { logger, onFailed });
  const untilIdle = () => waitFor("the scheduler is idle", () => clock.timersOf(maxCheckIntervalMs) > 0);
  await untilIdle().catch(async (error: unknown) => {
    await member.close();
    throw error;
  });
  const logged = (text: string) => logger.lines.filter(({ message }) => message.includes(text));
  return {
    clusterId: member.clusterId,
    logged,
    saved: () => logged("saved backup").map(({ fields }) => String(fields["url"])),
    doctor: async () => (await runInProcess(["doctor", `--endpoints=${url}`])).stdout.toString(),
    foreignFiles: async () =>
      Number(/^quorate_backup_foreign_files (.*)$/m.exec(await (await fetch(`${url}/metrics`)).text())?.[1]),
    /** Writes a key, and lets the scheduler run in the next period. */
    async nextPeriod() {
      await using client = await connect({ endpoints: url, requestTimeout: "60s" });
      await client.kv.put("owner", dataDir);
      clock.skipWall(intervalMs);
      clock.fireEarly(maxCheckIntervalMs);
      await untilIdle();
    },
    async skipMinutes(minutes: number) {
      clock.skip(minutes * 60_000);
      await untilIdle();
    },
    [Symbol.asyncDispose]: () => member.close(),
  };
}

const filesIn = (dir: string): string[] =>
  readdirSync(dir)
    .map((name) => join(dir, name))
    .sort();
const restore = (t: TestContext, source: string) =>
  runInProcess(["snapshot", "restore", source, "--exact", `--data-dir=${join(tempDir(t), "data")}`]);

test("clusters with one cluster ID save and prune only their own backups, and report the others", async (t) => {
  const location = tempDir(t);
  await using staging = await start(tempDir(t), location);
  assert.doesNotMatch(await staging.doctor(), /backup\.foreign/);
  await using production = await start(tempDir(t), location);
  assert.equal(production.clusterId, staging.clusterId);
  assert.equal(production.saved().length, 1);
  await staging.skipMinutes(1);
  for (const cluster of [staging, production]) {
    assert.equal(await cluster.foreignFiles(), 1);
    assert.match(await cluster.doctor(), /backup\.foreign/);
  }

  for (let period = 0; period < 3; period++) for (const cluster of [production, staging]) await cluster.nextPeriod();
  assert.deepEqual(filesIn(location), [production, staging].flatMap((cluster) => cluster.saved().slice(2)).sort());
  assert.equal(production.logged("backups of another cluster").length, 1);

  const listed = await runInProcess(["snapshot", "list", location]);
  const identities = JSON.parse(listed.stdout.toString()).map(({ identity }: { identity: string }) => identity);
  assert.equal(new Set(identities).size, 2);
  const rejected = await restore(t, location);
  assert.equal(rejected.status, 1);
  for (const { stderr } of [listed, rejected]) {
    assert.match(stderr, /holds backups of 2 clusters/);
    assert.equal(stderr.match(/saved \S+Z at revision 4, [\d.]+ MB, peer URLs: http:\/\/localhost:2380$/gm)?.length, 2);
    assert.match(stderr, /`quorate snapshot status FILE`/);
    for (const cluster of [production, staging]) assert(stderr.includes(cluster.saved().at(-1)!));
  }
  assert.equal((await restore(t, production.saved().at(-1)!)).status, 0);

  for (const path of staging.saved().slice(2)) rmSync(path);
  assert((await restore(t, location)).stderr.includes(`Restored ${production.saved().at(-1)} `));
  await production.skipMinutes(1);
  assert.doesNotMatch(await production.doctor(), /backup\.foreign/);
});

/** Ways to start a second cluster from production's data. Each returns the flags of its first start. */
const derivations: { readonly [name: string]: (from: string, to: string, location: string) => Promise<string[]> } = {
  async "a restore"(_from, to, location) {
    await quorate(
      "snapshot",
      "restore",
      location,
      `--data-dir=${to}`,
      "--max-session-ttl=0s",
      "--skip-old-cluster-check",
    );
    return [];
  },
  async "--force-new-cluster"(from, to) {
    copyOf(from, to);
    return ["--force-new-cluster", "--max-session-ttl=0"];
  },
};

for (const [name, derive] of Object.entries(derivations)) {
  test(`a cluster from ${name} keeps the backups of its origin, and is not restored in its place`, async (t) => {
    const [location, from, to] = [tempDir(t), tempDir(t), join(tempDir(t), "data")];
    await (await start(from, location))[Symbol.asyncDispose]();
    const original = filesIn(location);
    await using derived = await start(to, location, 0, await derive(from, to, location));
    for (let period = 0; period < 2; period++) await derived.nextPeriod();
    assert.deepEqual(filesIn(location), [...original, ...derived.saved().slice(1)].sort());
    assert.equal(await derived.foreignFiles(), 1);
    assert.match((await restore(t, location)).stderr, /holds backups of 2 clusters/);
  });
}

test("a member that keeps restarting with --force-new-cluster prunes the backups of its earlier runs", async (t) => {
  const [location, dataDir] = [tempDir(t), tempDir(t)];
  await (await start(dataDir, location))[Symbol.asyncDispose]();
  const original = filesIn(location);
  const saved: string[] = [];
  for (let period = 0; period < 4; period++) {
    await using member = await start(dataDir, location, period, ["--force-new-cluster", "--max-session-ttl=0"]);
    saved.push(...member.saved());
  }
  assert.deepEqual(filesIn(location), [...original, ...saved.slice(2)].sort());
});

test("unreadable backups of two clusters are listed, but not chosen for a restore", async (t) => {
  const location = tempDir(t);
  for (const identity of ["1".repeat(16), "2".repeat(16)])
    writeFileSync(join(location, `quorate-ab-${identity}-20300102T000000Z-r1.db`), Buffer.alloc(8192));
  t.mock.method(DirectoryStore.prototype, "read", () => {
    throw new Error("access denied");
  });
  const listed = await runInProcess(["snapshot", "list", location]);
  assert.equal(listed.status, 0, listed.stderr);
  assert.equal(JSON.parse(listed.stdout.toString()).length, 2);
  for (const { stderr } of [listed, await restore(t, location)]) assert.match(stderr, /failed to read .*access denied/);
});

/** Leaves three backups in `location`, the last from period 2, and returns their paths. */
async function saveThree(dataDir: string, location: string): Promise<string[]> {
  await using member = await start(dataDir, location, 0, ["--max-backups=3"]);
  for (let period = 0; period < 2; period++) await member.nextPeriod();
  return member.saved();
}

test("a copy of a data directory and its original both stop pruning the backups from before the copy", async (t) => {
  const [location, from, to] = [tempDir(t), tempDir(t), join(tempDir(t), "data")];
  const shared = await saveThree(from, location);
  await using copy = await start(copyOf(from, to), location, 2, ["--max-backups=1"]);
  {
    await using production = await start(from, location, 2, ["--max-backups=3"]);
    await copy.nextPeriod();
    await production.nextPeriod();
    assert.equal(production.logged("chose a new identity").length, 1);
  }
  await using production = await start(from, location, 3);
  await copy.skipMinutes(30);
  for (let period = 0; period < 2; period++) for (const cluster of [copy, production]) await cluster.nextPeriod();
  // The copy's first backup has displaced one, as that of production would have.
  const kept = [...shared.slice(1), copy.saved()[0], copy.saved().at(-1), ...production.saved()];
  assert.deepEqual(filesIn(location), kept.sort());
  assert.equal(copy.logged("chose a new identity").length, 1);
  assert.deepEqual(production.logged("chose a new identity"), []);
  assert.match((await restore(t, location)).stderr, /holds backups of 3 clusters/);
});

test("a lower --max-backups takes effect 30 minutes after the member's first backup", async (t) => {
  const [location, dataDir] = [tempDir(t), tempDir(t)];
  await saveThree(dataDir, location);
  await using member = await start(dataDir, location, 3, ["--max-backups=1"]);
  assert.equal(filesIn(location).length, 3);
  await member.skipMinutes(30);
  await member.nextPeriod();
  assert.deepEqual(filesIn(location), member.saved().slice(-1));
});

test("copies that were made before the first backup prune neither the original's backups nor each other's", async (t) => {
  const [location, from, to] = [tempDir(t), tempDir(t), join(tempDir(t), "data")];
  await (await startLocalMember(from)).close();
  copyOf(from, to);
  const sibling = copyOf(from, join(tempDir(t), "data"));
  for (const dataDir of [from, sibling]) await (await start(dataDir, location))[Symbol.asyncDispose]();
  const original = filesIn(location);
  await using copy = await start(to, location);
  for (let period = 0; period < 2; period++) await copy.nextPeriod();
  assert.deepEqual(filesIn(location), [...original, ...copy.saved().slice(1)].sort());
});

test("the join command of a new token gives the other members the same backup settings", async (t) => {
  const location = tempDir(t);
  await using member = await startLocalMember(tempDir(t), undefined, [
    `--backup-location=${location}`,
    "--max-backups=5",
  ]);
  const { stdout } = await runInProcess(["token", "create", `--endpoints=${member.clientUrls}`]);
  const { command } = JSON.parse(stdout.toString());
  assert(command.endsWith(` --backup-location ${location} --max-backups 5`), command);
});
