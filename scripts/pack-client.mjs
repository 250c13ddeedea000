// Builds `quorate-client`, the SDK and recipes without the server, as a directory and a tarball in dist/. The code is
// dist/commonjs. ES module wrappers re-export it, so each class exists once per process.
// With an argument, it writes the package to that directory and makes no tarball.
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, posix, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { entries, external, frameworkEntries } from "./build-commonjs.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const [ownTarget] = process.argv.slice(2);
const target = resolve(ownTarget ?? join(root, "dist", "quorate-client"));
const entryNames = Object.keys({ ...entries, ...frameworkEntries });
const readme = "sdk/README.md";

const manifest = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));

function writeManifest() {
  const { version, license, engines, dependencies } = manifest;
  const withoutServer = (peers) =>
    Object.fromEntries(Object.entries(peers).filter(([name]) => !/^@aws-sdk/.test(name)));
  const exports = Object.fromEntries(
    entryNames.map((name) => [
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
    peerDependencies: withoutServer(manifest.peerDependencies),
    peerDependenciesMeta: withoutServer(manifest.peerDependenciesMeta),
  };
  writeFileSync(join(target, "package.json"), `${JSON.stringify(own, null, 2)}\n`);
}

function writeModules() {
  const require = createRequire(import.meta.url);
  for (const name of entryNames) {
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
/** Examples import each other, so a link to one copies all of them. */
const examples = "recipes/examples";

/** Rewrites imports of `quorate` to `quorate-client`. */
const renamed = (text) => text.replace(/"quorate(\/(?:sdk|recipes|nestjs|fastify))?"/g, '"quorate-client$1"');

const isPackaged = (path) =>
  /^(?:sdk|recipes|docs\/guide)(\/|$)/.test(path) || ["CHANGELOG.md", "LICENSE"].includes(path);

function filesAt(path) {
  const isDir = statSync(join(root, path)).isDirectory();
  return isDir ? readdirSync(join(root, path)).flatMap((name) => filesAt(posix.join(path, name))) : [path];
}

/** Copies a page or example and everything it links to. Links to files outside the package become plain text. */
function copyDocument(file, copied, as = file) {
  if (copied.has(file)) return;
  copied.add(file);
  let text = renamed(readFileSync(join(root, file), "utf8"));
  if (file.endsWith(".md")) {
    text = text.replace(link, (_, shown, path, anchor = "") => {
      const linked = posix.normalize(posix.join(posix.dirname(file), path));
      if (!existsSync(join(root, linked))) throw new Error(`${file} links to ${linked}, which does not exist`);
      if (!isPackaged(linked)) return shown;
      for (const found of filesAt(linked.startsWith(examples) ? examples : linked)) copyDocument(found, copied);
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
copyDocument(readme, copied, "README.md");
copyDocument("CHANGELOG.md", copied);
cpSync(join(root, "LICENSE"), join(target, "LICENSE"));
if (ownTarget === undefined) {
  const result = spawnSync("npm", ["pack", "--silent", "--pack-destination", ".."], {
    cwd: target,
    encoding: "utf8",
    shell: process.platform === "win32",
  });
  if (result.status !== 0) throw new Error(`npm pack failed: ${result.stderr}`);
  process.stdout.write(`dist/quorate-client\ndist/${result.stdout.trim()}\n`);
}
