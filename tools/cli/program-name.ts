// Determines how the user invokes this program, so that suggested commands can be run unchanged.
import { basename, relative, sep } from "node:path";
import { shellQuote } from "../../lib/text/shell-quote.ts";
import { withNpxPrefix } from "./npx-prefix.ts";

/** The single executable is its own script; see scripts/executable-main.ts. */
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
  const shown = path === "" || path.startsWith("..") ? script : path;
  // Windows accepts slashes too, which need no quotes in any shell.
  return `node ${shellQuote(shown.replaceAll(sep, "/"))}`;
}
