// The permissions that a declaration stands for, and how they differ from those that applications have.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { recipeUses, shardsPrefix } from "../../../recipes/for-tools.ts";
import { prefixEnd } from "../../../sdk/for-recipes.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { keyText, toWireRange } from "../../../sdk/keys/keys.ts";
import { GrantedRanges } from "../../../server/core/state/auth/granted-ranges.ts";
import { type KeyRange, keyRangeOf, rangeIncludes, startOf } from "../../../server/core/state/key-range.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { type Declaration, type KindName, kindNames, kinds, type Range } from "./uses.ts";

export const rolePrefix = "app:";

/** Where the names of a declaration lead. Both are key prefixes, and may be empty. */
export interface Scope {
  readonly namespace: string;
  readonly servicePrefix: string;
}

export const scopeOfCommand = ({ flags, namespace }: CommandContext): Scope => ({
  namespace,
  servicePrefix: parseServicePrefix(flags.string("service-prefix")),
});

/** Returns the prefix under which an application registers. */
export const registrationOf = ({ namespace, servicePrefix }: Scope, name: string): string =>
  `${namespace}${servicePrefix}${name}/`;

export function permissionOf(range: Range, prefix: string): RolePermission {
  const { key, rangeEnd } = toWireRange("key" in range ? range.key : range, Buffer.from(range.absolute ? "" : prefix));
  return { type: range.access, key: keyText(key), keyBytes: key, rangeEndBytes: rangeEnd };
}

/** A permission that an entry of a declaration needs. */
export interface Need extends RolePermission {
  /** Identifies the lock, queue or other object. It is the same in all declarations that name the object. */
  readonly subject: string;
}

/** @throws CommandError if a name for data would grant keys of the registry, which discovery and callers can read. */
export function needsOfName({ namespace, servicePrefix }: Scope, kind: KindName, name: string): Need[] {
  const { family = kind } = kinds[kind];
  const { needs, isOfServices } = recipeUses[kind];
  const permissions = needs(name).map((range) => permissionOf(range, namespace + (isOfServices ? servicePrefix : "")));
  const registry = permissionOf({ access: "read", prefix: servicePrefix }, namespace);
  const inRegistry = permissions.find((permission) => overlap(permission, registry));
  if (!isOfServices && servicePrefix !== "" && inRegistry !== undefined) {
    const key = inRegistry.key.slice(namespace.length);
    throw badArguments(
      `failed to grant ${key}: it overlaps with the service registry under ${servicePrefix}; choose another name`,
    );
  }
  return permissions.map((permission) => ({ ...permission, subject: `${family} ${name}` }));
}

/** Includes the application's own registration. @throws CommandError as {@link needsOfName} does. */
export function needsOf(scope: Scope, application: string, uses: Declaration): Need[] {
  const named = kindNames.flatMap((kind) => (uses[kind] ?? []).flatMap((name) => needsOfName(scope, kind, name)));
  const ranges = (uses.ranges ?? [])
    .map((range) => permissionOf(range, scope.namespace))
    .map((permission) => ({ ...permission, subject: `range ${describeKeys(permission)}` }));
  return [...named, ...ranges, ...needsOfName(scope, "registers", application)];
}

const rangeIdOf = ({ keyBytes, rangeEndBytes }: RolePermission): string =>
  [keyBytes, rangeEndBytes].map((bytes) => Buffer.from(bytes).toString("hex")).join();

export const haveSameRange = (a: RolePermission, b: RolePermission): boolean =>
  Buffer.compare(a.keyBytes, b.keyBytes) === 0 && Buffer.compare(a.rangeEndBytes, b.rangeEndBytes) === 0;

export const areEqual = (a: RolePermission, b: RolePermission): boolean => a.type === b.type && haveSameRange(a, b);

/** Whether one of `permissions` has the range of `need`, and at least its access. */
export const includes = (permissions: readonly RolePermission[], need: RolePermission): boolean =>
  permissions.some((held) => haveSameRange(held, need) && (held.type === need.type || held.type === "readwrite"));

/** A role has one permission per range, so different kinds of access to a range add up to read-write access. */
export function onePerRange(permissions: readonly RolePermission[]): RolePermission[] {
  const byRange = new Map<string, RolePermission>();
  for (const permission of permissions) {
    const { type } = byRange.get(rangeIdOf(permission)) ?? permission;
    byRange.set(rangeIdOf(permission), { ...permission, type: type === permission.type ? type : "readwrite" });
  }
  return [...byRange.values()];
}

