// Reference data that is not part of this repository.
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import type { Requirement } from "./requirements.ts";

/** Skips a test unless `$QUORATE_EXTERNAL_DATA` is set. CI accepts this skip, because it has no such data. */
export const withExternalData: Requirement = {
  skip: !process.env["QUORATE_EXTERNAL_DATA"] && "runs with QUORATE_EXTERNAL_DATA",
};

/**
 * Resolves a path below `$QUORATE_EXTERNAL_DATA`.
 * @throws Error if the variable is not set or the path does not exist.
 */
export function externalPath(path: string): string {
  const root = process.env["QUORATE_EXTERNAL_DATA"];
  if (!root) throw new Error(`failed to find ${path}: set QUORATE_EXTERNAL_DATA to the directory that contains it`);
  const found = resolve(root, path);
  if (!existsSync(found)) throw new Error(`failed to find external data: ${found} does not exist`);
  return found;
}
