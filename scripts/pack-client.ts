// Adds the guide to dist/quorate-client, which the build has written, and packs it as a tarball in dist/.
import { spawnSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { npmCommand } from "./npm.ts";
import { clientDir, root } from "./paths.ts";

if (process.argv.length > 2) {
  process.stderr.write("failed to pack the client: the script takes no arguments; it writes the tarball to dist/\n");
  process.exit(2);
}

const readme = "docs/guide/README.md";

const link = /\[([^\]]*)\]\((?!https?:)([^)#]+)(#[^)]*)?\)/g;
/** Examples import each other, so a link to one copies all of them. */
const examples = "examples";

/** Excludes the source files that the design pages link to. */
const isPackaged = (path: string): boolean =>
  /^(?:examples|docs\/guide)(\/|$)/.test(path) ||
  /^(?:sdk|recipes)\/.*\.md$/.test(path) ||
  ["CHANGELOG.md", "LICENSE", "docs/key-layout.md", "docs/migration/from-earlier-commits.md"].includes(path);

function filesAt(path: string): string[] {
  const isDir = statSync(join(root, path)).isDirectory();
  return isDir ? readdirSync(join(root, path)).flatMap((name) => filesAt(posix.join(path, name))) : [path];
}

/** Copies a page or example and everything it links to. Links to files outside the package become plain text. */
function copyDocument(file: string, copied: Set<string>, as = file): void {
  if (copied.has(file)) return;
  copied.add(file);
  let text = readFileSync(join(root, file), "utf8");
  if (file.endsWith(".md")) {
    text = text.replace(link, (_, shown: string, path: string, anchor: string = "") => {
      const linked = posix.normalize(posix.join(posix.dirname(file), path));
      if (!existsSync(join(root, linked)))
        throw new Error(`failed to pack ${file}: it links to ${linked}, which does not exist`);
      if (!isPackaged(linked)) return shown;
      for (const found of filesAt(linked.startsWith(examples) ? examples : linked)) copyDocument(found, copied);
      return `[${shown}](${posix.relative(posix.dirname(as), linked)}${anchor})`;
    });
  }
  mkdirSync(dirname(join(clientDir, as)), { recursive: true });
  writeFileSync(join(clientDir, as), text);
}

const copied = new Set<string>();
copyDocument(readme, copied, "README.md");
copyDocument("CHANGELOG.md", copied);
cpSync(join(root, "LICENSE"), join(clientDir, "LICENSE"));
const result = spawnSync(...npmCommand(["pack", "--silent", "--pack-destination", ".."]), {
  cwd: clientDir,
  encoding: "utf8",
});
if (result.status !== 0) throw new Error(`failed to pack the client: ${result.error?.message ?? result.stderr}`);
process.stdout.write(`dist/quorate-client\ndist/${result.stdout.trim()}\n`);
