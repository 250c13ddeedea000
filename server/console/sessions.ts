// Who is logged in. The browser holds a random name for its login and nothing else, in a cookie that scripts cannot read; the
// client that acts for the person, and knows the password for as long as that takes, is here.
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
  /** Nobody has touched the page for so long. */
  readonly idleMsMax: number;
  /** However busy somebody is. */
  readonly ageMsMax: number;
}

/** More than a team; fewer than would matter to the cluster. */
const loginsMax = 200;
/** Of one account: whoever logs in again and again ends their own logins, and nobody else's. */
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

  /** `isTouched`: the person did something, rather than the page by itself. */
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

  /** Whatever its client was doing ends. */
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
