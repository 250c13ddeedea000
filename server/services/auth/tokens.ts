// The interface of auth token providers, and a cache of verified tokens.
import type { User } from "../../core/state/auth/user-role-codec.ts";
import type { Caller } from "./caller.ts";

export interface TokenProvider {
  /**
   * Returns the user that a token identifies. Synchronous if the token is cached.
   *
   * @throws AccessError `invalid-token`, synchronously or as a rejection.
   */
  callerOf(token: string): Caller | Promise<Caller>;
  /**
   * Issues a token for a user whose password has been verified. Returns undefined if the user has changed since, in
   * which case the password must be verified again.
   *
   * @throws AccessError `authentication-failed` if this provider cannot issue tokens.
   */
  issue(user: User): Promise<string | undefined>;
}

/** A bounded cache of verified tokens with FIFO eviction. */
export class TokenCache<Known> extends Map<string, Known> {
  override set(token: string, known: Known): this {
    if (this.size >= maxCachedTokens) this.delete(this.keys().next().value!);
    return super.set(token, known);
  }
}

const maxCachedTokens = 10_000;
