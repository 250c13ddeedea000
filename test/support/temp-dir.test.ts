import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { tempDir } from "./temp-dir.ts";

test("a temporary directory outlives the hooks of its test, and is then removed", async (t) => {
  let [dir, existedInHook] = ["", false];
  await t.test("owner", (owner) => {
    dir = tempDir(owner);
    owner.after(async () => {
      await new Promise(setImmediate);
      existedInHook = existsSync(dir);
    });
  });
  assert.deepEqual([existedInHook, existsSync(dir)], [true, false]);
});
