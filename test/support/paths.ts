// Paths in this checkout, or in the copy of a mutant. built.ts has those of the build.
import { join } from "node:path";

export const repositoryRoot = join(import.meta.dirname, "..", "..");

/** The source of the CLI, which runs without a build. */
export const sourceProgram = join(repositoryRoot, "tools", "cli", "main.ts");

/**
 * The CLI that tests start. `TEST_QUORATE_MAIN` selects another entry point. The runner sets it to the bundle for a whole
 * suite, because users run that, and it starts several times faster.
 */
export const quorateProgram = process.env["TEST_QUORATE_MAIN"] ?? sourceProgram;

/** Set by `npm test -- --executable`. The launcher in process.ts starts it in place of Node.js with {@link quorateProgram}. */
export const quorateExecutable = process.env["TEST_QUORATE_EXECUTABLE"];
