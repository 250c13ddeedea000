// The migration from storage schema 1. schema-migration-stress.nightly-test.ts makes each of its file system calls fail.
import assert from "node:assert/strict";
import { linkSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { migrateSchema } from "../../../server/lifecycle/bootstrap/schema-migration.ts";
import { contentOf } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { startFixtureMember, unflushedValue } from "./fixture.ts";
import { type Schema1Member, unpackSchema1 } from "./schema-1.ts";

const migrate = ({ memberDir }: Schema1Member, signal = new AbortController().signal): Promise<void> =>
  migrateSchema(memberDir, silentLogger, signal);

test("the old store is never written to, and stays until the member has opened the new one", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  const link = join(member.dir, "old.mdb");
  linkSync(join(member.storeDir, "data.mdb"), link);
  const before = readFileSync(link);
  assert(!before.includes(unflushedValue), "the fixture has no entries that are only in its WAL");
  await migrate(member);
  assert.equal(member.format(), 2);
  assert.deepEqual(readdirSync(member.storeDir).sort(), ["data.mdb", "gen-1", "lock.mdb"]);
  const migrated = contentOf(member.memberDir);
  await migrate(member);
  assert(contentOf(member.memberDir) === migrated, "a second migration changed the directory");
  await member.migrateAndVerify();
  assert(readFileSync(link).equals(before));
});

test("of the stores that defragmentations left, the highest complete one is converted", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  const { storeDir } = member;
  for (const name of ["9", "10", "11-half"]) mkdirSync(join(storeDir, name));
  renameSync(join(storeDir, "data.mdb"), join(storeDir, "10", "data.mdb"));
  for (const name of [".", "9", "11-half"]) writeFileSync(join(storeDir, name, "data.mdb"), "superseded");
  await member.migrateAndVerify();
});

test("the old store is not deleted if the WAL cannot be opened", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  const [wal, moved] = [join(member.memberDir, "log"), join(member.dir, "moved")];
  renameSync(wal, moved);
  await assert.rejects(startFixtureMember(member), /the WAL in .* is missing/);
  assert(readdirSync(member.storeDir).includes("data.mdb"));
  renameSync(moved, wal);
  await member.migrateAndVerify();
});

test("a missing store is an error that changes nothing", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  rmSync(member.storeDir, { recursive: true });
  const before = contentOf(member.memberDir);
  await assert.rejects(migrate(member), /failed to convert the store in .*: data\.mdb is missing or empty/);
  assert(contentOf(member.memberDir) === before, "the directory was changed");
});

test("a first start that ended before it had a store needs only the new version", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  for (const name of ["store", "log", "directories.json"]) rmSync(join(member.memberDir, name), { recursive: true });
  await migrate(member);
  assert.equal(member.format(), 2);
});

test("a store whose rows cannot all be copied is left to the older build", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  const file = join(member.storeDir, "data.mdb");
  const intact = readFileSync(file, "latin1");
  for (const [from, to, error] of [
    ["current", "currenu", /lacks the table current.*No data was lost/],
    ["app/key", "zpp/key", /table current has \d+ rows, but \d+ could be copied/],
  ] as const) {
    writeFileSync(file, intact.replaceAll(from, to), "latin1");
    await assert.rejects(migrate(member), error);
    assert.deepEqual([member.format(), readdirSync(member.storeDir).sort()], [1, ["data.mdb", "lock.mdb"]]);
  }
});

test("a canceled migration is rolled back", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  await assert.rejects(migrate(member, AbortSignal.abort()), /failed to migrate the data directory .*aborted/);
  assert.deepEqual([member.format(), readdirSync(member.storeDir).sort()], [1, ["data.mdb", "lock.mdb"]]);
});

test("without free space for the copy, the error gives the required size", async (t) => {
  const member = await unpackSchema1(tempDir(t));
  // Mounting a small file system needs privileges, so every thread is given a statfs that reports 1 MiB.
  const preload = join(member.dir, "small-disk.cjs");
  writeFileSync(preload, 'require("node:fs").statfsSync = () => ({ bavail: 256, blocks: 2560, frsize: 4096 });');
  const env = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
  await assert.rejects(startFixtureMember(member, { env }), /requires 2 MiB of free disk space, but only 1 MiB/);
  assert.deepEqual([member.format(), readdirSync(member.storeDir).sort()], [1, ["data.mdb", "lock.mdb"]]);
});
