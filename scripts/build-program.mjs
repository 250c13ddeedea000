// Builds dist/bin, the `quorate` program, from the compiled modules. Resolving and loading 500 modules one by one is slow,
// and so is compiling one script that contains them all. The program is therefore split into chunks at each `import()`.
// The chunks are CommonJS, which program-main.cjs can load from a code cache.
import { chmodSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative, sep } from "node:path";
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
const pathFrom = (dir, path) => relative(dir, path).replaceAll(sep, "/");

const lazyStringWidth = "\0string-width";

const programPlugin = (isExternal) => ({
  name: "program",
  resolveId: {
    filter: { id: /^[^./\0]/ },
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
  // Worker scripts and assets are found relative to the module's original location.
  transform: {
    filter: { code: "import.meta.url" },
    handler(code, path) {
      if (!isOwn(path)) return null;
      return code.replaceAll(
        "import.meta.url",
        `new URL(${JSON.stringify(pathFrom(target, path))}, import.meta.url).href`,
      );
    },
  },
});

/** Returns the licenses and notices of each package that contains one of `files`. */
export function licenseNotice(files) {
  const homes = new Set(files.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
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
 * Bundles a module as CommonJS scripts that behave as if they were in dist/bin.
 * @param isExternal Whether the scripts require a package at run time, given its name and the importing file.
 * @param splitting Whether to split the bundle into chunks.
 * @returns The scripts by file name, and the files that they contain, relative to the repository.
 */
export async function bundle(entry, isExternal, { splitting = false } = {}) {
  const { build } = await import("rolldown");
  const { output } = await build({
    cwd: root,
    input: join(root, entry),
    platform: "node",
    // yargs resolves a module only for the `extends` of its configuration files, which the program does not use.
    transform: { target: "node22", define: { "import.meta.resolve": "undefined" } },
    tsconfig: false,
    plugins: [programPlugin(isExternal)],
    onLog(level, log, print) {
      const isHandled = log.code === "EVAL" && log.id?.endsWith(join("ordered-binary", "dist", "index.cjs"));
      if (!isHandled) print(level === "warn" ? "error" : level, log);
    },
    write: false,
    output: {
      format: "cjs",
      strict: true,
      codeSplitting: splitting,
      dynamicImportInCjs: false,
      // With one character outside ASCII, even in a comment, V8 stores each character of the source in two bytes.
      charset: "ascii",
      comments: false,
    },
  });
  const filesOf = ({ moduleIds }) => moduleIds.filter((id) => !id.startsWith("\0")).map((id) => pathFrom(root, id));
  // A chunk's name does not say what is in it.
  const scriptOf = (chunk) => [chunk.code, ...filesOf(chunk).map((file) => `// Contains ${file}`), ""].join("\n");
  return {
    scripts: Object.fromEntries(output.map((chunk) => [chunk.fileName, scriptOf(chunk)])),
    files: output.flatMap(filesOf),
  };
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
