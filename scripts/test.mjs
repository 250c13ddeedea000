// Runs the compiled tests: all of them, or those whose path contains one of the given words (`npm test -- raft log`).
// With --stress, servers and recipes are put under faults for half a minute each. With --long, random tests draw many times as
// much; that takes hours. With --browser, a browser looks at the console; what it sees of a million keys takes minutes, and waits to
// be named (`npm run test:browser -- million`). With --stalls, every process is paused at intervals (stalls.cjs).
import { spawnSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const isLong = process.argv.includes("--long");
const isBrowser = process.argv.includes("--browser");
const isStress = process.argv.includes("--stress");
// --external runs the comparisons with the reference data in $QUORATE_EXTERNAL_DATA.
const isExternal = process.argv.includes("--external");
const kind = isBrowser ? "browser-" : isStress ? "stress-" : isExternal ? "external-" : "";
const endings = [`.${kind}test.js`];
if (isLong) endings.push(".stress-test.js");
const words = process.argv.slice(2).filter((word) => !word.startsWith("--"));
if (isBrowser) {
  const { findChromium } = await import("../dist/test/server/console/pages/chromium.js");
  if (findChromium() === undefined) {
    process.stderr.write(
      "left out: no Chromium to look at the console with. Install it, or name it in QUORATE_CHROMIUM\n",
    );
    process.exit(0);
  }
}
const files = readdirSync(join(root, "dist", "test"), { withFileTypes: true, recursive: true })
  .filter((entry) => entry.isFile() && endings.some((ending) => entry.name.endsWith(ending)))
  .map((entry) => relative(root, join(entry.parentPath ?? entry.path, entry.name)))
  .filter((file) => (words.length === 0 ? !file.includes("million") : words.some((word) => file.includes(word))))
  .sort();
if (files.length === 0) {
  process.stderr.write(`no test file matches: ${words.join(" ")}\n`);
  process.exit(1);
}
const env = { ...process.env };
// Tests bring their own authorities. Reading the machine's can triple what it costs to start Node, and they do that all the time.
delete env.NODE_EXTRA_CA_CERTS;
if (isLong) env.QUORATE_LONG = "yes";
if (process.argv.includes("--stalls")) {
  env.NODE_OPTIONS = `${env.NODE_OPTIONS ?? ""} --require ${JSON.stringify(join(root, "scripts/stalls.cjs"))}`;
}
// Three files at a time: many tests wait for time to pass, and one that only passes on an idle machine is a bad test.
const result = spawnSync(
  process.execPath,
  [
    "--enable-source-maps",
    "--test",
    "--test-concurrency=3",
    `--test-timeout=${isLong ? 14_400_000 : 600_000}`,
    "--test-reporter=spec",
    ...files,
  ],
  { cwd: root, stdio: "inherit", env },
);
process.exit(result.status ?? 1);
