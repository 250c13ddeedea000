// The gateway's backends, with health tracking and least-connections load balancing.

import { joinHostPort } from "../../../lib/net/host-port.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";

/** A member's address and health. */
export interface Remote {
  readonly host: string;
  readonly port: number;
  /** Number of open connections. */
  connections: number;
  /** Whether the last connection attempt failed. Such a member is tried last until it recovers. */
  isLost: boolean;
  /** Until this time, it counts as having as many connections as the busiest member. */
  penaltyEndMs: number;
}

/** A connection that ends sooner may have been rejected by a member that is still starting. */
const shortConnectionMs = 2_000;
const penaltyMs = 10_000;

export interface RemoteListOptions {
  readonly clock: Clock;
  /** Interval between probes of an unreachable member. */
  readonly retryDelayMs: number;
  /** Probes whether the member accepts connections. */
  readonly probe: (remote: Remote) => Promise<boolean>;
  readonly onChange: (remote: Remote) => void;
}

export const remoteName = ({ host, port }: Pick<Remote, "host" | "port">): string => joinHostPort(host, port);

export class RemoteList {
  readonly #options: RemoteListOptions;
  readonly #remotes: readonly Remote[];
  #next = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(addresses: readonly Pick<Remote, "host" | "port">[], options: RemoteListOptions) {
    this.#options = options;
    const distinct = new Map(addresses.map((address) => [remoteName(address), address])).values();
    this.#remotes = [...distinct].map(({ host, port }) => ({
      host,
      port,
      connections: 0,
      isLost: false,
      penaltyEndMs: 0,
    }));
  }

  get all(): readonly Remote[] {
    return this.#remotes;
  }

  /**
   * Returns the members in the order to try: reachable ones by fewest connections, round-robin among equals, and then
   * the unreachable ones, which may have recovered.
   */
  candidates(): readonly Remote[] {
    const count = this.#remotes.length;
    const start = count === 0 ? 0 : this.#next % count;
    this.#next = start + 1;
    const inTurn = [...this.#remotes.slice(start), ...this.#remotes.slice(0, start)];
    const nowMs = this.#options.clock.nowMs();
    const most = Math.max(...inTurn.map(({ connections }) => connections));
    const loadOf = ({ connections, penaltyEndMs }: Remote): number => (nowMs < penaltyEndMs ? most : connections);
    return inTurn.sort((a, b) => Number(a.isLost) - Number(b.isLost) || loadOf(a) - loadOf(b));
  }

  /**
   * Counts a connection, and returns the function to call when it ends. A member that accepts connections but serves
   * none always has the fewest, so without the penalty it would receive every new one, including every retry.
   */
  track(remote: Remote): () => void {
    const { clock } = this.#options;
    const startMs = clock.nowMs();
    remote.connections += 1;
    return () => {
      remote.connections -= 1;
      const nowMs = clock.nowMs();
      if (nowMs - startMs < shortConnectionMs) remote.penaltyEndMs = nowMs + penaltyMs;
    };
  }

  /** Records the result of a connection attempt. */
  report(remote: Remote, isReachable: boolean): void {
    if (remote.isLost === !isReachable) return;
    remote.isLost = !isReachable;
    this.#options.onChange(remote);
    if (remote.isLost) this.#scheduleProbe();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #scheduleProbe(): void {
    if (this.#isClosed) return;
    this.#timer ??= this.#options.clock.setTimer(this.#options.retryDelayMs, () => {
      this.#timer = undefined;
      void this.#probeLost();
    });
  }

  async #probeLost(): Promise<void> {
    const lost = this.#remotes.filter(({ isLost }) => isLost);
    const answers = await Promise.all(lost.map((remote) => this.#options.probe(remote)));
    lost.forEach((remote, index) => {
      if (answers[index]) this.report(remote, true);
    });
    if (this.#remotes.some(({ isLost }) => isLost)) this.#scheduleProbe();
  }
}
