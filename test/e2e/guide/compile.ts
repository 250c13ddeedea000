// Compiles programs as readers have them: by the names that the package exports, in a strict project.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

export interface Compiled extends Disposable {
  /** What the compiler has to say; empty if all is well. */
  readonly errors: string;
  /** Where the programs are, as `.js`. */
  readonly folder: string;
}

/** Compiles TypeScript by file name, in one go. Dispose of what comes out when it is not needed any more. */
export function compile(sources: ReadonlyMap<string, string>, options: object = {}): Compiled {
  // Inside the package, so that its own name leads to what it exports.
  const folder = mkdtempSync(join(repositoryRoot, "dist", "examples-"));
  const dispose = (): void => rmSync(folder, { recursive: true, force: true });
  try {
    for (const [file, text] of sources) writeFileSync(join(folder, file), text);
    const compilerOptions = { rootDir: folder, outDir: folder, declaration: false, sourceMap: false, ...options };
    const project = {
      extends: join(repositoryRoot, "tsconfig.json"),
      compilerOptions,
      include: [],
      files: [...sources.keys()],
    };
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(project));
    const compiler = join(repositoryRoot, "node_modules", "typescript", "bin", "tsc");
    const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, "-p", folder], { encoding: "utf8" });
    const errors = status === 0 ? "" : stdout + stderr;
    return { errors, folder, [Symbol.dispose]: dispose };
  } catch (error) {
    dispose();
    throw error;
  }
}
