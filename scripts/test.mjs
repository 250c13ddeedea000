// Runs the compiled tests. Usage: npm test -- [SUITE] [OPTION...] [WORD...]
//
// Suites:
//   (none)           *.test.ts files, except those of the next two suites
//   --slow           the files in test/slow-tests.txt
//   --nightly        the files in test/nightly-tests.txt
//   --stress         *.stress-test.ts: clusters and recipes under faults
//   --sim            *.sim-test.ts: simulations in virtual time, which pass however slowly they run
//   --browser        *.browser-test.ts: the console in Chromium
//   --long           the first five suites, or the given one, with more iterations and random seeds; takes hours
//   --external       *.external-test.ts: comparisons with the reference data in $QUORATE_EXTERNAL_DATA
//
// Options:
//   --etcd 3.5,3.6   tests the client side on each of these etcd releases instead of Quorate; needs Go
//   --node 22,24     runs on each of these Node.js majors, taken from the npm package `node`
//   --executable     builds the single executable, and starts it instead of the bundle, with no `node` on PATH
//   --unary          tests the client side without the SDK's pipeline
//   --fail-on-skip   fails if a test is skipped, for example because etcd is not installed
//   --coverage       writes a report to coverage/
//   --stalls         pauses every process at random, to expose tests that depend on timing
//
// Words select the files whose path contains one of them, including those of --slow and --nightly.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { npmCommand } from "./npm.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
/** The suites whose files are listed in test/NAME-tests.txt. */
const listedSuites = ["slow", "nightly"];
const suiteNames = [...listedSuites, "stress", "sim", "browser", "external"];
const switches = [...suiteNames, "long", "coverage", "stalls", "unary", "executable", "fail-on-skip"];
const { values: flags, positionals } = parseArgs({
  options: {
    ...Object.fromEntries(switches.map((name) => [name, { type: "boolean" }])),
    etcd: { type: "string" },
    node: { type: "string" },
  },
  allowPositionals: true,
});
const clientSide = ["test/sdk/", "test/recipes/", "test/tools/discovery/", "test/tools/diagnostics/"];
const words = (flags.etcd !== undefined || flags.unary) && positionals.length === 0 ? clientSide : positionals;
// More files at once than the two cores of a small CI machine, because tests wait for timers and fsyncs. The more processes
// the files of a suite start, the fewer of them run at once.
const isHeavy = flags.stress || flags.sim || flags.long || flags.browser || flags.etcd !== undefined;
const concurrency = isHeavy ? 3 : flags.slow || flags.nightly || words.length > 0 ? 4 : 5;

/** These test what Windows does not have: signals, the code cache, and moving the directory of an open file. */
const posixOnly = [
  "e2e/package/code-cache.test.ts",
  "tools/cli/serve/log-output.test.ts",
  "support/process.test.ts",
  "support/suspend.test.ts",
];

function appliesToPlatform(file) {
  if (process.platform !== "win32" || !posixOnly.includes(file)) return true;
  console.log(`# test/${file} does not run on Windows`);
  return false;
}

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

/** Returns the suite of each listed file, which must be one of `files`. */
function readLists(files) {
  const suiteOf = new Map();
  for (const suite of listedSuites) {
    const list = `test/${suite}-tests.txt`;
    const lines = readFileSync(join(root, list), "utf8").split(/\r?\n/);
    for (const file of lines.filter((line) => line !== "" && !line.startsWith("#"))) {
      if (!files.includes(file)) fail(`failed to find ${file}; update ${list}`);
      if (suiteOf.has(file)) fail(`failed to read ${list}: ${file} is already listed; remove one of its entries`);
      suiteOf.set(file, suite);
    }
  }
  return suiteOf;
}

/** Returns the source paths of the selected tests, relative to test/. */
function selectTests() {
  const suites = suiteNames.filter((name) => flags[name]);
  if (suites.length > 1) fail(`failed to select tests: --${suites.join(" and --")} cannot be combined`);
  const kind = suites.find((name) => !listedSuites.includes(name));
  const suffixes = kind === undefined ? [".test.ts"] : [`.${kind}-test.ts`];
  if (flags.long && suites.length === 0) suffixes.push(".stress-test.ts", ".sim-test.ts");
  const all = readdirSync(join(root, "test"), { recursive: true }).map((file) => file.split(sep).join("/"));
  const files = all.filter((file) => suffixes.some((suffix) => file.endsWith(suffix))).sort();
  if (words.length > 0) {
    // A word that matches nothing would silently drop tests from CI after a rename.
    const unmatched = words.filter((word) => !files.some((file) => `test/${file}`.includes(word)));
    if (unmatched.length > 0) fail(`failed to select tests: no file matches ${unmatched.join(", ")}`);
    return files.filter((file) => words.some((word) => `test/${file}`.includes(word)));
  }
  if (kind !== undefined || (flags.long && suites.length === 0)) return files;

  const suiteOf = readLists(files);
  return files.filter((file) => suiteOf.get(file) === suites[0]).filter(appliesToPlatform);
}

