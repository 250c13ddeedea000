// Makes the benchmarks and their child processes start the bundle, which users run, and which `npm run bench` builds. The
// source starts more slowly and takes more memory. Import this before support/paths.ts, which reads the variable.
import { join } from "node:path";

process.env["TEST_QUORATE_MAIN"] ??= join(import.meta.dirname, "..", "..", "dist", "bin", "quorate.js");
