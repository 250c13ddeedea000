// The demo must pass its own checks and leave no processes behind, even if interrupted.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { isAlive, launchNode, type TestProcess } from "../../support/process.ts";

const startDemo = (): TestProcess =>
  launchNode([join(repositoryRoot, "dist/test/e2e/demo/main.js")], {
    stderr: "inherit",
    env: { ...process.env, QUORATE_DEMO_LIMIT_MS: "240000", QUORATE_DEMO_TTL: "8s" },
  });

/** The process IDs that the demo has printed. */
const pidsOf = ({ output }: TestProcess): number[] =>
  [...output.matchAll(/\(process (\d+)\)/g)].map(([, pid]) => Number(pid));

test("the demo passes, and prints no colors when piped", async () => {
  await using run = startDemo();
  assert.deepEqual(await run.closed, [0, null], run.output);
  assert.match(run.output, /All \d+ checks passed/);
  for (const unwanted of ["\u001b", "✗"]) assert(!run.output.includes(unwanted), run.output);
  assert(pidsOf(run).length >= 4, run.output);
  assert.deepEqual(pidsOf(run).filter(isAlive), []);
});

test("an interrupted demo stops its processes and exits with status 1", async () => {
  await using run = startDemo();
  await run.waitForOutput("Step 2", 240_000);
  run.signal("SIGINT");
  assert.deepEqual(await run.closed, [1, null], run.output);
  assert.match(run.output, /interrupted \(SIGINT\)/);
  assert.deepEqual(pidsOf(run).filter(isAlive), []);
});
