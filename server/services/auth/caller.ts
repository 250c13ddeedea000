// The identity behind a request, and its permission checks. Handlers check again after waiting, because permissions may
// have been revoked in the meantime.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Principal } from "../../core/state/auth/auth-command.ts";
import { type AccessRequest, type AuthState, authorize } from "../../core/state/auth/authorize.ts";
import { StateError } from "../../core/state/errors.ts";
import { AccessError } from "./access-error.ts";

export interface Caller {
  /** The user name recorded with the caller's proposals. Undefined for an anonymous caller. */
  readonly principal: Principal;
  /**
   * @throws StateError `permission-denied`, `auth-changed`, `user-empty`
   * @throws AccessError `invalid-token` if the user's password has changed since the login.
   */
  check(request: AccessRequest | "user" | "root"): void;
  /** Like `check`, for a stream that was already authorized. The expiry of the caller's token does not end it. */
  recheck(request: AccessRequest): void;
}

/** A caller without credentials. It is allowed everything while auth is disabled, and nothing while it is enabled. */
export class AnonymousUser implements Caller {
  readonly principal = undefined;
  readonly #state: AuthState;

  constructor(state: AuthState) {
    this.#state = state;
  }

  check(): void {
    if (this.#state.auth.isEnabled) throw new StateError("user-empty");
  }

  recheck(): void {
    this.check();
  }
}

/** The auth state that a token was issued for: the password hash for a simple token, or the auth revision for a JWT. */
export type TokenOrigin = { readonly passwordHash: string } | { readonly authRevision: number };

/** A user identified by a token or a client certificate. */
export class AuthenticatedUser implements Caller {
  readonly principal: ByteString;
  readonly #state: AuthState;
  /**
   * The auth revision of the caller's JWT. A later auth change invalidates its access to keys. Infinity for other
   * callers.
   */
  readonly #authRevision: number = Number.POSITIVE_INFINITY;
  /** The password hash at the time of the login, if known. */
  #passwordHash: string | undefined;

  /** @param origin Omitted for a user identified by a certificate, who is not affected by password changes. */
  constructor(state: AuthState, name: ByteString, origin?: TokenOrigin) {
    this.#state = state;
    this.principal = name;
    if (origin === undefined) return;
    if ("passwordHash" in origin) this.#passwordHash = origin.passwordHash;
    else this.#authRevision = origin.authRevision;
  }

  check(request: AccessRequest | "user" | "root"): void {
    const { auth } = this.#state;
    if (!auth.isEnabled) return;
    if (typeof request !== "string") {
      if (this.#authRevision < auth.revision) throw new StateError("auth-changed");
      this.recheck(request);
      return;
    }
    const rights = auth.permissionsOf(this.principal);
    if (rights === undefined || (request === "root" && !rights.isRoot)) throw new StateError("permission-denied");
    this.#checkPassword();
  }

  recheck(request: AccessRequest): void {
    if (!this.#state.auth.isEnabled) return;
    authorize(this.#state, this.principal, request);
    this.#checkPassword();
  }

  #checkPassword(): void {
    const { auth } = this.#state;
    const current = auth.permissionsOf(this.principal)?.user.passwordHash;
    if (Number.isFinite(this.#authRevision)) {
      // A JWT that is not older than the stored password was issued for it. Remember that hash, so that the caller's
      // watches outlast the installation of a snapshot, after which the password's age is unknown.
      if (this.#authRevision >= auth.passwordRevisionOf(this.principal)) this.#passwordHash = current;
      else if (this.#passwordHash === undefined) throw new AccessError("invalid-token");
    }
    if (this.#passwordHash !== undefined && this.#passwordHash !== current) throw new AccessError("invalid-token");
  }
}
