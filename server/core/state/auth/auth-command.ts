// Auth commands: RBAC changes and logins. They contain only hashes of passwords and tokens, because log entries are
// stored on disk and sent to peers.
import type { ByteString } from "../../../../lib/bytes/byte-string.ts";
import type { KeyRange } from "../key-range.ts";
import type { Permission, User } from "./user-role-codec.ts";

/** The proposer must ensure that names are not empty and fit in a table key. */
export type AuthCommand =
  | { readonly kind: "auth-enable" }
  | { readonly kind: "auth-disable" }
  | ({ readonly kind: "user-add" } & Omit<User, "roles">)
  | { readonly kind: "user-delete"; readonly name: ByteString }
  | { readonly kind: "user-change-password"; readonly name: ByteString; readonly passwordHash: string }
  | { readonly kind: "user-grant-role"; readonly name: ByteString; readonly role: ByteString }
  | { readonly kind: "user-revoke-role"; readonly name: ByteString; readonly role: ByteString }
  | { readonly kind: "role-add"; readonly name: ByteString }
  | { readonly kind: "role-delete"; readonly name: ByteString }
  | { readonly kind: "role-grant-permission"; readonly name: ByteString; readonly permission: Permission }
  | { readonly kind: "role-revoke-permission"; readonly name: ByteString; readonly range: KeyRange }
  | LoginCommand;

/** Replicates a newly issued auth token to all members. */
export interface LoginCommand {
  readonly kind: "login";
  readonly name: ByteString;
  /** The hash that the password was verified against. The login is rejected if the password has changed since. */
  readonly passwordHash: string;
  /** SHA-256 of the token's secret part. */
  readonly tokenDigest: ByteString;
}

/**
 * The identity that a command is authorized as: a user name, {@link systemUser}, or undefined for a client's command
 * that was proposed while auth was disabled.
 */
export type Principal = ByteString | undefined;

/** The principal of commands that the server issues itself, such as lease expiry, alarms and auto-compaction. */
export const systemUser = "" satisfies Principal;
