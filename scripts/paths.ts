// The directories of the build.
import { readFileSync } from "node:fs";
import { join } from "node:path";

export const root = join(import.meta.dirname, "..");
export const dist = join(root, "dist");
/** The entry points `quorate/server` and `quorate/testing`, the scripts of all workers, and their data files. */
export const serverDir = join(dist, "server");
/** The package `quorate-client`. */
export const clientDir = join(dist, "quorate-client");
export const consoleDir = join(dist, "tools", "console", "assets");

/** The fields of a package.json that the build reads. */
export interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly license: string;
  readonly author?: string | { readonly name: string };
  readonly dependencies?: { readonly [name: string]: string };
}

export const readManifest = (dir: string): Manifest => JSON.parse(readFileSync(join(dir, "package.json"), "utf8"));
