// Logins that count on this member: every member hears of each through the log, and each counts for itself how long one was
// not used. They are not part of the state: a login that a restart loses is made again.
import type { ByteString } from "../lib/byte-string.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { CommandResult } from "../state/outcome.ts";

export interface Login {
  /** The user. */
  readonly name: ByteString;
  /** The password that it was made with. With another one it does not count any more. */
  readonly passwordHash: string;
  /** Where it stands in the log; the token names it. */
  readonly index: number;
  /** When it ends, unless it is used before. */
  endsMs: number;
}

/** Logins that are kept. With more, the oldest go. */
const loginsMax = 100_000;
const sweepMs = 10_000;

export class LoginTable {
  readonly #clock: Clock;
  readonly #ttlMs: number;
  /** By the digest of the token. */
  readonly #logins = new Map<ByteString, Login>();
  #timer: Timer | undefined;

  /** @param ttlMs How long a login counts after its last use. */
  constructor(clock: Clock, ttlMs: number) {
    this.#clock = clock;
    this.#ttlMs = ttlMs;
  }

  /** A command was applied, whoever proposed it. */
  onResult(result: CommandResult): void {
    if (result.kind !== "login") return;
    const { name, passwordHash, tokenDigest } = result.login;
    if (this.#logins.size >= loginsMax) {
      for (const oldest of this.#logins.keys()) {
        this.#logins.delete(oldest);
        break;
      }
    }
    const endsMs = this.#clock.nowMs() + this.#ttlMs;
    this.#logins.set(tokenDigest, { name, passwordHash, index: result.index, endsMs });
    this.#timer ??= this.#clock.setTimer(sweepMs, () => this.#sweep());
  }

  find(tokenDigest: ByteString): Login | undefined {
    return this.#logins.get(tokenDigest);
  }

  /** Gives a login its full time again; false when it has ended. */
  use(login: Login): boolean {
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
