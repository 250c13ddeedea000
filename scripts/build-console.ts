// Bundles the console into one script and one style sheet, with content-hashed names and Brotli-compressed copies.
import { hash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync, constants } from "node:zlib";
import { bundle, type Files, writeFiles } from "./bundle.ts";
import { consoleDir, root } from "./paths.ts";

const source = join(root, "tools", "console", "app");
const read = (name: string): string => readFileSync(join(source, name), "utf8");

/** Returns the files of the console, and those that they contain, relative to the repository. */
export async function bundleConsole(): Promise<{ files: Files; inputs: readonly string[] }> {
  const { chunks, inputs } = await bundle({
    input: join(source, "main.tsx"),
    platform: "browser",
    tsconfig: join(source, "tsconfig.json"),
    transform: { target: ["chrome123", "firefox120", "safari17.5"] },
    moduleTypes: { ".css": "empty" },
    output: { minify: true, codeSplitting: false, comments: { legal: true } },
  });
  // Rolldown does not bundle CSS. The cascade depends on the order of the imports.
  const styles = [...read("main.tsx").matchAll(/^import "(.*\.css)";$/gm)].map(([, name]) => read(name!));
  const assets = { "app.js": chunks[0]!.code, "app.css": styles.join("\n"), "icon.svg": read("icon.svg") };
  const files: Files = {};
  let page = read("index.html");
  for (const [name, contents] of Object.entries(assets)) {
    const hashed = name.replace(".", `-${hash("sha256", contents).slice(0, 10)}.`);
    page = page.replace(`"${name}"`, `"/ui/${hashed}"`);
    files[hashed] = contents;
  }
  files["index.html"] = page;
  for (const [name, contents] of Object.entries(files)) {
    const params = { [constants.BROTLI_PARAM_SIZE_HINT]: Buffer.byteLength(contents) };
    files[`${name}.br`] = brotliCompressSync(contents, { params });
  }
  return { files, inputs };
}

export async function buildConsole(): Promise<void> {
  writeFiles(consoleDir, (await bundleConsole()).files);
}
