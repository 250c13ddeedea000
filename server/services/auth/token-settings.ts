// The kind of tokens that a member was told to give.
import { readFileSync } from "node:fs";
import type { Clock } from "../../lib/clock.ts";
import type { Replica } from "../../replica/replica.ts";
import type { JwtSignMethod } from "./jwt-sign-methods.ts";
import { noTokens } from "./no-tokens.ts";
import { SimpleTokens } from "./simple-tokens.ts";
import type { TokenProvider } from "./tokens.ts";

export type TokenSettings =
  /** Letters that every member keeps in memory. */
  | { readonly kind: "simple" }
  | JwtSettings
  /** Nobody logs in with a password. */
  | { readonly kind: "none" };

export interface JwtSettings {
  readonly kind: "jwt";
  readonly signMethod: JwtSignMethod;
  /** PEM files; for HS methods the private one holds the shared secret. */
  readonly publicKeyFile: string | undefined;
  readonly privateKeyFile: string | undefined;
  readonly ttlMs: number;
}

/** @throws Error when a key cannot be read or used; the text says which. */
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
  // Its library takes longer to load than many a member to start, and few members use it.
  const { JwtTokens } = await import("./jwt-tokens.ts");
  return new JwtTokens(replica.machine, clock, {
    signMethod,
    ttlMs,
    privateKey: read(privateKeyFile),
    publicKey: read(publicKeyFile),
  });
}
