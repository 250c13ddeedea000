// Computes the keys that a non-root user can read. etcd lets every user query their own user record and roles.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { byteStringFrom, bytesOf } from "../../../lib/bytes/byte-string.ts";
import type { Client } from "../../../sdk/index.ts";
import { keyOf } from "../keys/key-id.ts";
import { after, intersect, type KeySpan, spanOf } from "../keys/key-span.ts";
import type { Permission } from "../shared/rbac.ts";
import { readRbacState } from "./read-state.ts";

/** The keys of one permission. */
export interface Root extends KeySpan {
  readonly scope: "key" | "prefix" | "range";
}

/**
 * Returns what the user can read, sorted, omitting what another root covers. Ranges may overlap other roots in part.
 * Permissions are absolute, and the result is relative to the client's namespace.
 */
export async function readableRoots(client: Client, user: string, signal: AbortSignal): Promise<readonly Root[]> {
  const { roles } = await readRbacState(client, user, signal);
  const namespace = byteStringFrom(Buffer.from(client.namespace));
  const spans = roles
    .flatMap(({ permissions }) => permissions)
    .filter(({ access }) => access !== "write")
    .flatMap((permission) => intersect(spanOfPermission(permission), spanOf(namespace)) ?? [])
    .map(({ from, to }) => ({
      from: from.slice(namespace.length),
      to: to?.startsWith(namespace) ? to.slice(namespace.length) : undefined,
    }))
    // The namespace itself is no key within it.
    .filter(({ to }) => to !== after(""))
    .sort((a, b) => (a.from < b.from || (a.from === b.from && endsAfter(a, b)) ? -1 : 1));
  const roots: Root[] = [];
  for (const span of spans) {
    const last = roots.at(-1);
    if (last === undefined || endsAfter(span, last)) roots.push({ ...span, scope: scopeOf(span) });
  }
  return roots;
}

function spanOfPermission({ scope, key, end }: Permission): KeySpan {
  const [from, to] = [keyOf(key.id), keyOf(end.id)];
  if (scope === "all") return spanOf("");
  return { from, to: scope === "key" ? after(from) : to === "\0" ? undefined : to };
}

const endsAfter = (a: KeySpan, b: KeySpan): boolean => b.to !== undefined && (a.to === undefined || a.to > b.to);

const scopeOf = ({ from, to }: KeySpan): Root["scope"] =>
  to === after(from) ? "key" : to === spanOf(from).to ? "prefix" : "range";

/** Returns the parts of `roots` that lie within `span`, in order and without overlaps. */
export function readableSpans(roots: readonly Root[], span: KeySpan): readonly KeySpan[] {
  return roots.flatMap((root, index) => {
    const coveredTo = roots[index - 1]?.to ?? "";
    return intersect({ from: coveredTo > root.from ? coveredTo : root.from, to: root.to }, span) ?? [];
  });
}

export const keyText = (key: ByteString): string => Buffer.from(bytesOf(key)).toString();

/** Whether a search by prefix misses keys that the user can read. */
export const hasRange = (roots: readonly Root[]): boolean => roots.some(({ scope }) => scope === "range");

export const prefixesOf = (roots: readonly Root[]): readonly string[] =>
  roots.filter(({ scope }) => scope === "prefix").map(({ from }) => keyText(from));

/** Returns the prefixes that `user` can read, decoded as UTF-8. */
export async function readablePrefixes(client: Client, user: string, signal: AbortSignal): Promise<readonly string[]> {
  return prefixesOf(await readableRoots(client, user, signal));
}
