// Applies auth commands. Each is validated before anything is written, in the same order as in etcd.

import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import { StateError } from "../errors.ts";
import { type KeyRange, rangeEndOf } from "../key-range.ts";
import type { AuthCommand } from "./auth-command.ts";
import { type AuthStore, rootName } from "./auth-store.ts";
import { comparePermissions, type Permission, type Role, type User } from "./user-role-codec.ts";

/** @throws StateError if the command is invalid. The store is then unchanged. */
export function applyAuth(auth: AuthStore, command: AuthCommand): void {
  switch (command.kind) {
    case "auth-enable":
      enable(auth);
      return;
    case "auth-disable":
      if (!auth.isEnabled) return;
      auth.setEnabled(false);
      break;
    case "user-add": {
      const { name, passwordHash, hasNoPassword } = command;
      if (auth.user(name) !== undefined) throw new StateError("user-exists");
      auth.setUser({ name, passwordHash, hasNoPassword, roles: [] });
      break;
    }
    case "user-delete":
      if (auth.isEnabled && command.name === rootName) throw new StateError("invalid-auth-management");
      userOf(auth, command.name);
      auth.removeUser(command.name);
      break;
    case "user-change-password":
      auth.setUser({ ...userOf(auth, command.name), passwordHash: command.passwordHash });
      break;
    case "user-grant-role": {
      const user = userOf(auth, command.name);
      // The root role is implicit and can be granted without having been created.
      if (command.role !== rootName) roleOf(auth, command.role);
      if (user.roles.includes(command.role)) return;
      auth.setUser({ ...user, roles: [...user.roles, command.role].sort() });
      break;
    }
    case "user-revoke-role": {
      const isLastRoot = command.name === rootName && command.role === rootName;
      if (auth.isEnabled && isLastRoot) throw new StateError("invalid-auth-management");
      const user = userOf(auth, command.name);
      if (!user.roles.includes(command.role)) throw new StateError("role-not-granted");
      revokeRole(auth, user, command.role);
      break;
    }
    case "role-add":
      if (auth.role(command.name) !== undefined) throw new StateError("role-exists");
      auth.setRole({ name: command.name, permissions: [] });
      break;
    case "role-delete":
      if (auth.isEnabled && command.name === rootName) throw new StateError("invalid-auth-management");
      roleOf(auth, command.name);
      auth.removeRole(command.name);
      for (const user of auth.usersWith(command.name)) revokeRole(auth, user, command.name);
      break;
    case "role-grant-permission": {
      const role = roleOf(auth, command.name);
      // A grant replaces any existing permission for the same range.
      const others = role.permissions.filter(({ range }) => !isSameRange(range, command.permission.range));
      setPermissions(auth, role, [...others, command.permission]);
      break;
    }
    case "role-revoke-permission": {
      const role = roleOf(auth, command.name);
      const others = role.permissions.filter(({ range }) => !isSameRange(range, command.range));
      if (others.length === role.permissions.length) throw new StateError("permission-not-granted");
      setPermissions(auth, role, others);
      break;
    }
    case "login": {
      if (!auth.isEnabled) throw new StateError("auth-not-enabled");
      const user = auth.user(command.name);
      if (user?.passwordHash !== command.passwordHash) throw new StateError("auth-changed");
      return;
    }
  }
  auth.countChange();
}

function enable(auth: AuthStore): void {
  if (auth.isEnabled) return;
  const root = auth.user(rootName);
  if (root === undefined) throw new StateError("root-user-missing");
  if (!root.roles.includes(rootName)) throw new StateError("root-role-missing");
  auth.setEnabled(true);
}

function userOf(auth: AuthStore, name: ByteString): User {
  const user = auth.user(name);
  if (user === undefined) throw new StateError("user-not-found");
  return user;
}

function roleOf(auth: AuthStore, name: ByteString): Role {
  const role = auth.role(name);
  if (role === undefined) throw new StateError("role-not-found");
  return role;
}

function revokeRole(auth: AuthStore, user: User, role: ByteString): void {
  auth.setUser({ ...user, roles: user.roles.filter((name) => name !== role) });
}

function setPermissions(auth: AuthStore, role: Role, permissions: Permission[]): void {
  auth.setRole({ ...role, permissions: permissions.sort(comparePermissions) });
}

function isSameRange(a: KeyRange, b: KeyRange): boolean {
  if (a.kind === "key") return b.kind === "key" && a.key === b.key;
  return b.kind === "interval" && a.from === b.from && rangeEndOf(a) === rangeEndOf(b);
}
