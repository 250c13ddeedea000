// Runs Rolldown on the sources, with the options that all bundles share.
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { type BuildOptions, build, type OutputChunk, type OutputOptions } from "rolldown";
import { root } from "./paths.ts";

/** The contents of files, by their paths in a directory. */
export type Files = { [path: string]: string | Uint8Array };

export interface Bundle {
  /** The code of each script, by its file name. */
  readonly scripts: { readonly [name: string]: string };
  /** The files that the scripts contain, relative to the repository. */
  readonly inputs: readonly string[];
  readonly chunks: readonly OutputChunk[];
}

export const commonjs: OutputOptions = {
  format: "cjs",
  strict: true,
  // Jest cannot run an `import()`.
  dynamicImportInCjs: false,
  // With one character outside ASCII, even in a comment, V8 stores each character of the source in two bytes.
  charset: "ascii",
  comments: false,
};

/** Makes Node.js load the `.js` files of a directory as CommonJS. */
export const commonjsManifest: Files = { "package.json": '{ "type": "commonjs" }\n' };

/** Matches the name of a package or of a built-in module, but no path on any platform. */
export const bareName = /^(?![./\0]|\w:)/;

export const inputsOf = ({ moduleIds }: OutputChunk): string[] =>
  moduleIds.filter((id) => !id.startsWith("\0")).map((id) => relative(root, id).replaceAll(sep, "/"));

/**
 * Bundles for Node.js unless `options` say otherwise, and writes nothing.
 * @throws Error also for a warning.
 */
export async function bundle(options: BuildOptions): Promise<Bundle> {
  const { output } = await build({
    cwd: root,
    platform: "node",
    tsconfig: join(root, "tsconfig.json"),
    write: false,
    onLog(level, log, print) {
      // See `ordered-binary` in build-program.ts.
      const isHandled = log.code === "EVAL" && log.id?.endsWith(join("ordered-binary", "dist", "index.cjs"));
      if (!isHandled) print(level === "warn" ? "error" : level, log);
    },
    ...options,
    // That warning depends on the load of the machine.
    checks: { pluginTimings: false, ...options.checks },
  });
  const chunks = output.filter((file) => file.type === "chunk");
  const scripts = Object.fromEntries(chunks.map(({ fileName, code }) => [fileName, code]));
  return { scripts, inputs: chunks.flatMap(inputsOf), chunks };
}

export function writeFiles(dir: string, files: Files): void {
  for (const [path, contents] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), contents);
  }
}
