// Computes the keys and prefixes that a non-root user can read. etcd lets every user query their own user record and
// roles.
import type { Client } from "../../../sdk/index.ts";
import type { ByteString } from "../../../server/lib/byte-string.ts";
import { byteStringFrom, bytesOf } from "../../../server/lib/byte-string.ts";
import { keyOf } from "../keys/key-id.ts";
import { after, type KeySpan, spanOf } from "../keys/key-span.ts";
import { readRbacState } from "./read-state.ts";

export interface Root {
  readonly key: ByteString;
  /** True if `key` is a prefix, false if it is a single key. */
  readonly isPrefix: boolean;
}

export const spanOfRoot = ({ key, isPrefix }: Root): KeySpan =>
  isPrefix ? spanOf(key) : { from: key, to: after(key) };

/**
 * Returns the user's readable keys and prefixes, sorted, omitting those covered by another prefix. A range that is not
 * a prefix is represented by its start key. Permissions are absolute, and the result is relative to the client's namespace.
 */
export async function readableRoots(client: Client, user: string, signal: AbortSignal): Promise<readonly Root[]> {
  const { roles } = await readRbacState(client, user, signal);
  const namespace = byteStringFrom(Buffer.from(client.namespace));
  const roots = roles
    .flatMap(({ permissions }) => permissions)
    .filter(({ access }) => access !== "write")
    .map(({ scope, key }): Root => ({ key: keyOf(key.id), isPrefix: scope === "prefix" }))
    .flatMap(({ key, isPrefix }): Root[] => {
      if (isPrefix && namespace.startsWith(key)) return [{ key: "", isPrefix }];
      return key.startsWith(namespace) && key !== namespace ? [{ key: key.slice(namespace.length), isPrefix }] : [];
    })
    .sort((a, b) => (a.key < b.key || (a.key === b.key && a.isPrefix) ? -1 : 1));
  const shown: Root[] = [];
  for (const root of roots) {
    const isCovered = shown.some(({ key, isPrefix }) => (isPrefix ? root.key.startsWith(key) : root.key === key));
    if (!isCovered) shown.push(root);
  }
  return shown;
}

/** Returns the prefixes that `user` can read, decoded as UTF-8. */
export async function readablePrefixes(client: Client, user: string, signal: AbortSignal): Promise<readonly string[]> {
  const roots = await readableRoots(client, user, signal);
  return roots.filter(({ isPrefix }) => isPrefix).map(({ key }) => Buffer.from(bytesOf(key)).toString());
}
