// Creates mutants: copies of the sources that differ only in the mutated lines. Tests import modules from a copy, or start
// a worker or process from it. Copies are in .mutants/, so that packages resolve, and are removed at exit.
import {
  copyFileSync,
  globSync,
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

/**
 * Applies all named mutants to one copy and returns its root: `new URL("tools/cli/main.ts", mutate(names))`. With no
 * names, returns the root of this checkout.
 * @throws Error if a name is unknown, or the text to replace does not occur exactly once.
 */
export function mutate(names: readonly string[]): URL {
  return names.length === 0
    ? pathToFileURL(`${repositoryRoot}/`)
    : copyWithEdits(names.map(findMutant).flatMap(editsOf));
}

/** Creates one copy per mutant. */
export const mutateEach = (names: readonly string[]): ReadonlyMap<string, URL> =>
  new Map(names.map((name) => [name, mutate([name])]));

/** Copies the sources with `edits` applied, and returns the root of the copy. It has no test files. */
export function copyWithEdits(edits: readonly Edit[]): URL {
  const dir = mkdtempSync(join(ownScratch(), "copy-"));
  const edited = editedSources(edits);
  const files = (sourceFiles ??= listSources());
  for (const parent of new Set(files.map(dirname))) mkdirSync(join(dir, parent), { recursive: true });
  for (const [file, text] of edited) writeFileSync(join(dir, file), text);
  for (const file of files) if (!edited.has(file)) shareFile(join(repositoryRoot, file), join(dir, file));
  return pathToFileURL(`${dir}/`);
}

/**
 * Adds a test file to a copy, and returns its path there.
 * @param name Its path below test/, without the suffix.
 * @throws Error unless exactly one file has that name.
 */
export function addTestFile(copy: URL, name: string): string {
  const files = globSync(`test/${name}.*test.ts`, { cwd: repositoryRoot });
  if (files.length !== 1) throw new Error(`failed to find the test ${name}: ${files.length} files have that name`);
  const path = join(fileURLToPath(copy), files[0]!);
  mkdirSync(dirname(path), { recursive: true });
  copyFileSync(join(repositoryRoot, files[0]!), path);
  return path;
}

// Without these, a child is an independent test run, and starts the program of its own copy.
const { NODE_TEST_CONTEXT: _, TEST_QUORATE_MAIN: __, NODE_COMPILE_CACHE: ___, ...independent } = process.env;
/** The environment of a process that runs the tests of a copy. */
export const mutantEnvironment: NodeJS.ProcessEnv = independent;

let scratchOfProcess: string | undefined;
let sourceFiles: readonly string[] | undefined;

function ownScratch(): string {
  if (scratchOfProcess !== undefined) return scratchOfProcess;
  const parent = join(repositoryRoot, ".mutants");
  mkdirSync(parent, { recursive: true });
  const scratch = mkdtempSync(join(parent, "process-"));
  process.once("exit", () => rmSync(scratch, { recursive: true, force: true }));
  scratchOfProcess = scratch;
  return scratch;
}

/** Returns the edited sources by path. */
function editedSources(edits: readonly Edit[]): ReadonlyMap<string, string> {
  const sources = new Map<string, string>();
  for (const { file, line, broken } of edits) {
    const parts = (sources.get(file) ?? readFileSync(join(repositoryRoot, file), "utf8")).split(line);
    if (parts.length !== 2) throw new Error(`${file} has ${parts.length - 1} times, not once: ${line}`);
    sources.set(file, parts.join(broken));
  }
  return sources;
}

/** Lists the files that run, relative to the repository and with slashes, as edits name them. */
function listSources(): string[] {
  const below = (top: string): string[] =>
    readdirSync(join(repositoryRoot, top), { withFileTypes: true, recursive: true })
      .filter(({ name }) => /\.(ts|binpb)$/.test(name) && !/\.([a-z]+-)?test\.ts$/.test(name))
      .map((entry) => relative(repositoryRoot, join(entry.parentPath, entry.name)).replaceAll("\\", "/"));
  // The compiler of decorators takes its options from the nearest tsconfig.json that includes the file.
  return [
    "package.json",
    "tsconfig.json",
    ...["lib", "proto", "sdk", "recipes", "server", "tools", "test"].flatMap(below),
  ];
}

function shareFile(from: string, to: string): void {
  // Windows may not remove a link while another process has the file open under any name.
  if (process.platform === "win32") copyFileSync(from, to);
  else linkSync(from, to);
}
