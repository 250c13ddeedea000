// Users and roles, to and from the bytes that the tables keep: authpb's messages, which is also what travels in snapshots.
import { Permission_Type, Role as RoleMessage, User as UserMessage } from "../../../proto/gen/authpb/auth.ts";
import { type ByteString, byteStringFrom, bytesOf } from "../../lib/byte-string.ts";
import { type KeyRange, keyRangeOf, rangeEndOf } from "../key-range.ts";

export interface User {
  /** The name in UTF-8, as are those of roles. */
  readonly name: ByteString;
  /** Bcrypt's text (`$2a$…`), never the password; empty for a user that has none. */
  readonly passwordHash: string;
  /** Names, in byte order: other readers of a snapshot search by halves. */
  readonly roles: readonly ByteString[];
  /** Whether the user can only be known by a certificate. */
  readonly hasNoPassword: boolean;
}

export type PermissionType = "read" | "write" | "read-write";

export interface Permission {
  readonly type: PermissionType;
  readonly range: KeyRange;
}

export interface Role {
  readonly name: ByteString;
  /** In byte order of where their ranges begin. */
  readonly permissions: readonly Permission[];
}

const typeNumbers: { readonly [T in PermissionType]: Permission_Type } = {
  read: Permission_Type.READ,
  write: Permission_Type.WRITE,
  "read-write": Permission_Type.READWRITE,
};

/** Bytes of an authpb.User. */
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

/** Bytes of an authpb.Role. */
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

/** A permission as messages have it. */
export function toPermissionMessage({ type, range }: Permission): {
  permType: Permission_Type;
  key: Uint8Array;
  rangeEnd: Uint8Array;
} {
  const key = range.kind === "key" ? range.key : range.from;
  return { permType: typeNumbers[type], key: bytesOf(key), rangeEnd: bytesOf(rangeEndOf(range)) };
}

/** A number without a meaning allows reading only: what nobody understands must not open more than the least. */
export function permissionTypeOf(number: Permission_Type): PermissionType {
  if (number === Permission_Type.WRITE) return "write";
  return number === Permission_Type.READWRITE ? "read-write" : "read";
}

/** By where the ranges begin, then by where they end. */
export function comparePermissions(a: Permission, b: Permission): number {
  return compareBytes(startOf(a), startOf(b)) || compareBytes(rangeEndOf(a.range), rangeEndOf(b.range));
}

function startOf({ range }: Permission): ByteString {
  return range.kind === "key" ? range.key : range.from;
}

function compareBytes(a: ByteString, b: ByteString): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** A user's or role's name as the state has it. */
export function nameOfText(text: string): ByteString {
  return byteStringFrom(Buffer.from(text));
}

/** A user's or role's name for people. */
export function textOfName(name: ByteString): string {
  return Buffer.from(name, "latin1").toString();
}
