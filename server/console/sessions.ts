// Login sessions. The browser holds only a random session ID, in an HttpOnly cookie. The user's client, which holds the
// password in memory, stays on the server.
import { randomBytes } from "node:crypto";
import type { Client } from "../../sdk/index.ts";
import type { Clock, Timer } from "../lib/clock.ts";

export interface Login {
  readonly id: string;
  readonly user: string;
  readonly client: Client;
}

interface Kept extends Login {
  readonly sinceMs: number;
  usedAtMs: number;
}

export interface LoginRules {
  /** A session expires after this long without user activity. */
  readonly idleMsMax: number;
  /** A session expires this long after login, regardless of activity. */
  readonly ageMsMax: number;
}

/** Large enough for a team, and small enough that the connections do not burden the cluster. */
const loginsMax = 200;
/** Per-user limit, so that repeated logins evict only that user's own sessions. */
const loginsOfUserMax = 20;
const sweepMs = 30_000;
const idBytes = 32;

export class Logins {
  readonly #clock: Clock;
  readonly #rules: LoginRules;
  readonly #logins = new Map<string, Kept>();
  #sweeper: Timer;

  constructor(clock: Clock, rules: LoginRules) {
    this.#clock = clock;
    this.#rules = rules;
    this.#sweeper = this.#startSweeper();
  }

  add(user: string, client: Client): Login {
    const nowMs = this.#clock.nowMs();
    const login: Kept = {
      id: randomBytes(idBytes).toString("base64url"),
      user,
      client,
      sinceMs: nowMs,
      usedAtMs: nowMs,
    };
    const own = [...this.#logins.values()].filter((one) => one.user === user);
    if (own.length >= loginsOfUserMax) this.end(leastUsed(own).id);
    else if (this.#logins.size >= loginsMax) this.end(leastUsed([...this.#logins.values()]).id);
    this.#logins.set(login.id, login);
    return login;
  }

  /**
   * Returns the session unless it has expired. `isUserActivity` resets the idle timeout; it is false for background
   * polling.
   */
  find(id: string | undefined, isTouched: boolean): Login | undefined {
    const login = id === undefined ? undefined : this.#logins.get(id);
    if (login === undefined) return undefined;
    if (this.#isOver(login)) {
      this.end(login.id);
      return undefined;
    }
    if (isTouched) login.usedAtMs = this.#clock.nowMs();
    return login;
  }

  /** Deletes the session and closes its client, which cancels its requests and watches. */
  end(id: string): void {
    const login = this.#logins.get(id);
    this.#logins.delete(id);
    void login?.client.close();
  }

  async close(): Promise<void> {
    this.#sweeper.cancel();
    const clients = [...this.#logins.values()].map(({ client }) => client);
    this.#logins.clear();
    await Promise.all(clients.map((client) => client.close()));
  }

  #isOver({ sinceMs, usedAtMs }: Kept): boolean {
    const nowMs = this.#clock.nowMs();
    return nowMs - usedAtMs > this.#rules.idleMsMax || nowMs - sinceMs > this.#rules.ageMsMax;
  }

  #startSweeper(): Timer {
    return this.#clock.setTimer(sweepMs, () => {
      for (const login of [...this.#logins.values()]) if (this.#isOver(login)) this.end(login.id);
      this.#sweeper = this.#startSweeper();
    });
  }
}

const leastUsed = (logins: readonly Kept[]): Kept => logins.reduce((a, b) => (a.usedAtMs <= b.usedAtMs ? a : b));
