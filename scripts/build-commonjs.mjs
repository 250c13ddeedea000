// Makes dist/commonjs of the compiled SDK and recipes: for Jest, for older bundlers and for TypeScript without `exports`.
// One file has all the code, so a class exists once whichever entry it was asked from. The same files are `quorate-client`.
// The server for tests is a second file, in server/, on top of the first.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const dist = join(root, "dist");
const target = join(dist, "commonjs");

/** What can be asked for, and the module whose exports it has. */
export const entries = {
  index: "recipes/everything",
  sdk: "sdk/index",
  recipes: "recipes/index",
};

/** The protobuf runtime is bundled: of its 3 MB the wire format, all that is used, takes 30 kB. */
export const external = ["@grpc/grpc-js", "croner", "nice-grpc", "nice-grpc-common"];

/**
 * What generated declarations take from other packages and nobody meets through the SDK. Those packages would be installed
 * for nothing else, and their own declarations want a newer TypeScript than ours.
 */
const standIns = {
  'import type { CallContext, CallOptions } from "nice-grpc-common";':
    "type CallContext = unknown;\ntype CallOptions = unknown;",
  'import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";':
    "interface BinaryReader {\n    readonly pos: number;\n    readonly len: number;\n}\ninterface BinaryWriter {\n    finish(): Uint8Array;\n}",
};

const testing = "server/testing/index";

/** @param options esbuild's, on top of what both bundles have in common. */
async function bundle(module, file, options) {
  const { build } = await import("esbuild");
  await build({
    entryPoints: [join(dist, `${module}.js`)],
    outfile: join(target, file),
    bundle: true,
    platform: "node",
    target: "node20",
    format: "cjs",
    // Names of classes are seen in stack traces and by console.log, also where two modules have one name.
    keepNames: true,
    legalComments: "inline",
    logLevel: "warning",
    ...options,
  });
}

/** What the server takes from its surroundings: the SDK of the other bundle, and its threads' programs, which stay modules. */
const surroundings = {
  name: "surroundings",
  setup(build) {
    const folder = dirname(join(target, testing));
    build.onResolve({ filter: /\/sdk\/index\.js$/ }, () => ({
      path: relative(folder, join(target, "sdk.js")),
      external: true,
    }));
    build.onLoad({ filter: /\.js$/ }, ({ path }) => {
      const home = `require("node:path").join(__dirname, ${JSON.stringify(relative(folder, path))})`;
      const url = `require("node:url").pathToFileURL(${home}).href`;
      return { contents: readFileSync(path, "utf8").replaceAll("import.meta.url", url) };
    });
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

function freeTypesOfStrangers() {
  const folder = join(dist, "proto", "gen");
  for (const name of readdirSync(folder, { recursive: true }).filter((file) => file.endsWith(".d.ts"))) {
    let text = readFileSync(join(folder, name), "utf8");
    for (const [line, standIn] of Object.entries(standIns)) text = text.replace(line, standIn);
    writeFileSync(join(folder, name), text);
  }
}

/** Copies a declaration file and all that it refers to. Older compilers do not know a declaration by the name of its source. */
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

/** Bundled code keeps its terms: Apache-2.0, as ours, and for one file those that stand at its head. */
function writeNotice() {
  const folder = join(root, "node_modules", "@bufbuild", "protobuf");
  const { version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
  const source = readFileSync(join(folder, "dist", "esm", "wire", "varint.js"), "utf8");
  const terms = (/^(?:\/\/.*\n)+/.exec(source)?.[0] ?? "").replace(/^\/\/ ?/gm, "");
  if (!terms.includes("Redistribution"))
    throw new Error("the terms of @bufbuild/protobuf's varint.js are not where they were");
  const head = `index.js contains the wire format of @bufbuild/protobuf ${version} (Apache-2.0, as everything here).\nIts part for variable-length integers:\n`;
  writeFileSync(join(target, "NOTICE"), `${head}\n${terms}`);
}

export async function buildCommonjs() {
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target, { recursive: true });
  writeFileSync(join(target, "package.json"), '{ "type": "commonjs" }\n');
  await bundle(entries.index, "index.js", { external });
  await bundle(testing, `${testing}.js`, { packages: "external", plugins: [surroundings] });
  await writeEntries();
  writeNotice();
  freeTypesOfStrangers();
  const done = new Set();
  copyTypes(`${testing}.d.ts`, done);
  for (const [name, module] of Object.entries(entries)) {
    copyTypes(`${module}.d.ts`, done);
    writeFileSync(join(target, `${name}.d.ts`), `export * from "./${module}.js";\n`);
  }
}