function outputOf(program, args) {
  return execFileSync(program, args, { cwd: root, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] }).trim();
}

function findNode(major) {
  const node = outputOf(
    ...npmCommand(["exec", "--yes", `--package=node@${major}`, "--", "node", "-p", "process.execPath"]),
  );
  const version = outputOf(node, ["--version"]);
  if (!version.startsWith(`v${major}.`)) fail(`failed to get Node.js ${major}: found ${version}`);
  console.log(`# Node.js ${version}`);
  return node;
}

/** Returns a directory with links to the programs on PATH except Node.js, which may share its directory with `sh`. */
function pathWithoutNode() {
  const links = join(root, "dist", "path-without-node");
  rmSync(links, { recursive: true, force: true });
  mkdirSync(links);
  const seen = new Set(["node", "nodejs"]);
  for (const dir of process.env.PATH.split(delimiter).filter(existsSync)) {
    for (const name of readdirSync(dir)) {
      if (!seen.has(name)) symlinkSync(resolve(dir, name), join(links, name));
      seen.add(name);
    }
  }
  return links;
}

/** Reads and removes the report of skip-reporter.cjs. Returns whether the run may pass. */
function checkSkips(reportFile) {
  const skipped = readFileSync(reportFile, "utf8");
  rmSync(reportFile);
  if (skipped === "" || !flags["fail-on-skip"]) return true;
  console.log(
    `\nfailed to run every test: these were skipped; docs/CONTRIBUTING.md says how to install what they require:`,
  );
  console.log(skipped);
  return false;
}

/** Returns whether all tests passed. `series` is the etcd release to test instead of Quorate, if any. */
function runTests(files, node, series) {
  const env = { ...process.env };
  // Tests use their own CAs. Loading extra ones can triple the startup time of each Node.js process.
  if (!flags.coverage) delete env.NODE_EXTRA_CA_CERTS;
  if (flags.long) env.QUORATE_LONG = "yes";
  if (!flags.coverage && executable === undefined) {
    // Caching the compiled modules saves a third of a test file's startup time.
    // The program keeps its own code cache there too.
    env.NODE_COMPILE_CACHE = join(root, "dist", "compile-cache");
  }
  if (executable !== undefined) Object.assign(env, { TEST_QUORATE_EXECUTABLE: executable, PATH: pathWithoutNode() });
  if (flags.stalls) {
    env.NODE_OPTIONS = `${env.NODE_OPTIONS ?? ""} --require ${JSON.stringify(join(root, "scripts", "stalls.cjs"))}`;
  }
  if (series !== undefined) {
    console.log(`# etcd ${series}`);
    Object.assign(env, { QUORATE_ETCD_DIR: outputOf("scripts/get-etcd", [series]), QUORATE_ETCD_ONLY: "yes" });
  }
  const skipReport = join(root, "dist", `skipped-${process.pid}.txt`);
  writeFileSync(skipReport, "");
  const excluded = ["dist/test", "dist/proto", "scripts"].map((path) => `--exclude=${path}`);
  const [program, ...args] = [
    ...(flags.coverage ? ["npx", "--yes", "c8@10.1.3", ...excluded, "--reporter=text-summary", "--reporter=html"] : []),
    node,
    // Source maps slow down the start of every test file, so whole suites report positions in dist/.
    ...(words.length > 0 ? ["--enable-source-maps"] : []),
    ...(flags.unary ? ["--import=./dist/test/support/without-pipeline.js"] : []),
    "--test",
    `--test-concurrency=${concurrency}`,
    `--test-timeout=${flags.long || flags.sim ? 14_400_000 : 600_000}`,
    "--test-reporter=spec",
    "--test-reporter-destination=stdout",
    "--test-reporter=./scripts/skip-reporter.cjs",
    `--test-reporter-destination=${skipReport}`,
    ...files.map((file) => join("dist", "test", file.replace(/ts$/, "js"))),
  ];
  const { status } = spawnSync(program, args, { cwd: root, stdio: "inherit", env });
  return checkSkips(skipReport) && status === 0;
}

if (flags.browser) {
  const { findChromium } = await import("../dist/test/tools/console/pages/chromium.js");
  if (findChromium() === undefined) fail("failed to find Chromium; install it, or set QUORATE_CHROMIUM");
}
const files = selectTests().filter((file) => !flags.unary || file !== "sdk/connection/pipeline.test.ts");
const executable = flags.executable ? outputOf(process.execPath, ["scripts/build-executable.mjs"]) : undefined;
for (const major of flags.node?.split(",") ?? [undefined]) {
  const node = major === undefined ? process.execPath : findNode(major);
  for (const series of flags.etcd?.split(",") ?? [undefined]) {
    if (!runTests(files, node, series)) process.exitCode = 1;
  }
}
