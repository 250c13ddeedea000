// Generates docs/reference/api, which is part of the package but is not committed.
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { npmCommand } from "../npm.mjs";

const here = dirname(fileURLToPath(import.meta.url));
const typedoc = join(here, "node_modules", "typedoc", "bin", "typedoc");
// `npm pack` runs this script: stdout is reserved for its result, and its --dry-run would apply to the installation.
const options = { cwd: here, stdio: ["ignore", process.stderr, process.stderr] };
if (!existsSync(typedoc)) {
  execFileSync(...npmCommand(["ci", "--no-dry-run", "--no-audit", "--no-fund", "--loglevel=error"]), options);
}
execFileSync(process.execPath, [typedoc, "--out", join(here, "..", "..", "docs", "reference", "api")], options);
