// Builds dist/commonjs from the compiled SDK and recipes, for Jest, older bundlers and TypeScript without `exports`
// support. All entry points share one bundle, so each class exists once. `quorate-client` ships the same files. The
// test server is a second bundle, which exposes no class of the first.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const dist = join(root, "dist");
const target = join(dist, "commonjs");

/** The package's entry points and their source modules. */
export const entries = {
  index: "recipes/everything",
  sdk: "sdk/index",
  recipes: "recipes/index",
};

/** Entry points that need an optional peer dependency. Each is a bundle of its own, which imports the main one. */
export const frameworkEntries = {
  nestjs: "recipes/nestjs/index",
  fastify: "recipes/fastify/index",
};

/**
 * The dependencies of `quorate-client`. The protobuf runtime is bundled instead, because only 30 kB of its 3 MB are
 * used.
 */
export const external = ["@grpc/grpc-js", "croner", "nice-grpc", "nice-grpc-common"];

/** Loaded on demand by the configuration recipe. They are bundled because Jest cannot run an `import()`. */
const bundled = ["@cfworker/json-schema", "jose", "yaml"];

/**
 * Stubs for imports in the generated declarations that the public API does not expose. The protobuf runtime is not
 * installed with the client, and its declarations need a newer TypeScript.
 */
const typeStubs = {
  'import type { CallContext, CallOptions } from "nice-grpc-common";':
    "type CallContext = unknown;\ntype CallOptions = unknown;",
  'import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";':
    "interface BinaryReader {\n    readonly pos: number;\n    readonly len: number;\n}\ninterface BinaryWriter {\n    finish(): Uint8Array;\n}",
};

const testing = "server/testing/index";

/** @param options Additional esbuild options. */
async function bundle(module, file, options) {
  const { build } = await import("esbuild");
  await build({
    entryPoints: [join(dist, `${module}.js`)],
    outfile: join(target, file),
    bundle: true,
    platform: "node",
    target: "node20",
    format: "cjs",
    // Keep class names for stack traces and console.log, even if two modules use the same name.
    keepNames: true,
    legalComments: "inline",
    logLevel: "warning",
    ...options,
  });
}

/** An esbuild plugin for the test server: resolves worker scripts to the ES modules. */
const testServerPlugin = {
  name: "testServerPlugin",
  setup(build) {
    const dir = dirname(join(target, testing));
    build.onLoad({ filter: /\.js$/ }, ({ path }) => {
      const home = `require("node:path").join(__dirname, ${JSON.stringify(relative(dir, path))})`;
      const url = `require("node:url").pathToFileURL(${home}).href`;
      return { contents: readFileSync(path, "utf8").replaceAll("import.meta.url", url) };
    });
  },
};

/** An esbuild plugin for a framework's bundle. Any other import from outside its directory would duplicate classes. */
const frameworkPlugin = {
  name: "frameworkPlugin",
  setup(build) {
    build.onResolve({ filter: /^\.\.\// }, ({ path }) =>
      path === "../everything.js"
        ? { path: "./index.js", external: true }
        : { errors: [{ text: `failed to bundle ${path}: import it through ../everything.ts` }] },
    );
  },
};

async function writeEntries() {
  for (const [name, module] of Object.entries(entries).filter(([name]) => name !== "index")) {
    const names = Object.keys(await import(pathToFileURL(join(dist, `${module}.js`)).href));
    const lines = names.map((exported) => `exports.${exported} = all.${exported};`);
    writeFileSync(
      join(target, `${name}.js`),
      ['"use strict";', 'const all = require("./index.js");', ...lines, ""].join("\n"),
    );
  }
}

function stubForeignTypes() {
  const dir = join(dist, "proto", "gen");
  for (const name of readdirSync(dir, { recursive: true }).filter((file) => file.endsWith(".d.ts"))) {
    let text = readFileSync(join(dir, name), "utf8");
    for (const [line, stub] of Object.entries(typeStubs)) text = text.replace(line, stub);
    writeFileSync(join(dir, name), text);
  }
}

/** Copies a declaration file and its imports. Rewrites `.ts` specifiers to `.js`, which older compilers require. */
function copyTypes(file, done) {
  if (done.has(file)) return;
  done.add(file);
  const copy = readFileSync(join(dist, file), "utf8").replace(
    /(from |import\(|import )"(\.{1,2}\/[^"]+)\.[tj]s"/g,
    (_, before, path) => {
      copyTypes(join(dirname(file), `${path}.d.ts`), done);
      return `${before}"${path}.js"`;
    },
  );
  mkdirSync(dirname(join(target, file)), { recursive: true });
  writeFileSync(join(target, file), copy);
}

const protobufDir = join(root, "node_modules", "@bufbuild", "protobuf");

/** Returns the terms in the header of varint.js, for which @bufbuild/protobuf has no license file. */
export function varintTerms() {
  const source = readFileSync(join(protobufDir, "dist", "esm", "wire", "varint.js"), "utf8");
  const terms = (/^(?:\/\/.*\n)+/.exec(source)?.[0] ?? "").replace(/^\/\/ ?/gm, "");
  if (!terms.includes("Redistribution"))
    throw new Error("the terms of @bufbuild/protobuf's varint.js are not where they were");
  return terms;
}

/** Writes the license notice for the bundled code. */
function writeNotice() {
  const { version } = JSON.parse(readFileSync(join(protobufDir, "package.json"), "utf8"));
  const head = `index.js contains the wire format of @bufbuild/protobuf ${version} (Apache-2.0, as everything here).\nIts part for variable-length integers:\n`;
  const others = bundled.map((name) => {
    const home = join(root, "node_modules", name);
    const file = readdirSync(home).find((entry) => /^license/i.test(entry));
    const { license } = JSON.parse(readFileSync(join(home, "package.json"), "utf8"));
    return `\nindex.js contains ${name} (${license}).\n${file ? `\n${readFileSync(join(home, file), "utf8")}` : ""}`;
  });
  writeFileSync(join(target, "NOTICE"), `${head}\n${varintTerms()}${others.join("")}`);
}

export async function buildCommonjs() {
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target, { recursive: true });
  writeFileSync(join(target, "package.json"), '{ "type": "commonjs" }\n');
  // The configuration recipe finds the script of its thread next to its own file.
  const ownUrl = {
    define: { "import.meta.url": "bundleUrl" },
    banner: { js: '"use strict"; const bundleUrl = require("node:url").pathToFileURL(__filename).href;' },
  };
  await bundle(entries.index, "index.js", { external, ...ownUrl });
  await bundle("recipes/config/releases/schema-check-worker", "schema-check-worker.js", {});
  await bundle(testing, `${testing}.js`, { packages: "external", plugins: [testServerPlugin] });
  for (const [name, module] of Object.entries(frameworkEntries)) {
    await bundle(module, `${name}.js`, { packages: "external", plugins: [frameworkPlugin] });
  }
  await writeEntries();
  writeNotice();
  stubForeignTypes();
  const done = new Set();
  copyTypes(`${testing}.d.ts`, done);
  for (const [name, module] of Object.entries({ ...entries, ...frameworkEntries })) {
    copyTypes(`${module}.d.ts`, done);
    writeFileSync(join(target, `${name}.d.ts`), `export * from "./${module}.js";\n`);
  }
}
