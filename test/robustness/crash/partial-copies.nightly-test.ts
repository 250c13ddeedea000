// Starts a single member on each way in which a copy of its directory can be incomplete. It must serve every acknowledged
// write, or exit with an error at the first start and leave its data as it was.
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import { type TestContext, test } from "node:test";
import { crc32 } from "node:zlib";
import { connect } from "../../../sdk/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { linesOf, startProcess } from "./process-member.ts";

type Damage = readonly [name: string, apply: (dir: string) => void];

const filesBelow = (dir: string): string[] =>
  readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(dir, join(entry.parentPath, entry.name)));

/** A start may take the locks, and count itself. */
const checksumsOf = (dir: string) =>
  filesBelow(dir)
    .filter((file) => !/^(holder|run-)|lock\.mdb$/.test(file))
    .map((file) => [file, crc32(readFileSync(join(dir, file)))]);

const zeroFrom = (path: string, offset: number): void => writeFileSync(path, readFileSync(path).fill(0, offset));

function* damagesOf(original: string): Generator<Damage> {
  const files = filesBelow(original);
  const lastSegment = files
    .filter((file) => file.endsWith(".log"))
    .sort()
    .at(-1);
  for (const file of files) {
    const { size } = statSync(join(original, file));
    yield [`${file} is missing`, (dir) => rmSync(join(dir, file))];
    if (size === 0 || file.endsWith("spare.tmp")) continue;
    const ends = /\.log$|store.*data\.mdb$/.test(file) ? [0, 1024, 8192, size / 8, size / 2, size - 4096] : [size >> 1];
    for (const end of ends.filter((end) => end < size)) {
      yield [`${file} ends at byte ${end}`, (dir) => truncateSync(join(dir, file), end)];
      // Nothing tells a zeroed end of the WAL from writes that were never made.
      if (file !== lastSegment || end === 0)
        yield [`${file} has zeros from byte ${end}`, (dir) => zeroFrom(join(dir, file), end)];
    }
  }
  const parts = ["identity.json", "store", "directories.json", "log"];
  for (let subset = 1; subset < 2 ** parts.length - 1; subset++) {
    const copied = parts.filter((_, index) => (subset >> index) & 1);
    const removeOthers = (dir: string): void => {
      for (const name of readdirSync(dir)) if (!copied.includes(name)) rmSync(join(dir, name), { recursive: true });
    };
    yield [`only ${copied.join(" and ")}`, removeOthers];
  }
}

/** Returns the data directory of a member that was killed, and its number of keys. The last ones are only in its WAL. */
async function createOriginal(t: TestContext, megabytes: number): Promise<{ dataDir: string; keys: number }> {
  const dataDir = tempDir(t);
  const member = await startProcess(t, dataDir);
  await using client = await connect({ endpoints: member.url, connectTimeout: "60s", requestTimeout: "60s" });
  for (let index = 0; index < 5 * megabytes; index++) await client.kv.put(`large/${index}`, "v".repeat(200_000));
  // This flushes the store.
  if (megabytes > 0) await client.maintenance.defragment();
  // These cross into the next segment.
  for (let index = 0; index < megabytes / 5; index++) await client.kv.put(`late/${index}`, "v".repeat(1_000_000));
  for (let index = 0; index < 20; index++) await client.kv.put(`small/${index}`, "v".repeat(100));
  const keys = await client.kv.count({ from: "\0" });
  await member.child.kill();
  await member.ended;
  return { dataDir, keys };
}

for (const megabytes of [0, 15]) {
  test(`an incomplete copy of a member with ${megabytes} MB`, { concurrency: 2 }, async (t) => {
    const { dataDir: original, keys } = await createOriginal(t, megabytes);
    const check = async (t: TestContext, apply: Damage[1]): Promise<void> => {
      const dataDir = tempDir(t);
      const dir = join(dataDir, "member");
      cpSync(join(original, "member"), dir, { recursive: true });
      apply(dir);
      const before = checksumsOf(dir);
      const member = await startProcess(t, dataDir);
      if (member.child.isRunning) {
        await using client = await connect({ endpoints: member.url, connectTimeout: "60s", requestTimeout: "60s" });
        assert.equal((await client.kv.list({ from: "\0" })).items.length, keys);
        return void (await member.child.kill());
      }
      const { status, signal, log } = await member.ended;
      assert.deepEqual([status, signal], [1, null], log);
      assert.match(JSON.stringify(linesOf(log).at(-1)), /recovery\.md|backup/, "the error has a remedy");
      assert.deepEqual(checksumsOf(dir), before);
    };
    const damages = [["nothing is missing", () => undefined] as Damage, ...damagesOf(join(original, "member"))];
    // The small files are the same for every size.
    const selected = damages.filter(([name]) => megabytes === 0 || /\.log|store.*data\.mdb|^only|^nothing/.test(name));
    await Promise.all(selected.map(([name, apply]) => t.test(name, (t) => check(t, apply))));
  });
}
