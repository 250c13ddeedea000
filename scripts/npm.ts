// Runs npm without a shell. On Windows, `npm` is a batch file, and a shell would split arguments that contain spaces.
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";

/** Returns the program and the arguments that run `npm ...args`. */
export function npmCommand(args: readonly string[]): [string, readonly string[]] {
  const { platform, execPath, env } = process;
  if (platform !== "win32") return ["npm", args];
  // Other package managers set the variable to their own script.
  const script = env["npm_execpath"]?.endsWith("npm-cli.js")
    ? env["npm_execpath"]
    : join(dirname(execPath), "node_modules", "npm", "bin", "npm-cli.js");
  if (!existsSync(script))
    throw new Error(`failed to find npm: ${script} does not exist; use "npm run" to run this script`);
  return [execPath, [script, ...args]];
}

/** Overrides the options that npm passes down from the command that runs a script, such as `install --global` or `pack --dry-run`. */
export const ownNpmOptions = (dir: string): string[] => [
  `--prefix=${dir}`,
  "--no-global",
  "--location=project",
  "--no-dry-run",
  "--no-install-links",
  "--package-lock",
  "--no-package-lock-only",
  "--no-audit",
  "--no-fund",
  "--loglevel=error",
];
