// Compares the table of data files with real members. The clusters in machines.ts make the same check when they close.
import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { type TestContext, test } from "node:test";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { silentLogger } from "../../../lib/log/logger.ts";
import { dataFiles, filesIn, findDataFile } from "../../../server/lib/data-files.ts";
import { setAside } from "../../../server/lifecycle/datadir/set-aside.ts";
import { startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { freeUrls, memberFlags } from "../../support/members.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { type Dirs, entriesOf, findUnlisted } from "./unlisted-files.ts";

/** Runs a member with self-signed certificates. Returns the paths that it has created, also those that it has deleted. */
async function run(t: TestContext, { dataDir, walDir }: Dirs, more: readonly string[] = []): Promise<string[]> {
  const flags = [
    ...memberFlags({ name: "m1", dataDir, ...(await freeUrls("https")) }),
    ...["--auto-tls", "--peer-auto-tls", "--rejoin-file=none", ...more],
    ...(walDir === undefined ? [] : [`--wal-dir=${walDir}`]),
  ];
  const resolved = await resolveConfig(flags, {});
  assert(resolved.kind === "config", JSON.stringify(resolved));
  const [opens, renames] = [t.mock.method(systemDisk, "open"), t.mock.method(systemDisk, "rename")];
  const onFailed = (error: unknown): never => assert.fail(error as Error);
  const member = await startMember(resolved.config.member, { logger: silentLogger, onFailed });
  const running = entriesOf({ dataDir, walDir });
  await member.close();
  t.mock.restoreAll();
  return [
    ...running,
    ...entriesOf({ dataDir, walDir }),
    ...opens.mock.calls.map((call) => call.arguments[0]),
    ...renames.mock.calls.map((call) => call.arguments[1]),
  ];
}

test("a member creates only files that the table lists", async (t) => {
  for (const walDir of [undefined, tempDir(t)]) {
    const dirs = { dataDir: tempDir(t), walDir };
    const paths = [...(await run(t, dirs)), ...(await run(t, dirs, ["--force-new-cluster", "--max-session-ttl=0"]))];
    assert.deepEqual(findUnlisted(dirs, paths), []);
    const names = paths.map((path) => basename(path));
    assert(names.includes(dataFiles.forceFence.name), "a file that exists only during the start is seen");
  }
});

test("a repair and a wipe leave the files that the table says", async (t) => {
  const dirs = { dataDir: tempDir(t), walDir: tempDir(t) };
  const dir = join(dirs.dataDir, "member");
  await run(t, dirs);
  await setAside({ disk: systemDisk, dir, walDir: dirs.walDir });
  for (const [place, kept, moved] of [
    ["member", dir, join(dir, "previous")],
    ["wal", dirs.walDir, join(dirs.walDir, "quorate-previous-wal")],
  ] as const) {
    const effectsIn = (path: string) => new Set(readdirSync(path).map((name) => findDataFile(place, name)?.repair));
    assert.deepEqual([effectsIn(kept), effectsIn(moved)], [new Set(["keeps"]), new Set(["moves"])]);
  }
  rmSync(dirs.dataDir, { recursive: true });
  const effects = entriesOf(dirs).map((path) => findDataFile("wal", basename(path))?.wipe);
  assert.deepEqual(new Set(effects), new Set(["keeps in --wal-dir"]));
});

test("a restore writes the files that the table says", async (t) => {
  const [snapshot, dataDir] = [join(tempDir(t), "snapshot.db"), tempDir(t)];
  await using member = await startLocalMember(tempDir(t));
  for (const args of [
    ["snapshot", "save", snapshot, `--endpoints=${member.clientUrls}`],
    ["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, "--skip-old-cluster-check"],
  ]) {
    const { status, stderr } = await runInProcess(args);
    assert.equal(status, 0, stderr);
  }
  const written = filesIn("member").filter((file) => file.restore === "writes" && file !== dataFiles.requiresTls);
  const found = readdirSync(join(dataDir, "member")).filter((name) => findDataFile("member", name)?.place !== "locked");
  assert.deepEqual(found.sort(), written.map(({ name }) => name).sort());
});

test("every file has an owner that exists", () => {
  for (const { name, owner } of Object.values(dataFiles))
    assert(existsSync(join(repositoryRoot, "server", owner)), name);
});
