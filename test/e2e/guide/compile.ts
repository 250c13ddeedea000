// Compiles examples in a strict project that imports the packages by their public names.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { distDir } from "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";

export interface Compiled extends Disposable {
  /** Compiler diagnostics; empty on success. */
  readonly errors: string;
  /** Directory of the emitted `.js` files. */
  readonly dir: string;
}

/** Compiles `sources` (file name to text) in one compiler run. Disposing of the result deletes the output. */
export function compile(sources: ReadonlyMap<string, string>, options: object = {}): Compiled {
  // Inside dist/, both packages resolve by name. Without `paths`, they resolve to the packed declarations.
  const dir = mkdtempSync(join(distDir, "examples-"));
  const dispose = (): void => rmSync(dir, { recursive: true, force: true });
  try {
    for (const [file, text] of sources) writeFileSync(join(dir, file), text);
    const compilerOptions = { rootDir: dir, outDir: dir, declaration: false, sourceMap: false, paths: {}, ...options };
    const project = {
      extends: join(repositoryRoot, "tsconfig.json"),
      compilerOptions,
      include: [],
      files: [...sources.keys()],
    };
    writeFileSync(join(dir, "tsconfig.json"), JSON.stringify(project));
    const compiler = join(repositoryRoot, "node_modules", "typescript", "bin", "tsc");
    const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, "-p", dir], { encoding: "utf8" });
    const errors = status === 0 ? "" : stdout + stderr;
    return { errors, dir, [Symbol.dispose]: dispose };
  } catch (error) {
    dispose();
    throw error;
  }
}
