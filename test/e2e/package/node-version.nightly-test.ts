// The command and the build on real releases of Node.js: the oldest that `engines` allows, and older ones.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { bundledProgram } from "../../support/built.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun, run } from "../../support/process.ts";

const { engines, bin } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
const [, oldest, major, minor] = /^>=((\d+)\.(\d+)\.0)$/.exec(engines.node)!;
const skip = process.platform !== "linux" && "the test installs the Linux builds of Node.js";

async function installNode(version: string): Promise<string> {
  const name = `node-linux-${process.arch}`;
  return join(await installPackages([`${name}@${version}`]), "node_modules", name, "bin", "node");
}

// Node.js 12 is the release of Ubuntu 22.04. It can parse neither the program nor the build.
for (const version of ["12.22.12", `${major}.${Number(minor) - 1}.0`]) {
  test(`on Node.js ${version}, the command and the build name the release that they need`, { skip }, async () => {
    const node = await installNode(version);
    for (const script of [bin.quorate, bundledProgram, "scripts/prepare.mjs"]) {
      const { status, output } = await run(node, [script], { cwd: repositoryRoot });
      const expected = `failed to run quorate: this is Node.js ${version}; install ${major}.${minor} or later\n`;
      assert.deepEqual({ status, output }, { status: 1, output: expected }, script);
    }
  });
}

test("a member passes the smoke test on the oldest supported release", { skip }, async () => {
  const PATH = `${join(await installNode(oldest!), "..")}:${process.env["PATH"]}`;
  const smokeTest = join(repositoryRoot, "scripts", "smoke-test");
  await mustRun(smokeTest, [bundledProgram], { env: { ...process.env, PATH }, timeoutMs: 300_000 });
});
