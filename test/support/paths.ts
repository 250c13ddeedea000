// Paths relative to the compiled tests in dist/test.
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

export const repositoryRoot = join(dirname(fileURLToPath(import.meta.url)), "..", "..", "..");

/** The CLI entry point. Set `TEST_QUORATE_MAIN` to another build's main.js to run the tests against that build. */
export const quorateProgram =
  process.env["TEST_QUORATE_MAIN"] ?? join(repositoryRoot, "dist", "server", "cli", "main.js");
