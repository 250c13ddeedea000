import assert from "node:assert/strict";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { consoleAssetsDir } from "../../support/built.ts";

test("the compressed UI assets total at most 200 kB", () => {
  const dir = consoleAssetsDir;
  const packed = readdirSync(dir).filter((name) => name.endsWith(".br"));
  assert(packed.length >= 4);
  const bytes = packed.reduce((sum, name) => sum + statSync(join(dir, name)).size, 0);
  assert(bytes <= 200_000, `${bytes} bytes`);
});
