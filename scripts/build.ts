// Installs the dependencies from the lockfile and builds dist/. Requires only Node.js and npm.
// Skips steps that are up to date, so that a second `npm start` is fast.
//
// The build has two stages. The first builds the program. The second adds the client, the declarations and the examples. It
// rewrites no file of the first, so a member can keep running from dist/.
//
// Usage: node scripts/prepare.mjs [OPTION...]   (default: installs the tools of the tests too, and runs both stages)
//
//   --install              installs the tools of the tests too, and builds nothing
//   --program              runs the first stage
//   --package              runs both stages
//   --force-build          builds even when nothing changed
//   --unless-installing    builds nothing during `npm install` or `npm ci` in this checkout
import { spawnSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, realpathSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join, sep } from "node:path";
import { lock } from "./build-lock.ts";
import { npmCommand, ownNpmOptions } from "./npm.ts";
import { clientDir, dist, root, serverDir } from "./paths.ts";
import { repairGlobalInstall } from "./repair-global-install.ts";

const sourceDirs = ["lib", "proto", "sdk", "recipes", "server", "tools", "examples", "scripts/quorate-client"];
const installStamp = join(root, "node_modules", ".quorate-install");
const toolsStamp = join(root, "node_modules", ".quorate-tools");
const programStamp = join(dist, ".program");
const packageStamp = join(dist, ".package");

function npm(what: string, args: readonly string[]): void {
  process.stderr.write(`quorate: ${what}\n`);
  // Redirect to stderr: stdout is reserved for the program that runs next.
  const { error, status } = spawnSync(...npmCommand(args), {
    cwd: root,
    stdio: ["ignore", process.stderr, process.stderr],
  });
  if (status === 0) return;
  process.stderr.write(`quorate: failed to run npm ${args.join(" ")}: ${error?.message ?? `exit status ${status}`}\n`);
  process.exit(1);
}

const isCurrent = (stampFile: string, contents: string): boolean =>
  existsSync(stampFile) && readFileSync(stampFile, "utf8") === contents;

const installDigest = (): string => hash("sha256", readFileSync(join(root, "package-lock.json")));

const npmOptions = [...ownNpmOptions(root), "--include=dev", "--include=optional"];
const withTools = ["--workspaces", "--include-workspace-root"];

function install(needsTools: boolean): void {
  const digest = installDigest();
  if (!isCurrent(installStamp, digest)) {
    npm("installing dependencies", ["ci", ...npmOptions, ...(needsTools ? withTools : [])]);
    writeFileSync(installStamp, digest);
  } else if (needsTools && !isCurrent(toolsStamp, digest)) {
    // `npm ci` would first delete the packages that a running member uses.
    npm("installing the tools of the tests", ["install", "--no-save", ...npmOptions, ...withTools]);
  }
  if (needsTools) writeFileSync(toolsStamp, digest);
}

function sourceDigest(): string {
  const list = (dir: string, recursive: boolean): string[] =>
    readdirSync(join(root, dir), { withFileTypes: true, recursive })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name));
  const sources = [...sourceDirs.flatMap((dir) => list(dir, true)), ...list("scripts", false)].sort();
  const lines = [...sources, join(root, "tsconfig.json"), join(root, "package-lock.json")].map((file) => {
    const { mtimeMs, size } = statSync(file);
    return `${file}\0${mtimeMs}\0${size}`;
  });
  return hash("sha256", lines.join("\n"));
}

// The stages import their steps lazily, because the bundler may have only just been installed.
async function buildProgramStage(digest: string): Promise<void> {
  process.stderr.write("quorate: building the program\n");
  rmSync(dist, { recursive: true, force: true });
  await (await import("./build-console.ts")).buildConsole();
  await (await import("./build-program.ts")).buildProgram();
  writeFileSync(programStamp, digest);
}

async function buildPackageStage(digest: string): Promise<void> {
  process.stderr.write("quorate: building the client and the declarations\n");
  // An interrupted build may have left these.
  for (const dir of [clientDir, join(dist, "node_modules")]) rmSync(dir, { recursive: true, force: true });
  const client = await import("./build-client.ts");
  await client.buildClient();
  await (await import("./build-types.ts")).buildTypes();
  client.copyClientToMainPackage();
  await (await import("./build-examples.ts")).buildExamples();
  writeFileSync(packageStamp, digest);
}

/** Records the commit for server/version.ts. Not part of the build digest, so a commit does not force a rebuild. */
function recordCommit(): void {
  if (!existsSync(join(root, ".git"))) return;
  const args = ["describe", "--always", "--dirty", "--exclude=*"];
  const { status, stdout } = spawnSync("git", args, { cwd: root, encoding: "utf8" });
  const file = join(serverDir, "git-sha.txt");
  // A running program could read the file while it is rewritten.
  if (status === 0 && !isCurrent(file, stdout)) writeFileSync(file, stdout);
}

/**
 * npm runs the script `prepare` after every install in this checkout, including those above. For an install from git, it
 * runs the script once more, on behalf of the project that installs, and packs the result.
 */
function isInstallingHere(): boolean {
  const { npm_command: command = "", INIT_CWD: startDir = root } = process.env;
  return (
    /^(ci|install|update|uninstall)$/.test(command) &&
    (realpathSync(startDir) + sep).startsWith(realpathSync(root) + sep)
  );
}

async function build(has: (flag: string) => boolean): Promise<void> {
  const needsProgram = !has("--install");
  const needsPackage = needsProgram && !has("--program");
  const needsTools = !has("--program") && !has("--package");
  const [ofLockfile, ofSources] = [installDigest(), sourceDigest()];
  const isBuilt =
    isCurrent(installStamp, ofLockfile) &&
    (!needsProgram || isCurrent(programStamp, ofSources)) &&
    (!needsPackage || isCurrent(packageStamp, ofSources)) &&
    (!needsTools || isCurrent(toolsStamp, ofLockfile));
  if (has("--force-build") || !isBuilt) {
    await lock();
    // Each step checks again, because the previous holder of the lock may have done it.
    install(needsTools);
    const digest = sourceDigest();
    if (needsProgram && (has("--force-build") || !isCurrent(programStamp, digest))) await buildProgramStage(digest);
    if (needsPackage && !isCurrent(packageStamp, digest)) await buildPackageStage(digest);
  }
  if (needsProgram) recordCommit();
}

const isPrepareScript = process.argv.includes("--unless-installing");
if (!isPrepareScript || !isInstallingHere()) await build((flag) => process.argv.includes(flag));
if (isPrepareScript) repairGlobalInstall();
