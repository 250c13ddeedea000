// The permissions that the flags of `app create` stand for, and how they differ from those that applications have.
import { shardsPrefix } from "../../../recipes/internal.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { prefixEnd } from "../../../sdk/internal.ts";
import { GrantedRanges } from "../../../server/core/state/auth/granted-ranges.ts";
import { type KeyRange, keyRangeOf, startOf } from "../../../server/core/state/key-range.ts";
import { byteStringFrom } from "../../../server/lib/byte-string.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";

export interface Grant {
  readonly type: RolePermission["type"];
  readonly key: string;
  readonly isPrefix: boolean;
}

export const rolePrefix = "app:";

const prefix = (type: RolePermission["type"], name: string): Grant => ({ type, key: `${name}/`, isPrefix: true });

/** What each flag for the application's data grants for a name. The source is docs/guide/permissions.md. */
const needs: { readonly [flag: string]: (name: string) => readonly Grant[] } = {
  config: (name) => [{ type: "read", key: `${name}/current`, isPrefix: false }, prefix("readwrite", `${name}/reports`)],
  keys: (name) => [prefix("readwrite", name)],
  locks: (name) => [prefix("readwrite", name)],
  values: (name) => [{ type: "readwrite", key: name, isPrefix: false }, prefix("readwrite", name)],
  "plain-config": (name) => [{ type: "read", key: name, isPrefix: false }, prefix("read", name)],
  // Not all of `<name>/`, where the tasks may store their data.
  "calls-shards": (name) => [{ type: "read", key: shardsPrefix(name), isPrefix: true }],
};

export function checkName(name: string): string {
  // A trailing slash would grant `name//`, which no recipe uses.
  if (/^[^\p{Cc}/](\P{Cc}*[^\p{Cc}/])?$/u.test(name)) return name;
  throw badArguments(`invalid name ${JSON.stringify(name)}: expected a name that neither starts nor ends with a slash`);
}

/** @throws CommandError if a flag for data would grant keys of the registry, which discovery and callers can read. */
export function grantsOf({ flags, namespace }: CommandContext, name: string): Grant[] {
  const servicePrefix = parseServicePrefix(flags.string("service-prefix"));
  const calls = flags.list("calls").map((service) => prefix("read", servicePrefix + checkName(service)));
  const data = Object.entries(needs).flatMap(([each, grants]) => flags.list(each).map(checkName).flatMap(grants));
  const inRegistry = data.find(
    ({ key, isPrefix }) => key.startsWith(servicePrefix) || (isPrefix && servicePrefix.startsWith(key)),
  );
  if (servicePrefix !== "" && inRegistry !== undefined) {
    throw badArguments(
      `failed to grant ${inRegistry.key}: it overlaps with the service registry under ${servicePrefix}; choose another name`,
    );
  }
  const all = [...calls, ...data, prefix("readwrite", servicePrefix + name)];
  return onePerRange(all).map((grant) => ({ ...grant, key: namespace + grant.key }));
}

/** A role has one permission per range, so read-write access replaces read access. */
function onePerRange(grants: readonly Grant[]): Grant[] {
  const byRange = new Map<string, Grant>();
  for (const grant of grants) {
    const range = `${grant.isPrefix} ${grant.key}`;
    if (byRange.get(range)?.type !== "readwrite") byRange.set(range, grant);
  }
  return [...byRange.values()];
}

export function permissionOf({ type, key, isPrefix }: Grant): RolePermission {
  const keyBytes = Buffer.from(key);
  return { type, key, keyBytes, rangeEndBytes: isPrefix ? prefixEnd(keyBytes) : new Uint8Array() };
}

export const haveSameRange = (a: RolePermission, b: RolePermission): boolean =>
  Buffer.compare(a.keyBytes, b.keyBytes) === 0 && Buffer.compare(a.rangeEndBytes, b.rangeEndBytes) === 0;

