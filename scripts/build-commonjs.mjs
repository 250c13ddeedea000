// Builds the CommonJS bundles, which also serve Jest and older bundlers:
//
// - dist/quorate-client is the code of that package. Its entry points share one bundle, and ES module wrappers
//   re-export it, so each class exists once. dist/node_modules links to it, so that the examples import it by name.
// - dist/commonjs is part of the `quorate` package. It has a copy of the client, and the test server for environments that
//   cannot require an ES module.
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { build, buildSync } from "esbuild";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const dist = join(root, "dist");
export const clientDir = join(dist, "quorate-client");
const testingDir = join(dist, "commonjs");

const mainEntry = "recipes/everything";

/** Entry points that need an optional peer dependency. Each is a bundle of its own, which imports the main one. */
const frameworkEntries = {
  nestjs: "recipes/nestjs/index",
  fastify: "recipes/fastify/index",
};

/** In sdk/ or recipes/, its `"type": "commonjs"` would apply to the sources, which are ES modules. */
const manifestFile = join(root, "scripts", "quorate-client", "package.json");

/** The protobuf runtime is bundled and not a dependency, because only 30 kB of its 3 MB are used. */
const external = Object.keys(JSON.parse(readFileSync(manifestFile, "utf8")).dependencies);

/** Bundled because Jest can neither require an ES module nor run the `import()` that loads one on demand. */
const bundled = ["@exodus/bytes", "@cfworker/json-schema", "jose", "yaml"];

/**
 * The imports that many programs never use. V8 scans all code that it loads, so each is loaded on first use, and a bundled
 * one has a file of its own.
 */
const deferred = [
  "@cfworker/json-schema",
  "croner",
  "dotenv-expand",
  "jose/jwe/compact/decrypt",
  "jose/jwe/compact/encrypt",
  "yaml",
];
const isBundled = (path) => bundled.some((name) => path === name || path.startsWith(`${name}/`));
const libraryFile = (path) => `lib-${path.match(/[a-z]+/g).join("-")}.js`;

const testingEntry = "server/testing/index";
export const testServerBundle = join(testingDir, "testing.js");

