// Tests the packages from CommonJS (with and without require(esm)), ES modules and TypeScript. `npm run test:package`
// covers more runtimes and tools.
import assert from "node:assert/strict";
import { type SpawnSyncReturns, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { type ServerUnderTest, targets } from "../../support/server-under-test.ts";
import {
  endpointVariable,
  frameworkIdentities,
  identities,
  importLine,
  mainFunction,
  packages,
  program,
  requireLine,
  typedProgram,
} from "./programs.ts";

const clientPackage = join(repositoryRoot, "dist", "quorate-client");
let scratch = "";
let server: ServerUnderTest;

before(async () => {
  const packed = spawnSync(process.execPath, [join(repositoryRoot, "scripts/pack-client.mjs")], { encoding: "utf8" });
  assert.equal(packed.status, 0, packed.stderr);
  scratch = mkdtempSync(join(tmpdir(), "quorate-package-"));
  mkdirSync(join(scratch, "node_modules", "@types"), { recursive: true });
  symlinkSync(repositoryRoot, join(scratch, "node_modules", "quorate"));
  symlinkSync(clientPackage, join(scratch, "node_modules", "quorate-client"));
  symlinkSync(join(repositoryRoot, "node_modules", "@types", "node"), join(scratch, "node_modules", "@types", "node"));
  for (const name of ["@nestjs", "fastify"]) {
    symlinkSync(join(repositoryRoot, "node_modules", name), join(scratch, "node_modules", name));
  }
  server = await targets()[0]!.start();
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

for (const name of packages) {
  test(`${name}: a module and a CommonJS program work, and share each class`, async () => {
    await Promise.all([
      run(`${name}.mjs`, importLine(name) + program),
      run(`${name}.cjs`, requireLine(name) + program),
      run(`${name}-identities.cjs`, identities(name)),
    ]);
  });

  test(`${name}: the NestJS and Fastify entry points use the classes of the main one`, async () => {
    await Promise.all([
      run(`${name}-frameworks.mjs`, frameworkIdentities(name, true)),
      run(`${name}-frameworks.cjs`, frameworkIdentities(name, false)),
    ]);
  });

  test(`${name}: CommonJS works where modules cannot be required`, () =>
    run(`${name}-old.cjs`, requireLine(name) + program, ["--no-experimental-require-module"]));
}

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
  const text = requireLine("quorate") + mainFunction + start;
  return run("testing-old.cjs", text, ["--no-experimental-require-module"]);
});

test("TypeScript finds the declarations, whatever the module is and however it resolves", () => {
  const files = packages.flatMap((name) =>
    ["mts", "cts"].map((ending) => {
      writeFileSync(join(scratch, `${name}-typed.${ending}`), typedProgram(name));
      return `${name}-typed.${ending}`;
    }),
  );
  const readme = readFileSync(join(clientPackage, "README.md"), "utf8");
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
    ["nodenext", "nodenext"],
    ["preserve", "bundler"],
  ] as const) {
    const { status, stdout } = compile(module, resolution);
    assert.equal(status, 0, `${module}, ${resolution}:\n${stdout}`);
  }
});

test("the client package has only the expected dependencies and no install scripts", () => {
  const manifest = JSON.parse(readFileSync(join(clientPackage, "package.json"), "utf8"));
  assert.deepEqual(Object.keys(manifest.dependencies), ["@grpc/grpc-js", "croner", "nice-grpc", "nice-grpc-common"]);
  assert.equal(manifest.scripts, undefined);
});
