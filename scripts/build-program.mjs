// Builds dist/bin, the `quorate` program, from the compiled modules. Resolving and loading 500 modules one by one is slow,
// and so is compiling one script that contains them all. The program is therefore split into chunks at each `import()`.
// The chunks are CommonJS, which program-main.cjs can load from a code cache.
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const target = join(root, "dist", "bin");

const envoyTypes = "tools/discovery/xds/envoy-types.binpb";
/** The source of those definitions, @grpc/grpc-js-xds, has no license files for them. */
export const envoyNotice =
  "This program contains protocol definitions of Envoy, xDS, protoc-gen-validate and Google APIs (Apache-2.0).\n";

/** Packages that are bundled with their dependencies; all others are required from node_modules. */
const bundled = [
  // Most starts load these.
  /^(@bufbuild\/protobuf|@exodus\/bytes|@grpc\/grpc-js|ipaddr\.js|nice-grpc(-common)?|prom-client|string-width|yargs)($|\/)/,
  // A member may first need this one after the package has been replaced.
  /^reflect-metadata$/,
  // Node.js cannot require these ES modules if `--no-experimental-require-module` is set.
  /^(@hono\/node-server|@inquirer\/password|@peculiar\/x509|agent-base|cross-spawn|hono|https?-proxy-agent|jose)($|\/)/,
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
    // All importers get our version, because yargs would add three copies of older ones.
    build.onResolve({ filter: /^string-width$/ }, ({ path, kind }) =>
      kind === "import-statement" ? { path, namespace: "lazy" } : undefined,
    );
    build.onLoad({ filter: /./, namespace: "lazy" }, ({ path }) => ({
      contents: `export default (...args) => require("${path}").default(...args);`,
      resolveDir: root,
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

const chunkImport = /^import \{([^}]*)\} from "\.\/([^"]+)";$/gm;
const bareChunkImport = /^import "\.\/([^"]+)";\n/gm;
const exportList = /^export \{([^}]*)\};$/m;

