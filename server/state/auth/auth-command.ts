// Changes of accounts, and logins. No command holds a password or a token, only what they can be recognised by: the log
// keeps commands for long, and travels.
import type { ByteString } from "../../lib/byte-string.ts";
import type { KeyRange } from "../key-range.ts";
import type { Permission } from "./user-role-codec.ts";

/** What a user is known by, see user-role-codec.ts. */
export interface Credentials {
  readonly passwordHash: string;
  readonly hasNoPassword: boolean;
}

/** Names are never empty, and short enough for the tables: whoever proposes has checked it. */
export type AuthCommand =
  | { readonly kind: "auth-enable" }
  | { readonly kind: "auth-disable" }
  | ({ readonly kind: "user-add"; readonly name: ByteString } & Credentials)
  | { readonly kind: "user-delete"; readonly name: ByteString }
  | { readonly kind: "user-change-password"; readonly name: ByteString; readonly passwordHash: string }
  | { readonly kind: "user-grant-role"; readonly name: ByteString; readonly role: ByteString }
  | { readonly kind: "user-revoke-role"; readonly name: ByteString; readonly role: ByteString }
  | { readonly kind: "role-add"; readonly name: ByteString }
  | { readonly kind: "role-delete"; readonly name: ByteString }
  | { readonly kind: "role-grant-permission"; readonly name: ByteString; readonly permission: Permission }
  | { readonly kind: "role-revoke-permission"; readonly name: ByteString; readonly range: KeyRange }
  | LoginCommand;

export const authCommandKinds = [
  "auth-enable",
  "auth-disable",
  "user-add",
  "user-delete",
  "user-change-password",
  "user-grant-role",
  "user-revoke-role",
  "role-add",
  "role-delete",
  "role-grant-permission",
  "role-revoke-permission",
  "login",
] as const satisfies readonly AuthCommand["kind"][];

/** Tells all members of a token that was given to a user. */
export interface LoginCommand {
  readonly kind: "login";
  readonly name: ByteString;
  /** Of the password that was shown. The login is void if the user has another one by now. */
  readonly passwordHash: string;
  /** SHA-256 of the token's secret part. */
  readonly tokenDigest: ByteString;
}

/**
 * Who asked for a command: a user's name; `""` where the members did by themselves; undefined where accounts did not count
 * when it was proposed.
 */
export type Principal = ByteString | undefined;

/** The end of a lease, an alarm, a compaction that nobody asked for. No user has this name. */
export const systemUser = "" satisfies Principal;
