// scripts/test.mjs and the CI scripts: every test belongs to a suite that CI runs, and a skipped test fails CI.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { repositoryRoot } from "./support/paths.ts";
import { run } from "./support/process.ts";
import { tempDir } from "./support/temp-dir.ts";

const read = (path: string): string => readFileSync(join(repositoryRoot, path), "utf8");

/** Runs the script with an empty PATH, so that no program is installed. */
const runScript = (cwd: string, ...args: readonly string[]) =>
  run(process.execPath, ["scripts/test.mjs", ...args], { cwd, env: { PATH: "" } });

/** Creates a checkout with a compiled test file for each entry of `tests`. */
function createCheckout(t: TestContext, tests: Record<string, string>, slow = "", nightly = ""): string {
  const root = tempDir(t);
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  for (const name of ["test.mjs", "npm.mjs", "skip-reporter.cjs"]) {
    cpSync(join(repositoryRoot, "scripts", name), join(root, "scripts", name));
  }
  write("package.json", '{ "type": "module" }');
  write("test/slow-tests.txt", slow);
  write("test/nightly-tests.txt", nightly);
  const imports = `import { describe, test } from "node:test";
    import { longOnly, requires } from "${new URL("support/requirements.js", import.meta.url)}";
    import { targets } from "${new URL("support/server-under-test.js", import.meta.url)}";`;
  for (const [name, body] of Object.entries(tests)) {
    write(`test/${name}.test.ts`, "");
    write(`dist/test/${name}.test.js`, imports + body);
  }
  return root;
}

test("every kind of skip is listed and fails the run, but only with --fail-on-skip", async (t) => {
  const root = createCheckout(t, {
    skips: `test("option", requires("etcd", "curl"), () => {});
      describe("suite", requires("etcd"), () => test("inside", () => {}));
      test("parent", (t) => t.test("subtest", requires("etcd"), () => {}));
      test("method", (t) => t.skip());
      test("unfinished", (t) => t.todo("later"));
      targets();`,
  });
  assert.equal((await runScript(root)).status, 0);
  const { status, stdout } = await runScript(root, "--fail-on-skip");
  assert.equal(status, 1, stdout);
  assert.deepEqual(stdout.split("what they require:")[1]?.trim().split("\n  "), [
    "option: requires etcd, curl",
    "suite: requires etcd",
    "subtest: requires etcd",
    "method: no reason given",
    "unfinished: later",
    "skips.test.js against etcd: requires etcd",
  ]);
});

test("--fail-on-skip accepts a test of the long suite, and does not hide a failure", async (t) => {
  const root = createCheckout(t, {
    long: 'test("long", longOnly, () => {});',
    failing: 'test("failing", () => { throw new Error(); });',
  });
  assert.equal((await runScript(root, "--fail-on-skip", "long")).status, 0);
  assert.equal((await runScript(root, "--fail-on-skip", "failing")).status, 1);
});

test("without etcd, the migration test fails CI", async () => {
  const { status, stdout } = await runScript(repositoryRoot, "--fail-on-skip", "backup/migration");
  assert.equal(status, 1, stdout);
  assert.match(stdout, /snapshots: requires etcd, etcdctl, etcdutl/);
});

test("a file is in exactly one of the default, slow and nightly suites", async (t) => {
  const tests = Object.fromEntries(["a", "b", "c"].map((name) => [name, `test("file ${name}", () => {});`]));
  const root = createCheckout(t, tests, "b.test.ts", "c.test.ts");
  const filesOf = async (...flags: string[]) => (await runScript(root, ...flags)).stdout.match(/(?<=file )\w/g);
  assert.deepEqual([await filesOf(), await filesOf("--slow"), await filesOf("--nightly")], [["a"], ["b"], ["c"]]);
  assert.match((await runScript(createCheckout(t, tests, "b.test.ts", "b.test.ts"))).stderr, /is already listed/);
  assert.match((await runScript(createCheckout(t, tests, "", "d.test.ts"))).stderr, /failed to find d\.test\.ts/);
});

test("the CI scripts run every suite completely", () => {
  const scripts = read(".ci/run") + read(".ci/nightly");
  const suites = new Set(
    readdirSync(join(repositoryRoot, "test"), { recursive: true, encoding: "utf8" }).flatMap(
      (file) => /(?<=\.)\w+(?=-test\.ts$)|^\w+(?=-tests\.txt$)/.exec(file) ?? [],
    ),
  );
  // Its data is not part of the repository.
  assert(suites.delete("external"));
  for (const flag of ["", ...[...suites].map((suite) => ` --${suite}`)]) {
    assert.match(scripts, new RegExp(`^[^#\\n]* run_tests${flag}( --node \\S+)?$`, "m"));
  }
  assert.doesNotMatch(scripts, /^[^#\n]*(npm test|test\.mjs)/m, "use run_tests, which fails on a skipped test");
});

test("npm test has the central tests of the main jobs", () => {
  const listed = `${read("test/slow-tests.txt")}\n${read("test/nightly-tests.txt")}`.split(/\r?\n/);
  const recipes = [
    "registry/registry",
    "registry/resolver/resolver",
    "config/config",
    "session/session",
    "lock/mutex",
    "election/election",
  ];
  for (const name of [
    ...recipes.map((name) => `recipes/${name}`),
    "sdk/keys/kv",
    "sdk/lease/lease",
    "sdk/watch/watch",
  ]) {
    assert.notEqual(read(`test/${name}.test.ts`), "");
    assert(!listed.includes(`${name}.test.ts`), `${name} belongs in the default suite`);
  }
});
