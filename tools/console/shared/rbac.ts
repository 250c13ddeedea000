// Request and response types of the access control API.
import type { NamedKey } from "./keys.ts";

export type Access = "read" | "write" | "readwrite";

/** A role's permission on a key range. */
export interface Permission {
  readonly access: Access;
  /** All keys, the prefix `key`, the single key `key`, or the range from `key` to `end`. */
  readonly scope: "all" | "prefix" | "key" | "range";
  readonly key: NamedKey;
  /** etcd's `range_end`: exclusive, empty for a single key, and a zero byte for an unbounded range. */
  readonly end: NamedKey;
}

export interface Role {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

export interface User {
  readonly name: string;
  readonly roles: readonly string[];
}

export interface RbacState {
  readonly isAuthEnabled: boolean;
  /** False if the user lacks the root role and can see only their own user and roles. */
  readonly canManage: boolean;
  readonly users: readonly User[];
  readonly roles: readonly Role[];
  /** True if the list of users or roles was truncated. */
  readonly isTruncated: boolean;
}

/** Body of `POST /rbac`: a single change. */
export type RbacRequest =
  | { readonly do: "add-user" | "change-password"; readonly user: string; readonly password: string }
  | { readonly do: "delete-user"; readonly user: string }
  | { readonly do: "grant-role" | "revoke-role"; readonly user: string; readonly role: string }
  | { readonly do: "add-role" | "delete-role"; readonly role: string }
  | {
      readonly do: "grant";
      readonly role: string;
      readonly access: Access;
      readonly scope: "all" | "prefix" | "key";
      /** The key or prefix as the user entered it. */
      readonly path: string;
    }
  | { readonly do: "revoke"; readonly role: string; readonly key: string; readonly end: string }
  /** Creates the `root` user with this password and enables auth. */
  | { readonly do: "enable-auth"; readonly password: string }
  | { readonly do: "disable-auth" };

/** A request, with the {@link subjectOf} it that the user saw. It fails if that has changed. */
export type GuardedRbacRequest = RbacRequest & { readonly seen?: string | undefined };

/** Describes what the effect of a request depends on: the permissions of its role, and the users whom it affects. */
export function subjectOf({ users, roles }: RbacState, request: RbacRequest): string {
  if ("role" in request) {
    const permissions = roles.find(({ name }) => name === request.role)?.permissions ?? null;
    const affected = users.filter((user) => !("user" in request) && user.roles.includes(request.role));
    return JSON.stringify([permissions, affected.map(({ name }) => name)]);
  }
  return JSON.stringify("user" in request && users.some(({ name }) => name === request.user));
}
