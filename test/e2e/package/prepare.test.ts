// scripts/prepare.mjs, in a checkout whose build steps are stubs.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode, mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

const files = {
  "package-lock.json": "",
  "tsconfig.json": "",
  "fast-clock.cjs": "let minutes = 0; performance.now = () => (minutes += 10) * 60_000;",
  "node_modules/.quorate-install": createHash("sha256").digest("hex"),
  "node_modules/.quorate-tools": createHash("sha256").digest("hex"),
  // Copies the sources with its process ID, which shows whether an output was rewritten.
  "node_modules/typescript/bin/tsc": `const fs = require("node:fs");
    const [project, , outDir] = process.argv.slice(3);
    if (project.endsWith("app")) process.exit();
    const hasTests = !project.endsWith(".json");
    for (const dir of hasTests ? ["server", "test"] : ["server"]) {
      const target = (outDir ?? "dist") + "/" + dir;
      fs.mkdirSync(target, { recursive: true });
      for (const name of fs.readdirSync(dir)) fs.writeFileSync(target + "/" + name, String(process.pid));
    }
    if (hasTests && fs.existsSync("test/type-error")) process.exit(2);`,
  "scripts/tsconfig.program.json": "",
  "scripts/program-main.cjs": "",
  "scripts/quorate-client/package.json": "",
  "scripts/build-commonjs.mjs": "export function buildCommonjs() {}",
  "scripts/build-types.mjs": "export function buildTypes() {}",
  "scripts/build-console.mjs": "export function buildConsole() {}",
  "scripts/tsconfig.package.json": "",
  "scripts/build-program.mjs": `import { existsSync } from "node:fs";
    import { setTimeout } from "node:timers/promises";
    export async function buildProgram() {
      console.error("paused");
      while (!existsSync("resume")) await setTimeout(20);
    }`,
};

function createCheckout(t: TestContext): string {
  const cwd = tempDir(t);
  for (const dir of ["server", "tools", "sdk", "recipes", "proto/gen", "test"])
    mkdirSync(join(cwd, dir), { recursive: true });
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  for (const path of ["scripts/prepare.mjs", "scripts/npm.mjs"]) cpSync(join(repositoryRoot, path), join(cwd, path));
  return cwd;
}

test("later stages leave the program's files alone, and no stage keeps stale output", async (t) => {
  const cwd = createCheckout(t);
  const prepare = async (...args: string[]) =>
    (await mustRun(process.execPath, ["scripts/prepare.mjs", ...args], { cwd })).stderr;
  const compilerOfProgram = () => readFileSync(join(cwd, "dist/server/main"), "utf8");
  for (const file of ["resume", "server/main", "test/old", "test/type-error"]) writeFileSync(join(cwd, file), "");

  await prepare("--program");
  const first = compilerOfProgram();
  assert.match(await prepare("--package"), /^quorate: building the client package.*\n$/);
  assert(!existsSync(join(cwd, "dist/test")));
  await assert.rejects(prepare(), /checking types.* failed/);
  await assert.rejects(prepare(), /checking types.* failed/);
  rmSync(join(cwd, "test/type-error"));
  await prepare();
  assert.deepEqual(readdirSync(join(cwd, "dist/test")), ["old"]);
  assert.deepEqual([await prepare(), await prepare("--program")], ["", ""]);

  rmSync(join(cwd, "test/old"));
  assert.equal(await prepare("--program"), "");
  await prepare();
  assert.deepEqual(readdirSync(join(cwd, "dist/test")), []);
  assert.equal(compilerOfProgram(), first);

  writeFileSync(join(cwd, "server/main"), "changed");
  await prepare("--program");
  assert.notEqual(compilerOfProgram(), first);
  assert.match(await prepare(), /^quorate: building the client package.*\nquorate: checking types/);

  writeFileSync(join(cwd, "scripts/quorate-client/package.json"), "{}");
  assert.match(await prepare(), /building the client package/);
});

test("a build waits for a running one and uses its result, but not forever, and not for a killed one", async (t) => {
  const cwd = createCheckout(t);
  const prepare = () => launchNode(["scripts/prepare.mjs"], { cwd });

  await using killed = prepare();
  await killed.waitForOutput("paused");
  await killed.kill();
  await using first = prepare();
  await first.waitForOutput("paused");
  await using timedOut = launchNode(["--require=./fast-clock.cjs", "scripts/prepare.mjs"], { cwd });
  await timedOut.waitForOutput(`process ${first.child.pid} still holds it`);
  assert.deepEqual(await timedOut.closed, [1, null]);
  await using second = prepare();
  await second.waitForOutput("quorate: ");
  writeFileSync(join(cwd, "resume"), "");
  for (const build of [first, second]) assert.deepEqual(await build.closed, [0, null], build.output);
  assert.match(second.stderr, /^quorate: waiting for another build.*\n$/);
  assert.doesNotMatch(readdirSync(cwd).join(), /build-lock/);
});

test("the package's bin works before and after the first build", async (t) => {
  const cwd = tempDir(t);
  const { bin } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
  cpSync(join(repositoryRoot, bin.quorate), join(cwd, bin.quorate));
  await assert.rejects(mustRun(process.execPath, [bin.quorate, "--version"], { cwd }), /it is not built yet/);
  await mustRun(process.execPath, [bin.quorate, "--version"], { cwd: repositoryRoot });
});
