// What a user gets for its password, and shows with every call.
import type { User } from "../../state/auth/user-role-codec.ts";
import type { Caller } from "./caller.ts";

export interface TokenProvider {
  /**
   * Who shows this token. At once where it was shown before.
   * @throws AccessError `invalid-token`, at once or later.
   */
  callerOf(token: string): Caller | Promise<Caller>;
  /**
   * A token for a user that has shown its password; undefined where the user was changed meanwhile, so that the password
   * is to be looked at again.
   * @throws AccessError `authentication-failed` where no tokens are given.
   */
  issue(user: User): Promise<string | undefined>;
}

/** Tokens that were found to be good, by their text; the oldest go when there are too many. */
export class TokenCache<Known> {
  readonly #byToken = new Map<string, Known>();

  get(token: string): Known | undefined {
    return this.#byToken.get(token);
  }

  set(token: string, known: Known): void {
    if (this.#byToken.size >= maxCachedTokens) {
      for (const oldest of this.#byToken.keys()) {
        this.#byToken.delete(oldest);
        break;
      }
    }
    this.#byToken.set(token, known);
  }

  delete(token: string): void {
    this.#byToken.delete(token);
  }
}

const maxCachedTokens = 10_000;
