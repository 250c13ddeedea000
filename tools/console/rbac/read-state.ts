// Lists users and roles. A non-root user gets only their own user record and roles.

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type ByteString, byteStringFrom, endOfPrefix } from "../../../lib/bytes/byte-string.ts";
import type { Client, RolePermission } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { toApiError } from "../http/api-error.ts";
import { named } from "../keys/key-id.ts";
import type { Permission, RbacState, Role, User } from "../shared/rbac.ts";

/** Limit on listed users, and on listed roles. Each one costs an RPC. */
const maxListed = 500;
const concurrency = 16;

export async function readRbacState(client: Client, user: string | undefined, signal: AbortSignal): Promise<RbacState> {
  try {
    const { users } = await client.auth.users.list({ signal });
    const { roles } = await client.auth.roles.list({ signal });
    return {
      isAuthEnabled: (await client.auth.status({ signal })).isEnabled,
      canManage: true,
      users: await readEach(users.slice(0, maxListed), (name) => readUser(client, name, signal)),
      roles: await readEach(roles.slice(0, maxListed), (name) => readRole(client, name, signal)),
      isTruncated: users.length > maxListed || roles.length > maxListed,
    };
  } catch (error) {
    if (user === undefined || toApiError(error)?.code !== "FORBIDDEN") throw error;
    const own = await readUser(client, user, signal);
    const roles = await readEach(own.roles, (name) => readRole(client, name, signal));
    return { isAuthEnabled: true, canManage: false, users: [own], roles, isTruncated: false };
  }
}

/** Omits what has been deleted since it was listed. */
async function readEach<T>(names: readonly string[], read: (name: string) => Promise<T>): Promise<readonly T[]> {
  const found = await mapConcurrently(names, concurrency, (name) => read(name).catch(ignoreCodes("NOT_FOUND")));
  return found.filter((one) => one !== undefined);
}

async function readUser(client: Client, name: string, signal: AbortSignal): Promise<User> {
  const { roles } = await client.auth.users.get(name, { signal });
  return { name, roles };
}

async function readRole(client: Client, name: string, signal: AbortSignal): Promise<Role> {
  const { permissions } = await client.auth.roles.get(name, { signal });
  return { name, permissions: permissions.map(toPermission) };
}

const noEnd = "\0";

export function toPermission({ type, keyBytes, rangeEndBytes }: RolePermission): Permission {
  const [key, end] = [byteStringFrom(keyBytes), byteStringFrom(rangeEndBytes)];
  return { access: type, scope: scopeOf(key, end), key: named(key), end: named(end) };
}

function scopeOf(key: ByteString, end: ByteString): Permission["scope"] {
  if (end === "") return "key";
  if (end === noEnd && (key === noEnd || key === "")) return "all";
  return end === (endOfPrefix(key) ?? noEnd) ? "prefix" : "range";
}
