// Serves the built UI from memory, with precompressed Brotli variants.
import { readdirSync, readFileSync } from "node:fs";
import type { IncomingMessage, ServerResponse } from "node:http";
import { extname, join } from "node:path";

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

const start = "index.html";

export class Assets {
  readonly #assets = new Map<string, Asset>();

  constructor(folder: string) {
    const names = readdirSync(folder);
    for (const name of names) {
      const type = types[extname(name)];
      if (type === undefined) continue;
      const brotli = names.includes(`${name}.br`) ? readFileSync(join(folder, `${name}.br`)) : undefined;
      this.#assets.set(name, { type, plain: readFileSync(join(folder, name)), brotli });
    }
    if (!this.#assets.has(start)) throw new Error(`failed to load the console: ${start} not found in ${dir}; run npm run build`);
  }

  /** Serves the asset with this name. Any other path is a client-side route and gets `index.html`. */
  send(name: string, request: IncomingMessage, response: ServerResponse): void {
    const isKnown = this.#assets.has(name) && name !== start;
    // Assets are all at the top level. Deeper paths contain service or lock names, which may end in a file extension.
    if (!isKnown && !name.includes("/") && extname(name) in types) {
      response.writeHead(404).end();
      return;
    }
    const { type, plain, brotli } = this.#assets.get(isKnown ? name : start)!;
    const isPacked = brotli !== undefined && /\bbr\b/.test(String(request.headers["accept-encoding"] ?? ""));
    const bytes = isPacked ? brotli : plain;
    response.writeHead(200, {
      "content-type": type,
      "content-length": bytes.length,
      vary: "accept-encoding",
      // Asset names contain a content hash. `index.html` refers to them, so it must be revalidated.
      "cache-control": isKnown ? "public, max-age=31536000, immutable" : "no-cache",
      ...(isPacked ? { "content-encoding": "br" } : {}),
    });
    response.end(request.method === "HEAD" ? undefined : bytes);
  }
}
