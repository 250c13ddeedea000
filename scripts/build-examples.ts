// Compiles the example shop to dist/examples. It has decorators, so Node.js cannot run its source.
import { globSync } from "node:fs";
import { join } from "node:path";
import { bundle, writeFiles } from "./bundle.ts";
import { dist, root } from "./paths.ts";

export async function buildExamples(): Promise<void> {
  const { scripts } = await bundle({
    input: globSync("examples/*.ts", { cwd: root }),
    // Rolldown provides the helpers for decorators.
    external: /^(?![./\0]|\w:|@oxc-project\/runtime)/,
  });
  writeFiles(join(dist, "examples"), scripts);
}
