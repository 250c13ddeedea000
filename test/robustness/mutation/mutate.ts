// Builds mutants: copies of the build that differ only in the mutated lines. Tests import modules from a copy, or start
// a worker or process from it. Copies are placed under dist/, so that packages resolve, and are removed at exit. The
// next build removes any that a killed process left behind.
import { spawnSync } from "node:child_process";
import {
  copyFileSync,
  existsSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, relative } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { repositoryRoot } from "../../support/paths.ts";
import { findMutant } from "./all.ts";
import { type Edit, editsOf } from "./mutant.ts";

const ownBuild = new URL("../../../", import.meta.url);
const buildDir = fileURLToPath(ownBuild);

/**
 * Applies all named mutants to one build and returns its root: `new URL("tools/cli/main.js", mutate(names))`. With no
 * names, returns the unmodified build.
 * @throws Error if a name is unknown, or the text to replace does not occur exactly once.
 */
export function mutate(names: readonly string[]): URL {
  return names.length === 0 ? ownBuild : (buildWithEdits([names.map(findMutant).flatMap(editsOf)])[0] as URL);
}

/** Creates one build per mutant. Much faster than calling {@link mutate} for each. */
export function mutateEach(names: readonly string[]): ReadonlyMap<string, URL> {
  const builds = buildWithEdits(names.map((name) => editsOf(findMutant(name))));
  return new Map(names.map((name, at) => [name, builds[at] as URL]));
}

/** Creates one copy of the build per list of edits, and returns their roots. */
export function buildWithEdits(plans: readonly (readonly Edit[])[]): URL[] {
  if (plans.length === 0) return [];
  const scratch = mkdtempSync(join(ownScratch(), "plans-"));
  // A copy looks like a checkout, with package.json above dist/.
  const dirs = plans.map((_, at) => join(scratch, String(at), "dist"));
  for (const [at, edits] of plans.entries()) {
    for (const [file, text] of brokenSources(edits)) {
      const path = join(dirs[at] as string, file);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
  }
  compile(scratch);
  const files = compiledFiles();
  for (const dir of dirs) {
    shareFile(join(repositoryRoot, "package.json"), join(dir, "..", "package.json"));
    for (const file of files) shareFile(join(buildDir, file), join(dir, file));
  }
  return dirs.map((dir) => pathToFileURL(`${dir}/`));
}

let scratchOfProcess: string | undefined;

function ownScratch(): string {
  if (scratchOfProcess !== undefined) return scratchOfProcess;
  const mutated = join(buildDir, "planted");
  mkdirSync(mutated, { recursive: true });
  const scratch = mkdtempSync(join(mutated, "process-"));
  process.once("exit", () => rmSync(scratch, { recursive: true, force: true }));
  scratchOfProcess = scratch;
  return scratch;
}

/** Returns the edited sources by path. */
function brokenSources(edits: readonly Edit[]): ReadonlyMap<string, string> {
  const sources = new Map<string, string>();
  for (const { file, line, broken } of edits) {
    const parts = (sources.get(file) ?? readFileSync(join(repositoryRoot, file), "utf8")).split(line);
    if (parts.length !== 2) throw new Error(`${file} has ${parts.length - 1} times, not once: ${line}`);
    sources.set(file, parts.join(broken));
  }
  return sources;
}

/** Compiles each source file under a directory in place, without resolving imports. */
function compile(dir: string): void {
  const config = {
    extends: join(repositoryRoot, "tsconfig.json"),
    compilerOptions: {
      ...{ rootDir: ".", outDir: ".", types: [], declaration: false, sourceMap: false },
      ...{ noCheck: true, noResolve: true, allowUnreachableCode: true },
    },
    include: ["."],
    exclude: [],
  };
  writeFileSync(join(dir, "tsconfig.json"), JSON.stringify(config));
  const compiler = join(repositoryRoot, "node_modules", "typescript", "bin", "tsc");
  const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, "-p", dir], { encoding: "utf8" });
  if (status !== 0) throw new Error(`failed to compile a mutant:\n${stdout}${stderr}`);
}

/** Lists the runtime files of the build, relative to its root. */
function compiledFiles(): string[] {
  return ["server", "tools", "sdk", "recipes", "proto", "test"].flatMap((top) =>
    readdirSync(join(buildDir, top), { withFileTypes: true, recursive: true })
      .filter(({ name }) => /\.(js|binpb|html|css|svg|br)$/.test(name) && !/\.([a-z]+-)?test\.js$/.test(name))
      .map((entry) => relative(buildDir, join(entry.parentPath, entry.name))),
  );
}

/** Hard-links a file, unless the destination exists. */
function shareFile(from: string, to: string): void {
  if (existsSync(to)) return;
  mkdirSync(dirname(to), { recursive: true });
  try {
    // Windows may not remove a link while another process has the file open under any name.
    if (process.platform === "win32") copyFileSync(from, to);
    else linkSync(from, to);
  } catch {
    // The file system may not support hard links.
    copyFileSync(from, to);
  }
}
