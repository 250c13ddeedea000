import { dirname } from "node:path";
import { describe, test } from "node:test";
import { launchNode } from "../../support/process.ts";
import { addTestFile, mutantEnvironment, mutate } from "./mutate.ts";
import { recipeMutants } from "./recipes.ts";

const byTests = recipeMutants.flatMap(({ name, killedBy }) =>
  typeof killedBy === "string" ? [] : [{ name, killedBy }],
);
// With etcd removed from its environment, the child tests only Quorate.
const { QUORATE_ETCD_DIR: _, QUORATE_ETCD_ONLY: __, ...environment } = mutantEnvironment;
const env = { ...environment, PATH: dirname(process.execPath) };

describe("regular tests kill their recipe mutants", { concurrency: 2 }, () => {
  for (const { name: mutant, killedBy } of byTests) {
    test(`${mutant} is killed`, async () => {
      const [file, name] = killedBy;
      const mutated = addTestFile(mutate([mutant]), `recipes/${file}`);
      const args = ["--test-reporter=tap", `--test-name-pattern=${name}`, mutated];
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
