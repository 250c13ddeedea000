import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

/** Returns `$QUORATE_CHROMIUM` if it is set, and otherwise searches PATH. */
export function findChromium(): string | undefined {
  const named = process.env["QUORATE_CHROMIUM"];
  if (named !== undefined) return named;
  return (process.env["PATH"] ?? "")
    .split(delimiter)
    .flatMap((dir) => ["chromium", "chromium-browser", "google-chrome"].map((name) => join(dir, name)))
    .find(existsSync);
}
