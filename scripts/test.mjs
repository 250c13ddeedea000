// Runs the compiled tests. Usage: node scripts/test.mjs [SUITE] [--stalls] [WORD...]
//
//   (none)      *.test.ts files, except those in test/slow-tests.txt
//   --slow      the files in test/slow-tests.txt
//   --stress    *.stress-test.ts: clusters and recipes under faults
//   --extended  the files in test/extended-tests.txt, which the three suites above omit
//   --long      *.test.ts and *.stress-test.ts with many more random iterations; takes hours
//   --browser   *.browser-test.ts: the console in Chromium
//   --external  *.external-test.ts: comparisons with the reference data in $QUORATE_EXTERNAL_DATA
//
// Words select the files whose path contains one of them, whether or not they are in one of the lists.
// --stalls pauses every process at random, to expose tests that depend on timing.
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const flagNames = ["slow", "stress", "extended", "long", "browser", "external", "stalls"];
const { values: flags, positionals: words } = parseArgs({
  options: Object.fromEntries(flagNames.map((name) => [name, { type: "boolean" }])),
  allowPositionals: true,
});

function fail(message) {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

/** Returns the paths in a list of test files. Fails if one of them is not in `all`. */
function readList(name, all) {
  const lines = readFileSync(join(root, "test", name), "utf8").split(/\r?\n/);
  const listed = lines.filter((line) => line !== "" && !line.startsWith("#"));
  const missing = listed.filter((file) => !all.includes(file));
  if (missing.length > 0) fail(`failed to find ${missing.join(", ")}; update test/${name}`);
  return listed;
}

/** Returns the source paths of the selected tests, relative to test/. */
function selectTests() {
  const kind = ["browser", "stress", "external"].find((name) => flags[name]);
  const hasStress = flags.long || flags.extended;
  const suffixes = [kind === undefined ? ".test.ts" : `.${kind}-test.ts`, ...(hasStress ? [".stress-test.ts"] : [])];
  const all = readdirSync(join(root, "test"), { recursive: true }).map((file) => file.split(sep).join("/"));
  const files = all.filter((file) => suffixes.some((suffix) => file.endsWith(suffix))).sort();
  if (words.length > 0) return files.filter((file) => words.some((word) => `test/${file}`.includes(word)));
  if (flags.long) return files;

  const extended = readList("extended-tests.txt", all);
  if (flags.extended) return extended;
  // The million-key browser test takes minutes, so it runs only when it is named.
  const regular = files.filter((file) => !extended.includes(file) && !file.includes("million"));
  if (kind !== undefined) return regular;
  const slow = readList("slow-tests.txt", all);
  return regular.filter((file) => slow.includes(file) === Boolean(flags.slow));
}

if (flags.browser) {
  const { findChromium } = await import("../dist/test/server/console/pages/chromium.js");
  if (findChromium() === undefined) {
    process.stderr.write("skipping the browser tests: Chromium was not found. Install it, or set QUORATE_CHROMIUM\n");
    process.exit(0);
  }
}
const files = selectTests().map((file) => join("dist", "test", file.replace(/ts$/, "js")));
if (files.length === 0) fail(`no test file matches: ${words.join(" ")}`);

const env = { ...process.env };
// Tests use their own CAs. Loading extra ones can triple the startup time of each Node.js process.
delete env.NODE_EXTRA_CA_CERTS;
if (flags.long) env.QUORATE_LONG = "yes";
if (flags.stalls) {
  env.NODE_OPTIONS = `${env.NODE_OPTIONS ?? ""} --require ${JSON.stringify(join(root, "scripts", "stalls.cjs"))}`;
}
const result = spawnSync(
  process.execPath,
  [
    // Source maps slow down the start of every test file, so whole suites report positions in dist/.
    ...(words.length > 0 ? ["--enable-source-maps"] : []),
    "--test",
    // More files than the two cores of a small CI machine, because most tests wait for timers more than half of the time.
    `--test-concurrency=${flags.stress || flags.extended || flags.long || flags.browser || env.QUORATE_ETCD_ONLY ? 3 : 4}`,
    `--test-timeout=${flags.long ? 14_400_000 : 600_000}`,
    "--test-reporter=spec",
    ...files,
  ],
  { cwd: root, stdio: "inherit", env },
);
process.exit(result.status ?? 1);
