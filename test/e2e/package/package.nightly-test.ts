// Tests the packages from CommonJS (with and without require(esm)), ES modules and TypeScript. `npm run tool -- package`
// covers more runtimes and tools.
import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { clientPackageDir, distDir } from "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import {
  endpointVariable,
  frameworkIdentities,
  identities,
  importLine,
  mainFunction,
  program,
  requireLine,
  secondGrpcCopy,
  typedProgram,
} from "./programs.ts";

const manifest = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
let scratch = "";
let server: ServerUnderTest;

before(async () => {
  const packed = spawnSync(process.execPath, [join(repositoryRoot, "scripts/pack-client.ts")], { encoding: "utf8" });
  assert.equal(packed.status, 0, packed.stderr);
  scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
  mkdirSync(join(scratch, "node_modules", "@types"), { recursive: true });
  symlinkSync(repositoryRoot, join(scratch, "node_modules", "quorate"));
  symlinkSync(clientPackageDir, join(scratch, "node_modules", "quorate-client"));
  symlinkSync(join(repositoryRoot, "node_modules", "@types", "node"), join(scratch, "node_modules", "@types", "node"));
  for (const name of ["@nestjs", "fastify"]) {
    symlinkSync(join(repositoryRoot, "node_modules", name), join(scratch, "node_modules", name));
  }
  server = await quorateTarget().start();
});

after(async () => {
  await server?.dispose();
  if (scratch !== "") rmSync(scratch, { recursive: true, force: true });
});

async function run(file: string, text: string, flags: readonly string[] = []): Promise<void> {
  writeFileSync(join(scratch, file), text);
  const child = launchNode([...flags, file], {
    cwd: scratch,
    env: { ...process.env, [endpointVariable]: server.endpoint },
  });
  const [status] = await child.closed;
  const { output } = child;
  // There must be no other output, such as a module loading warning.
  assert.deepEqual({ status, output }, { status: 0, output: "done\n" });
}

test("a module and a CommonJS program work, and share each class", async () => {
  await Promise.all([
    run("client.mjs", importLine + program),
    run("client.cjs", requireLine + program),
    run("client-identities.cjs", identities),
  ]);
});

test("a lock loads none of the libraries that only other recipes need, and those load them on first use", () => {
  const text = `const assert = require("node:assert/strict");
const { connect, fileSource, loadConfig, Mutex } = require("quorate-client");
const loaded = (pattern) => Object.keys(require.cache).filter((file) => pattern.test(file));
assert.deepEqual(loaded(/grpc/), []);
(async () => {
  const client = await connect(process.env[${JSON.stringify(endpointVariable)}]);
  await new Mutex(client, "deferred").runExclusive(() => undefined);
  await client.close();
  assert.deepEqual(loaded(/quorate-client.lib-|croner|dotenv-expand|nice-grpc.lib.server/), []);
  require("node:fs").writeFileSync("deferred.yaml", "port: 80");
  const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
  const config = await loadConfig({ schema, sources: [fileSource("deferred.yaml")] });
  assert.equal(String(config.current.port), "80");
  await config.close();
  assert.equal(loaded(/lib-yaml/).length, 1);
  console.log("done");
})();
`;
  return run("deferred.cjs", text);
});

test("the NestJS and Fastify entry points use the classes of the main one", async () => {
  await Promise.all([
    run("client-frameworks.mjs", frameworkIdentities(true)),
    run("client-frameworks.cjs", frameworkIdentities(false)),
  ]);
});

test("CommonJS works where modules cannot be required", () =>
  run("client-old.cjs", requireLine + program, ["--no-experimental-require-module"]));

test("quorate/testing: a member within the process, also where modules cannot be required", () => {
  const start = `const { startTestServer } = require("quorate/testing");
startTestServer().then(async (server) => {
  process.env[${JSON.stringify(endpointVariable)}] = server.endpoint;
  await main();
  const client = await connect(server.endpoint);
  // Passwords are hashed in a thread, whose program has to be found.
  await client.auth.users.add("alice", "secret");
  await client.close();
  await server.close();
  console.log("done");
});
`;
  const text = requireLine + mainFunction + start;
  return run("testing-old.cjs", text, ["--no-experimental-require-module"]);
});

