// Describes the permissions that a request needs. etcd's "permission denied" names no key, which makes a missing
// permission hard to find when a recipe issues the request.

export interface Keys {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
}

export type Access = readonly [type: "read" | "write" | "readwrite", keys: Keys];

/** What to grant in place of the keys of a denied request, and how. */
export interface Denial {
  readonly needed: readonly Access[];
  readonly remedy?: string;
}

/** Maximum number of ranges in one message. A txn can have hundreds. */
const maxListed = 8;

/** Returns text such as `write permission on key "a"`, with the permission types of `role grant-permission`. */
export function describeAccess(accesses: readonly Access[]): string {
  const types = new Map<string, string>();
  for (const [type, keys] of accesses) {
    const range = describeRange(keys);
    types.set(range, (types.get(range) ?? type) === type ? type : "readwrite");
  }
  const listed = [...types].slice(0, maxListed).map(([range, type]) => `${type} permission on ${range}`);
  if (types.size > maxListed) listed.push(`and permissions on ${types.size - maxListed} more ranges`);
  return listed.join(", ");
}

function describeRange({ key, rangeEnd }: Keys): string {
  const quote = (bytes: Uint8Array): string => JSON.stringify(Buffer.from(bytes).toString());
  const isZero = (bytes: Uint8Array): boolean => bytes.length === 1 && bytes[0] === 0;
  if (rangeEnd === undefined || rangeEnd.length === 0) return `key ${quote(key)}`;
  if (isZero(rangeEnd)) return isZero(key) ? "all keys" : `all keys from ${quote(key)}`;
  const prefixEnd = Uint8Array.from(key, (byte, index) => (index === key.length - 1 ? byte + 1 : byte));
  return Buffer.compare(prefixEnd, rangeEnd) === 0
    ? `prefix ${quote(key)}`
    : `range [${quote(key)}, ${quote(rangeEnd)})`;
}
