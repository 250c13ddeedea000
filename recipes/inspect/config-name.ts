// Checks whether the keys of a new configuration would lie among other data.

import { ignoreDenial } from "../../sdk/for-recipes.ts";
import type { CallOptions, Client } from "../../sdk/index.ts";
import { ReleaseKeys } from "../config/releases/release-layout.ts";

const maxScannedKeys = 5_000;

/** Returns a key at or below `name` that is no record of a configuration, or `undefined` if it finds none. */
export async function findForeignKey(client: Client, name: string, options: CallOptions): Promise<string | undefined> {
  const { prefix, current, secrets, releases, history, instances, closed, schemas, verdicts } = new ReleaseKeys(name);
  const directories = [releases, history, instances, closed, schemas, verdicts];
  const isOwn = (key: string): boolean =>
    key === current || key === secrets || directories.some((directory) => key.startsWith(directory));
  // A role on the prefix does not cover the name.
  const exact = (await client.kv.keys(name, options).catch(ignoreDenial)) ?? [];
  const below = await client.kv.keys({ prefix }, { ...options, limit: maxScannedKeys });
  return [...exact, ...below].find(({ key }) => !isOwn(key))?.key;
}
