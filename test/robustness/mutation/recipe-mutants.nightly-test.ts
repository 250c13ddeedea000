// Checks that every recipe mutant that names a regular test is killed by it. recipe-mutants.sim-test.ts has the others.
import { copyFileSync, mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { describe, test } from "node:test";
import { launchNode } from "../../support/process.ts";
import { mutateEach } from "./mutate.ts";
import { recipeMutants } from "./recipes.ts";

const byTests = recipeMutants.flatMap(({ name, killedBy }) =>
  typeof killedBy === "string" ? [] : [{ name, killedBy }],
);
const builds = mutateEach(byTests.map(({ name }) => name));
// The child is an independent test run. With etcd removed from its environment, it tests only Quorate.
const { NODE_TEST_CONTEXT: _, QUORATE_ETCD_DIR: __, QUORATE_ETCD_ONLY: ___, ...environment } = process.env;
const env = { ...environment, PATH: dirname(process.execPath) };

describe("regular tests kill their recipe mutants", { concurrency: 2 }, () => {
  for (const { name: mutant, killedBy } of byTests) {
    test(`${mutant} is killed`, async () => {
      const [file, name] = killedBy;
      const path = `test/recipes/${file}.test.js`;
      const mutated = new URL(path, builds.get(mutant));
      // The copy has no test files, and so lacks a directory that holds nothing else.
      mkdirSync(new URL(".", mutated), { recursive: true });
      copyFileSync(new URL(`../../../${path}`, import.meta.url), mutated);
      const args = ["--test-reporter=tap", `--test-name-pattern=${name}`, mutated.pathname];
      // Use a process group, so that the child's servers are killed with it.
      const child = launchNode(args, { env, detached: true, stderr: "inherit" });
      try {
        // Match the title: a test file that fails to load does not kill the mutant.
        await child.waitForOutput(new RegExp(`not ok \\d+ - ${name}`), 600_000);
      } finally {
        // A failed test may leak handles that keep its process alive.
        await child.kill();
      }
    });
  }
});
