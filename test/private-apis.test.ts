// Fails when a private API changes whose absence no other test would notice. See "Private APIs" in docs/architecture.md.
import assert from "node:assert/strict";
import { test } from "node:test";
import * as lmdb from "lmdb";
import { byteStringFrom, writeByteString } from "../lib/bytes/byte-string.ts";
import { closeLmdbEnvironment, openLmdbEnvironment } from "../server/core/storage/lmdb-environment.ts";
import { mustRun } from "./support/process.ts";
import { tempDir } from "./support/temp-dir.ts";

test("Buffer's native Latin-1 methods work on any Uint8Array", () => {
  const text = String.fromCharCode(...Array(256).keys());
  const bytes = new Uint8Array(300).subarray(10);
  assert.equal(writeByteString(bytes, text, 3), 259);
  assert.equal(byteStringFrom(bytes, 3, 259), text);
});

test("V8 has the flags that limit garbage", async () => {
  const { stdout } = await mustRun(process.execPath, ["--v8-options"]);
  for (const flag of ["heap-growing-percent", "semi-space-growth-factor", "expose-gc"]) {
    assert(stdout.includes(`  --${flag} (`), flag);
  }
});

test("lmdb registers each database, and closing an environment removes them", async (t) => {
  const registry = Reflect.get(lmdb, "allDbs") as Map<string, unknown>;
  const before = registry.size;
  const environment = openLmdbEnvironment(tempDir(t));
  assert(registry.size > before);
  await closeLmdbEnvironment(environment);
  assert.equal(registry.size, before);
});
