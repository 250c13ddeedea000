import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type * as Everything from "../../../recipes/everything.ts";

export type PackagedClient = typeof Everything;

/** Imports the package `quorate-client` of a built checkout. */
export const importClient = (checkout: string): Promise<PackagedClient> =>
  import(pathToFileURL(join(checkout, "dist/quorate-client/index.js")).href);
