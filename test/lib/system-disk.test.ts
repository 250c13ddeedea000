// The durability decisions for each platform, checked on whichever one runs the tests.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { createSystemDisk, fsyncAfterDsync, renameAsync, systemDisk } from "../../lib/files/system-disk.ts";
import { connect } from "../../sdk/index.ts";
import { toStorageError } from "../../server/core/storage/lmdb-environment.ts";
import { startLocalMember } from "../support/local-member.ts";
import { mustRun } from "../support/process.ts";
import { tempDir } from "../support/temp-dir.ts";

/** Makes the test's mocks of `fs` visible to named imports. */
function exposeMocks(t: TestContext): void {
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
}

function fileStartContains(descriptor: number, text: string): boolean {
  if (!fs.fstatSync(descriptor).isFile()) return false;
  const start = Buffer.alloc(256 * 1024);
  fs.readSync(descriptor, start, 0, start.length, 0);
  return start.includes(text);
}

for (const platform of ["win32", "darwin"] as const) {
  test(`${platform}: a put is acknowledged only after the fsync of its WAL record`, async (t) => {
    const value = "the value that must be durable";
    const started = Promise.withResolvers<string>();
    const allowed = Promise.withResolvers<void>();
    const { fsync } = fs;
    t.mock.method(systemDisk, "open", createSystemDisk(platform).open);
    t.mock.method(fs, "fsync", (descriptor: number, done: fs.NoParamCallback) => {
      if (!fileStartContains(descriptor, value)) return fsync(descriptor, done);
      started.resolve("fsync started");
      void allowed.promise.then(() => fsync(descriptor, done));
    });
    exposeMocks(t);
    const member = await startLocalMember(tempDir(t));
    try {
      await using client = await connect({ endpoints: member.clientUrls });
      const put = client.kv.put("key", value).then(() => "acknowledged");
      assert.equal(await Promise.race([put, started.promise]), "fsync started");
      // A round trip gives an early acknowledgement the time to arrive.
      assert.equal(await Promise.race([put, client.kv.get("key", { serializable: true })]), undefined);
      allowed.resolve();
      await put;
    } finally {
      allowed.resolve();
      await member.close();
    }
  });

  test(`${platform}: a durable write fails if its fsync does`, async (t) => {
    t.mock.method(fs, "fsync", (_: number, done: fs.NoParamCallback) => done(new Error("injected")));
    exposeMocks(t);
    const file = createSystemDisk(platform).open(join(tempDir(t), "file"), "create");
    t.after(() => file.close());
    await assert.rejects(file.writeDurably(Buffer.from("record"), 0), /injected/);
  });

  test(`${platform}: a library's O_DSYNC writes are followed by an fsync`, (t) => {
    const path = join(tempDir(t), "file");
    fs.writeFileSync(path, "page");
    const fsync = t.mock.method(fs, "fsyncSync");
    exposeMocks(t);
    fsyncAfterDsync(path, platform);
    assert.equal(fsync.mock.callCount(), 1);
  });
}

test("only Windows opens a directory with write access for an fsync", async (t) => {
  t.mock.method(fs, "open", (_: string, flags: string, done: fs.NoParamCallback) => done(new Error(flags)));
  exposeMocks(t);
  await assert.rejects(createSystemDisk("win32").syncDir("dir"), { message: "r+" });
  await assert.rejects(createSystemDisk("darwin").syncDir("dir"), { message: "r" });
});

test("only Windows retries the rename of a file in use, and not forever", (t) => {
  const rename = t.mock.method(fs, "renameSync", (): void => {
    throw Object.assign(new Error("in use"), { code: "EPERM" });
  });
  t.mock.method(Atomics, "wait", () => "timed-out");
  exposeMocks(t);
  assert.throws(() => createSystemDisk("linux").rename("old", "new"), /in use/);
  assert.equal(rename.mock.callCount(), 1);
  rename.mock.mockImplementationOnce(() => undefined, 3);
  createSystemDisk("win32").rename("old", "new");
  assert.throws(() => createSystemDisk("win32").rename("old", "new"), /in use/);
});

test("only Windows retries an asynchronous rename", async (t) => {
  const inUse = Object.assign(new Error("in use"), { code: "EBUSY" });
  const results = [inUse, inUse, null];
  t.mock.method(fs, "rename", (_from: string, _to: string, done: fs.NoParamCallback) => done(results.shift() ?? null));
  exposeMocks(t);
  await assert.rejects(renameAsync("old", "new", "linux"), inUse);
  await renameAsync("old", "new", "win32");
  assert.equal(results.length, 0);
});

test("LMDB's Win32 codes for a full disk mean no space only on Windows", () => {
  for (const code of [39, 112, 1295]) {
    const error = Object.assign(new Error("a localized text"), { code });
    assert.equal(toStorageError(error, "failed to write", undefined, "win32").code, "no-space");
    assert.equal(toStorageError(error, "failed to write", undefined, "linux").code, "io");
  }
});

test("outside Linux, the store's threads fsync each commit and each copy", async (t) => {
  const dir = tempDir(t);
  const preload = join(dir, "preload.cjs");
  // Only our adapter may see another platform, because lmdb selects its binary by it.
  const hooks = `const fs = require("node:fs");
    const { platform } = process;
    Object.defineProperty(process, "platform", { get: () => (/fsyncAfterDsync/.test(new Error().stack) ? "darwin" : platform) });
    fs.fsyncSync = () => fs.writeSync(1, "fsync ");
    require("node:module").syncBuiltinESMExports();`;
  fs.writeFileSync(preload, hooks);
  const urlOf = (path: string): string => JSON.stringify(new URL(`../../${path}`, import.meta.url));
  const program = `import { writeSync } from "node:fs";
    import { LmdbStore } from ${urlOf("server/core/storage/lmdb-store.ts")};
    import { systemClock } from ${urlOf("lib/time/system-clock.ts")};
    import { noMetrics } from ${urlOf("lib/metrics.ts")};
    const store = new LmdbStore({ dir: "store", clock: systemClock, metrics: noMetrics });
    await store.write([], () => writeSync(1, "written "));
    await store.defragment();
    writeSync(1, "copied");
    await store.close();`;
  fs.writeFileSync(join(dir, "main.mjs"), program);
  const env = { ...process.env, NODE_OPTIONS: "--require ./preload.cjs" };
  const { stdout } = await mustRun(process.execPath, ["main.mjs"], { cwd: dir, env });
  assert.equal(stdout, "fsync written fsync copied");
});
