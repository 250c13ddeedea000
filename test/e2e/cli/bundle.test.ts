// The program's bundle.
import assert from "node:assert/strict";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun, run } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

const binDir = join(repositoryRoot, "dist", "bin");

test("a command that never finishes does not exit with status 0", async (t) => {
  const program = join(tempDir(t), "main.mjs");
  cpSync(join(repositoryRoot, "dist", "server", "cli", "main.js"), program);
  writeFileSync(join(dirname(program), "package.json"), '{ "type": "module" }');
  writeFileSync(join(dirname(program), "dispatch.js"), "export const dispatch = () => new Promise(() => {});");
  assert.equal((await run(process.execPath, [program, "get"])).status, 13);
});

test("the bundle requires no ES module, which older releases of Node.js 22 cannot do", async () => {
  const required = readFileSync(join(binDir, "quorate.js"), "utf8").matchAll(/\brequire\("([^"]+)"\)/g);
  const packages = new Set([...required].map(([, name = ""]) => name).filter((name) => !isBuiltin(name)));
  assert(packages.has("lmdb"));
  // An optional peer of the proxy agents, for a kind of authentication that we do not enable. It is not installed.
  packages.delete("kerberos");
  const script = [...packages].map((name) => `require("${name}");`).join("");
  await mustRun(process.execPath, ["--no-experimental-require-module", "-e", script], { cwd: repositoryRoot });
});
