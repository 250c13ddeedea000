// Installs TypeDoc, which generates the API reference. The type check of its plugins needs it too.
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { npmCommand, ownNpmOptions } from "../npm.ts";

export const typedoc = join(import.meta.dirname, "node_modules", "typedoc", "bin", "typedoc");

if (!existsSync(typedoc)) {
  // `npm pack` runs this script, and stdout is reserved for its result.
  execFileSync(...npmCommand(["ci", ...ownNpmOptions(import.meta.dirname), "--include=dev"]), {
    cwd: import.meta.dirname,
    stdio: ["ignore", process.stderr, process.stderr],
  });
}
