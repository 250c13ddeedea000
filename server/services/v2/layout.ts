// Maps the v2 node tree to v3 keys. The node `/a/b` is stored under the key `/v2/keys/a/b` with its value unchanged, so
// v2 and v3 clients see each other's writes. A directory's key has a trailing slash, so it sorts before its contents
// and can exist while empty. A directory without a key of its own exists implicitly while it contains keys.
export const keyPrefix = "/v2/keys";

/** Maximum path depth. A write checks every ancestor in one txn, so it is bounded by the txn operation limit. */
const maxParts = 30;

/** A normalized path: a leading slash, no trailing slash and no empty segments. The root is the empty string. */
export type NodePath = string;

/** Normalizes the decoded URL path after `/v2/keys`. Returns undefined if it is nested too deeply. */
export function cleanPath(text: string): NodePath | undefined {
  const parts: string[] = [];
  for (const part of text.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return parts.length > maxParts ? undefined : parts.map((part) => `/${part}`).join("");
}

/** Returns a node's ancestor directories, outermost first, excluding the root. */
export function directoriesAbove(path: NodePath): readonly NodePath[] {
  const found: NodePath[] = [];
  for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1)) found.push(path.slice(0, end));
  return found;
}

/** A node whose name starts with an underscore is hidden from listings and recursive watches. */
export const isHiddenName = (name: string): boolean => name.startsWith("_");

const toKey = (text: string): Uint8Array => Buffer.from(keyPrefix + text);

export const fileKey = (path: NodePath): Uint8Array => toKey(path);
export const directoryKey = (path: NodePath): Uint8Array => toKey(`${path}/`);

/** Returns the key range of a directory's contents, including its own key. */
export const contentOf = (path: NodePath): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } => ({
  key: toKey(`${path}/`),
  // "0" is the character after "/".
  rangeEnd: toKey(`${path}0`),
});

/** Returns the node path of a key, and whether it is a directory key. */
export function pathOfKey(key: Uint8Array): { readonly path: NodePath; readonly isDirectory: boolean } {
  const text = Buffer.from(key).toString().slice(keyPrefix.length);
  return text.endsWith("/") ? { path: text.slice(0, -1), isDirectory: true } : { path: text, isDirectory: false };
}
