// Adds the guide to dist/quorate-client, which the build has written, and packs it as a tarball in dist/.
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { clientDir } from "./build-commonjs.mjs";
import { npmCommand } from "./npm.mjs";

if (process.argv.length > 2) {
  process.stderr.write("failed to pack the client: the script takes no arguments; it writes the tarball to dist/\n");
  process.exit(2);
}

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const readme = "docs/guide/README.md";

const link = /\[([^\]]*)\]\((?!https?:)([^)#]+)(#[^)]*)?\)/g;
/** Examples import each other, so a link to one copies all of them. */
const examples = "examples";

/** Excludes the source files that the design pages link to. */
const isPackaged = (path) =>
  /^(?:recipes\/examples|docs\/guide)(\/|$)/.test(path) ||
  /^(?:sdk|recipes)\/.*\.md$/.test(path) ||
  ["CHANGELOG.md", "LICENSE", "docs/key-layout.md"].includes(path);

function filesAt(path) {
  const isDir = statSync(join(root, path)).isDirectory();
  return isDir ? readdirSync(join(root, path)).flatMap((name) => filesAt(posix.join(path, name))) : [path];
}

/** Copies a page or example and everything it links to. Links to files outside the package become plain text. */
function copyDocument(file, copied, as = file) {
  if (copied.has(file)) return;
  copied.add(file);
  let text = readFileSync(join(root, file), "utf8");
  if (file.endsWith(".md")) {
    text = text.replace(link, (_, shown, path, anchor = "") => {
      const linked = posix.normalize(posix.join(posix.dirname(file), path));
      if (!existsSync(join(root, linked))) throw new Error(`${file} links to ${linked}, which does not exist`);
      if (!isPackaged(linked)) return shown;
      for (const found of filesAt(linked.startsWith(examples) ? examples : linked)) copyDocument(found, copied);
      return `[${shown}](${posix.relative(posix.dirname(as), linked)}${anchor})`;
    });
  }
  mkdirSync(dirname(join(clientDir, as)), { recursive: true });
  writeFileSync(join(clientDir, as), text);
}

const copied = new Set();
copyDocument(readme, copied, "README.md");
copyDocument("CHANGELOG.md", copied);
cpSync(join(root, "LICENSE"), join(clientDir, "LICENSE"));
const result = spawnSync(...npmCommand(["pack", "--silent", "--pack-destination", ".."]), {
  cwd: clientDir,
  encoding: "utf8",
});
if (result.status !== 0) throw new Error(`npm pack failed: ${result.stderr}`);
process.stdout.write(`dist/quorate-client\ndist/${result.stdout.trim()}\n`);
