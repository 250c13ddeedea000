// Checks that the regular recipe tests kill the recipe mutants. A short run samples three; `npm test -- --long` runs
// all.
import { copyFileSync } from "node:fs";
import { dirname } from "node:path";
import { describe, test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { isLongRun, iterations } from "../../support/iterations.ts";
import { launchNode } from "../../support/process.ts";
import { searchSeed } from "../../support/seed.ts";
import { mutateEach } from "./mutate.ts";
import { recipeMutants } from "./recipes.ts";

const seed = searchSeed();
const random = createRandom(seed);
const draws = recipeMutants
  .filter(({ isSlow = false }) => isLongRun || !isSlow)
  .map((mutant) => ({ mutant, draw: random.below(2 ** 30) }))
  .sort((a, b) => a.draw - b.draw);
const sampled = draws.slice(0, iterations(3, recipeMutants.length)).map(({ mutant }) => mutant);
const builds = mutateEach(sampled.map(({ name }) => name));
// The child is an independent test run. With etcd removed from its environment, it tests only Quorate.
const { NODE_TEST_CONTEXT: _, QUORATE_ETCD_DIR: __, QUORATE_ETCD_ONLY: ___, ...environment } = process.env;
const env = { ...environment, PATH: dirname(process.execPath) };

describe(`recipe mutants, seed ${seed}`, { concurrency: 2 }, () => {
  for (const { name: mutant, killedBy } of sampled) {
    test(`${mutant} is killed`, async () => {
      const [file, name] = killedBy;
      const path = `test/recipes/${file}.test.js`;
      const mutated = new URL(path, builds.get(mutant));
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
