// On-disk cache of the last valid configuration, used at startup when the cluster is unavailable or its values are
// invalid. Only values from the cluster are saved; the other sources are always available.
import { readFileIfExists, writeFileAtomic } from "../internal/atomic-file.ts";
import { type ConfigTree, isTree } from "./config-tree.ts";

/** The saved state of one live source. */
export interface SavedSource {
  readonly name: string;
  readonly clusterId: bigint;
  readonly revision: bigint;
  readonly tree: ConfigTree;
}

export interface SavedConfig {
  readonly savedAt: string;
  readonly sources: readonly SavedSource[];
}

const formatVersion = 1;

export async function saveLastGood(path: string, sources: readonly SavedSource[]): Promise<void> {
  const stored = {
    version: formatVersion,
    savedAt: new Date().toISOString(),
    sources: sources.map(({ name, clusterId, revision, tree }) => ({
      name,
      clusterId: String(clusterId),
      revision: String(revision),
      tree,
    })),
  };
  await writeFileAtomic(path, `${JSON.stringify(stored, null, 2)}\n`);
}

/** Reads the file. Returns `undefined` if it does not exist and throws if it is malformed. */
export async function loadLastGood(path: string): Promise<SavedConfig | undefined> {
  const text = await readFileIfExists(path);
  if (text === undefined) return undefined;
  const stored: unknown = JSON.parse(text);
  if (!isTree(stored) || stored["version"] !== formatVersion || !Array.isArray(stored["sources"])) {
    throw new TypeError(`invalid file ${path}: expected a saved configuration in format version ${formatVersion}`);
  }
  const sources = (stored["sources"] as readonly unknown[]).map((source) => {
    const { name, clusterId, revision, tree } = isTree(source) ? source : {};
    if (typeof name !== "string" || !isTree(tree))
      throw new TypeError(`invalid file ${path}: expected each source to have a name and a tree`);
    return { name, clusterId: BigInt(String(clusterId)), revision: BigInt(String(revision)), tree };
  });
  return { savedAt: String(stored["savedAt"]), sources };
}