test("TypeScript finds the declarations, whatever the module is and however it resolves", () => {
  const files = ["typed.mts", "typed.cts"];
  for (const file of files) writeFileSync(join(scratch, file), typedProgram);
  const readme = readFileSync(join(clientPackageDir, "README.md"), "utf8");
  const [, example] = /```ts\n([\s\S]*?)```/.exec(readme) ?? [];
  assert(example !== undefined);
  writeFileSync(join(scratch, "readme.mts"), example);
  files.push("readme.mts");
  const compiler = join(repositoryRoot, "node_modules", "typescript", "bin", "tsc");
  const compile = (module: string, resolution: string): SpawnSyncReturns<string> => {
    const compilerOptions = {
      module,
      moduleResolution: resolution,
      target: "es2022",
      strict: true,
      noEmit: true,
    };
    const config = join(scratch, `tsconfig.${module}.json`);
    writeFileSync(config, JSON.stringify({ compilerOptions, files }));
    return spawnSync(process.execPath, [compiler, "-p", config], { cwd: scratch, encoding: "utf8" });
  };
  for (const [module, resolution] of [
    ["node16", "node16"],
    ["nodenext", "nodenext"],
    ["preserve", "bundler"],
  ] as const) {
    const { status, stdout } = compile(module, resolution);
    assert.equal(status, 0, `${module}, ${resolution}:\n${stdout}`);
  }
});

test("errors keep their code when nice-grpc uses the application's copy of grpc-js", () =>
  run("second-grpc.cjs", secondGrpcCopy));

test("the client package has only the expected dependencies and no install scripts", () => {
  const client = JSON.parse(readFileSync(join(clientPackageDir, "package.json"), "utf8"));
  assert.deepEqual(Object.keys(client.dependencies), [
    "@grpc/grpc-js",
    "croner",
    "dotenv-expand",
    "nice-grpc",
    "nice-grpc-common",
  ]);
  assert.deepEqual(Object.keys(client.peerDependencies), ["@nestjs/common", "@nestjs/core", "fastify"]);
  assert.equal(client.scripts, undefined);
});

test("dependencies have exact versions, and no overrides, which npm ignores in an installed package", () => {
  for (const version of Object.values<string>(manifest.dependencies)) assert.match(version, /^\d+\.\d+\.\d+$/);
  assert.equal(manifest.overrides, undefined);
});

test("the package contains every file of the program, the server and the client", () => {
  const options = { cwd: repositoryRoot, encoding: "utf8" } as const;
  const { stdout } = spawnSync("npm", ["pack", "--dry-run", "--json", "--ignore-scripts"], options);
  const packed = new Set([...stdout.matchAll(/"path": "(.*)"/g)].map(([, path = ""]) => path));
  const built = globSync(["dist/{bin,client,server,tools}/**/*.*", "scripts/entries/*"], { cwd: repositoryRoot });
  assert(built.length > 100);
  assert.deepEqual(
    built.filter((path) => !packed.has(path)),
    [],
  );
});

test("without the AWS SDK, an S3 location fails at once and names the install command", async () => {
  const home = join(scratch, "without-aws");
  cpSync(join(distDir, "bin"), join(home, "dist", "bin"), { recursive: true });
  for (const name of Object.keys(manifest.dependencies)) {
    mkdirSync(dirname(join(home, "node_modules", name)), { recursive: true });
    symlinkSync(join(repositoryRoot, "node_modules", name), join(home, "node_modules", name));
  }
  const tested = ["@aws-sdk/client-s3", "@aws-sdk/lib-storage"].map(
    (name) => `${name}@${manifest.devDependencies[name]}`,
  );
  for (const command of ["serve --backup-location", "init --backup-location", "snapshot list", "snapshot restore"]) {
    const child = launchNode(["dist/bin/quorate.js", ...command.split(" "), "s3://bucket/prefix"], { cwd: home });
    assert.notEqual((await child.closed)[0], 0);
    assert(child.output.includes(`npm install ${tested.join(" ")}`), child.output);
  }
  assert.deepEqual(readdirSync(home), ["dist", "node_modules"]);
});
