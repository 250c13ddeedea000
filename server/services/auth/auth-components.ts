// Creates a member's authorizer, token provider and password hasher.
import type { Clock } from "../../lib/clock.ts";
import type { Replica } from "../../replica/replica.ts";
import { Access } from "./access.ts";
import { Passwords } from "./passwords.ts";
import { createTokenProvider, type TokenSettings } from "./token-settings.ts";
import type { TokenProvider } from "./tokens.ts";

export interface AuthComponents {
  readonly access: Access;
  readonly tokens: TokenProvider;
  readonly passwords: Passwords;
}

export interface AuthComponentsOptions {
  readonly replica: Replica;
  readonly clock: Clock;
  readonly authToken: TokenSettings;
  /** The bcrypt cost factor for new passwords (log2 of the number of rounds). */
  readonly bcryptCost: number;
  readonly electionTimeoutMs: number;
}

/** @throws Error if the JWT keys cannot be loaded. */
export async function createAuthComponents(options: AuthComponentsOptions): Promise<AuthComponents> {
  const { replica, clock, authToken, bcryptCost: cost, electionTimeoutMs } = options;
  const tokens = await createTokenProvider(authToken, replica, clock);
  return {
    access: new Access({ state: replica.machine, tokens, clock, readBarrier: () => replica.readBarrier() }),
    tokens,
    passwords: new Passwords({ clock, cost, timeoutMs: 5000 + 2 * electionTimeoutMs }),
  };
}
