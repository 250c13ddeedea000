// The program's bundle and its code cache.
import assert from "node:assert/strict";
import { cpSync, readdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { loadBundle } from "../../../server/cli/code-cache.ts";
import { freePorts } from "../../support/free-ports.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode, mustRun, run } from "../../support/process.ts";
import { readyText } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { cleanEnvironment } from "./run-program.ts";

const binDir = join(repositoryRoot, "dist", "bin");

test("the cache is used only if it is intact and was written for the same bundle", (t) => {
  const dir = tempDir(t);
  const [file, cacheFile] = [join(dir, "bundle.js"), join(dir, "cache", "code")];
  const load = () => {
    const bundle = loadBundle<() => number>(file, cacheFile);
    const result = bundle.exports();
    bundle.saveCache();
    return [result, bundle.isCached];
  };
  writeFileSync(file, "module.exports = () => 1;");
  assert.deepEqual([...load(), ...load()], [1, false, 1, true]);
  // V8 alone would accept the cache, because the length is the same.
  writeFileSync(file, "module.exports = () => 2;");
  assert.deepEqual([...load(), ...load()], [2, false, 2, true]);

  const intact = readFileSync(cacheFile);
  const flipped = intact.map((byte, i) => (i === intact.length >> 1 ? byte ^ 1 : byte));
  for (const corrupt of [flipped, intact.subarray(0, 100), intact.subarray(0, 2), Buffer.alloc(0)]) {
    writeFileSync(cacheFile, corrupt);
    assert.deepEqual([...load(), ...load()], [2, false, 2, true]);
  }
  assert.deepEqual(readdirSync(join(dir, "cache")), ["code"]);
});

test("a cache that cannot be written is not an error", (t) => {
  const file = join(tempDir(t), "bundle.js");
  writeFileSync(file, "module.exports = 1;");
  const bundle = loadBundle<number>(file, join(file, "cache"));
  bundle.saveCache();
  assert.deepEqual([bundle.exports, bundle.isCached], [1, false]);
});

/** Copies the program without its caches. `caches` returns each file's name and inode, which changes if it is rewritten. */
function install(t: TestContext) {
  const dir = tempDir(t);
  const cacheDir = join(dir, "dist", "bin", "cache");
  cpSync(binDir, join(dir, "dist", "bin"), { recursive: true, filter: (path) => path !== join(binDir, "cache") });
  for (const name of ["node_modules", "package.json", "dist/server"])
    symlinkSync(join(repositoryRoot, name), join(dir, name));
  const program = join(dir, "dist", "bin", "quorate.js");
  const caches = () => readdirSync(cacheDir).map((name) => [name, statSync(join(cacheDir, name)).ino]);
  return { program, caches };
}

test("the program writes a command's cache once, and only if the command succeeds", async (t) => {
  const { program, caches } = install(t);
  await mustRun(process.execPath, [program, "version"]);
  const first = caches();
  assert.equal(first.length, 1);
  await mustRun(process.execPath, [program, "version"]);
  assert.notEqual((await run(process.execPath, [program, "mistyped"])).status, 0);
  assert.deepEqual(caches(), first);
});

// V8 rejects a cache that was written after a flag had been changed, and the program then writes it again.
test("a member's first start writes its cache, and its second start reuses it", async (t) => {
  const { program, caches } = install(t);
  const startAndStop = async () => {
    const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    const flags = [
      ...[`--data-dir=${tempDir(t)}`, `--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
      ...[`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`],
    ];
    await using member = launchNode([program, "serve", ...flags], { env: cleanEnvironment() });
    await member.waitForOutput(readyText);
    // The cache is written in the turn in which the start ends, so before a request is answered.
    await (await fetch(`${clientUrl}/version`)).text();
    return caches().filter(([name]) => String(name).endsWith("-serve"));
  };
  await mustRun(process.execPath, [program, "serve", "--help"]);
  assert.match(String(caches()), /^node\d+-help,\d+$/);
  const first = await startAndStop();
  assert.equal(first.length, 1);
  assert.deepEqual(await startAndStop(), first);
});

test("a command that never finishes does not exit with status 0", async (t) => {
  const { program } = install(t);
  writeFileSync(join(dirname(program), "program.js"), "module.exports.dispatch = () => new Promise(() => {});");
  assert.equal((await run(process.execPath, [program, "get"])).status, 13);
});

test("the bundle requires no ES module, which older releases of Node.js 22 cannot do", async () => {
  const required = readFileSync(join(binDir, "program.js"), "utf8").matchAll(/\brequire\("([^"]+)"\)/g);
  const packages = new Set([...required].map(([, name = ""]) => name).filter((name) => !isBuiltin(name)));
  assert(packages.has("lmdb"));
  const script = [...packages].map((name) => `require("${name}");`).join("");
  await mustRun(process.execPath, ["--no-experimental-require-module", "-e", script], { cwd: repositoryRoot });
});
