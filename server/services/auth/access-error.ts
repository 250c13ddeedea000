// Why somebody is not let in, before anything is known of what it wants.

/**
 * - `invalid-token`: it is none of ours, or has ended.
 * - `authentication-failed`: there is no such user, or it has another password. Which of the two is nobody's business.
 * - `no-password`: the user has no password to log in with.
 * - `password-too-long`: bcrypt would leave its end out.
 * - `name-too-long`: of a user or a role.
 * - `role-empty`, `permission-missing`: a request lacks what it is about.
 */
export type AccessErrorCode =
  | "invalid-token"
  | "authentication-failed"
  | "no-password"
  | "password-too-long"
  | "name-too-long"
  | "role-empty"
  | "permission-missing";

export class AccessError extends Error {
  override readonly name = "AccessError";
  readonly code: AccessErrorCode;

  constructor(code: AccessErrorCode) {
    super(code);
    this.code = code;
  }
}
