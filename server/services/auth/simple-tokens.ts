// Simple tokens in etcd's format: 16 random letters, a dot, and the Raft index of the login. Only the SHA-256 digest of
// the letters is replicated.
import { createHash, randomInt } from "node:crypto";
import { type ByteString, byteStringFrom } from "../../lib/byte-string.ts";
import type { Replica } from "../../replica/replica.ts";
import type { SimpleToken } from "../../replica/simple-token-table.ts";
import { systemUser } from "../../state/auth/auth-command.ts";
import type { User } from "../../state/auth/user-role-codec.ts";
import { AccessError } from "./access-error.ts";
import { AuthenticatedUser, type Caller } from "./caller.ts";
import { TokenCache, type TokenProvider } from "./tokens.ts";

const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const tokenPattern = /^([A-Za-z]{16})\.([0-9]{1,16})$/;

interface KnownToken {
  readonly login: SimpleToken;
  readonly caller: Caller;
}

export class SimpleTokens implements TokenProvider {
  readonly #replica: Replica;
  readonly #known = new TokenCache<KnownToken>();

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

  async issue({ name, passwordHash }: User): Promise<string | undefined> {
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
