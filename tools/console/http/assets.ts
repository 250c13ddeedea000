// Serves the built UI from memory, with precompressed Brotli variants.

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { extname, join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Context } from "hono";

const types: { readonly [extension: string]: string } = {
  ".css": "text/css; charset=utf-8",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
};

interface Asset {
  readonly type: string;
  readonly plain: Buffer;
  readonly brotli: Buffer | undefined;
}

const indexFile = "index.html";
const isSource = import.meta.url.endsWith(".ts");
/** Where the build writes the assets. */
const dir = fileURLToPath(new URL(isSource ? "../../../dist/tools/console/assets" : "../assets", import.meta.url));

export class Assets {
  readonly #assets = new Map<string, Asset>();

  constructor() {
    // The API runs from the source without a build.
    if (isSource && !existsSync(dir)) return;
    const names = readdirSync(dir);
    for (const name of names) {
      const type = types[extname(name)];
      if (type === undefined) continue;
      const brotli = names.includes(`${name}.br`) ? readFileSync(join(dir, `${name}.br`)) : undefined;
      this.#assets.set(name, { type, plain: readFileSync(join(dir, name)), brotli });
    }
    if (!this.#assets.has(indexFile))
      throw new Error(`failed to load the console: ${indexFile} not found in ${dir}; run npm run build`);
  }

  /** Serves the asset with this name. Any other path is a client-side route and gets `index.html`. */
  serve(c: Context, name: string): Response {
    if (this.#assets.size === 0) return c.text("failed to load the console: it is not built; run npm run build\n", 503);
    const isKnown = this.#assets.has(name) && name !== indexFile;
    // Assets are all at the top level. Deeper paths contain service or lock names, which may end in a file extension.
    if (!isKnown && !name.includes("/") && extname(name) in types) return c.body(null, 404);
    const { type, plain, brotli } = this.#assets.get(isKnown ? name : indexFile)!;
    const useBrotli = brotli !== undefined && /\bbr\b/.test(c.req.header("accept-encoding") ?? "");
    const bytes = useBrotli ? brotli : plain;
    return c.body(bytes as Uint8Array<ArrayBuffer>, 200, {
      "content-type": type,
      "content-length": String(bytes.length),
      vary: "accept-encoding",
      // Asset names contain a content hash. `index.html` refers to them, so it must be revalidated.
      "cache-control": isKnown ? "public, max-age=31536000, immutable" : "no-cache",
      ...(useBrotli ? { "content-encoding": "br" } : {}),
    });
  }
}
