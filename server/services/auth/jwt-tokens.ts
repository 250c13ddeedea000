// JWT auth tokens. Any member or external program with the key can verify them. A token contains the auth revision at
// which it was issued, so clients must authenticate again after an auth change.
import { createPrivateKey, createPublicKey, type KeyObject } from "node:crypto";
import { errors, jwtVerify, SignJWT } from "jose";
import { decodeLossily } from "../../../lib/text/decode.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { AuthState } from "../../core/state/auth/authorize.ts";
import { nameOfText, textOfName, type User } from "../../core/state/auth/user-role-codec.ts";
import { AccessError } from "./access-error.ts";
import { AuthenticatedUser, type Caller } from "./caller.ts";
import type { JwtSignMethod } from "./jwt-sign-methods.ts";
import { TokenCache, type TokenProvider } from "./tokens.ts";

export interface JwtKeys {
  readonly signMethod: JwtSignMethod;
  /** A PEM private key, or the shared secret for HS algorithms. Without it, tokens can be verified but not issued. */
  readonly privateKey: Uint8Array | undefined;
  /** A PEM public key. Default: derived from the private key. */
  readonly publicKey: Uint8Array | undefined;
  readonly ttlMs: number;
}

interface KnownToken {
  readonly caller: Caller;
  readonly expiresAtMs: number;
}

type Key = KeyObject | Uint8Array;

export class JwtTokens implements TokenProvider {
  readonly #state: AuthState;
  readonly #clock: Clock;
  readonly #keys: JwtKeys;
  readonly #signingKey: Key | undefined;
  readonly #verifyingKey: Key;
  readonly #known = new TokenCache<KnownToken>();

  /** @throws Error if a key is missing, malformed or of the wrong type for the algorithm. */
  constructor(state: AuthState, clock: Clock, keys: JwtKeys) {
    this.#state = state;
    this.#clock = clock;
    this.#keys = keys;
    const { signing, verifying } = readKeys(keys);
    this.#signingKey = signing;
    this.#verifyingKey = verifying;
  }

  /**
   * Signs and verifies a token. The library checks the size and curve of a key only when it uses it, which would otherwise
   * be at the first login.
   *
   * @throws Error if a key does not work with the algorithm.
   */
  async proveKeys(): Promise<void> {
    const { signMethod: alg } = this.#keys;
    const verify = (token: string) => jwtVerify(token, this.#verifyingKey, { algorithms: [alg] });
    if (this.#signingKey !== undefined) {
      await verify(await new SignJWT({}).setProtectedHeader({ alg }).sign(this.#signingKey));
      return;
    }
    // Nothing valid can be signed without the private key. A usable public key gets as far as rejecting the signature.
    const parts = [JSON.stringify({ alg }), "{}", "signature"].map((part) => Buffer.from(part).toString("base64url"));
    await verify(parts.join(".")).catch((error: unknown) => {
      if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
    });
  }

  callerOf(token: string): Caller | Promise<Caller> {
    const known = this.#known.get(token);
    if (known === undefined) return this.#verify(token);
    if (known.expiresAtMs > this.#clock.wallMs()) return known.caller;
    this.#known.delete(token);
    throw new AccessError("invalid-token");
  }

  async #verify(token: string): Promise<Caller> {
    const currentDate = new Date(this.#clock.wallMs());
    const { signMethod } = this.#keys;
    const verified = await jwtVerify(token, this.#verifyingKey, { algorithms: [signMethod], currentDate }).catch(() => {
      // Do not reveal why verification failed, since that would help an attacker.
      throw new AccessError("invalid-token");
    });
    const { username, revision, exp } = verified.payload;
    if (typeof username !== "string" || username === "" || typeof revision !== "number" || exp === undefined) {
      throw new AccessError("invalid-token");
    }
    const caller = new AuthenticatedUser(this.#state, nameOfText(username), { authRevision: revision });
    this.#known.set(token, { caller, expiresAtMs: exp * 1000 });
    return caller;
  }

  async issue(user: User): Promise<string | undefined> {
    const { auth } = this.#state;
    if (this.#signingKey === undefined) throw new AccessError("authentication-failed");
    if (auth.user(user.name)?.passwordHash !== user.passwordHash) return undefined;
    const expires = Math.ceil((this.#clock.wallMs() + this.#keys.ttlMs) / 1000);
    return new SignJWT({ username: textOfName(user.name), revision: auth.revision, exp: expires })
      .setProtectedHeader({ alg: this.#keys.signMethod, typ: "JWT" })
      .sign(this.#signingKey);
  }
}

/** The `asymmetricKeyType` values that each algorithm family accepts. */
const keyTypes: { readonly [prefix: string]: readonly string[] } = {
  RS: ["rsa"],
  PS: ["rsa", "rsa-pss"],
  ES: ["ec"],
  Ed: ["ed25519"],
};

function readKeys({ signMethod, privateKey, publicKey }: JwtKeys): { signing: Key | undefined; verifying: Key } {
  if (signMethod.startsWith("HS")) {
    if (privateKey === undefined || privateKey.length === 0) throw new Error(`${signMethod} requires priv-key`);
    return { signing: privateKey, verifying: privateKey };
  }
  const signing = privateKey && createPrivateKey(decodeLossily(privateKey));
  const derived = signing && createPublicKey(signing);
  const verifying = publicKey === undefined ? derived : createPublicKey(decodeLossily(publicKey));
  if (verifying === undefined) throw new Error(`${signMethod} requires pub-key or priv-key`);
  if (derived !== undefined && !derived.equals(verifying)) throw new Error("pub-key does not match priv-key");
  const types = keyTypes[signMethod.slice(0, 2)] ?? [];
  const { asymmetricKeyType: type = "unknown" } = verifying;
  if (!types.includes(type)) throw new Error(`${signMethod} requires a key of type ${types.join(" or ")}, got ${type}`);
  return { signing, verifying };
}
