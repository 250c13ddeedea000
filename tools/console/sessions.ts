// Login sessions. The browser holds only a random session ID, in an HttpOnly cookie. The user's client, which holds the
// password in memory, stays on the server.
import { randomBytes } from "node:crypto";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { repeat } from "../../lib/time/timers.ts";
import type { Client } from "../../sdk/index.ts";

export interface Session {
  readonly id: string;
  readonly user: string;
  readonly client: Client;
}

interface StoredSession extends Session {
  readonly sinceMs: number;
  usedAtMs: number;
}

export interface SessionLimits {
  /** A session expires after this long without user activity. */
  readonly idleTimeoutMs: number;
  /** A session expires this long after login, regardless of activity. */
  readonly maxAgeMs: number;
}

/** Large enough for a team, and small enough that the connections do not burden the cluster. */
const maxSessions = 200;
/** Per-user limit, so that repeated logins evict only that user's own sessions. */
const maxSessionsPerUser = 20;
const sweepMs = 30_000;
const idBytes = 32;

export class SessionStore {
  readonly #clock: Clock;
  readonly #limits: SessionLimits;
  readonly #sessions = new Map<string, StoredSession>();
  readonly #sweeper: Timer;

  constructor(clock: Clock, limits: SessionLimits) {
    this.#clock = clock;
    this.#limits = limits;
    this.#sweeper = repeat(this.#clock, sweepMs, () => {
      for (const session of [...this.#sessions.values()]) if (this.#isExpired(session)) this.delete(session.id);
    });
  }

  add(user: string, client: Client): Session {
    const nowMs = this.#clock.nowMs();
    const session: StoredSession = {
      id: randomBytes(idBytes).toString("base64url"),
      user,
      client,
      sinceMs: nowMs,
      usedAtMs: nowMs,
    };
    const own = [...this.#sessions.values()].filter((one) => one.user === user);
    if (own.length >= maxSessionsPerUser) this.delete(leastRecentlyUsed(own).id);
    else if (this.#sessions.size >= maxSessions) this.delete(leastRecentlyUsed([...this.#sessions.values()]).id);
    this.#sessions.set(session.id, session);
    return session;
  }

  /**
   * Returns the session unless it has expired. `isUserActivity` resets the idle timeout; it is false for background
   * polling.
   */
  find(id: string | undefined, isUserActivity: boolean): Session | undefined {
    const session = id === undefined ? undefined : this.#sessions.get(id);
    if (session === undefined) return undefined;
    if (this.#isExpired(session)) {
      this.delete(session.id);
      return undefined;
    }
    if (isUserActivity) session.usedAtMs = this.#clock.nowMs();
    return session;
  }

  /** Deletes the session and closes its client, which cancels its requests and watches. */
  delete(id: string): void {
    const session = this.#sessions.get(id);
    this.#sessions.delete(id);
    void session?.client.close();
  }

  async close(): Promise<void> {
    this.#sweeper.cancel();
    const clients = [...this.#sessions.values()].map(({ client }) => client);
    this.#sessions.clear();
    await Promise.all(clients.map((client) => client.close()));
  }

  #isExpired({ sinceMs, usedAtMs }: StoredSession): boolean {
    const nowMs = this.#clock.nowMs();
    return nowMs - usedAtMs > this.#limits.idleTimeoutMs || nowMs - sinceMs > this.#limits.maxAgeMs;
  }
}

const leastRecentlyUsed = (sessions: readonly StoredSession[]): StoredSession =>
  sessions.reduce((a, b) => (a.usedAtMs <= b.usedAtMs ? a : b));
