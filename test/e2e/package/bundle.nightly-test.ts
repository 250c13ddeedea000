// The program's bundle.
import assert from "node:assert/strict";
import { cpSync, globSync, readdirSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { bundleScripts } from "../../../scripts/build-program.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { distDir } from "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun, run } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { longTimeouts } from "../../tools/cli/run-program.ts";

const binDir = join(distDir, "bin");
const packed = readFileSync(join(binDir, "chunks.js"));
const indexEnd = packed.indexOf("\n") + 1;
const index: { [name: string]: [number, number] } = JSON.parse(packed.toString("utf8", packed.indexOf("{"), indexEnd));
const scripts = Object.keys(index);

function sourceOf(name: string): string {
  const [offset, sizeBytes] = index[name]!;
  return packed.toString("utf8", indexEnd + offset, indexEnd + offset + sizeBytes);
}

test("a command that never finishes does not exit with status 0", async (t) => {
  const program = join(tempDir(t), "main.ts");
  cpSync(join(repositoryRoot, "tools/cli/main.ts"), program);
  writeFileSync(join(dirname(program), "package.json"), '{ "type": "module" }');
  writeFileSync(join(dirname(program), "dispatch.ts"), "export const dispatch = () => new Promise(() => {});");
  assert.equal((await run(process.execPath, [program, "get"])).status, 13);
});

test("the bundles require no ES module, which Jest and a flag of Node.js forbid", async () => {
  const library = globSync(join(distDir, "server", "*.js")).map((file) => readFileSync(file, "utf8"));
  const required = [...scripts.map(sourceOf), ...library].join("").matchAll(/\b(?:__)?require\("([^".][^"]*)"\)/g);
  const packages = new Set([...required].map(([, name = ""]) => name).filter((name) => !isBuiltin(name)));
  assert(packages.has("lmdb"));
  // An optional peer of the proxy agents, for a kind of authentication that we do not enable. It is not installed.
  packages.delete("kerberos");
  const script = [...packages].map((name) => `require("${name}");`).join("");
  await mustRun(process.execPath, ["--no-experimental-require-module", "-e", script], { cwd: repositoryRoot });
});

test("every chunk loads", async (t) => {
  const cwd = tempDir(t);
  const chunks = scripts.filter((name) => name !== "main.js");
  // A chunk finds its data files relative to this path.
  const location = `__filename = ${JSON.stringify(join(binDir, "chunks.js"))};`;
  for (const name of chunks) writeFileSync(join(cwd, name), location + sourceOf(name));
  // The chunk of @peculiar/x509 needs reflect-metadata first.
  const script = ["reflect-metadata", ...chunks.map((name) => `./${name}`)].map((name) => `require("${name}");`);
  await mustRun(process.execPath, ["-e", script.join("")], {
    cwd,
    env: { NODE_PATH: join(repositoryRoot, "node_modules") },
  });
});

test("a chunk sees changes to a variable of another, and the named exports of a CommonJS module", async (t) => {
  const [input, output] = [tempDir(t), tempDir(t)];
  const sources = {
    "counter.js": "export let count = 0; export const add = (step) => count += step;",
    "step.cjs": "exports.step = 2;",
    "reader.js": `import { count } from "${input}/counter.js"; export const read = () => count;`,
    "main.js": `Promise.all([import("${input}/counter.js"), import("${input}/reader.js"), import("${input}/step.cjs")]).then(
      ([counter, { read }, { step }]) => console.log([counter.add(step), counter.count, read()].join()));`,
  };
  for (const [name, source] of Object.entries(sources)) writeFileSync(join(input, name), source);
  const built = await bundleScripts(join(input, "main.js"), () => false, { splitting: true });
  for (const [name, script] of Object.entries(built.scripts)) writeFileSync(join(output, name), script);
  assert.equal((await mustRun(process.execPath, [join(output, "main.js")])).stdout.trim(), "2,2,2");
});

/** Runs the program with an empty code cache, which then has a file for each chunk that was loaded. */
async function cachedBy(t: TestContext, command: string, endpoint = "") {
  const home = realpathSync(tempDir(t));
  // With a relative path, the launcher never starts the single executable instead.
  await mustRun(process.execPath, ["quorate.js", ...command.split(" ")], {
    cwd: binDir,
    env: { HOME: home, QUORATECTL_ENDPOINTS: endpoint, ...longTimeouts },
  });
  const files = readdirSync(home, { recursive: true }).join();
  const source = scripts
    .filter((name) => files.includes(`/${name}-`))
    .map(sourceOf)
    .join("");
  return { bytes: source.length, modules: source.match(/(?<=^\/\/ Contains ).*/gm) ?? [] };
}

test("common commands load neither the server nor the recipes, and little else", async (t) => {
  await using server = await startTestServer();
  const serverCode = /^(recipes|server\/(server\.ts|core|services|transport|peers|member|backup))|prom-client|x509/;
  const maxKilobytes = {
    "put a b": 1900,
    "get a": 1900,
    "endpoint health": 1900,
    version: 450,
    "completion words -- g": 450,
  };
  for (const [command, max] of Object.entries(maxKilobytes)) {
    const { bytes, modules } = await cachedBy(t, command, server.endpoint);
    assert(
      modules.some((name) => name === "tools/cli/client/run.ts"),
      command,
    );
    assert.deepEqual(
      modules.filter((name) => serverCode.test(name)),
      [],
      command,
    );
    assert(bytes <= max * 1000, `${command} loads ${bytes} bytes:\n${modules.join("\n")}`);
  }
});

test("a member does not use the code cache", async (t) => {
  assert.equal((await cachedBy(t, "serve --help")).bytes, 0);
});
