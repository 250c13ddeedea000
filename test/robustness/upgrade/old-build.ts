// Builds an earlier commit of this repository.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

/** Release 0.3. */
export const release03Commit = "fe4e59b3";

/** Returns the main.js of `commit`, cached in the user's cache directory. Needs the git history and the npm registry. */
export function buildCommit(commit: string): string {
  const cacheDir = join(process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"), "quorate", "builds");
  const dir = join(cacheDir, commit);
  if (!existsSync(dir)) {
    mkdirSync(cacheDir, { recursive: true });
    const staging = mkdtempSync(`${dir}-`);
    try {
      extract(commit, staging);
      execFileSync("npm", ["run", "build"], { cwd: staging });
      // Another test file may have finished the same build meanwhile.
      if (!existsSync(dir)) renameSync(staging, dir);
    } finally {
      rmSync(staging, { recursive: true, force: true });
    }
  }
  return join(dir, "dist", "server", "cli", "main.js");
}

/**
 * Like {@link buildCommit}, but compiles only the program, into `dir`, without type checks and with this checkout's
 * dependencies. That takes a tenth of the time, and is valid while the commit's dependencies are compatible with them.
 */
export function transpileCommit(commit: string, dir: string): string {
  extract(commit, dir, "server", "sdk", "recipes", "proto", "package.json", "tsconfig.json");
  const modules = join(repositoryRoot, "node_modules");
  symlinkSync(modules, join(dir, "node_modules"), "junction");
  const flags = ["--noCheck", "--declaration", "false", "--declarationMap", "false", "--sourceMap", "false"];
  execFileSync(process.execPath, [join(modules, "typescript", "bin", "tsc"), ...flags], { cwd: dir });
  return join(dir, "dist", "server", "cli", "main.js");
}

function extract(commit: string, dir: string, ...paths: string[]): void {
  const input = execFileSync("git", ["archive", commit, ...paths], { cwd: repositoryRoot, maxBuffer: 2 ** 30 });
  execFileSync("tar", ["-x", "-C", dir], { input });
}
