// Determines how the user invokes this program, so that suggested commands can be run unchanged.
import { basename, relative } from "node:path";
import type { Environment } from "./client/flag-values.ts";

/** The single executable is its own script; see scripts/executable-main.cjs. */
export const isSingleExecutable = process.argv[1] === process.execPath;

/** Returns `quorate` for an installed program, or the equivalent path, npx command or node command otherwise. */
export function programName(): string {
  if (isSingleExecutable) return basename(process.argv0) === "quorate" ? "quorate" : process.argv0;
  const script = process.argv[1] ?? "quorate";
  if (basename(script) === "quorate") return withNpxPrefix("quorate", process.env);
  // Under `npm start` in a checkout, npx resolves the local package.
  if (process.env["npm_lifecycle_event"] === "start" && process.env["npm_package_name"] === "quorate") {
    return "npx quorate";
  }
  const path = relative(process.cwd(), script);
  return `node ${path === "" || path.startsWith("..") ? script : path}`;
}

/**
 * Prefixes the `quorate` commands in `text` with `npx` when running under npx, which does not add the program to PATH.
 */
export const withNpxPrefix = (text: string, environment: Environment): string =>
  environment["npm_command"] === "exec"
    ? text.replace(/(^|&& |\| |type |run |Run ')quorate\b/g, "$1npx quorate")
    : text;
