// Installs the dependencies from the lockfile and builds dist/. Requires only Node.js and npm.
// Skips steps that are up to date, so that a second `npm start` is fast.
//
// The build has three stages. The first builds the program. The second adds the client and the declarations, which complete
// the packages. The third installs the tools of the tests, checks the types and compiles the tests. No stage rewrites a file
// of an earlier one, so a member can keep running from dist/.
//
//   --program              stops after the first stage
//   --package              stops after the second stage
//   --force-build          compiles even when nothing changed
//   --unless-installing    builds nothing during `npm install` or `npm ci` in this checkout
import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  existsSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, sep } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { npmCommand, ownNpmOptions } from "./npm.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const dist = join(root, "dist");
const productDirs = ["lib", "proto", "sdk", "recipes", "server", "tools", "examples"];
const installStamp = join(root, "node_modules", ".quorate-install");
const toolsStamp = join(root, "node_modules", ".quorate-tools");
const programStamp = join(dist, ".program");
const packageStamp = join(dist, ".package");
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
    .map((entry) => join(entry.parentPath, entry.name))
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

const npmOptions = [...ownNpmOptions(root), "--include=dev", "--include=optional"];
const withTools = ["--workspaces", "--include-workspace-root"];

function install(needsTools) {
  const digest = installDigest();
  if (!isCurrent(installStamp, digest)) {
    run("installing dependencies", ...npmCommand(["ci", ...npmOptions, ...(needsTools ? withTools : [])]));
    writeFileSync(installStamp, digest);
  } else if (needsTools && !isCurrent(toolsStamp, digest)) {
    // `npm ci` would first delete the packages that a running member uses.
    run("installing the tools of the tests", ...npmCommand(["install", "--no-save", ...npmOptions, ...withTools]));
  }
  if (needsTools) writeFileSync(toolsStamp, digest);
}

function digestOf(sourceDirs) {
  const hash = createHash("sha256");
  const files = sourceDirs.flatMap((dir) => filesBelow(join(root, dir)));
  for (const file of [
    ...files,
    ...["prepare", "build-commonjs", "build-console", "build-program", "build-types"].map((name) =>
      join(root, "scripts", `${name}.mjs`),
    ),
    join(root, "scripts", "program-main.cjs"),
    join(root, "scripts", "quorate-client", "package.json"),
    join(root, "scripts", "tsconfig.program.json"),
    join(root, "scripts", "tsconfig.package.json"),
    join(root, "tsconfig.json"),
    join(root, "package-lock.json"),
  ]) {
    const { mtimeMs, size } = statSync(file);
    hash.update(`${file}\0${mtimeMs}\0${size}\n`);
  }
  return hash.digest("hex");
}

const programDigest = () => digestOf(productDirs);

function compile(what, project, ...args) {
  run(what, process.execPath, [join(root, "node_modules", "typescript", "bin", "tsc"), "-p", project, ...args]);
}

async function buildProgramStage(force) {
  const digest = programDigest();
  if (!force && isCurrent(programStamp, digest)) return;
  rmSync(dist, { recursive: true, force: true });
  compile("compiling the program", join(root, "scripts", "tsconfig.program.json"));
  // Imported lazily: the bundler may have only just been installed.
  const { buildConsole } = await import("./build-console.mjs");
  await buildConsole();
  const { buildProgram } = await import("./build-program.mjs");
  await buildProgram();
  writeFileSync(programStamp, digest);
}

/** Moves the files below `from` that `to` does not have. */
function moveNewFiles(from, to) {
  for (const entry of readdirSync(from, { withFileTypes: true })) {
    const [source, target] = [join(from, entry.name), join(to, entry.name)];
    if (!existsSync(target)) renameSync(source, target);
    else if (entry.isDirectory()) moveNewFiles(source, target);
  }
}

/** Compiles `project`, and adds the files that dist/ lacks. */
function compileMore(what, project) {
  // This is beside dist/, so that the relative paths in source maps stay valid after the move.
  const staging = join(root, ".build-staging");
  rmSync(staging, { recursive: true, force: true });
  compile(what, project, "--outDir", staging);
  moveNewFiles(staging, dist);
  rmSync(staging, { recursive: true });
}

async function buildPackageStage() {
  const digest = programDigest();
  if (isCurrent(packageStamp, digest)) return;
  compileMore("building the client package and the declarations", join(root, "scripts", "tsconfig.package.json"));
  const { buildCommonjs } = await import("./build-commonjs.mjs");
  await buildCommonjs();
  const { buildTypes } = await import("./build-types.mjs");
  buildTypes();
  writeFileSync(packageStamp, digest);
}

/** Records the commit for server/version.ts. Not part of the build digest, so a commit does not force a rebuild. */
function recordCommit() {
  if (!existsSync(join(root, ".git"))) return;
  const { status, stdout } = spawnSync("git", ["describe", "--always", "--dirty", "--exclude=*"], { cwd: root });
  if (status === 0) writeFileSync(join(dist, "server", "git-sha.txt"), stdout);
}

/**
 * npm runs the script `prepare` after every install in this checkout, including those above. For an install from git, it
 * runs the script once more, on behalf of the project that installs, and packs the result.
 */
function isInstallingHere() {
  const { npm_command: command, INIT_CWD: startDir = root } = process.env;
  return (
    /^(ci|install|update|uninstall)$/.test(command) &&
    (realpathSync(startDir) + sep).startsWith(realpathSync(root) + sep)
  );
}

const has = (flag) => process.argv.includes(flag);
if (has("--unless-installing") && isInstallingHere()) process.exit(0);
const needsProgram = !has("--install");
const needsPackage = needsProgram && !has("--program");
const needsTests = !has("--program") && !has("--package");
const [ofLockfile, ofProduct] = [installDigest(), programDigest()];
const isBuilt =
  isCurrent(installStamp, ofLockfile) &&
  (!needsProgram || isCurrent(programStamp, ofProduct)) &&
  (!needsPackage || isCurrent(packageStamp, ofProduct)) &&
  (!needsTests || isCurrent(toolsStamp, ofLockfile));
if (has("--force-build") || !isBuilt) {
  await lock();
  // Each step checks again, because the previous holder of the lock may have done it.
  install(needsTests);
  if (needsProgram) await buildProgramStage(has("--force-build"));
  if (needsPackage) await buildPackageStage();
}
if (needsProgram) recordCommit();
