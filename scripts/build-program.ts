// Builds dist/bin, the `quorate` program, and dist/server, which has its workers and the server as a library.
//
// Resolving and loading 500 modules one by one is slow, and so is compiling one script that contains them all. The program
// is therefore split into chunks at each `import()`. They are CommonJS, which program-main.ts can load from a code cache.
import { chmodSync, globSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, join, sep } from "node:path";
import type { InputOption, Plugin } from "rolldown";
import {
  type Bundle,
  bareName,
  bundle,
  commonjs,
  commonjsManifest,
  type Files,
  inputsOf,
  writeFiles,
} from "./bundle.ts";
import { envoyNotice, licenseNotice } from "./licenses.ts";
import { dist, root, serverDir } from "./paths.ts";

/** Whether the scripts require a package at run time, given its name and the importing file. */
export type IsExternal = (name: string, importer: string) => boolean;

/** Jest cannot require an ES module, and neither can Node.js with `--no-experimental-require-module`. */
const esModules =
  /^(@exodus\/bytes|@hono\/node-server|@inquirer\/password|@peculiar\/x509|agent-base|cross-spawn|hono|https?-proxy-agent|jose|string-width|yargs)($|\/)/;
/** Most starts load these. A member may first need the last one after the package has been replaced. */
const commonPackages =
  /^(@bufbuild\/protobuf|@grpc\/grpc-js|ipaddr\.js|nice-grpc(-common)?|prom-client|reflect-metadata)($|\/)/;

const isOwn = (path: string): boolean => !path.startsWith(join(root, "node_modules", sep));

/** Bundles the packages that match, with their dependencies. All others are required from node_modules. */
const exceptFor =
  (...bundled: readonly RegExp[]): IsExternal =>
  (name, importer) =>
    isOwn(importer) && !bundled.some((pattern) => pattern.test(name));

const lazyStringWidth = "\0string-width";

const programPlugin = (isExternal: IsExternal): Plugin => ({
  name: "program",
  resolveId: {
    filter: { id: bareName },
    handler(name, importer, { kind }) {
      if (importer === undefined) return null;
      // grpc-js loads it only for channelz and ORCA, which the program does not use. It is as large as grpc-js itself.
      if (name === "@grpc/proto-loader" || isExternal(name, importer)) return { id: name, external: true };
      // Its `eval` reads its own variables by name. They keep their names only in the scope of a CommonJS module.
      if (name === "ordered-binary") return createRequire(importer).resolve(name);
      if (name !== "string-width") return null;
      // yargs imports it at once, but needs it only for help. Its Unicode patterns take longer to compile than all of yargs.
      // All importers get our version, because yargs would add three copies of older ones.
      return kind === "import-statement" ? lazyStringWidth : this.resolve(name, join(root, "package.json"));
    },
  },
  load: {
    filter: { id: /^\0string-width$/ },
    handler: () => 'export default (...args) => require("string-width").default(...args);',
  },
  // A module finds workers and data files beside itself, and the console finds its pages one level up.
  transform: {
    filter: { code: "import.meta.url" },
    handler(code, path) {
      if (!isOwn(path)) return null;
      const home = path.endsWith(join("console", "http", "assets.ts")) ? "tools/console/http" : "server";
      return code.replaceAll("import.meta.url", `new URL("../${home}/index.js", import.meta.url).href`);
    },
  },
});

/**
 * Bundles modules as CommonJS scripts for dist/bin or dist/server.
 * @param splitting Whether to split the bundle into chunks.
 */
export async function bundleScripts(
  input: InputOption,
  isExternal: IsExternal,
  { splitting = false } = {},
): Promise<Bundle> {
  const built = await bundle({
    input,
    // yargs resolves a module only for the `extends` of its configuration files, which the program does not use.
    transform: { define: { "import.meta.resolve": "undefined" } },
    // The sources place each `import()` for the start of the program. Other sets of entries may gain nothing from one.
    checks: { ineffectiveDynamicImport: typeof input === "string" },
    plugins: [programPlugin(isExternal)],
    output: { ...commonjs, codeSplitting: splitting },
  });
  // A chunk's name does not say what is in it.
  const scripts = built.chunks.map((chunk) => {
    const lines = [chunk.code, ...inputsOf(chunk).map((file) => `// Contains ${file}`), ""];
    return [chunk.fileName, lines.join("\n")] as const;
  });
  return { ...built, scripts: Object.fromEntries(scripts) };
}

/**
 * Joins chunks into one file. Its first line is a comment with the size of the index, in eight digits, and the index:
 * for each chunk, its offset after that line, its size in bytes, and the number of lines before it.
 */
export function packChunks(scripts: Bundle["scripts"]): string {
  const index: { [name: string]: readonly number[] } = {};
  let offset = 0;
  let lineOffset = 1;
  for (const [name, script] of Object.entries(scripts)) {
    const sizeBytes = Buffer.byteLength(script);
    index[name] = [offset, sizeBytes, lineOffset];
    offset += sizeBytes;
    lineOffset += script.split("\n").length - 1;
  }
  const indexLine = `${JSON.stringify(index)}\n`;
  return `//${String(indexLine.length).padStart(8, "0")}${indexLine}${Object.values(scripts).join("")}`;
}

/** Returns the first script of the program. An old Node.js must be able to parse it, and to run its check of the version. */
export async function bundleLauncher(): Promise<string> {
  const { chunks } = await bundle({
    input: "scripts/program-main.ts",
    transform: { target: "es2019" },
    output: {
      ...commonjs,
      postBanner: `#!/usr/bin/env node\n"use strict";\n${readFileSync(join(root, "scripts", "check-node.cjs"))}`,
    },
  });
  return chunks[0]!.code;
}

/** Like {@link bundleScripts}, for the scripts of dist/bin. */
export async function bundleProgram(isExternal: IsExternal): Promise<Bundle> {
  const built = await bundleScripts("tools/cli/main.ts", isExternal, { splitting: true });
  return { ...built, scripts: { "quorate.js": await bundleLauncher(), "chunks.js": packChunks(built.scripts) } };
}

/** Returns the source of each worker thread and child process, by the name of its script without the extension. */
export function findWorkers(): { [name: string]: string } {
  const files = globSync("{lib,sdk,recipes,server,tools}/**/*-worker.ts", { cwd: root }).sort();
  const workers = Object.fromEntries(files.map((file) => [basename(file, ".ts"), file]));
  if (Object.keys(workers).length < files.length)
    throw new Error(`failed to bundle the workers: two of ${files.join(", ")} have the same name; rename one`);
  return workers;
}

/** Returns the data files of dist/server. */
export const dataFiles = (): Files => ({
  "envoy-types.binpb": readFileSync(join(root, "tools/discovery/xds/envoy-types.binpb")),
});

function write(dir: string, { scripts, inputs }: Bundle, others: Files = {}): void {
  writeFiles(dir, { ...scripts, ...commonjsManifest, NOTICE: `${licenseNotice(inputs)}\n${envoyNotice}`, ...others });
}

export async function buildProgram(): Promise<void> {
  write(join(dist, "bin"), await bundleProgram(exceptFor(esModules, commonPackages)));
  // The image links to this file.
  chmodSync(join(dist, "bin", "quorate.js"), 0o755);
  // An application that embeds a member shares the other packages with it.
  const entries = { index: "server/index.ts", testing: "server/testing/index.ts", ...findWorkers() };
  write(serverDir, await bundleScripts(entries, exceptFor(esModules), { splitting: true }), dataFiles());
}
