// Builds dist/bin, the `quorate` program, from the compiled modules. Resolving and loading 500 modules one by one took
// more than half of the startup time. Every `import()` stays a separate chunk, so a command loads only its own code.
import { chmodSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const target = join(root, "dist", "bin");

/** Packages that every start loads. They are bundled with their dependencies; all others are imported. */
const bundled =
  /^(@bufbuild\/protobuf|@grpc\/grpc-js|ipaddr\.js|nice-grpc(-common)?|prom-client|string-width|yargs)($|\/)/;

const isOwn = (path) => path.startsWith(join(root, "dist", sep));

const programPlugin = {
  name: "programPlugin",
  setup(build) {
    build.onResolve({ filter: /^[^./]/ }, ({ path, importer }) =>
      isOwn(importer) && !bundled.test(path) ? { path, external: true } : undefined,
    );
    // Worker scripts and assets are found relative to the module's original location.
    build.onLoad({ filter: /\.js$/ }, ({ path }) => {
      if (!isOwn(path)) return undefined;
      const original = JSON.stringify(relative(target, path).replaceAll(sep, "/"));
      const url = `new URL(${original}, import.meta.url).href`;
      return { contents: readFileSync(path, "utf8").replaceAll("import.meta.url", url) };
    });
  },
};

/** Returns the license of each package that contains one of `files`. */
function licenseNotice(files) {
  const homes = new Set(files.flatMap((file) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []));
  const notices = [...homes].sort().map((home) => {
    const { name, version, license } = JSON.parse(readFileSync(join(root, home, "package.json"), "utf8"));
    const file = readdirSync(join(root, home)).find((entry) => /^license/i.test(entry));
    const terms = file === undefined ? "" : `\n${readFileSync(join(root, home, file), "utf8")}`;
    return `This directory contains ${name} ${version} (${license}).\n${terms}`;
  });
  return notices.join("\n");
}

export async function buildProgram() {
  const { build } = await import("esbuild");
  rmSync(target, { recursive: true, force: true });
  const { metafile, warnings } = await build({
    absWorkingDir: root,
    entryPoints: { quorate: "./dist/server/cli/main.js" },
    outdir: target,
    bundle: true,
    splitting: true,
    format: "esm",
    platform: "node",
    target: "node20",
    // The bundled CommonJS packages require Node's built-in modules.
    banner: { js: 'const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);' },
    metafile: true,
    logLevel: "warning",
    plugins: [programPlugin],
  });
  if (warnings.length > 0) throw new Error("failed to bundle the program: esbuild reported warnings");
  writeFileSync(join(target, "NOTICE"), licenseNotice(Object.keys(metafile.inputs)));
  // npm sets the executable bit only when it links the binary, and the build has replaced the file.
  chmodSync(join(target, "quorate.js"), 0o755);
}
