// Creates a member's authorizer, token provider and password hasher.
import { readFileSync } from "node:fs";
import type { Clock } from "../../lib/clock.ts";
import type { Replica } from "../../replica/replica.ts";
import { Access } from "./access.ts";
import { AccessError } from "./access-error.ts";
import type { JwtSignMethod } from "./jwt-sign-methods.ts";
import { Passwords } from "./passwords.ts";
import { SimpleTokens } from "./simple-tokens.ts";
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

// Creates the token provider that --auth-token selects.

export type TokenSettings =
  /** Random tokens that every member keeps in memory. */
  | { readonly kind: "simple" }
  | JwtSettings
  /** Password login is disabled. */
  | { readonly kind: "none" };

interface JwtSettings {
  readonly kind: "jwt";
  readonly signMethod: JwtSignMethod;
  /** Paths to PEM files. For HS algorithms, the private key file contains the shared secret. */
  readonly publicKeyFile: string | undefined;
  readonly privateKeyFile: string | undefined;
  readonly ttlMs: number;
}

/** @throws Error if a key cannot be read or is invalid. */
async function createTokenProvider(settings: TokenSettings, replica: Replica, clock: Clock): Promise<TokenProvider> {
  if (settings.kind === "simple") return new SimpleTokens(replica);
  if (settings.kind === "none") return noTokens;
  const { signMethod, ttlMs, privateKeyFile, publicKeyFile } = settings;
  const read = (file: string | undefined): Uint8Array | undefined =>
    file === undefined ? undefined : readFileSync(file);
  // Load the JWT library lazily: it is slow to import and rarely used.
  const { JwtTokens } = await import("./jwt-tokens.ts");
  return new JwtTokens(replica.machine, clock, {
    signMethod,
    ttlMs,
    privateKey: read(privateKeyFile),
    publicKey: read(publicKeyFile),
  });
}

// The token provider for `--auth-token=''`. Password login is disabled, so users need client certificates.

export const noTokens: TokenProvider = {
  callerOf: () => {
    throw new AccessError("invalid-token");
  },
  issue: async () => {
    throw new AccessError("authentication-failed");
  },
};
