// The committed entry points of the `quorate` package, with and without a build.
import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import "../../support/built.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun, run } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";

const manifest = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
const specifiers = Object.keys(manifest.exports)
  .filter((path) => path !== "./package.json")
  .map((path) => path.replace(".", "quorate"));

/** Returns the directory of a package as an install from git leaves it if no script runs. */
function unbuiltPackage(t: TestContext): string {
  const dir = tempDir(t);
  for (const path of ["package.json", "scripts/entries", manifest.bin.quorate])
    cpSync(join(repositoryRoot, path), join(dir, path), { recursive: true });
  return dir;
}

for (const specifier of specifiers) {
  test(`${specifier} can be imported by its names, and says if it was not built`, async (t) => {
    const listing = `Object.keys(require("${specifier}")).join()`;
    const names = (await mustRun(process.execPath, ["-p", listing], { cwd: repositoryRoot })).stdout.trim();
    const importing = ["--input-type=module", "-e", `import { ${names} } ${"from"} "${specifier}";`];
    await mustRun(process.execPath, importing, { cwd: repositoryRoot });

    const cwd = unbuiltPackage(t);
    for (const args of [importing, ["-p", listing]])
      assert.match((await run(process.execPath, args, { cwd })).stderr, /Error: failed to load quorate: .* not built/);
  });
}

test("a missing dependency is not reported as a missing build", async (t) => {
  const cwd = unbuiltPackage(t);
  cpSync(join(repositoryRoot, "dist/client"), join(cwd, "dist/client"), { recursive: true });
  const { stderr } = await run(process.execPath, ["-e", 'require("quorate/nestjs")'], { cwd });
  assert.match(stderr, /Cannot find module/);
  assert.doesNotMatch(stderr, /not built/);
});

test("the package's bin works before and after the first build", async (t) => {
  const args = [manifest.bin.quorate, "--version"];
  await assert.rejects(mustRun(process.execPath, args, { cwd: unbuiltPackage(t) }), /it is not built yet/);
  await mustRun(process.execPath, args, { cwd: repositoryRoot });
});
