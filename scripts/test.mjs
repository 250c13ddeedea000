// Runs the compiled tests. Usage: npm test -- [SUITE] [OPTION...] [WORD...]
//
// Suites:
//   (none)           *.test.ts files, except those in test/slow-tests.txt
//   --slow           the files in test/slow-tests.txt
//   --stress         *.stress-test.ts: clusters and recipes under faults
//   --sim            *.sim-test.ts: simulations in virtual time, which pass however slowly they run
//   --browser        *.browser-test.ts: the console in Chromium
//   --long           the first four suites, or the given one, with more iterations and random seeds; takes hours
//   --external       *.external-test.ts: comparisons with the reference data in $QUORATE_EXTERNAL_DATA
//
// Options:
//   --etcd 3.5,3.6   tests the client side on each of these etcd releases instead of Quorate; needs Go
//   --node 22,24     runs on each of these Node.js majors, taken from the npm package `node`
//   --executable     builds the single executable, and starts it instead of the bundle, with no `node` on PATH
//   --unary          tests the client side without the SDK's pipeline
//   --coverage       writes a report to coverage/
//   --stalls         pauses every process at random, to expose tests that depend on timing
//
// Words select the files whose path contains one of them, whether or not they are in test/slow-tests.txt.
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { delimiter, dirname, join, resolve, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { npmCommand } from "./npm.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const switches = ["slow", "stress", "sim", "browser", "long", "external", "coverage", "stalls", "unary", "executable"];
const { values: flags, positionals } = parseArgs({
  options: {
    ...Object.fromEntries(switches.map((name) => [name, { type: "boolean" }])),
    etcd: { type: "string" },
    node: { type: "string" },
  },
  allowPositionals: true,
});
const clientSide = ["test/sdk/", "test/recipes/", "test/server/tools/discovery/", "test/server/tools/diagnostics/"];
const words = (flags.etcd !== undefined || flags.unary) && positionals.length === 0 ? clientSide : positionals;
// More files at once than the two cores of a small CI machine, because tests wait for timers and fsyncs. The more processes
// the files of a suite start, the fewer of them run at once.
const isHeavy = flags.stress || flags.sim || flags.long || flags.browser || flags.etcd !== undefined;
const concurrency = isHeavy ? 3 : flags.slow || words.length > 0 ? 4 : 5;

/** These test what Windows does not have: signals, the code cache, and moving the directory of an open file. */
const posixOnly = [
  "e2e/cli/code-cache.test.ts",
  "e2e/cli/log-output.test.ts",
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

/** Returns the source paths of the selected tests, relative to test/. */
function selectTests() {
  const suites = ["slow", "browser", "stress", "sim", "external"].filter((name) => flags[name]);
  if (suites.length > 1) fail(`failed to select tests: --${suites.join(" and --")} cannot be combined`);
  const kind = suites.find((name) => name !== "slow");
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
  if (kind !== undefined || (flags.long && !flags.slow)) return files;

  const lines = readFileSync(join(root, "test", "slow-tests.txt"), "utf8").split(/\r?\n/);
  const slow = lines.filter((line) => line !== "" && !line.startsWith("#"));
  const missing = slow.filter((file) => !files.includes(file));
  if (missing.length > 0) fail(`failed to find ${missing.join(", ")}; update test/slow-tests.txt`);
  return files.filter((file) => slow.includes(file) === Boolean(flags.slow)).filter(appliesToPlatform);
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

/** Returns whether all tests passed. `series` is the etcd release to test instead of Quorate, if any. */
function runTests(files, node, series) {
  const env = { ...process.env };
  // Tests use their own CAs. Loading extra ones can triple the startup time of each Node.js process.
  if (!flags.coverage) delete env.NODE_EXTRA_CA_CERTS;
  if (flags.long) env.QUORATE_LONG = "yes";
  if (!flags.coverage && executable === undefined) {
    // Node.js 22 and later can cache the compiled modules, which saves a third of a test file's startup time.
    // The program keeps its own code cache there too, on every version.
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
    ...files.map((file) => join("dist", "test", file.replace(/ts$/, "js"))),
  ];
  return spawnSync(program, args, { cwd: root, stdio: "inherit", env }).status === 0;
}

if (flags.browser) {
  const { findChromium } = await import("../dist/test/server/tools/console/pages/chromium.js");
  if (findChromium() === undefined) fail("failed to find Chromium; install it, or set QUORATE_CHROMIUM");
}
const files = selectTests().filter((file) => !flags.unary || file !== "sdk/pipeline.test.ts");
const executable = flags.executable ? outputOf(process.execPath, ["scripts/build-executable.mjs"]) : undefined;
for (const major of flags.node?.split(",") ?? [undefined]) {
  const node = major === undefined ? process.execPath : findNode(major);
  for (const series of flags.etcd?.split(",") ?? [undefined]) {
    if (!runTests(files, node, series)) process.exitCode = 1;
  }
}
