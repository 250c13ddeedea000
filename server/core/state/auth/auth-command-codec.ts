// Encodes auth commands for the Raft log.

import { byteStringFrom, bytesOf } from "../../../../lib/bytes/byte-string.ts";
import type { Permission_Type } from "../../../../proto/gen/authpb/auth.ts";
import { AccountCommand } from "../../../../proto/gen/quoratepb/command.ts";
import { keyRangeOf } from "../key-range.ts";
import type { AuthCommand } from "./auth-command.ts";
import { permissionTypeOf, toPermissionMessage } from "./user-role-codec.ts";

export function encodeAuthCommand(command: AuthCommand): Uint8Array {
  return AccountCommand.encode(AccountCommand.fromPartial(fieldsOf(command))).finish();
}

function fieldsOf(command: AuthCommand): Partial<AccountCommand> {
  if (!("name" in command)) return {};
  const name = bytesOf(command.name);
  switch (command.kind) {
    case "user-add":
      return { name, passwordHash: command.passwordHash, hasNoPassword: command.hasNoPassword };
    case "user-change-password":
      return { name, passwordHash: command.passwordHash };
    case "user-grant-role":
    case "user-revoke-role":
      return { name, role: bytesOf(command.role) };
    case "role-grant-permission": {
      const { permType, key, rangeEnd } = toPermissionMessage(command.permission);
      return { name, permissionType: permType, key, rangeEnd };
    }
    case "role-revoke-permission": {
      const { key, rangeEnd } = toPermissionMessage({ type: "read", range: command.range });
      return { name, key, rangeEnd };
    }
    case "login":
      return { name, passwordHash: command.passwordHash, tokenDigest: bytesOf(command.tokenDigest) };
    default:
      return { name };
  }
}

export function decodeAuthCommand(kind: AuthCommand["kind"], body: Uint8Array): AuthCommand {
  const message = AccountCommand.decode(body);
  const { passwordHash, hasNoPassword } = message;
  const name = byteStringFrom(message.name);
  const role = byteStringFrom(message.role);
  const range = keyRangeOf(byteStringFrom(message.key), byteStringFrom(message.rangeEnd));
  switch (kind) {
    case "auth-enable":
    case "auth-disable":
      return { kind };
    case "user-add":
      return { kind, name, passwordHash, hasNoPassword };
    case "user-change-password":
      return { kind, name, passwordHash };
    case "user-grant-role":
    case "user-revoke-role":
      return { kind, name, role };
    case "role-grant-permission": {
      const type = permissionTypeOf(message.permissionType as Permission_Type);
      return { kind, name, permission: { type, range } };
    }
    case "role-revoke-permission":
      return { kind, name, range };
    case "login":
      return { kind, name, passwordHash, tokenDigest: byteStringFrom(message.tokenDigest) };
    case "user-delete":
    case "role-add":
    case "role-delete":
      return { kind, name };
  }
}
