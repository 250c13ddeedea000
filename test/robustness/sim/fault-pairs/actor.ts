// A client in a process of its own, with what it has left running.
import { getEventListeners } from "node:events";
import type { Clock } from "../../../../lib/time/clock.ts";
import { defaultSession, type Session } from "../../../../recipes/index.ts";
import { sessionsOf } from "../../../../recipes/session/session-source.ts";
import { Client } from "../../../../sdk/index.ts";
import type { Dial } from "../../../../sdk/internal/transport.ts";
import { startProcess } from "../recipes/app.ts";
import type { Route } from "../recipes/client-network.ts";
import type { SimProcess } from "../sim-process.ts";
import { type Stage, ttlMs } from "./stage.ts";

export const sessionOptions = { ttl: `${ttlMs / 1000}s` } as const;

export class Actor {
  readonly name: string;
  readonly client: Client;
  readonly process: SimProcess;
  readonly route: Route;
  readonly sessions = new Set<Session>();
  /** The calls that wait for a lock, oldest first, with the times at which they time out. */
  readonly waiters = new Map<AbortController, number>();
  /** The signal of each call so far. */
  readonly signals: AbortSignal[] = [];
  readonly timers = new Set<{ readonly delayMs: number }>();
  readonly #stage: Stage;

  constructor(stage: Stage, name: string, injector?: { wrap(actor: Actor, dial: Dial): Dial }) {
    const { process, options } = startProcess(stage.network, stage.random.fork(name));
    const setTimer: Clock["setTimer"] = (delayMs, callback) => {
      const entry = { delayMs };
      this.timers.add(entry);
      const timer = process.clock.setTimer(delayMs, () => {
        this.timers.delete(entry);
        callback();
      });
      return { cancel: () => void (this.timers.delete(entry) && timer.cancel()) };
    };
    const dial = stage.network.dialFrom(process);
    this.#stage = stage;
    this.name = name;
    this.process = process;
    this.route = stage.network.route(stage.member);
    this.client = new Client({
      ...options,
      endpoints: this.route.endpoint,
      followMembership: false,
      // The session of a client without faults is never lost, so its renewals would only take time.
      session: injector === undefined ? { ttl: "60s" } : sessionOptions,
      clock: { ...process.clock, setTimer },
      dial: injector?.wrap(this, dial) ?? dial,
    });
  }

  async openSession(): Promise<void> {
    this.sessions.add(await defaultSession(this.client));
  }

  /** Returns the default session without opening one, and remembers it. */
  currentSession(): Session | undefined {
    const { current } = sessionsOf(this.client, undefined);
    if (current !== undefined) this.sessions.add(current);
    return current;
  }

  get hasLostSession(): boolean {
    return [...this.sessions].some(({ signal }) => signal.aborted);
  }

  /** The listeners on the sessions that are still open. */
  get sessionListeners(): number {
    return [...this.sessions]
      .filter(({ signal }) => !signal.aborted)
      .flatMap((open) => [
        getEventListeners(open.signal, "abort"),
        open.listeners("state"),
        open.listeners("close"),
        [...(open.ended.callbacks?.keys() ?? [])],
      ])
      .flat().length;
  }

  oldestWaiter(): AbortController | undefined {
    return [...this.waiters.keys()].find(({ signal }) => !signal.aborted);
  }

  /** The time until the next waiting call times out. */
  msUntilTimeout(): number {
    return this.waiters.size === 0 ? 0 : Math.max(0, Math.min(...this.waiters.values()) - this.#stage.nowMs);
  }

  onRenewal(leaseId: bigint): void {
    const isLost = [...this.sessions].some(({ id, state }) => id === leaseId && state === "lost");
    this.#stage.check(!isLost, "rule 2: a lost session is renewed", this.name);
  }
}
