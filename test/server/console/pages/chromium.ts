import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";

/** In `$QUORATE_CHROMIUM`, else on PATH. */
export function findChromium(): string | undefined {
  const named = process.env["QUORATE_CHROMIUM"];
  if (named !== undefined) return named;
  return (process.env["PATH"] ?? "")
    .split(delimiter)
    .flatMap((folder) => ["chromium", "chromium-browser", "google-chrome"].map((name) => join(folder, name)))
    .find(existsSync);
}