/** @param options Additional esbuild options. */
async function bundle(module, file, options) {
  await build({
    entryPoints: [join(dist, `${module}.js`)],
    outfile: file,
    bundle: true,
    platform: "node",
    target: "node22",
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
    build.onLoad({ filter: /\.js$/ }, ({ path }) => {
      const home = `require("node:path").join(__dirname, ${JSON.stringify(relative(testingDir, path))})`;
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

/** An esbuild plugin that replaces each deferred import with a module whose exports are getters. */
const deferPlugin = {
  name: "deferPlugin",
  setup(build) {
    build.onResolve({ filter: /./, namespace: "deferred" }, ({ path }) => ({ path, external: true }));
    build.onResolve({ filter: /^[^./]/ }, ({ path }) =>
      deferred.includes(path) ? { path, namespace: "deferred" } : undefined,
    );
    build.onLoad({ filter: /./, namespace: "deferred" }, async ({ path }) => {
      const load = `(library ??= require("${isBundled(path) ? `./${libraryFile(path)}` : path}"))`;
      const names = Object.keys(await import(path)).filter((name) => name !== "default" && /^\w+$/.test(name));
      const getters = names.map((name) => `get ${name}() { return ${load}.${name}; }`);
      return { contents: `let library; module.exports = { ${getters.join(",")} };` };
    });
  },
};

/**
 * esbuild renames a class that refers to itself, and any name that two modules use. Its `keepNames` also restores the name
 * of each closure whenever one is created, which slows every call of the client. These options restore only the names of
 * classes and exported functions, once.
 */
const namesAtLoad = {
  keepNames: false,
  plugins: [
    deferPlugin,
    {
      name: "classNamesPlugin",
      setup(build) {
        build.onLoad({ filter: /\.js$/ }, ({ path }) => {
          const source = readFileSync(path, "utf8");
          const names = [...source.matchAll(/^(?:export )?class (\w+)/gm)].map(([, name]) => name);
          const restore = (name) => `Object.defineProperty(${name}, "name", { value: "${name}" });`;
          return { contents: [source, ...names.map(restore)].join("\n") };
        });
      },
    },
  ],
  footer: {
    js: `for (const [name, value] of Object.entries(module.exports))
  if (typeof value === "function" && value.name !== name) Object.defineProperty(value, "name", { value: name });`,
  },
};

/** Returns the names of the values that a compiled module exports, without running it. */
export function exportedValues(module) {
  const { metafile } = buildSync({
    entryPoints: [join(dist, `${module}.js`)],
    bundle: true,
    packages: "external",
    platform: "node",
    format: "esm",
    write: false,
    metafile: true,
  });
  return Object.values(metafile.outputs).flatMap((output) => output.exports);
}

function writeModuleWrapper(entryName, module) {
  const names = exportedValues(module);
  // Node.js scans an imported CommonJS file for exports, which is slow for a large bundle. The scan follows
  // `module.exports = require(...)`, but not a variable.
  const loader = `const all = require("./${entryName}.js");\nmodule.exports = all;\n`;
  writeFileSync(join(clientDir, `${entryName}-loader.js`), loader);
  const lines = [
    `import all from "./${entryName}-loader.js";`,
    "",
    "export const {",
    ...names.map((name) => `  ${name},`),
    "} = all;",
    "",
  ];
  writeFileSync(join(clientDir, `${entryName}.mjs`), lines.join("\n"));
  writeFileSync(join(clientDir, `${entryName}.d.mts`), `export * from "./${entryName}.js";\n`);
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
    return `\nThis package contains ${name} (${license}).\n${file ? `\n${readFileSync(join(home, file), "utf8")}` : ""}`;
  });
  writeFileSync(join(clientDir, "NOTICE"), `${head}\n${varintTerms()}${others.join("")}`);
}

async function buildClient() {
  // The configuration recipe finds the script of its thread next to its own file. An application's ES module bundle has
  // neither that script nor `__filename`, and the recipe then works without the thread.
  const url = 'typeof __filename === "string" ? require("node:url").pathToFileURL(__filename).href : undefined';
  const ownUrl = {
    define: { "import.meta.url": "bundleUrl" },
    banner: { js: `"use strict"; const bundleUrl = ${url};` },
  };
  await bundle(mainEntry, join(clientDir, "index.js"), { external, ...ownUrl, ...namesAtLoad });
  for (const path of deferred.filter(isBundled)) {
    await bundle(path, join(clientDir, libraryFile(path)), {
      entryPoints: [path],
      absWorkingDir: root,
      keepNames: false,
    });
  }
  await bundle("recipes/config/releases/schema-check-worker", join(clientDir, "schema-check-worker.js"), {});
  for (const [name, module] of Object.entries(frameworkEntries)) {
    await bundle(module, join(clientDir, `${name}.js`), { packages: "external", plugins: [frameworkPlugin] });
  }
  const entries = { index: mainEntry, ...frameworkEntries };
  cpSync(manifestFile, join(clientDir, "package.json"));
  writeNotice();
  for (const [name, module] of Object.entries(entries)) writeModuleWrapper(name, module);
  mkdirSync(join(dist, "node_modules"));
  symlinkSync(join("..", "quorate-client"), join(dist, "node_modules", "quorate-client"), "junction");
}

async function buildTestServer() {
  // This ES module is needed at load time, so it is bundled.
  const alias = { "@exodus/bytes": "./node_modules/@exodus/bytes" };
  await bundle(testingEntry, testServerBundle, {
    packages: "external",
    alias,
    absWorkingDir: root,
    plugins: [testServerPlugin],
  });
  writeFileSync(join(testingDir, "package.json"), '{ "type": "commonjs" }\n');
}

export async function buildCommonjs() {
  for (const dir of [clientDir, testingDir, join(dist, "node_modules")]) rmSync(dir, { recursive: true, force: true });
  await buildClient();
  await buildTestServer();
}

/** Call this once the declarations exist. The manifest stays behind, because some bundlers would obey its `exports`. */
export function copyClientToMainPackage() {
  for (const name of readdirSync(clientDir).filter((file) => file !== "package.json"))
    cpSync(join(clientDir, name), join(testingDir, name));
}