/** Whether a variable that a chunk exports can change after the chunk has loaded, as some in the AWS SDK do. */
async function hasMutableExport(source) {
  const { transform } = await import("esbuild");
  const exported = new Set(exportList.exec(source)?.[1].match(/(?<=^ +)[\w$]+/gm));
  const variables = source.match(/(?<=^var )[\w$]+(, [\w$]+)*/gm)?.flatMap((names) => names.split(", ")) ?? [];
  const constants = [...new Set(variables)].filter((one) => exported.has(one)).map((one) => `const ${one} = 0;\n`);
  if (constants.length === 0) return false;
  // With the variables declared as constants, esbuild warns about every assignment. Those that start a top-level
  // statement, or define an enum, run while the chunk loads.
  const { warnings } = await transform(
    constants.join("") + source.replace(exportList, "").replace(/^var (?=[\w$])/gm, ""),
  );
  const isLate = ({ column, lineText }) => column > 0 && !/^\}\)\([\w$]+ \|\| \(/.test(lineText);
  return warnings.some(({ id, location }) => id === "assign-to-constant" && isLate(location));
}

/**
 * Converts a chunk, because esbuild splits only ES modules. Its own conversion puts two getters into every use of another
 * chunk's export, which a member would pay for in each request. So exports are copied, unless they can change.
 * @param mutable The names of the chunks whose exports can change.
 */
async function toCommonjs(name, source, mutable) {
  const { transform } = await import("esbuild");
  const copyImports = (line, names, from) =>
    mutable.has(from) ? line : `const {${names.replaceAll(" as ", ": ")}} = require("./${from}");`;
  // A chunk may export what it imports.
  const needsGetters = mutable.has(name) || [...source.matchAll(chunkImport)].some(([, , from]) => mutable.has(from));
  const copyExports = (line, names) =>
    needsGetters ? line : `module.exports = { __esModule: true,${names.replace(/(\S+) as ([\w$]+)/g, "$2: $1")}};`;
  const linked = source
    .replace(/^#!.*/, "")
    .replace(chunkImport, copyImports)
    .replace(exportList, copyExports)
    // The chunk of an imported CommonJS package must have its named exports too.
    .replace(/^export default (require_[\w$]+\(\));$/m, "module.exports = $1;");
  const url = 'const bundleUrl = require("node:url").pathToFileURL(__filename).href;';
  const { code } = await transform(linked, {
    format: "cjs",
    platform: "node",
    target: "node22",
    supported: { "dynamic-import": false },
    banner: `"use strict"; ${source.includes("bundleUrl") ? url : ""}`,
  });
  // esbuild leaves non-ASCII characters in comments and patterns. With any of them, V8 stores the source in two bytes each.
  const toEscape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return code.replace(/[\u0080-\uffff]/g, toEscape);
}

/**
 * Bundles a module as CommonJS scripts that behave as if they were in dist/bin.
 * @param isExternal Whether the scripts require a package at run time, given its name and the importing file.
 * @param splitting Whether to split the bundle into chunks.
 * @returns The scripts by file name, and the files that they contain, relative to the repository.
 */
export async function bundle(entry, isExternal, { splitting = false } = {}) {
  const { build } = await import("esbuild");
  const { metafile, outputFiles, warnings } = await build({
    absWorkingDir: root,
    entryPoints: [`./${entry}`],
    outdir: root,
    write: false,
    bundle: true,
    splitting,
    format: "esm",
    platform: "node",
    target: "node22",
    define: { "import.meta.url": "bundleUrl" },
    metafile: true,
    logLevel: "warning",
    plugins: [programPlugin(isExternal)],
  });
  if (warnings.length > 0) throw new Error(`failed to bundle ${entry}: esbuild reported warnings`);
  const inputsOf = (name) => Object.keys(metafile.outputs[name].inputs);
  // esbuild imports all that an index module re-exports, for its side effects. Our modules have none (package.json).
  const dropIfOwn = (line, name) => (inputsOf(name).every((file) => isOwn(join(root, file))) ? "" : line);
  const mutable = new Set();
  for (const { path, text } of outputFiles) if (await hasMutableExport(text)) mutable.add(basename(path));
  const scripts = outputFiles.map(async ({ path, text }) => {
    const name = basename(path);
    const script = await toCommonjs(name, text.replace(bareChunkImport, dropIfOwn), mutable);
    // A chunk's name does not say what is in it.
    const contents = inputsOf(name).map((file) => `// Contains ${file}\n`);
    return [name, script + contents.join("")];
  });
  return { scripts: Object.fromEntries(await Promise.all(scripts)), files: Object.keys(metafile.inputs) };
}

/**
 * Joins chunks into one file. Its first line is a comment with the size of the index, in eight digits, and the index:
 * for each chunk, its offset after that line, its size in bytes, and the number of lines before it.
 */
export function packChunks(scripts) {
  const index = {};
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

/** Like {@link bundle}, for the scripts of dist/bin. */
export async function bundleProgram(isExternal) {
  const { scripts, files } = await bundle("dist/tools/cli/main.js", isExternal, { splitting: true });
  const main = readFileSync(join(root, "scripts", "program-main.cjs"));
  return { scripts: { "quorate.js": main, "chunks.js": packChunks(scripts) }, files };
}

export async function buildProgram() {
  const { scripts, files } = await bundleProgram(
    (path, importer) => isOwn(importer) && !bundled.some((name) => name.test(path)),
  );
  rmSync(target, { recursive: true, force: true });
  mkdirSync(target);
  cpSync(join(root, envoyTypes), join(root, "dist", envoyTypes));
  for (const [name, script] of Object.entries(scripts)) writeFileSync(join(target, name), script);
  writeFileSync(join(target, "package.json"), '{ "type": "commonjs" }\n');
  writeFileSync(join(target, "NOTICE"), `${licenseNotice(files)}\n${envoyNotice}`);
  // The image links to this file.
  chmodSync(join(target, "quorate.js"), 0o755);
}
