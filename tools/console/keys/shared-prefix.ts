// Checks whether a new configuration would share its top-level prefix with plain keys. An application that reads that
// prefix would also receive the records of the releases. Only the user knows whether there is one.
import { ConfigReleases } from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import type { SharedPrefix } from "../shared/configs.ts";

/** Each one costs two requests. */
const maxSkippedConfigs = 1_000;
/** The deepest name of a configuration that is recognized, in segments below the prefix. */
const maxDepth = 8;
const maxKeyLength = 200;

/** Returns `undefined` if the prefix holds nothing but configurations, or `name` has none. */
export async function findSharedPrefix(
  client: Client,
  name: string,
  signal: AbortSignal,
): Promise<SharedPrefix | undefined> {
  const prefix = /^\/*[^/]+\//.exec(name)?.[0];
  if (prefix === undefined) return undefined;
  let from = prefix;
  try {
    for (let skipped = 0; skipped < maxSkippedConfigs; skipped++) {
      const [first] = await client.kv.keys({ from, to: endOf(prefix) }, { limit: 1, timeout: "10s", signal });
      if (first === undefined) return undefined;
      const owner = await findOwner(client, prefix, first.key, signal);
      if (owner === undefined) return { prefix, key: first.key.slice(0, maxKeyLength) };
      from = endOf(`${owner}/`);
    }
  } catch (error) {
    if (!isDenied(error)) throw error;
  }
  return { prefix };
}

/** The exclusive end of a prefix that ends with a slash. */
const endOf = (prefix: string): string => `${prefix.slice(0, -1)}0`;

/** Returns the configuration below `prefix` under whose name `key` lies. */
async function findOwner(
  client: Client,
  prefix: string,
  key: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const segments = key.slice(prefix.length).split("/").slice(0, -1).slice(0, maxDepth);
  for (const [index, segment] of segments.entries()) {
    if (segment === "") continue;
    const name = prefix + segments.slice(0, index + 1).join("/");
    const releases = new ConfigReleases(client, name, { encryptionKeys: [] });
    if ((await releases.history({ limit: 1, timeout: "10s", signal })).length > 0) return name;
  }
  return undefined;
}
