// Makes the package `quorate-client`, the SDK and the recipes without the server: a folder in dist/ and its tarball beside
// it. The code is dist/commonjs as it is; modules get a face that hands on the same objects, so one process has each class
// once, however it was asked for.
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { entries, external } from "./build-commonjs.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const target = join(root, "dist", "quorate-client");
const readme = "sdk/README.md";

const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

function writeManifest() {
  const { version, license, engines, dependencies } = manifest;
  const exports = Object.fromEntries(
    Object.keys(entries).map((name) => [
      name === "index" ? "." : `./${name}`,
      {
        import: { types: `./${name}.d.mts`, default: `./${name}.mjs` },
        default: { types: `./${name}.d.ts`, default: `./${name}.js` },
      },
    ]),
  );
  const own = {
    name: "quorate-client",
    version,
    description: "Client and recipes (locks, elections, service discovery, live configuration) for Quorate and etcd.",
    license,
    type: "commonjs",
    sideEffects: false,
    engines,
    main: "./index.js",
    types: "./index.d.ts",
    exports: { ...exports, "./package.json": "./package.json" },
    dependencies: Object.fromEntries(external.map((name) => [name, dependencies[name]])),
  };
  writeFileSync(join(target, "package.json"), `${JSON.stringify(own, null, 2)}\n`);
}

function writeModules() {
  const require = createRequire(import.meta.url);
  for (const name of Object.keys(entries)) {
    const names = Object.keys(require(join(target, `${name}.js`))).sort();
    const lines = [
      `import all from "./${name}.js";`,
      "",
      "export const {",
      ...names.map((one) => `  ${one},`),
      "} = all;",
      "",
    ];
    writeFileSync(join(target, `${name}.mjs`), lines.join("\n"));
    writeFileSync(join(target, `${name}.d.mts`), `export * from "./${name}.js";\n`);
  }
}

const link = /\[([^\]]*)\]\((?!https?:)([^)#]+)(#[^)]*)?\)/g;
/** Programs import one another, so one of them brings along all. */
const examples = "recipes/examples";

/** Code that readers copy asks for this package. */
const renamed = (text) => text.replace(/"quorate(\/sdk|\/recipes)?"/g, '"quorate-client$1"');

const isHere = (path) => /^(?:sdk|recipes)\//.test(path) || ["CHANGELOG.md", "LICENSE"].includes(path);

function filesAt(path) {
  const isFolder = statSync(join(root, path)).isDirectory();
  return isFolder ? readdirSync(join(root, path)).flatMap((name) => filesAt(posix.join(path, name))) : [path];
}

/**
 * Copies a page or an example, with this package's name in its code, and all that it links to. A link that would leave the
 * package, to the server's pages, becomes plain text.
 */
function copyReading(file, copied, as = file) {
  if (copied.has(file)) return;
  copied.add(file);
  let text = renamed(readFileSync(join(root, file), "utf8"));
  if (file.endsWith(".md")) {
    text = text.replace(link, (_, shown, path, anchor = "") => {
      const linked = posix.normalize(posix.join(posix.dirname(file), path));
      if (!existsSync(join(root, linked))) throw new Error(`${file} links to ${linked}, which does not exist`);
      if (!isHere(linked)) return shown;
      for (const found of filesAt(linked.startsWith(examples) ? examples : linked)) copyReading(found, copied);
      return `[${shown}](${posix.relative(posix.dirname(as), linked)}${anchor})`;
    });
  }
  mkdirSync(dirname(join(target, as)), { recursive: true });
  writeFileSync(join(target, as), text);
}

rmSync(target, { recursive: true, force: true });
const server = join(root, "dist", "commonjs", "server");
cpSync(dirname(server), target, { recursive: true, filter: (path) => path !== server });
for (const name of readdirSync(target, { recursive: true }).filter((file) => file.endsWith(".d.ts"))) {
  writeFileSync(join(target, name), renamed(readFileSync(join(target, name), "utf8")));
}
writeManifest();
writeModules();
const copied = new Set();
copyReading(readme, copied, "README.md");
copyReading("CHANGELOG.md", copied);
cpSync(join(root, "LICENSE"), join(target, "LICENSE"));
const result = spawnSync("npm", ["pack", "--silent", "--pack-destination", ".."], {
  cwd: target,
  encoding: "utf8",
  shell: process.platform === "win32",
});
if (result.status !== 0) throw new Error(`npm pack failed: ${result.stderr}`);
process.stdout.write(`dist/quorate-client\ndist/${result.stdout.trim()}\n`);
