// Encodes users and roles as authpb messages, the format used in both the tables and etcd snapshots.

import { type ByteString, byteStringFrom, bytesOf, compareKeys } from "../../../../lib/bytes/byte-string.ts";
import {
  Permission_Type,
  type Permission as PermissionMessage,
  Role as RoleMessage,
  User as UserMessage,
} from "../../../../proto/gen/authpb/auth.ts";
import { type KeyRange, keyRangeOf, rangeEndOf, startOf } from "../key-range.ts";

export interface User {
  /** UTF-8 bytes, like role names. */
  readonly name: ByteString;
  /** A bcrypt hash (`$2a$…`); empty if the user has no password. */
  readonly passwordHash: string;
  /** Role names in byte order, because etcd uses binary search on them after restoring a snapshot. */
  readonly roles: readonly ByteString[];
  /** Whether the user can authenticate only with a client certificate. */
  readonly hasNoPassword: boolean;
}

export type PermissionType = "read" | "write" | "read-write";

export interface Permission {
  readonly type: PermissionType;
  readonly range: KeyRange;
}

export interface Role {
  readonly name: ByteString;
  /** Sorted by range start, in byte order. */
  readonly permissions: readonly Permission[];
}

const typeNumbers: { readonly [T in PermissionType]: Permission_Type } = {
  read: Permission_Type.READ,
  write: Permission_Type.WRITE,
  "read-write": Permission_Type.READWRITE,
};

/** Encodes an authpb.User. */
export function encodeUser({ name, passwordHash, roles, hasNoPassword }: User): Uint8Array {
  return UserMessage.encode({
    name: bytesOf(name),
    password: bytesOf(passwordHash),
    roles: roles.map(textOfName),
    options: { noPassword: hasNoPassword },
  }).finish();
}

export function decodeUser(message: Uint8Array): User {
  const { name, password, roles, options } = UserMessage.decode(message);
  return {
    name: byteStringFrom(name),
    passwordHash: byteStringFrom(password),
    roles: roles.map(nameOfText).sort(),
    hasNoPassword: options?.noPassword ?? false,
  };
}

/** Encodes an authpb.Role. */
export function encodeRole({ name, permissions }: Role): Uint8Array {
  return RoleMessage.encode({ name: bytesOf(name), keyPermission: permissions.map(toPermissionMessage) }).finish();
}

export function decodeRole(message: Uint8Array): Role {
  const { name, keyPermission } = RoleMessage.decode(message);
  const permissions = keyPermission.map(({ permType, key, rangeEnd }) => ({
    type: permissionTypeOf(permType),
    range: keyRangeOf(byteStringFrom(key), byteStringFrom(rangeEnd)),
  }));
  return { name: byteStringFrom(name), permissions: permissions.sort(comparePermissions) };
}

/** Converts a permission to the fields of an authpb.Permission. */
export function toPermissionMessage({ type, range }: Permission): PermissionMessage {
  return { permType: typeNumbers[type], key: bytesOf(startOf(range)), rangeEnd: bytesOf(rangeEndOf(range)) };
}

/** Maps an unknown enum value to `read`, so that it never grants write access. */
export function permissionTypeOf(number: Permission_Type): PermissionType {
  if (number === Permission_Type.WRITE) return "write";
  return number === Permission_Type.READWRITE ? "read-write" : "read";
}

/** Orders permissions by range start, then by range end. */
export function comparePermissions(a: Permission, b: Permission): number {
  return compareKeys(startOf(a.range), startOf(b.range)) || compareKeys(rangeEndOf(a.range), rangeEndOf(b.range));
}

/** Encodes a user or role name as a UTF-8 byte string. */
export function nameOfText(text: string): ByteString {
  return byteStringFrom(Buffer.from(text));
}

/** Decodes a stored user or role name. */
export function textOfName(name: ByteString): string {
  return Buffer.from(name, "latin1").toString();
}
