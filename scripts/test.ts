// Runs tests from their sources. Usage: npm test -- [SUITE] [OPTION...] [WORD...]
//
// Suites:
//   (none)           *.test.ts
//   --slow           *.slow-test.ts
//   --nightly        *.nightly-test.ts
//
// Words select the files whose path contains one of them: in the given suite, or else in all three.
//
// Options:
//   --except WORD    leaves out the files whose path contains the word; can be repeated
//   --long           more iterations and random seeds; in all three suites unless one is given, which takes hours
//   --etcd 3.5,3.6   tests the client side on each of these etcd releases instead of Quorate; needs Go
//   --bundle         builds the program, and starts its bundle instead of its source; the default without words
//   --executable     builds the single executable, and starts it instead, with no `node` on PATH
//   --unary          tests the client side without the SDK's pipeline
//   --fail-on-skip   fails if a test is skipped, for example because etcd is not installed
//   --coverage       reports the coverage of the product's sources
//   --stalls         pauses every process at random, to expose tests that depend on timing
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join, resolve, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";

const root = join(import.meta.dirname, "..");
const on = { type: "boolean" } as const;
const { values: flags, positionals } = parseArgs({
  options: {
    ...{ slow: on, nightly: on, long: on, bundle: on, executable: on, unary: on, coverage: on, stalls: on },
    "fail-on-skip": on,
    except: { type: "string", multiple: true, default: [] },
    etcd: { type: "string" },
  },
  allowPositionals: true,
});
const clientSide = ["test/sdk/", "test/recipes/", "test/tools/discovery/", "test/tools/diagnostics/"];
const words = (flags.etcd !== undefined || flags.unary) && positionals.length === 0 ? clientSide : positionals;
const excluded = [...flags.except, ...(flags.unary ? ["sdk/connection/pipeline."] : [])];
// More files at once than the two cores of a small CI machine, because tests wait for timers and fsyncs. The more processes
// the files of a suite start, the fewer of them run at once.
const concurrency =
  flags.long || flags.etcd !== undefined ? 3 : flags.slow || flags.nightly || words.length > 0 ? 4 : 5;

/** These test what Windows does not have: signals, the code cache, and moving the directory of an open file. */
const posixOnly = [
  "test/e2e/package/code-cache.test.ts",
  "test/tools/cli/serve/log-output.test.ts",
  "test/support/process.test.ts",
  "test/support/suspend.test.ts",
];

function appliesToPlatform(file: string): boolean {
  if (process.platform !== "win32" || !posixOnly.includes(file)) return true;
  console.log(`# ${file} does not run on Windows`);
  return false;
}

function fail(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

/** Returns the paths of the selected tests, relative to the repository. */
function selectTests(): string[] {
  if (flags.slow && flags.nightly) fail("failed to select tests: --slow and --nightly cannot be combined");
  const unnamed = words.length > 0 || flags.long ? "{,slow-,nightly-}" : "";
  const pattern = `test/**/*.${flags.slow ? "slow-" : flags.nightly ? "nightly-" : unnamed}test.ts`;
  const files = globSync(pattern, { cwd: root }).map((file) => file.replaceAll(sep, "/"));
  // A word that matches nothing would silently drop tests from CI after a rename.
  const unmatched = [...words, ...flags.except].filter((word) => !files.some((file) => file.includes(word)));
  if (unmatched.length > 0) fail(`failed to select tests: no file matches ${unmatched.join(", ")}`);
  const selected = files
    .filter((file) => words.length === 0 || words.some((word) => file.includes(word)))
    .filter((file) => !excluded.some((word) => file.includes(word)) && appliesToPlatform(file));
  // Without files, `node --test` would search for others.
  return selected.length > 0 ? selected.sort() : fail("failed to select tests: no file is left");
}

function outputOf(program: string, args: readonly string[]): string {
  return execFileSync(program, args, { cwd: root, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] }).trim();
}

/** Fills `dir` with links to the programs on PATH except Node.js, which may share its directory with `sh`. */
function linkProgramsExceptNode(dir: string): string {
  mkdirSync(dir);
  const seen = new Set(["node", "nodejs"]);
  for (const home of (process.env["PATH"] ?? "").split(delimiter).filter(existsSync)) {
    for (const name of readdirSync(home)) {
      if (!seen.has(name)) symlinkSync(resolve(home, name), join(dir, name));
      seen.add(name);
    }
  }
  return dir;
}

/** Builds the program that the options ask for, and returns the environment of the tests. */
function prepareEnvironment(scratch: string): NodeJS.ProcessEnv {
  const env = { ...process.env };
  // Tests use their own CAs. Loading extra ones can triple the startup time of each Node.js process.
  delete env["NODE_EXTRA_CA_CERTS"];
  if (flags.long) env["QUORATE_LONG"] = "yes";
  if (flags.stalls)
    env["NODE_OPTIONS"] = `${env["NODE_OPTIONS"] ?? ""} --import=${pathToFileURL(join(root, "scripts", "stalls.ts"))}`;
  if (flags.executable) {
    env["TEST_QUORATE_EXECUTABLE"] = outputOf(process.execPath, ["scripts/build-executable.ts"]);
    env["PATH"] = linkProgramsExceptNode(join(scratch, "bin"));
  } else if (!flags.coverage) {
    // Most of a test file's startup time is the stripping of types, which this cache saves.
    env["NODE_COMPILE_CACHE"] = join(root, "node_modules", ".cache", "quorate");
    if ((flags.bundle || positionals.length === 0) && env["TEST_QUORATE_MAIN"] === undefined) {
      outputOf(process.execPath, ["scripts/prepare.mjs", "--package"]);
      env["TEST_QUORATE_MAIN"] = join(root, "dist", "bin", "quorate.js");
    }
  }
  return env;
}

/** Returns whether all tests passed. */
function runTests(files: readonly string[], env: NodeJS.ProcessEnv, skipReport: string): boolean {
  const covered = "--test-coverage-include={lib,sdk,recipes,server,tools}/**";
  const args = [
    ...(flags.unary ? ["--import=./test/support/without-pipeline.ts"] : []),
    ...(flags.coverage ? ["--experimental-test-coverage", covered] : []),
    "--test",
    `--test-concurrency=${concurrency}`,
    // Simulations may get only the CPU time that other tests leave.
    `--test-timeout=${flags.long || files.every((file) => file.includes("/sim/")) ? 14_400_000 : 600_000}`,
    "--test-reporter=spec",
    "--test-reporter-destination=stdout",
    "--test-reporter=./scripts/skip-reporter.ts",
    `--test-reporter-destination=${skipReport}`,
    ...files,
  ];
  const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: "inherit", env });
  const skipped = flags["fail-on-skip"] ? readFileSync(skipReport, "utf8") : "";
  if (skipped !== "") {
    const cause = "these were skipped; docs/CONTRIBUTING.md says how to install what they require";
    console.log(`\nfailed to run every test: ${cause}:\n${skipped}`);
  }
  return status === 0 && skipped === "";
}

const files = selectTests();
using scratch = mkdtempDisposableSync(join(tmpdir(), "quorate-tests-"));
const env = prepareEnvironment(scratch.path);
for (const series of flags.etcd?.split(",") ?? [undefined]) {
  if (series !== undefined) {
    console.log(`# etcd ${series}`);
    Object.assign(env, { QUORATE_ETCD_DIR: outputOf("scripts/get-etcd", [series]), QUORATE_ETCD_ONLY: "yes" });
  }
  if (!runTests(files, env, join(scratch.path, "skipped.txt"))) process.exitCode = 1;
}
