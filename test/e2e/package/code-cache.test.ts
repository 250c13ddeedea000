// The code cache of dist/bin/quorate.js, with a small program in place of the real chunks.

import assert from "node:assert/strict";
import * as fs from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { packChunks } from "../../../scripts/build-program.ts";
import { bundledProgram } from "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { run } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

function setUp(t: TestContext) {
  const [bin, home] = [tempDir(t), fs.realpathSync(tempDir(t))];
  const program = join(bin, "quorate.cjs");
  fs.cpSync(bundledProgram, program);
  const write = (source: string, others = {}): void =>
    fs.writeFileSync(join(bin, "chunks.js"), packChunks({ ...others, "main.js": source }));
  write('console.log("first");');
  const dir = join(home, ".cache", "quorate", "code-cache");
  const file = join(dir, `main.js-${process.version}-${process.arch}`);
  const start = async (env = {}, flags: string[] = []): Promise<string> =>
    (await run(process.execPath, [...flags, program], { env: { HOME: home, ...env } })).output.trim();
  return { bin, home, dir, file, write, start };
}

test("the cache is private, and is written again only if V8 rejects it", async (t) => {
  const { bin, dir, file, start } = setUp(t);
  await start();
  const { ino, mode } = fs.statSync(file);
  assert.deepEqual([fs.statSync(dir).mode & 0o777, mode & 0o777], [0o700, 0o600]);
  assert.equal(await start(), "first");
  assert.equal(fs.statSync(file).ino, ino);
  assert.equal(await start({}, ["--no-lazy"]), "first");
  assert.notEqual(fs.statSync(file).ino, ino);
  assert.deepEqual(fs.readdirSync(bin).sort(), ["chunks.js", "quorate.cjs"]);
});

test("damaged code, and the code of another source of the same length, do not run", async (t) => {
  const { file, write, start } = setUp(t);
  await start();
  for (const damaged of ["", fs.readFileSync(file, "latin1").replace("first", "wrong")]) {
    fs.writeFileSync(file, damaged, "latin1");
    assert.equal(await start(), "first");
  }
  write('console.log("other");');
  assert.equal(await start(), "other");
});

test("a directory that another user controls is not used", async (t) => {
  const { home, dir, file, start } = setUp(t);
  fs.mkdirSync(dir, { recursive: true, mode: 0o700 });
  for (const [path, mode] of [
    [home, 0o770],
    [dir, 0o1777],
  ] as const) {
    fs.chmodSync(path, mode);
    assert.equal(await start(), "first");
    assert(!fs.existsSync(file), path);
    fs.chmodSync(path, 0o700);
  }
  // Only root can give a directory away; anyone else pretends to be another user.
  const preload = join(home, "preload.cjs");
  fs.writeFileSync(preload, "process.geteuid = () => 0;");
  if (process.geteuid?.() === 0) fs.chownSync(home, 1, 1);
  assert.equal(await start({}, ["--require", preload]), "first");
  assert(!fs.existsSync(file));
});

test("nothing is written if the cache is disabled or unusable, or if the command fails", async (t) => {
  const { home, write, start } = setUp(t);
  for (const env of [
    { NODE_DISABLE_COMPILE_CACHE: "1" },
    { HOME: join(home, "none") },
    { XDG_CACHE_HOME: "/dev/null" },
  ]) {
    assert.equal(await start(env), "first");
  }
  write("process.exit(1);");
  await start();
  assert.deepEqual(fs.readdirSync(home), []);
});

test("writing the cache deletes old files", async (t) => {
  const { dir, start } = setUp(t);
  fs.mkdirSync(dir, { recursive: true, mode: 0o700 });
  const [old, recent] = [join(dir, "old"), join(dir, "recent")];
  for (const file of [old, recent]) fs.writeFileSync(file, "");
  fs.utimesSync(old, 0, 0);
  await start();
  assert.deepEqual([old, recent].filter(fs.existsSync), [recent]);
});

test("a process loads a chunk after the package has been removed", async (t) => {
  const { bin, write, start } = setUp(t);
  const remove = `require("node:fs").rmSync(${JSON.stringify(bin)}, { recursive: true });`;
  write(`${remove} require("./late.js");`, { "late.js": 'console.log("late");' });
  assert.equal(await start(), "late");
});

test("a stack trace names the line in chunks.js, also after a cached chunk has moved", async (t) => {
  const { write, start } = setUp(t);
  for (const line of [2, 2, 5]) {
    write("console.log(new Error().stack);", { "other.js": "\n".repeat(line - 2) });
    assert.match(await start(), new RegExp(`chunks.js:${line}:`));
  }
});

test("the program finds its chunks through a link that Node.js does not resolve", async (t) => {
  const { bin, home } = setUp(t);
  const link = join(home, "quorate");
  fs.symlinkSync(join(bin, "quorate.cjs"), link);
  assert.equal((await run(process.execPath, ["--preserve-symlinks-main", link], { env: {} })).output.trim(), "first");
});

test("the package's bin finds the program through such a link", async (t) => {
  const link = join(tempDir(t), "quorate");
  fs.symlinkSync(join(repositoryRoot, "scripts", "quorate.cjs"), link);
  const { status, output } = await run(process.execPath, ["--preserve-symlinks-main", link, "--version"]);
  assert.equal(status, 0, output);
});

test("a link does not redirect the cache's writes and deletions", async (t) => {
  const { dir, start } = setUp(t);
  const target = tempDir(t);
  fs.writeFileSync(join(target, "old"), "");
  fs.utimesSync(join(target, "old"), 0, 0);
  for (const link of [dirname(dir), dir]) {
    fs.mkdirSync(dirname(link), { mode: 0o700 });
    fs.symlinkSync(target, link);
    assert.equal(await start(), "first");
    assert.deepEqual(fs.readdirSync(target), ["old"]);
    fs.unlinkSync(link);
  }
});

test("a file that others could have written is replaced", async (t) => {
  const { file, start } = setUp(t);
  await start();
  fs.chmodSync(file, 0o666);
  await start();
  assert.equal(fs.statSync(file).mode & 0o777, 0o600);
});

test("nothing is written if the directory stops being private during the command", async (t) => {
  const { home, write, start } = setUp(t);
  write('require("node:fs").chmodSync(process.env.HOME, 0o777);');
  assert.equal(await start(), "");
  assert.deepEqual(fs.readdirSync(home), []);
});
