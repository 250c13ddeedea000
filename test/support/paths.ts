// Paths relative to the compiled tests in dist/test.
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

export const repositoryRoot = join(dirname(fileURLToPath(import.meta.url)), "..", "..", "..");

/** The CLI as separate modules, for profiles and for tests that observe module loading. */
export const unbundledProgram = join(repositoryRoot, "dist", "tools", "cli", "main.js");
const bundledProgram = join(repositoryRoot, "dist", "bin", "quorate.js");

/**
 * The CLI entry point. A mutant's build has no bundle. Set `TEST_QUORATE_MAIN` to another build's entry point to run the
 * tests against that build.
 */
export const quorateProgram =
  process.env["TEST_QUORATE_MAIN"] ?? (existsSync(bundledProgram) ? bundledProgram : unbundledProgram);

/** Set by `npm test -- --executable`. The launcher in process.ts starts it in place of Node.js with {@link quorateProgram}. */
export const quorateExecutable = process.env["TEST_QUORATE_EXECUTABLE"];
