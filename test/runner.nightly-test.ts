// scripts/test.ts and the CI scripts: every test belongs to a suite that CI runs, and a skipped test fails CI.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { quorateProgram, repositoryRoot } from "./support/paths.ts";
import { run } from "./support/process.ts";
import { tempDir } from "./support/temp-dir.ts";

const read = (path: string): string => readFileSync(join(repositoryRoot, path), "utf8");

/** Runs the script with an empty PATH, so that no program is installed. */
const runScript = (cwd: string, ...args: readonly string[]) =>
  run(process.execPath, ["scripts/test.ts", ...args], { cwd, env: { PATH: "", TEST_QUORATE_MAIN: quorateProgram } });

/** Creates a checkout with a test file for each entry of `tests`. */
function createCheckout(t: TestContext, tests: Record<string, string>): string {
  const root = tempDir(t);
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  };
  for (const name of ["test.ts", "skip-reporter.ts"]) {
    cpSync(join(repositoryRoot, "scripts", name), join(root, "scripts", name));
  }
  write("package.json", '{ "type": "module" }');
  const imports = `import { describe, test } from "node:test";
    import { longOnly, requires } from "${new URL("support/requirements.ts", import.meta.url)}";
    import { targets } from "${new URL("support/server-under-test.ts", import.meta.url)}";`;
  for (const [name, body] of Object.entries(tests))
    write(`test/${name.includes(".") ? name : `${name}.test`}.ts`, imports + body);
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
    "skips.test.ts against etcd: requires etcd",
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

test("the suffix of a file is its suite, and words select within it", async (t) => {
  const names = ["a.test", "b.slow-test", "c.nightly-test", "d.nightly-test"];
  const root = createCheckout(t, Object.fromEntries(names.map((name) => [name, `test("file ${name}", () => {});`])));
  const filesOf = async (...args: string[]) => (await runScript(root, ...args)).stdout.match(/(?<=file )\w/g)?.join("");
  assert.deepEqual([await filesOf(), await filesOf("--slow"), await filesOf("--nightly")], ["a", "b", "cd"]);
  assert.deepEqual([await filesOf("/a.", "/c."), await filesOf("--nightly", "--except=/c.")], ["ac", "d"]);
  assert.match((await runScript(root, "--slow", "/c.")).stderr, /no file matches \/c\./);
});

test("the CI scripts run every suite completely", () => {
  const scripts = read(".ci/run") + read(".ci/nightly");
  const files = readdirSync(join(repositoryRoot, "test"), { recursive: true, encoding: "utf8" });
  const suffixes = new Set(files.flatMap((file) => /(?<=\.)(?:\w+-)?test(?=\.ts$)/.exec(file) ?? []));
  assert.deepEqual([...suffixes].sort(), ["nightly-test", "slow-test", "test"]);
  const sims = "robustness/sim/";
  for (const args of [
    "",
    ...["slow", "nightly"].flatMap((suite) => [` --${suite} --bundle ${sims}`, ` --${suite} --except ${sims}`]),
  ])
    assert.match(scripts, new RegExp(`^[^#\\n]* run_tests${args}$`, "m"));
  assert.doesNotMatch(scripts, /^[^#\n]*(npm test|test\.ts)/m, "use run_tests, which fails on a skipped test");
});

test("npm test has the central tests of the main jobs", () => {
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
  }
});