/** Returns a key, a prefix with `*` appended, or an interval. */
export function describeKeys({ key, keyBytes, rangeEndBytes }: RolePermission): string {
  if (rangeEndBytes.length === 0) return key;
  if (Buffer.compare(prefixEnd(keyBytes), rangeEndBytes) === 0) return `${key}*`;
  return `[${key}, ${Buffer.from(rangeEndBytes)})`;
}

export interface Application {
  readonly user: string;
  readonly permissions: readonly RolePermission[];
}

export async function listApplications({ auth: { roles } }: Client): Promise<Application[]> {
  const applications: Application[] = [];
  for (const role of (await roles.list()).roles.filter((name) => name.startsWith(rolePrefix))) {
    const found = await roles.get(role).catch(ignoreCodes("NOT_FOUND"));
    if (found !== undefined) applications.push({ user: role.slice(rolePrefix.length), permissions: found.permissions });
  }
  return applications;
}

const rangeOf = ({ keyBytes, rangeEndBytes }: RolePermission): KeyRange =>
  keyRangeOf(byteStringFrom(keyBytes), byteStringFrom(rangeEndBytes));

/** Whether `held` allows everything that `wanted` does. */
function allows(held: readonly RolePermission[], wanted: RolePermission): boolean {
  const accesses = wanted.type === "readwrite" ? ["read", "write"] : [wanted.type];
  return accesses.every((access) => {
    const ranges = held.filter(({ type }) => type === access || type === "readwrite").map(rangeOf);
    return new GrantedRanges(ranges).cover(rangeOf(wanted));
  });
}

function overlap(a: RolePermission, b: RolePermission): boolean {
  const containsStart = (outer: RolePermission, inner: RolePermission): boolean =>
    new GrantedRanges([rangeOf(outer)]).include(startOf(rangeOf(inner)));
  return containsStart(a, b) || containsStart(b, a);
}

/** Whether `reader` is the permission of a caller of shards, and `writer` is that of their members. */
const callsShards = (reader: RolePermission, writer: RolePermission): boolean =>
  reader.type === "read" && reader.key === shardsPrefix(writer.key.replace(/\/$/, ""));

/**
 * Describes the effects of `wanted` that need confirmation: access that the application loses, and new access to keys
 * that it shares with another application, if either may write them. Calling a service or shards is not reported.
 */
export function riskyChanges(
  { flags, namespace }: CommandContext,
  wanted: Application,
  applications: readonly Application[],
): string[] {
  const before = applications.find(({ user }) => user === wanted.user)?.permissions ?? [];
  const changes = before
    .filter((permission) => !allows(wanted.permissions, permission))
    .map((permission) => `${wanted.user} loses ${permission.type} access to ${describeKeys(permission)}`);
  const registry = namespace + parseServicePrefix(flags.string("service-prefix"));
  // Without a service prefix, data and services share the namespace, so only the owner's name tells them apart.
  const resolves = (reader: RolePermission, writer: RolePermission, owner: string): boolean =>
    reader.type === "read" &&
    owner.startsWith(namespace) &&
    writer.key === `${registry}${owner.slice(namespace.length)}/`;
  const conflict = (own: RolePermission, other: RolePermission, otherUser: string): boolean =>
    overlap(own, other) &&
    (own.type !== "read" || other.type !== "read") &&
    !resolves(own, other, otherUser) &&
    !resolves(other, own, wanted.user) &&
    !callsShards(own, other) &&
    !callsShards(other, own);
  for (const added of wanted.permissions.filter((permission) => !allows(before, permission))) {
    for (const other of applications.filter(({ user }) => user !== wanted.user)) {
      const shared = other.permissions.find((permission) => conflict(added, permission, other.user));
      if (shared === undefined) continue;
      changes.push(
        `${wanted.user} gets ${added.type} access to ${describeKeys(added)}, which overlaps with ${describeKeys(shared)} of ${other.user}`,
      );
    }
  }
  return changes;
}
