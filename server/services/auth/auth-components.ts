// Creates a member's authorizer, token provider and password hasher.
import { createHash, randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { Replica } from "../../core/replica/replica.ts";
import type { SimpleToken } from "../../core/replica/simple-token-table.ts";
import { systemUser } from "../../core/state/auth/auth-command.ts";
import type { User } from "../../core/state/auth/user-role-codec.ts";
import { Access } from "./access.ts";
import { AccessError } from "./access-error.ts";
import { AuthenticatedUser, type Caller } from "./caller.ts";
import type { JwtSignMethod } from "./jwt-sign-methods.ts";
import { Passwords } from "./passwords.ts";
import { TokenCache, type TokenProvider } from "./tokens.ts";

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

/** Each takes memory that the member's budget does not count. */
const maxPasswordThreads = 4;

/** @throws Error if the JWT keys cannot be loaded. */
export async function createAuthComponents(options: AuthComponentsOptions): Promise<AuthComponents> {
  const { replica, clock, authToken, bcryptCost: cost, electionTimeoutMs } = options;
  const tokens = await createTokenProvider(authToken, replica, clock);
  // Anyone can send logins, so they must leave a core to the thread that serves requests.
  const maxThreads = Math.max(1, Math.min(maxPasswordThreads, availableParallelism() - 1));
  return {
    access: new Access({ state: replica.machine, tokens, clock, readBarrier: () => replica.readBarrier() }),
    tokens,
    passwords: new Passwords({ clock, cost, timeoutMs: 5000 + 2 * electionTimeoutMs, maxThreads }),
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
  const tokens = new JwtTokens(replica.machine, clock, {
    signMethod,
    ttlMs,
    privateKey: read(privateKeyFile),
    publicKey: read(publicKeyFile),
  });
  await tokens.proveKeys();
  return tokens;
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

// Simple tokens in etcd's format: 16 random letters, a dot, and the Raft index of the login. Only the SHA-256 digest of
// the letters is replicated.

const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const tokenPattern = /^([A-Za-z]{16})\.([0-9]{1,16})$/;

interface KnownToken {
  readonly login: SimpleToken;
  readonly caller: Caller;
}

class SimpleTokens implements TokenProvider {
  readonly #replica: Replica;
  readonly #known = new TokenCache<KnownToken>();
  /** The logins that are being replicated, by user and password hash. */
  readonly #pending = new Map<string, Promise<string | undefined>>();

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  callerOf(token: string): Caller | Promise<Caller> {
    const known = this.#known.get(token);
    if (known === undefined) return this.#verify(token);
    if (this.#isValid(known.login)) return known.caller;
    this.#known.delete(token);
    throw new AccessError("invalid-token");
  }

  #isValid(login: SimpleToken): boolean {
    const { machine, simpleTokens: logins } = this.#replica;
    return machine.auth.user(login.name)?.passwordHash === login.passwordHash && logins.use(login);
  }

  #verify(token: string): Caller | Promise<Caller> {
    const [, secret, indexText] = tokenPattern.exec(token) ?? [];
    if (secret === undefined) throw new AccessError("invalid-token");
    const index = Number(indexText);
    const digest = digestOf(secret);
    const { machine, simpleTokens: logins } = this.#replica;
    const find = (): Caller => {
      const login = logins.find(digest);
      if (login?.index !== index || !this.#isValid(login)) throw new AccessError("invalid-token");
      const caller = new AuthenticatedUser(machine, login.name, { passwordHash: login.passwordHash });
      this.#known.set(token, { login, caller });
      return caller;
    };
    // Another member issued the token, and this member has not applied the login yet.
    if (index > machine.appliedIndex) return Promise.resolve(this.#replica.readBarrier()).then(find);
    return find();
  }

  /**
   * Concurrent logins of a user get the same token. No rate limit applies to logins, so this is what bounds their log
   * entries and tokens: there is at most one per bcrypt job.
   */
  issue(user: User): Promise<string | undefined> {
    const key = JSON.stringify([user.name, user.passwordHash]);
    return this.#pending.getOrInsertComputed(key, () => this.#propose(user).finally(() => this.#pending.delete(key)));
  }

  async #propose({ name, passwordHash }: User): Promise<string | undefined> {
    const secret = Array.from({ length: 16 }, () => letters[randomInt(letters.length)]).join("");
    const login = { kind: "login", name, passwordHash, tokenDigest: digestOf(secret) } as const;
    const { result } = await this.#replica.proposeInternal(login, systemUser);
    if (result.kind === "login") return `${secret}.${result.index}`;
    if (result.kind === "rejected" && result.error.code !== "auth-changed") throw result.error;
    return undefined;
  }
}

function digestOf(secret: string): ByteString {
  return byteStringFrom(createHash("sha256").update(secret).digest());
}