/** Returns a key, a prefix with `*` appended, or an interval. `*` alone stands for all keys. */
export function describeKeys({ key, keyBytes, rangeEndBytes }: RolePermission): string {
  if (rangeEndBytes.length === 0) return key;
  if (rangeEndBytes.length === 1 && rangeEndBytes[0] === 0) return key === "\0" ? "*" : `[${key}, <open ended>`;
  if (Buffer.compare(prefixEnd(keyBytes), rangeEndBytes) === 0) return `${key}*`;
  return `[${key}, ${Buffer.from(rangeEndBytes)})`;
}

export interface Application {
  readonly user: string;
  readonly permissions: readonly RolePermission[];
  /** Set if the running command declares the application. */
  readonly needs?: readonly Need[];
}

export const notAnApplication = (action: string, user: string): CommandError =>
  new CommandError(
    `failed to ${action} ${user}: it is not an application; see quorate app list, and pass its namespace with --namespace`,
  );

export async function listApplications({ auth: { roles } }: Client): Promise<Application[]> {
  const applications: Application[] = [];
  for (const role of (await roles.list()).roles.filter((name) => name.startsWith(rolePrefix))) {
    const found = await roles.get(role).catch(ignoreCodes("NOT_FOUND"));
    if (found !== undefined) applications.push({ user: role.slice(rolePrefix.length), permissions: found.permissions });
  }
  return applications;
}

/** A plan compares each new permission with those of all other applications, so it converts each only once. */
const ranges = new WeakMap<RolePermission, KeyRange>();

const toRange = ({ keyBytes, rangeEndBytes }: RolePermission): KeyRange =>
  keyRangeOf(byteStringFrom(keyBytes), byteStringFrom(rangeEndBytes));

const rangeOf = (permission: RolePermission): KeyRange => ranges.getOrInsertComputed(permission, toRange);

/** Whether `held` allows everything that `wanted` does. */
export function allows(held: readonly RolePermission[], wanted: RolePermission): boolean {
  const accesses = wanted.type === "readwrite" ? ["read", "write"] : [wanted.type];
  return accesses.every((access) => {
    const granted = held.filter(({ type }) => type === access || type === "readwrite").map(rangeOf);
    return new GrantedRanges(granted).cover(rangeOf(wanted));
  });
}

export function overlap(a: RolePermission, b: RolePermission): boolean {
  const [first, second] = [rangeOf(a), rangeOf(b)];
  return rangeIncludes(first, startOf(second)) || rangeIncludes(second, startOf(first));
}

/** Whether `reader` is the permission of a caller of shards, and `writer` is that of their members. */
const callsShards = (reader: RolePermission, writer: RolePermission): boolean =>
  reader.type === "read" && reader.key === shardsPrefix(writer.key.replace(/\/$/, ""));

const subjectsOf = ({ needs = [] }: Application, permission: RolePermission): string[] =>
  needs.filter((need) => haveSameRange(need, permission)).map(({ subject }) => subject);

/**
 * Describes the effects of `wanted` that need confirmation: access that the application loses, and new access to keys
 * that it shares with another application, if either may write them. Calling a service or shards is not reported, and
 * neither is an object that one file declares for both.
 */
export function riskyChanges(
  scope: Scope,
  wanted: Application,
  before: readonly RolePermission[],
  others: readonly Application[],
): string[] {
  const changes = before
    .filter((permission) => !allows(wanted.permissions, permission))
    .map((permission) => `${wanted.user} loses ${permission.type} access to ${describeKeys(permission)}`);
  // Without a service prefix, data and services share the namespace, so only the owner's name tells them apart.
  const resolves = (reader: RolePermission, writer: RolePermission, owner: string): boolean =>
    reader.type === "read" &&
    owner.startsWith(scope.namespace) &&
    writer.key === registrationOf(scope, owner.slice(scope.namespace.length));
  const conflict = (own: RolePermission, other: RolePermission, holder: Application): boolean =>
    overlap(own, other) &&
    (own.type !== "read" || other.type !== "read") &&
    !resolves(own, other, holder.user) &&
    !resolves(other, own, wanted.user) &&
    !callsShards(own, other) &&
    !callsShards(other, own) &&
    !subjectsOf(wanted, own).some((subject) => subjectsOf(holder, other).includes(subject));
  for (const added of wanted.permissions.filter((permission) => !allows(before, permission))) {
    for (const other of others) {
      const shared = other.permissions.find((permission) => conflict(added, permission, other));
      if (shared === undefined) continue;
      changes.push(
        `${wanted.user} gets ${added.type} access to ${describeKeys(added)}, which overlaps with ${describeKeys(shared)} of ${other.user}`,
      );
    }
  }
  return changes;
}
