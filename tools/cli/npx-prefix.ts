// Adapts suggested commands to npx. Every client command loads this module.
import type { Environment } from "./client/flag-values.ts";

/**
 * Prefixes the `quorate` commands in `text` with `npx` when running under npx, which does not add the program to PATH.
 */
export const withNpxPrefix = (text: string, environment: Environment): string =>
  environment["npm_command"] === "exec"
    ? text.replace(/(^|&& |\| |type |run |Run ')quorate\b/g, "$1npx quorate")
    : text;
