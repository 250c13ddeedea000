// The simple auth tokens that are valid on this member. Every member learns of each token through the log and tracks
// its idle time locally. Tokens are not persisted: after a restart, clients authenticate again.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { CommandResult } from "../state/outcome.ts";

export interface SimpleToken {
  /** The user name. */
  readonly name: ByteString;
  /** The password hash when the token was issued. Changing the password invalidates the token. */
  readonly passwordHash: string;
  /** Log index of the authentication. The token contains it. */
  readonly index: number;
  /** When the token expires unless it is used again. */
  endsMs: number;
}

/** Maximum number of tokens. Beyond it, the oldest of the user that has the most is evicted. */
const maxLogins = 100_000;
const sweepMs = 10_000;

export class SimpleTokenTable {
  readonly #clock: Clock;
  readonly #ttlMs: number;
  /** Keyed by the token's digest. */
  readonly #logins = new Map<ByteString, SimpleToken>();
  /** The digests of each user's tokens, oldest first. */
  readonly #digestsByUser = new Map<ByteString, Set<ByteString>>();
  #timer: Timer | undefined;

  /** @param ttlMs How long a token stays valid after its last use. */
  constructor(clock: Clock, ttlMs: number) {
    this.#clock = clock;
    this.#ttlMs = ttlMs;
  }

  /** Call for every applied command, whichever member proposed it. */
  onResult(result: CommandResult): void {
    if (result.kind !== "login") return;
    const { name, passwordHash, tokenDigest } = result.login;
    if (this.#logins.has(tokenDigest)) this.#delete(tokenDigest);
    if (this.#logins.size >= maxLogins) this.#evict();
    this.#digestsByUser.getOrInsertComputed(name, () => new Set()).add(tokenDigest);
    const endsMs = this.#clock.nowMs() + this.#ttlMs;
    this.#logins.set(tokenDigest, { name, passwordHash, index: result.index, endsMs });
    this.#timer ??= this.#clock.setTimer(sweepMs, () => this.#sweep());
  }

  /** A user that logs in again and again must not invalidate the tokens of others. */
  #evict(): void {
    let most = new Set<ByteString>();
    for (const digests of this.#digestsByUser.values()) if (digests.size > most.size) most = digests;
    this.#delete(most.values().next().value!);
  }

  #delete(digest: ByteString): void {
    const { name } = this.#logins.get(digest)!;
    const digests = this.#digestsByUser.get(name)!;
    this.#logins.delete(digest);
    digests.delete(digest);
    if (digests.size === 0) this.#digestsByUser.delete(name);
  }

  find(tokenDigest: ByteString): SimpleToken | undefined {
    return this.#logins.get(tokenDigest);
  }

  /** Resets the token's TTL. Returns false if it has already expired. */
  use(login: SimpleToken): boolean {
    const nowMs = this.#clock.nowMs();
    if (login.endsMs <= nowMs) return false;
    login.endsMs = nowMs + this.#ttlMs;
    return true;
  }

  #sweep(): void {
    const nowMs = this.#clock.nowMs();
    for (const [digest, { endsMs }] of this.#logins) if (endsMs <= nowMs) this.#delete(digest);
    this.#timer = this.#logins.size === 0 ? undefined : this.#clock.setTimer(sweepMs, () => this.#sweep());
  }

  close(): void {
    this.#timer?.cancel();
    this.#logins.clear();
    this.#digestsByUser.clear();
  }
}
