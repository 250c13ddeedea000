// Reads the records of one recipe from the cluster.

import { bytesCodec, type CallOptions, type Client, type KeyOrRange } from "../../sdk/index.ts";
import { ignoreDenial } from "../../sdk/internal.ts";
import { isProven, matchRecord, type RawKey, type RecipeRef, type RecordMatch } from "./record-match.ts";
import { recipes } from "./record-table.ts";

/**
 * Returns whether `parts`, together with the stored records, show that the recipe exists. A key that the user may not
 * read shows nothing.
 */
export async function confirmRecipe(
  client: Client,
  { recipe, name }: RecipeRef,
  parts: readonly string[],
  call: CallOptions,
): Promise<boolean> {
  if (isProven(recipe, parts)) return true;
  const readFirst = async (keys: KeyOrRange): Promise<readonly string[]> => {
    const page = await client.kv.list(keys, { ...call, codec: bytesCodec, limit: 1 }).catch(ignoreDenial);
    const match = page?.items.map(matchRecord)[0];
    return match?.recipe === recipe && match.name === name ? [match.part] : [];
  };
  const stored = await Promise.all(recipes[recipe].proofKeysOf?.(name).map(readFirst) ?? []);
  return isProven(recipe, [...parts, ...stored.flat()]);
}

/** Returns the recipe that a key belongs to, or would belong to if it were written. `undefined` means plain data. */
export async function identifyRecord(client: Client, raw: RawKey, call: CallOptions): Promise<RecordMatch | undefined> {
  const match = matchRecord(raw);
  return match !== undefined && (await confirmRecipe(client, match, [match.part], call)) ? match : undefined;
}

/** Counts the records of a recipe's state that are stored under `storedName`, but no more than `limit`. */
export async function countRecords(
  client: Client,
  { recipe, storedName }: Pick<RecordMatch, "recipe" | "storedName">,
  limit: number,
  call: CallOptions,
): Promise<number> {
  let count = 0;
  for (const keys of recipes[recipe].keysOf(storedName)) {
    const range = typeof keys === "string" ? { from: keys, to: `${keys}\0` } : keys;
    for await (const kv of client.kv.scan(range, { ...call, codec: bytesCodec })) {
      const match = matchRecord(kv);
      if (match?.recipe === recipe && match.storedName === storedName && ++count >= limit) return count;
    }
  }
  return count;
}
