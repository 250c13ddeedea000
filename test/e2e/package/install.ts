// `npm run tool -- install tarball|global`: installs the `quorate` package outside the checkout, as a new user would.
// The README's test installs it from git into a project. npm takes the last commit, without uncommitted changes.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { endpointVariable, importLine, program, requireLine } from "./programs.ts";

/** Without the variables of the `npm run` that started this program. */
const env = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(npm_(?!config_(registry|cache))|INIT_CWD)/.test(name)),
);
const npm = (cwd: string, ...args: string[]) => mustRun("npm", args, { cwd, env, timeoutMs: 600_000 });

async function pack(t: TestContext, ...flags: string[]): Promise<string> {
  const dir = tempDir(t);
  const { stdout } = await npm(repositoryRoot, "pack", "--silent", "--pack-destination", dir, ...flags);
  return join(dir, stdout.trim());
}

async function installTarball(t: TestContext) {
  const cwd = tempDir(t);
  // The checkout is built, and only the API reference is missing. The global install covers the scripts of `npm pack`.
  await npm(cwd, "install", await pack(t, "--ignore-scripts"));
  const server = await quorateTarget(join(cwd, "node_modules", ".bin", "quorate")).start();
  t.after(() => server.dispose());
  for (const [file, line] of Object.entries({ "app.mjs": importLine, "app.cjs": requireLine })) {
    writeFileSync(join(cwd, file), line.replaceAll("quorate-client", "quorate") + program);
    const options = { cwd, env: { ...env, [endpointVariable]: server.endpoint } };
    assert.equal((await mustRun(process.execPath, [file], options)).stdout, "done\n");
  }
}

async function installGlobally(t: TestContext) {
  for (const source of [await pack(t), `git+${pathToFileURL(repositoryRoot)}`]) {
    const prefix = tempDir(t);
    await npm(prefix, "install", "--global", "--allow-git=root", `--prefix=${prefix}`, source);
    const command = join(prefix, "bin", "quorate");
    const server = await quorateTarget(command).start();
    t.after(() => server.dispose());
    const { stdout } = await mustRun(command, ["put", "k", "v", `--endpoints=${server.endpoint}`], { env });
    assert.equal(stdout, "OK\n");
  }
}

if (process.argv[2] === "tarball")
  test("the tarball serves, and its client works by import and require", installTarball);
else if (process.argv[2] === "global") test("a global install serves", installGlobally);
else throw new Error("failed to choose a test: pass tarball or global");
