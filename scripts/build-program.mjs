// Builds dist/bin, the `quorate` program, from the compiled modules. Resolving and loading 500 modules one by one took
// more than half of the startup time. A module behind `import()` is still evaluated only when a command needs it.
// The output is CommonJS, because an ES module would import every external package at once.
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { envoyNotice } from "./build-envoy-types.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const target = join(root, "dist", "bin");

/** Packages that are bundled with their dependencies; all others are required from node_modules. */
const bundled = [
  // Every start loads these.
  /^(@bufbuild\/protobuf|@grpc\/grpc-js|ipaddr\.js|nice-grpc(-common)?|prom-client|string-width|yargs)($|\/)/,
  // Node.js 22 before 22.12 cannot require these ES modules.
  /^(@inquirer\/password|@peculiar\/x509|agent-base|https?-proxy-agent|jose)($|\/)/,
];

const isOwn = (path) => path.startsWith(join(root, "dist", sep));

const programPlugin = (isExternal) => ({
  name: "programPlugin",
  setup(build) {
    build.onResolve({ filter: /^[^./]/ }, ({ path, importer }) =>
      isExternal(path, importer) ? { path, external: true } : undefined,
    );
    // grpc-js loads it only for channelz and ORCA, which the program does not use. It is as large as grpc-js itself.
    build.onResolve({ filter: /^@grpc\/proto-loader$/ }, ({ path }) => ({ path, external: true }));
    // yargs imports it at once, but needs it only for help. Its Unicode patterns take longer to compile than all of yargs.
    build.onResolve({ filter: /^string-width$/ }, ({ path, kind, resolveDir }) =>
      kind === "import-statement" ? { path: join(relative(root, resolveDir), path), namespace: "lazy" } : undefined,
    );
    build.onLoad({ filter: /./, namespace: "lazy" }, ({ path }) => ({
      contents: `export default (...args) => require("${basename(path)}").default(...args);`,
      resolveDir: join(root, dirname(path)),
    }));
    // Worker scripts and assets are found relative to the module's original location.
    build.onLoad({ filter: /\.js$/ }, ({ path }) => {
      if (!isOwn(path)) return undefined;
      const original = JSON.stringify(relative(target, path).replaceAll(sep, "/"));
      const url = `new URL(${original}, import.meta.url).href`;
      return { contents: readFileSync(path, "utf8").replaceAll("import.meta.url", url) };
    });
  },
});

/** Returns the licenses and notices of each package that contains one of `files`. */
export function licenseNotice(files) {
  const homes = new Set(files.flatMap((file) => /^(?!lazy:).*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
  const notices = [...homes].sort().map((home) => {
    const { name, version, license, author } = JSON.parse(readFileSync(join(root, home, "package.json"), "utf8"));
    const terms = readdirSync(join(root, home))
      .filter((entry) => /^(licen[cs]e|notice|copyrightnotice)/i.test(entry))
      .map((file) => `\n${readFileSync(join(root, home, file), "utf8")}`);
    if (terms.length === 0)
      terms.push(`\nThe package has no license file. Its author is ${author?.name ?? author ?? "not stated"}.\n`);
    return `This program contains ${name} ${version} (${license}).\n${terms.join("")}`;
  });
  return notices.join("\n");
}

/**
 * Bundles a module as a CommonJS script that behaves as if it were in dist/bin.
 * @param isExternal Whether the script requires a package at run time, given its name and the importing file.
 * @returns The script, and the files that it contains, relative to the repository.
 */
export async function bundle(entry, isExternal) {
  const { build } = await import("esbuild");
  const { metafile, outputFiles, warnings } = await build({
    absWorkingDir: root,
    entryPoints: [`./${entry}`],
    write: false,
    bundle: true,
    format: "cjs",
    platform: "node",
    target: "node20",
    supported: { "dynamic-import": false },
    define: { "import.meta.url": "bundleUrl" },
    banner: { js: '"use strict"; const bundleUrl = require("node:url").pathToFileURL(__filename).href;' },
    metafile: true,
    logLevel: "warning",
    plugins: [programPlugin(isExternal)],
  });
  if (warnings.length > 0) throw new Error(`failed to bundle ${entry}: esbuild reported warnings`);
  // esbuild leaves non-ASCII characters in comments and patterns. With any of them, V8 stores the source in two bytes each.
  const toEscape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return { script: outputFiles[0].text.replace(/[\u0080-\uffff]/g, toEscape), files: Object.keys(metafile.inputs) };
}

export async function buildProgram() {
  const { script, files } = await bundle(
    "dist/server/cli/main.js",
    (path, importer) => isOwn(importer) && !bundled.some((name) => name.test(path)),
  );
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target);
  const program = join(target, "quorate.js");
  writeFileSync(program, script);
  writeFileSync(join(target, "package.json"), '{ "type": "commonjs" }\n');
  writeFileSync(join(target, "NOTICE"), `${licenseNotice(files)}\n${envoyNotice}`);
  // npm sets the executable bit only when it links the binary, and the build has replaced the file.
  chmodSync(program, 0o755);
}
