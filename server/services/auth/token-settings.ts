// Creates the token provider that --auth-token selects.

import { readFileSync } from "node:fs";
import type { Clock } from "../../lib/clock.ts";
import type { Replica } from "../../replica/replica.ts";
import { AccessError } from "./access-error.ts";
import type { JwtSignMethod } from "./jwt-sign-methods.ts";
import { SimpleTokens } from "./simple-tokens.ts";
import type { TokenProvider } from "./tokens.ts";

export type TokenSettings =
  /** Random tokens that every member keeps in memory. */
  | { readonly kind: "simple" }
  | JwtSettings
  /** Password login is disabled. */
  | { readonly kind: "none" };

export interface JwtSettings {
  readonly kind: "jwt";
  readonly signMethod: JwtSignMethod;
  /** Paths to PEM files. For HS algorithms, the private key file contains the shared secret. */
  readonly publicKeyFile: string | undefined;
  readonly privateKeyFile: string | undefined;
  readonly ttlMs: number;
}

/** @throws Error if a key cannot be read or is invalid. */
export async function createTokenProvider(
  settings: TokenSettings,
  replica: Replica,
  clock: Clock,
): Promise<TokenProvider> {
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
