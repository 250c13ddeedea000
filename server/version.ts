// Identifies this build.
import { existsSync, readFileSync } from "node:fs";

/** The version in package.json; a test keeps the two equal. */
export const productVersion = "1.0.0-rc.1";

/** The commit that was built, abbreviated; "unknown" for a build from outside a git checkout. */
export function gitSha(): string {
  const file = new URL("git-sha.txt", import.meta.url);
  return existsSync(file) ? readFileSync(file, "utf8").trim() : "unknown";
}
