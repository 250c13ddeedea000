// Starts of a real member that must not get past the plan.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { contentOf, startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

async function startAndClose(dataDir: string, flags: readonly string[] = []): Promise<bigint> {
  await using member = await startLocalMember(dataDir, undefined, flags);
  return member.memberId;
}

test("a member that has lost its identity changes nothing, and resumes once the file is back", async (t) => {
  const [dataDir, saved] = [tempDir(t), join(tempDir(t), "saved")];
  const memberId = await startAndClose(dataDir);
  const path = join(dataDir, "member", "identity.json");
  renameSync(path, saved);
  const before = contentOf(dataDir);
  await assert.rejects(startAndClose(dataDir), /identity\.json is missing from .*quorum/);
  assert.equal(contentOf(dataDir), before);
  renameSync(saved, path);
  assert.equal(await startAndClose(dataDir), memberId);
});

test("a wiped member whose WAL directory has survived founds no cluster", async (t) => {
  const [dataDir, flags] = [tempDir(t), [`--wal-dir=${tempDir(t)}`]];
  await startAndClose(dataDir, flags);
  rmSync(join(dataDir, "member"), { recursive: true });
  await assert.rejects(startAndClose(dataDir, flags), /does not belong to the data directory/);
  const names = readdirSync(join(dataDir, "member")).filter((name) => !name.startsWith("holder"));
  assert.deepEqual(names, []);
});

test("a member completes an interrupted move of its data, and founds no cluster over it", async (t) => {
  const dataDir = tempDir(t);
  const dir = join(dataDir, "member");
  await startAndClose(dataDir);
  mkdirSync(join(dir, "previous"));
  writeFileSync(join(dir, "setting-aside"), "");
  // The move would fail if reading the files created these directories again.
  for (const name of ["store", "log"]) renameSync(join(dir, name), join(dir, "previous", name));
  await assert.rejects(startAndClose(dataDir), /the rejoin file is missing; start with --join/);
  const names = readdirSync(dir).filter((name) => !name.startsWith("holder"));
  assert.deepEqual(names, ["previous"]);
});
