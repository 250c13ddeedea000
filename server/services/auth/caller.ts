// Who calls, as far as the member knows, and whether it may do what it wants. Asked anew whenever a request has waited:
// rights may have been taken back meanwhile.
import type { ByteString } from "../../lib/byte-string.ts";
import type { Principal } from "../../state/auth/auth-command.ts";
import { type AccessRequest, type AuthState, authorize } from "../../state/auth/authorize.ts";
import { StateError } from "../../state/errors.ts";
import { AccessError } from "./access-error.ts";

export interface Caller {
  /** Who is named as the author of what it writes. */
  readonly principal: Principal;
  /**
   * @throws StateError `permission-denied`, `auth-changed`, `user-empty`
   * @throws AccessError `invalid-token` if the user's password has changed since the login.
   */
  check(request: AccessRequest | "user" | "root"): void;
  /** Like `check`, for a stream that was already authorized: the expiry of the caller's token does not end it. */
  recheck(request: AccessRequest): void;
}

/** Somebody that did not say who it is. It may do everything while accounts are off, and nothing while they are on. */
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

/** What a token says about its login: a simple token names the password hash, a JWT the auth revision. */
export type TokenOrigin = { readonly passwordHash: string } | { readonly authRevision: number };

/** A user that has shown who it is. */
export class AuthenticatedUser implements Caller {
  readonly principal: ByteString;
  readonly #state: AuthState;
  /** Later auth changes invalidate the caller's access to keys. Infinite if they do not. */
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
    // While no auth change is newer than a JWT, the stored password is the one it was issued for. Access to keys is
    // only granted in that state, so the hash is known for every watch.
    if (Number.isFinite(this.#authRevision) && this.#authRevision >= auth.revision) this.#passwordHash = current;
    if (this.#passwordHash !== undefined && this.#passwordHash !== current) throw new AccessError("invalid-token");
  }
}
