// Makes `npm install --global GIT_URL` work. Part of the script `prepare`, and does nothing in any other install.
//
// npm prepares a git dependency with an `npm install` in a temporary clone, which inherits --global. That replaces the
// package's directory, and the dependencies in it, with a link to the clone. npm then builds the package, deletes the clone,
// and reports success. So after the build, this turns the link back into a directory with the dependencies.
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, lstatSync, realpathSync, unlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { npmCommand, ownNpmOptions } from "./npm.ts";
import { root } from "./paths.ts";

export function repairGlobalInstall(): void {
  const { env, platform } = process;
  // Tells the temporary clone from a checkout that its user has linked on purpose.
  const marker = join(root, ".temporary-clone");
  const installed = join(
    env["npm_config_global_prefix"] ?? "",
    platform === "win32" ? "" : "lib",
    "node_modules",
    "quorate",
  );
  const isLinked =
    lstatSync(installed, { throwIfNoEntry: false })?.isSymbolicLink() &&
    existsSync(installed) &&
    realpathSync(installed) === realpathSync(root);

  // Only the install inside the clone has this variable.
  if (isLinked && env["_PACOTE_NO_PREPARE_"]) writeFileSync(marker, "");
  else if (isLinked && existsSync(marker)) {
    const prune = npmCommand(["prune", ...ownNpmOptions(root), "--omit=dev", "--ignore-scripts"]);
    execFileSync(...prune, { cwd: root, stdio: ["ignore", process.stderr, process.stderr] });
    unlinkSync(installed);
    cpSync(join(root, "node_modules"), join(installed, "node_modules"), { recursive: true, verbatimSymlinks: true });
  }
}
