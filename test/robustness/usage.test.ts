import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { launchNode } from "../support/process.ts";

test("the matrix prints its usage for --help and for an unknown option", async () => {
  const program = join(import.meta.dirname, "chaos/chaos.ts");
  for (const [option, expected] of [
    ["--help", 0],
    ["--unknown", 2],
  ] as const) {
    const child = launchNode([program, "matrix", option]);
    const [status] = await child.closed;
    assert.equal(status, expected, child.output);
    assert.match(child.output, /^usage: npm run chaos -- matrix/m);
  }
});
