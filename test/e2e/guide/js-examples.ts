// Runs the guide's examples that need packages which are not development dependencies. They are `js` blocks, which
// guide.nightly-test.ts does not run.
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { clientPackageDir } from "../../support/built.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { guideFolder, guidePages } from "./pages.ts";
import { blockContaining, codeBlocksOf } from "./shell.ts";

/** Returns the first code block of a page that contains `part`. */
export function blockWith(pageName: string, part: string): string {
  const page = guidePages().find(({ path }) => path === `${guideFolder}/${pageName}`);
  if (page === undefined) throw new Error(`failed to find an example: the guide has no page ${pageName}`);
  return blockContaining(codeBlocksOf(page), part);
}

/** Creates a project with the built packages and `packages`, and with `source` as its `main.mjs`. Returns its directory. */
export async function createProject(t: TestContext, packages: readonly string[], source: string): Promise<string> {
  const parent = tempDir(t);
  symlinkSync(join(await installPackages(packages), "node_modules"), join(parent, "node_modules"));
  const dir = join(parent, "project");
  mkdirSync(join(dir, "node_modules"), { recursive: true });
  symlinkSync(repositoryRoot, join(dir, "node_modules/quorate"));
  symlinkSync(clientPackageDir, join(dir, "node_modules/quorate-client"));
  writeFileSync(join(dir, "main.mjs"), source);
  return dir;
}

/** Runs the `main.mjs` of a project, which must succeed. */
export const runProject = (dir: string, env: NodeJS.ProcessEnv = {}) =>
  mustRun(process.execPath, ["main.mjs"], {
    cwd: dir,
    // An example test must not report to the parent test runner.
    env: { ...process.env, NODE_TEST_CONTEXT: undefined, ...env },
    timeoutMs: 120_000,
  });
