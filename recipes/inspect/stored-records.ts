// Reads the records of one recipe from the cluster, as far as they are in the client's namespace.

import { ignoreDenial, isDenied } from "../../sdk/for-recipes.ts";
import { bytesCodec, type CallOptions, type Client, type KeyRange } from "../../sdk/index.ts";
import { isProven, matchRecord, type RawKey, type RecipeRef, type RecordMatch } from "./record-match.ts";
import { type Keys, type RecipeKind, recipes } from "./record-table.ts";

/** Returns the part of `keys` that is in the namespace, relative to it. */
function rangeWithin(namespace: string, keys: Keys): KeyRange | undefined {
  const strip = (key: string): string | undefined =>
    key.length > namespace.length && key.startsWith(namespace) ? key.slice(namespace.length) : undefined;
  const everything = { from: "\0" };
  if (typeof keys === "string") {
    const key = strip(keys);
    return key === undefined ? undefined : { from: key, to: `${key}\0` };
  }
  if ("prefix" in keys) {
    const prefix = strip(keys.prefix);
    if (prefix !== undefined) return { prefix };
    return namespace.startsWith(keys.prefix) ? everything : undefined;
  }
  const [from, to] = [strip(keys.from), strip(keys.to)];
  if (from !== undefined && to !== undefined) return { from, to };
  return keys.from <= namespace && namespace < keys.to ? everything : undefined;
}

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
  const readFirst = async (keys: Keys): Promise<readonly string[]> => {
    const range = rangeWithin(client.namespace, keys);
    const page = range && (await client.kv.list(range, { ...call, codec: bytesCodec, limit: 1 }).catch(ignoreDenial));
    const match = page?.items[0] && matchRecord(client.namespace, page.items[0]);
    return match?.recipe === recipe && match.name === name ? [match.part] : [];
  };
  const stored = await Promise.all(recipes[recipe].proofKeysOf?.(name).map(readFirst) ?? []);
  return isProven(recipe, [...parts, ...stored.flat()]);
}

/** Returns the recipe that a key belongs to, or would belong to if it were written. `undefined` means plain data. */
export async function identifyRecord(client: Client, raw: RawKey, call: CallOptions): Promise<RecordMatch | undefined> {
  const match = matchRecord(client.namespace, raw);
  return match !== undefined && (await confirmRecipe(client, match, [match.part], call)) ? match : undefined;
}

/** Counts the stored records of a recipe's state, given the names in the keys of some, but no more than `limit`. */
export async function countRecords(
  client: Client,
  { recipe, storedNames }: { readonly recipe: RecipeKind; readonly storedNames: readonly string[] },
  limit: number,
  call: CallOptions,
): Promise<number> {
  const { keysOf, otherNamesOf = () => [] } = recipes[recipe];
  let count = 0;
  for (const storedName of new Set([...storedNames, ...storedNames.flatMap(otherNamesOf)])) {
    for (const keys of keysOf(storedName)) {
      const range = rangeWithin(client.namespace, keys);
      if (range === undefined) continue;
      try {
        for await (const kv of client.kv.scan(range, { ...call, codec: bytesCodec })) {
          const match = matchRecord(client.namespace, kv);
          if (match?.recipe === recipe && match.storedName === storedName && ++count >= limit) return count;
        }
      } catch (error) {
        // A role on the prefix of a queue or a singleton covers neither Go's layout nor the record of a schedule.
        const isOutsidePrefix = keys === storedName || !storedNames.includes(storedName);
        if (!(isDenied(error) && isOutsidePrefix)) throw error;
      }
    }
  }
  return count;
}
