// Where things are, seen from the compiled tests in dist/test.
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** The checkout's top folder. */
export const repositoryRoot = join(dirname(fileURLToPath(import.meta.url)), "..", "..", "..");

/** The program that users run. Set `TEST_QUORATE_MAIN` to another build's main.js to see a regression test fail on it. */
export const quorateProgram =
  process.env["TEST_QUORATE_MAIN"] ?? join(repositoryRoot, "dist", "server", "cli", "main.js");
