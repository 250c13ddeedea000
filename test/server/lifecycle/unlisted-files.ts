// Finds files that a member has created, but that the table in server/lib/data-files.ts lacks.
import { existsSync, readdirSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { dataFiles, findDataFile } from "../../../server/lib/data-files.ts";

export interface Dirs {
  readonly dataDir: string;
  readonly walDir?: string | undefined;
}

function placesOf({ dataDir, walDir }: Dirs): ReadonlyMap<string, "data" | "member" | "wal"> {
  const dir = join(dataDir, dataFiles.member.name);
  return new Map([
    [dataDir, "data"],
    [dir, "member"],
    [walDir ?? join(dir, dataFiles.defaultWal.name), "wal"],
  ]);
}

/** Returns the entries of the three directories that the table describes. */
export const entriesOf = (dirs: Dirs): string[] =>
  [...placesOf(dirs).keys()].filter(existsSync).flatMap((dir) => readdirSync(dir).map((name) => join(dir, name)));

/** Ignores paths in other directories, and the temporary names of listed files. */
export function findUnlisted(dirs: Dirs, paths: readonly string[] = entriesOf(dirs)): string[] {
  return paths.filter((path) => {
    const place = placesOf(dirs).get(dirname(path));
    const names = [basename(path), basename(path).replace(/\.tmp$|-half$/, "")];
    return place !== undefined && names.every((name) => findDataFile(place, name) === undefined);
  });
}
