// On-disk cache of the last valid configuration, used at startup when the cluster is unavailable or its values are
// invalid. Only values from the cluster are saved; the other sources are always available.

import { readFileIfExists, replaceFile } from "../../lib/files/atomic-file.ts";
import { checkJsonDepth } from "../../lib/text/json-fields.ts";
import { globalClock } from "../../lib/time/global-clock.ts";
import type { ConfigSourceState, LiveConfigSource } from "./config-sources.ts";
import { type ConfigTree, isTree } from "./config-tree.ts";
import { parseValue, type SourceTexts } from "./config-value.ts";

/** The saved state of one live source. */
export interface SavedSource {
  readonly name: string;
  readonly namespace?: string | undefined;
  readonly revision: bigint;
  readonly tree: ConfigTree;
  readonly texts?: SourceTexts | undefined;
  readonly isDocument?: true | undefined;
}

export interface SavedConfig {
  readonly savedAt: string;
  readonly sources: readonly SavedSource[];
}

const formatVersion = 1;

export async function saveLastGood(path: string, sources: readonly SavedSource[]): Promise<void> {
  const stored = {
    version: formatVersion,
    savedAt: new Date(globalClock.wallMs()).toISOString(),
    // `clusterId` is unused, but other readers of this format version require it.
    sources: sources.map((source) => ({ ...source, clusterId: "0", revision: `${source.revision}` })),
  };
  await replaceFile(path, `${JSON.stringify(stored, null, 2)}\n`);
}

/** Reads the file. Returns `undefined` if it does not exist and throws if it is malformed. */
export async function loadLastGood(path: string): Promise<SavedConfig | undefined> {
  const text = await readFileIfExists(path);
  if (text === undefined) return undefined;
  // Not `JSON.parse`, whose errors quote the text.
  checkJsonDepth(text);
  const stored = parseValue(text);
  if (!isTree(stored) || stored["version"] !== formatVersion || !Array.isArray(stored["sources"])) {
    throw new TypeError(`invalid file ${path}: expected a saved configuration in format version ${formatVersion}`);
  }
  const sources = (stored["sources"] as readonly unknown[]).map((source) => {
    const { name, namespace, revision, tree, texts, isDocument } = isTree(source) ? source : {};
    if (typeof name !== "string" || !isTree(tree))
      throw new TypeError(`invalid file ${path}: expected each source to have a name and a tree`);
    return {
      name,
      namespace: namespace as string | undefined,
      revision: BigInt(String(revision)),
      tree,
      texts: isTree(texts) ? (texts as SourceTexts) : undefined,
      isDocument: isDocument === true || undefined,
    };
  });
  return { savedAt: String(stored["savedAt"]), sources };
}

/** Returns the entry of `source`. One from another namespace holds another configuration. */
export const findSaved = (saved: SavedConfig, source: LiveConfigSource): SavedSource | undefined =>
  saved.sources.find(({ name, namespace }) => name === source.name && namespace === source.namespace);

/** Converts the entry of `source` back to a state. */
export async function restoreState(entry: SavedSource, source: LiveConfigSource): Promise<ConfigSourceState> {
  const { tree, texts, isDocument, revision } = entry;
  return (await source.restore?.(tree, revision)) ?? { tree, texts, isDocument, problems: [], revision };
}
