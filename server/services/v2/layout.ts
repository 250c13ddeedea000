// Where the old API's tree lies among the keys. A node's path, put behind a prefix, is its key, and the value is the
// value: whoever reads `/v2/keys/a/b` with a v3 client sees what was put to `/a/b`, and whatever a v3 client puts there is
// a node. A directory is the same with a slash at the end, so its own key stands before all that is in it, and it may be
// empty. One that has no key, because a v3 client put something below it, is there as long as something is in it.
import { type ByteString, byteStringFrom, bytesOf } from "../../lib/byte-string.ts";

export const keyPrefix = "/v2/keys";

/** More would not fit in one txn: it looks at each directory above. */
const maxParts = 30;

/** A cleaned path: starts with a slash, has none at its end and no empty parts. The root is empty. */
export type NodePath = string;

/** @param text As it stands in the URL behind `/v2/keys`, decoded. Undefined where it leads too deep. */
export function cleanPath(text: string): NodePath | undefined {
  const parts: string[] = [];
  for (const part of text.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return parts.length > maxParts ? undefined : parts.map((part) => `/${part}`).join("");
}

/** How a path is shown; the root has a name of its own. */
export const pathText = (path: NodePath): string => path || "/";

/** The directories that a node is in, the outermost first, without the root. */
export function directoriesAbove(path: NodePath): readonly NodePath[] {
  const found: NodePath[] = [];
  for (let end = path.indexOf("/", 1); end > 0; end = path.indexOf("/", end + 1)) found.push(path.slice(0, end));
  return found;
}

/** The last part of a path. Nodes whose name starts with an underscore are shown only to those who know it. */
export const isHiddenName = (name: string): boolean => name.startsWith("_");

const toKey = (text: string): Uint8Array => Buffer.from(keyPrefix + text);

export const fileKey = (path: NodePath): Uint8Array => toKey(path);
export const directoryKey = (path: NodePath): Uint8Array => toKey(`${path}/`);

/** All that is in a directory, its own key included. */
export const contentOf = (path: NodePath): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } => ({
  key: toKey(`${path}/`),
  // What follows the slash.
  rangeEnd: toKey(`${path}0`),
});

/** The path of a key, and whether it is a directory's own. */
export function pathOfKey(key: Uint8Array): { readonly path: NodePath; readonly isDirectory: boolean } {
  const text = Buffer.from(key).toString().slice(keyPrefix.length);
  return text.endsWith("/") ? { path: text.slice(0, -1), isDirectory: true } : { path: text, isDirectory: false };
}

/** The key after all that begin with this directory's key: where a list goes on that does not look into it. */
export function keyAfterDirectory(path: NodePath): Uint8Array {
  return toKey(`${path}0`);
}

export const keyText = (key: Uint8Array): ByteString => byteStringFrom(key);
export const nextKey = (key: Uint8Array): Uint8Array => bytesOf(`${byteStringFrom(key)}\0`);
