// Builds an earlier commit of this repository.
import { execFileSync } from "node:child_process";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";

/**
 * Compiles the server, the SDK and the recipes of `commit` into `dir`, and returns the path of the program. Needs the git
 * history. It skips type checks and uses this checkout's dependencies, which takes a tenth of the time of a full build
 * and is valid while the commit's dependencies are compatible with them.
 */
export function transpileCommit(commit: string, dir: string): string {
  // In earlier commits, the program is part of the server.
  const hasTools = execFileSync("git", ["ls-tree", commit, "tools/cli"], { cwd: repositoryRoot }).length > 0;
  const home = hasTools ? "tools" : "server";
  const paths = [...new Set([home, "server", "sdk", "recipes", "proto", "package.json", "tsconfig.json"])];
  const input = execFileSync("git", ["archive", commit, ...paths], { cwd: repositoryRoot, maxBuffer: 2 ** 30 });
  execFileSync("tar", ["-x", "-C", dir], { input });
  const modules = join(repositoryRoot, "node_modules");
  symlinkSync(modules, join(dir, "node_modules"), "junction");
  const flags = ["--noCheck", "--declaration", "false", "--declarationMap", "false", "--sourceMap", "false"];
  execFileSync(process.execPath, [join(modules, "typescript", "bin", "tsc"), ...flags], { cwd: dir });
  return join(dir, "dist", home, "cli", "main.js");
}
