// Builds the code of the package `quorate-client`, with one CommonJS script for each entry point. Unlike an ES module, that
// loads in Jest and compiles with `module: node16`. Node.js, Bun and Deno find its named exports for `import`.
import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import type { BuildOptions, Plugin } from "rolldown";
import { type Bundle, bareName, bundle, commonjs, commonjsManifest, writeFiles } from "./bundle.ts";
import { licenseNotice } from "./licenses.ts";
import { clientDir, dist, readManifest, root } from "./paths.ts";

/** Entry points that need an optional peer dependency. Each is a bundle of its own, which requires the main one. */
export const frameworks = ["nestjs", "fastify"] as const;

/** In sdk/ or recipes/, its `"type": "commonjs"` would apply to the sources, which are ES modules. */
const manifestDir = join(root, "scripts", "quorate-client");

/** All other packages are bundled: they are ES modules, or only a small part of them is used. */
const dependencies = Object.keys(readManifest(manifestDir).dependencies ?? {});
const isDependency = (path: string): boolean => dependencies.some((name) => `${path}/`.startsWith(`${name}/`));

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
const libraryFile = (path: string): string => `lib-${path.match(/[a-z]+/g)!.join("-")}.js`;
const deferredPrefix = "\0deferred:";

/**
 * Replaces each deferred import with a module whose exports are getters. Other dependencies get a module too, which runs
 * with its first importer: Rolldown would require them at the top of the script, although gRPC loads only to connect.
 */
const deferPlugin: Plugin = {
  name: "defer",
  resolveId(path, importer) {
    if (importer?.startsWith(deferredPrefix)) return { id: path, external: true };
    return deferred.includes(path) || isDependency(path) ? `${deferredPrefix}${path}` : null;
  },
  async load(id) {
    if (!id.startsWith(deferredPrefix)) return null;
    const path = id.slice(deferredPrefix.length);
    if (!deferred.includes(path)) return `module.exports = require("${path}");`;
    const load = `(library ??= require("${isDependency(path) ? path : `./${libraryFile(path)}`}"))`;
    const names = Object.keys(await import(path)).filter((name) => name !== "default" && /^\w+$/.test(name));
    const getters = names.map((name) => `get ${name}() { return ${load}.${name}; }`);
    return `let library; module.exports = { ${getters.join(",")} };`;
  },
};

/** Any other import from outside a framework's directory would duplicate classes. */
const frameworkPlugin: Plugin = {
  name: "framework",
  resolveId(path, importer) {
    if (importer === undefined) return null;
    if (bareName.test(path)) return { id: path, external: true };
    if (path === "../everything.ts") return { id: "./index.js", external: true };
    return path.startsWith("../") ? this.error(`failed to bundle ${path}: import it through ../everything.ts`) : null;
  },
};

/** Bundles `input` as the one script `file`. */
const bundleAs = (file: string, input: string, options: BuildOptions = {}): Promise<Bundle> =>
  bundle({
    input,
    ...options,
    // Names appear in stack traces and in `console.log`, and two modules may use the same one.
    output: {
      ...commonjs,
      entryFileNames: file,
      codeSplitting: false,
      keepNames: true,
      esModule: true,
      ...options.output,
    },
  });

export async function buildClient(): Promise<void> {
  // The configuration recipe finds the script of its thread next to its own file. An application's ES module bundle has
  // neither that script nor `__filename`, and the recipe then works without the thread.
  const url = 'typeof __filename === "string" ? require("node:url").pathToFileURL(__filename).href : undefined';
  const bundles = await Promise.all([
    bundleAs("index.js", "recipes/everything.ts", {
      plugins: [deferPlugin],
      transform: { define: { "import.meta.url": "bundleUrl" } },
      output: { intro: `const bundleUrl = ${url};` },
    }),
    bundleAs("schema-check-worker.js", "recipes/config/releases/schema-check-worker.ts"),
    ...deferred.filter((path) => !isDependency(path)).map((path) => bundleAs(libraryFile(path), path)),
    ...frameworks.map((name) => bundleAs(`${name}.js`, `recipes/${name}/index.ts`, { plugins: [frameworkPlugin] })),
  ]);
  for (const { scripts } of bundles) writeFiles(clientDir, scripts);
  writeFiles(clientDir, { NOTICE: licenseNotice(bundles.flatMap(({ inputs }) => inputs)) });
  cpSync(manifestDir, clientDir, { recursive: true });
  // Programs in dist/, such as the examples, import the package by name.
  mkdirSync(join(dist, "node_modules"));
  symlinkSync(join("..", "quorate-client"), join(dist, "node_modules", "quorate-client"), "junction");
}

/** Call this once the declarations exist. The manifest stays behind, because some bundlers would obey its `exports`. */
export function copyClientToMainPackage(): void {
  cpSync(clientDir, join(dist, "client"), { recursive: true });
  writeFiles(join(dist, "client"), commonjsManifest);
}
