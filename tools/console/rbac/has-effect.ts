// Decides from the users and roles whether a change to them has been applied.

import { keyOf, textToKey } from "../keys/key-id.ts";
import type { Permission, RbacRequest, RbacState } from "../shared/rbac.ts";

export const isOnSameKeys = (held: Permission, { scope, path }: RbacRequest & { readonly do: "grant" }): boolean =>
  held.scope === scope && (scope === "all" || keyOf(held.key.id) === textToKey(path));

/** Returns false if `state` does not show it, as for a password. */
export function hasEffect(state: RbacState, request: RbacRequest): boolean {
  const user = state.users.find(({ name }) => "user" in request && name === request.user);
  const role = state.roles.find(({ name }) => "role" in request && name === request.role);
  const isComplete = state.canManage && !state.isTruncated;
  switch (request.do) {
    case "add-user":
      return user !== undefined;
    case "delete-user":
      return isComplete && user === undefined;
    case "grant-role":
      return user?.roles.includes(request.role) === true;
    case "revoke-role":
      return user?.roles.includes(request.role) === false;
    case "add-role":
      return role !== undefined;
    case "delete-role":
      return isComplete && role === undefined;
    case "grant":
      return (role?.permissions ?? []).some(
        (held) => isOnSameKeys(held, request) && [request.access, "readwrite"].includes(held.access),
      );
    case "revoke":
      return role?.permissions.some(({ key, end }) => key.id === request.key && end.id === request.end) === false;
    case "disable-auth":
      return !state.isAuthEnabled;
    case "change-password":
    case "enable-auth":
      return false;
  }
}
