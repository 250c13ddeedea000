// Bundles the console into one script and one style sheet, with content-hashed names and Brotli-compressed copies.
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { brotliCompressSync, constants } from "node:zlib";

const root = join(fileURLToPath(import.meta.url), "..", "..");
const source = join(root, "tools", "console", "app");
const target = join(root, "dist", "tools", "console", "assets");

/** Returns the result of esbuild, and writes nothing. */
export async function bundleConsole() {
  const { build } = await import("esbuild");
  return build({
    absWorkingDir: root,
    entryPoints: [join(source, "main.tsx")],
    outfile: join(target, "app.js"),
    bundle: true,
    write: false,
    minify: true,
    format: "esm",
    target: ["chrome123", "firefox120", "safari17.5"],
    jsx: "automatic",
    jsxImportSource: "preact",
    legalComments: "inline",
    metafile: true,
    logLevel: "warning",
  });
}

export async function buildConsole() {
  const { outputFiles } = await bundleConsole();
  mkdirSync(target, { recursive: true });
  const icon = { path: "icon.svg", contents: readFileSync(join(source, "icon.svg")) };
  let page = readFileSync(join(source, "index.html"), "utf8");
  for (const { path, contents } of [...outputFiles, icon]) {
    const extension = extname(path);
    const digest = createHash("sha256").update(contents).digest("hex").slice(0, 10);
    const name = `${basename(path, extension)}-${digest}${extension}`;
    page = page.replace(`"${basename(path)}"`, `"/ui/${name}"`);
    write(name, contents);
  }
  write("index.html", page);
}

function write(name, contents) {
  writeFileSync(join(target, name), contents);
  const bytes = Buffer.from(contents);
  const params = { [constants.BROTLI_PARAM_SIZE_HINT]: bytes.length };
  writeFileSync(join(target, `${name}.br`), brotliCompressSync(bytes, { params }));
}
