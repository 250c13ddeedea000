// The simple auth tokens that are valid on this member. Every member learns of each token through the log and tracks
// its idle time locally. Tokens are not persisted: after a restart, clients authenticate again.
import type { ByteString } from "../../lib/byte-string.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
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

/** Maximum number of tokens. Beyond it, the oldest is evicted. */
const maxLogins = 100_000;
const sweepMs = 10_000;

export class SimpleTokenTable {
  readonly #clock: Clock;
  readonly #ttlMs: number;
  /** Keyed by the token's digest. */
  readonly #logins = new Map<ByteString, SimpleToken>();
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
    // The map iterates in insertion order, so this evicts the oldest login.
    if (this.#logins.size >= maxLogins) this.#logins.delete(this.#logins.keys().next().value!);
    const endsMs = this.#clock.nowMs() + this.#ttlMs;
    this.#logins.set(tokenDigest, { name, passwordHash, index: result.index, endsMs });
    this.#timer ??= this.#clock.setTimer(sweepMs, () => this.#sweep());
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
    for (const [digest, { endsMs }] of this.#logins) if (endsMs <= nowMs) this.#logins.delete(digest);
    this.#timer = this.#logins.size === 0 ? undefined : this.#clock.setTimer(sweepMs, () => this.#sweep());
  }

  close(): void {
    this.#timer?.cancel();
    this.#logins.clear();
  }
}
