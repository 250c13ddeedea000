// The packages and the console's pages, for the tests of those. Importing this module builds them unless they are current.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { repositoryRoot } from "./paths.ts";

execFileSync(process.execPath, [join(repositoryRoot, "scripts", "prepare.mjs"), "--package"], { stdio: "inherit" });

export const distDir = join(repositoryRoot, "dist");
export const bundledProgram = join(distDir, "bin", "quorate.js");
export const clientPackageDir = join(distDir, "quorate-client");
export const consoleAssetsDir = join(distDir, "tools", "console", "assets");
