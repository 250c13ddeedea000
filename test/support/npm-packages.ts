// Installs npm packages that are too large to be development dependencies, in the cache of scripts/get-program.
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { mustRun } from "./process.ts";

/** Installs `packages`, given with exact versions, once. Returns the directory that contains their `node_modules`. */
export async function installPackages(packages: readonly string[]): Promise<string> {
  const { QUORATE_PROGRAM_CACHE: cache, XDG_CACHE_HOME: home = join(homedir(), ".cache") } = process.env;
  const hash = createHash("sha256").update(packages.join(" ")).digest("hex").slice(0, 12);
  const dir = join(cache ?? join(home, "quorate"), `npm-${hash}`);
  if (existsSync(dir)) return dir;
  mkdirSync(dirname(dir), { recursive: true });
  const staging = mkdtempSync(`${dir}-install-`);
  try {
    writeFileSync(join(staging, "package.json"), "{}");
    await mustRun("npm", ["install", "--no-audit", "--no-fund", ...packages], { cwd: staging, timeoutMs: 600_000 });
    // Renaming is atomic, so an interrupted run cannot leave a partial installation.
    renameSync(staging, dir);
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
  return dir;
}
