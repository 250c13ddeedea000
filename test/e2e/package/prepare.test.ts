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
  "package.json": '{ "type": "module" }',
  "package-lock.json": "",
  "tsconfig.json": "",
  "fast-clock.cjs": "let minutes = 0; performance.now = () => (minutes += 10) * 60_000;",
  "node_modules/.quorate-install": createHash("sha256").digest("hex"),
  "node_modules/.quorate-tools": createHash("sha256").digest("hex"),
  "scripts/quorate-client/package.json": "",
  "scripts/build-client.ts": "export function buildClient() {} export function copyClientToMainPackage() {}",
  "scripts/build-console.ts": "export function buildConsole() {}",
  "scripts/build-examples.ts": "export function buildExamples() {}",
  "scripts/build-types.ts": `import { existsSync } from "node:fs";
    export function buildTypes() {
      if (existsSync("type-error")) throw new Error("a type error");
    }`,
  // Copies the sources with its process ID, which shows whether an output was rewritten.
  "scripts/build-program.ts": `import fs from "node:fs";
    import { setTimeout } from "node:timers/promises";
    export async function buildProgram() {
      if (!fs.existsSync("resume")) console.error("paused");
      while (!fs.existsSync("resume")) await setTimeout(20);
      fs.mkdirSync("dist/server", { recursive: true });
      for (const name of fs.readdirSync("server")) fs.writeFileSync("dist/server/" + name, String(process.pid));
    }`,
};
const realScripts = [
  "prepare.mjs",
  "check-node.cjs",
  "build.ts",
  "build-lock.ts",
  "npm.ts",
  "paths.ts",
  "repair-global-install.ts",
];

function createCheckout(t: TestContext, path = ""): string {
  const cwd = join(tempDir(t), path);
  for (const dir of ["lib", "proto", "sdk", "recipes", "server", "tools", "examples"])
    mkdirSync(join(cwd, dir), { recursive: true });
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  for (const name of realScripts) cpSync(join(repositoryRoot, "scripts", name), join(cwd, "scripts", name));
  return cwd;
}

test("the second stage leaves the program's files alone, and no stage keeps stale output", async (t) => {
  const cwd = createCheckout(t);
  const prepare = async (...args: string[]) =>
    (await mustRun(process.execPath, ["scripts/prepare.mjs", ...args], { cwd })).stderr;
  const builderOfProgram = () => readFileSync(join(cwd, "dist/server/main"), "utf8");
  for (const file of ["resume", "server/main", "server/old", "type-error"]) writeFileSync(join(cwd, file), "");

  assert.equal(await prepare("--install"), "");
  assert(!existsSync(join(cwd, "dist")));
  assert.equal(await prepare("--program"), "quorate: building the program\n");
  const first = builderOfProgram();
  await assert.rejects(prepare("--package"), /a type error/);
  await assert.rejects(prepare("--package"), /a type error/);
  rmSync(join(cwd, "type-error"));
  assert.match(await prepare("--package"), /^quorate: building the client.*\n$/);
  assert.deepEqual([await prepare(), await prepare("--program")], ["", ""]);
  assert.equal(builderOfProgram(), first);

  rmSync(join(cwd, "server/old"));
  await prepare("--program");
  assert.notEqual(builderOfProgram(), first);
  assert.deepEqual(readdirSync(join(cwd, "dist/server")), ["main"]);
  assert.match(await prepare(), /^quorate: building the client.*\n$/);

  writeFileSync(join(cwd, "scripts/quorate-client/package.json"), "{}");
  assert.match(await prepare(), /building the client/);
});

test("a clone below node_modules builds, although Node.js strips no types there", async (t) => {
  const cwd = createCheckout(t, "node_modules/.cache/clone");
  writeFileSync(join(cwd, "resume"), "");
  await mustRun(process.execPath, ["scripts/prepare.mjs", "--package"], { cwd });
  assert(existsSync(join(cwd, "dist/.package")));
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
