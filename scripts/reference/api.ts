// Generates docs/reference/api, which is part of the package but is not committed.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { root } from "../paths.ts";
import { typedoc } from "./install.ts";

// `npm pack` runs this script, and stdout is reserved for its result.
execFileSync(process.execPath, [typedoc, "--out", join(root, "docs", "reference", "api")], {
  cwd: import.meta.dirname,
  stdio: ["ignore", process.stderr, process.stderr],
});
