// Downloads and builds the interop programs. They are cached in the user's cache directory, so later runs work offline.
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

export const sources = join(repositoryRoot, "test/compat/interop");

export function cacheFolder(name: string): string {
  const root = process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache");
  const folder = join(root, "quorate", "interop", name);
  mkdirSync(folder, { recursive: true });
  return folder;
}

/** Version arguments for programs that do not support `--version`. */
const versionArguments: { readonly [program: string]: string } = {
  dig: "-v",
  go: "version",
  haproxy: "-v",
  ip: "-V",
  unbound: "-V",
};

const isInstalled = (program: string): boolean =>
  spawnSync(program, [versionArguments[program] ?? "--version"]).status === 0;

export function firstMissing(...programs: readonly string[]): string | undefined {
  return programs.find((program) => !isInstalled(program));
}

/** @throws Error, which includes the output, if the command fails. */
export function run(program: string, args: readonly string[], cwd: string): void {
  const { error, status, stdout, stderr } = spawnSync(program, args, { cwd, encoding: "utf8" });
  if (error !== undefined) throw error;
  if (status !== 0) throw new Error(`${program} ${args.join(" ")} failed:\n${stdout}${stderr}`);
}

/** Creates a virtual environment with the requirements of a subdirectory. Returns the path of its Python. */
export function pythonWith(name: string): string {
  const folder = cacheFolder(name);
  const environment = join(folder, "venv");
  const program = join(environment, "bin", "python");
  if (!existsSync(program)) run("python3", ["-m", "venv", environment], folder);
  run(program, ["-m", "pip", "install", "--quiet", "-r", join(sources, name, "requirements.txt")], folder);
  return program;
}

/** Builds the Go program in a subdirectory and returns its path. */
export function buildGo(name: string): string {
  const program = join(cacheFolder(name), "interop");
  run("go", ["build", "-o", program, "."], join(sources, name));
  return program;
}
