// Bugs in the recipes are found by the tests that are there for them anyway. Each run draws a few; `npm run test:long` hunts all.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { copyFileSync } from "node:fs";
import { dirname } from "node:path";
import { describe, test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { isLongRun, iterations } from "../../support/iterations.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { mutateEach } from "./mutate.ts";
import { recipeMutants } from "./recipes.ts";

const seed = seedFromEnvironment(Math.floor(Math.random() * 2 ** 31));
const random = createRandom(seed);
const draws = recipeMutants
  .filter(({ isSlow = false }) => isLongRun || !isSlow)
  .map((bug) => ({ bug, draw: random.below(2 ** 30) }))
  .sort((a, b) => a.draw - b.draw);
const hunted = draws.slice(0, iterations(3, recipeMutants.length)).map(({ bug }) => bug);
const builds = mutateEach(hunted.map(({ name }) => name));
// The child is a run of its own, and no part of this one. Without etcd on its path it uses our own member alone.
const { NODE_TEST_CONTEXT: _, QUORATE_ETCD_DIR: __, QUORATE_ETCD_ONLY: ___, ...environment } = process.env;
const env = { ...environment, PATH: dirname(process.execPath) };

describe(`planted bugs in recipes, seed ${seed}`, { concurrency: 2 }, () => {
  for (const { name: bug, killedBy } of hunted) {
    test(`${bug} is found`, async () => {
      const [file, name] = killedBy;
      const path = `test/recipes/${file}.test.js`;
      const planted = new URL(path, builds.get(bug));
      copyFileSync(new URL(`../../../${path}`, import.meta.url), planted);
      const args = ["--test-reporter=tap", `--test-name-pattern=${name}`, planted.pathname];
      // A group of its own, so that its servers end with it however it ends.
      const child = spawn(process.execPath, args, { env, detached: true, stdio: ["ignore", "pipe", "inherit"] });
      const end = (): void => {
        if (child.exitCode === null && child.signalCode === null) process.kill(-(child.pid ?? 0), "SIGKILL");
      };
      process.once("exit", end);
      let output = "";
      // By its name: a file that could not be run has found nothing.
      const found = new RegExp(`not ok \\d+ - ${name}`);
      child.stdout.setEncoding("utf8").on("data", (text: string) => {
        output += text;
        // What a failed test leaves behind may keep its process alive.
        if (found.test(output)) end();
      });
      await new Promise((resolve) => child.once("exit", resolve));
      process.removeListener("exit", end);
      assert.match(output, found);
    });
  }
});
