// Installs the dependencies from the lockfile and builds dist/. Requires only Node.js and npm.
// Skips steps that are up to date, so that a second `npm start` is fast.
// --force-build compiles even when nothing changed.
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { npmCommand } from "./npm.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const sourceDirs = ["server", "sdk", "recipes", "proto/gen", "test"];
const installStamp = join(root, "node_modules", ".quorate-install");
const buildStamp = join(root, "dist", ".build");
const lockPrefix = ".build-lock-";
const maxLockRetryMs = 500;
const lockTimeoutMinutes = 20;

function run(what, command, args) {
  process.stderr.write(`quorate: ${what}\n`);
  // Redirect to stderr: stdout is reserved for the program that runs next.
  const result = spawnSync(command, args, {
    cwd: root,
    stdio: ["ignore", process.stderr, process.stderr],
  });
  if (result.error !== undefined || result.status !== 0) {
    const cause = result.error?.message ?? `exit status ${result.status}`;
    process.stderr.write(`quorate: ${what} failed (${cause}): ${command} ${args.join(" ")}\n`);
    process.exit(1);
  }
}

function isCurrent(stampFile, digest) {
  return existsSync(stampFile) && readFileSync(stampFile, "utf8") === digest;
}

function filesBelow(dir) {
  return readdirSync(dir, { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name))
    .sort();
}

function isRunning(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return error.code !== "ESRCH";
  }
}

/** Returns the lock file of another running process, if any. Deletes those of processes that were killed. */
function findOtherLock() {
  for (const name of readdirSync(root).filter((each) => each.startsWith(lockPrefix))) {
    const pid = Number(name.slice(lockPrefix.length));
    if (!isRunning(pid)) rmSync(join(root, name), { force: true });
    else if (pid !== process.pid) return name;
  }
  return undefined;
}

/**
 * Keeps other processes from installing or building until this one exits. No library is installed yet. Each process has
 * its own lock file, because two could take over a shared one at once after its holder was killed.
 */
async function lock() {
  const file = join(root, `${lockPrefix}${process.pid}`);
  process.once("exit", () => rmSync(file, { force: true }));
  const deadlineMs = performance.now() + lockTimeoutMinutes * 60_000;
  for (let attempt = 1; ; attempt++) {
    writeFileSync(file, "");
    const other = findOtherLock();
    if (other === undefined) return;
    rmSync(file, { force: true });
    // The holder may hang, or another program may have the process ID of a killed one.
    if (performance.now() >= deadlineMs) {
      const cause = `process ${other.slice(lockPrefix.length)} still holds it after ${lockTimeoutMinutes} minutes`;
      process.stderr.write(
        `quorate: failed to acquire the build lock: ${cause}; if it is not a build, delete ${other}\n`,
      );
      process.exit(1);
    }
    if (attempt === 1) process.stderr.write(`quorate: waiting for another build; if there is none, delete ${other}\n`);
    // Random, so that two processes that have both withdrawn do not collide again.
    await sleep(Math.random() * maxLockRetryMs);
  }
}

function installDigest() {
  return createHash("sha256")
    .update(readFileSync(join(root, "package-lock.json")))
    .digest("hex");
}

function install() {
  const digest = installDigest();
  if (isCurrent(installStamp, digest)) return;
  run("installing dependencies", ...npmCommand(["ci", "--no-audit", "--no-fund", "--loglevel=error"]));
  writeFileSync(installStamp, digest);
}

function buildDigest() {
  const hash = createHash("sha256");
  const files = sourceDirs.flatMap((dir) => filesBelow(join(root, dir)));
  for (const file of [
    ...files,
    ...["prepare", "build-commonjs", "build-console", "build-envoy-types", "build-program", "build-types"].map((name) =>
      join(root, "scripts", `${name}.mjs`),
    ),
    join(root, "scripts", "program-main.cjs"),
    join(root, "tsconfig.json"),
    join(root, "package-lock.json"),
  ]) {
    const { mtimeMs, size } = statSync(file);
    hash.update(`${file}\0${mtimeMs}\0${size}\n`);
  }
  return hash.digest("hex");
}

async function build(force) {
  const digest = buildDigest();
  if (!force && isCurrent(buildStamp, digest)) return;
  // Remove stale output, or the test runner would run tests whose source was deleted.
  rmSync(join(root, "dist"), { recursive: true, force: true });
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  run("compiling", process.execPath, [compiler, "-p", root]);
  run("type-checking the console", process.execPath, [compiler, "-p", join(root, "server", "tools", "console", "app")]);
  // Imported lazily: the bundler may have only just been installed.
  const { buildCommonjs } = await import("./build-commonjs.mjs");
  await buildCommonjs();
  const { buildTypes } = await import("./build-types.mjs");
  buildTypes();
  const { buildConsole } = await import("./build-console.mjs");
  await buildConsole();
  const { buildEnvoyTypes } = await import("./build-envoy-types.mjs");
  buildEnvoyTypes();
  const { buildProgram } = await import("./build-program.mjs");
  await buildProgram();
  writeFileSync(buildStamp, digest);
}

/** Records the commit for server/version.ts. Not part of the build digest, so a commit does not force a rebuild. */
function recordCommit() {
  if (!existsSync(join(root, ".git"))) return;
  const { status, stdout } = spawnSync("git", ["describe", "--always", "--dirty", "--exclude=*"], { cwd: root });
  if (status === 0) writeFileSync(join(root, "dist", "server", "git-sha.txt"), stdout);
}

const force = process.argv.includes("--force-build");
if (force || !isCurrent(installStamp, installDigest()) || !isCurrent(buildStamp, buildDigest())) {
  await lock();
  // Each step checks again, because the previous holder of the lock may have done it.
  install();
  await build(force);
}
recordCommit();
