// Authentication failures, and invalid arguments to the Auth service.
import { CodedError } from "../../../lib/coded-error.ts";

/**
 * - `invalid-token`: the token is unknown, malformed or expired.
 * - `authentication-failed`: the user does not exist or the password is wrong. The two cases are deliberately not
 *   distinguished.
 * - `no-password`: the user was created without a password.
 * - `password-disabled`: a password was set for such a user.
 * - `password-hashed`: the request relies on `hashedPassword`, which is not supported.
 * - `password-too-long`: bcrypt would truncate the password.
 * - `name-too-long`: a user or role name exceeds the limit.
 * - `role-empty`, `permission-missing`: a required request field is missing.
 */
export type AccessErrorCode =
  | "invalid-token"
  | "authentication-failed"
  | "no-password"
  | "password-disabled"
  | "password-hashed"
  | "password-too-long"
  | "name-too-long"
  | "role-empty"
  | "permission-missing";

export class AccessError extends CodedError<AccessErrorCode> {
  override readonly name = "AccessError";
}
