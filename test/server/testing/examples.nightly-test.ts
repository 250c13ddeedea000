// Compiles the docstring examples of `quorate/testing` against the published declarations, and runs them.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { distDir } from "../../support/built.ts";
import { examplesIn } from "../../support/examples.ts";
import { repositoryRoot } from "../../support/paths.ts";

/** The imports that the examples assume, by package entry point. */
const imports = {
  "quorate/testing": "startTestServer",
  "quorate-client": "connect, op, CompactedError, TimeoutError, OwnershipLostError, Mutex, openSession",
};

function programOf(examples: readonly string[]): string {
  const lines = Object.entries(imports).map(([from, names]) => `import { ${names} } from ${JSON.stringify(from)};`);
  const functions = examples.map((code) => `async () => {\n${code}\n}`);
  return `import assert from ${JSON.stringify("node:assert/strict")};
${lines.join("\n")}
export const used = [op, CompactedError, TimeoutError, OwnershipLostError, Mutex, openSession];
for (const example of [${functions.join(",\n")}]) await example();
`;
}

test("the test server examples compile, run and let the process exit", () => {
  const source = readFileSync(join(repositoryRoot, "server", "testing", "test-server.ts"), "utf8");
  const examples = examplesIn(source);
  assert(examples.length >= 6, `${examples.length} examples found`);
  // The directory is inside the package, so that the package name resolves to its own exports.
  const scratch = mkdtempSync(join(distDir, "examples-"));
  try {
    writeFileSync(join(scratch, "examples.ts"), programOf(examples));
    const compilerOptions = { rootDir: repositoryRoot, outDir: join(scratch, "out"), declaration: false, paths: {} };
    const config = {
      extends: join(repositoryRoot, "tsconfig.json"),
      compilerOptions,
      include: [],
      files: ["examples.ts"],
    };
    writeFileSync(join(scratch, "tsconfig.json"), JSON.stringify(config));
    const compiler = join(repositoryRoot, "node_modules", "typescript", "bin", "tsc");
    const compiled = spawnSync(process.execPath, [compiler, "-p", scratch, "--listEmittedFiles"], { encoding: "utf8" });
    assert.equal(compiled.status, 0, compiled.stdout + compiled.stderr);
    const program = /^TSFILE: (.*examples\.js)$/m.exec(compiled.stdout)?.[1] ?? "";
    const run = spawnSync(process.execPath, [program], { encoding: "utf8", timeout: 120_000 });
    assert.equal(run.status, 0, run.stdout + run.stderr);
  } finally {
    rmSync(scratch, { recursive: true });
  }
});
