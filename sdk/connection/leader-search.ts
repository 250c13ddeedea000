// Moves a client away from members that have no leader. Such a member may be partitioned from its peers, but it also may
// be in an election, or the whole cluster may have lost its quorum. Its connection therefore stays in use until another
// connection has shown a leader that this member does not know. That may be a new one to the same address, which a balancer
// gives to another member.
import { type CancelSignal, createDeferred } from "../internal/abort.ts";
import { runDetached } from "../internal/async-context.ts";
import { backoffMs } from "../internal/backoff.ts";
import { type Clock, sleep, waitAtMost } from "../internal/clock.ts";
import type { Random } from "../internal/random.ts";
import type { Connection } from "./connection.ts";
import type { Endpoint } from "./endpoint.ts";

export interface LeaderSearchOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly closing: AbortSignal;
  readonly endpoints: () => readonly Endpoint[];
  readonly fallbacks: () => readonly Endpoint[];
  /** Makes a linearizable read if the client can. Never rejects. */
  readonly hasQuorum: (connection: Connection) => Promise<boolean>;
  /** Called with an endpoint whose member has a leader, before the other connections are abandoned. */
  readonly onFound: (endpoint: Endpoint) => void;
  /** Called with each endpoint that the search has connected, which is spare unless it is now in use. */
  readonly onSpare: (endpoint: Endpoint) => void;
}

/** The delay between rounds. Each round may open a connection to every endpoint. */
const backoff = { initialMs: 100, maxMs: 3000 };
/** The longest wait of a call, after which it is sent to a member without a leader. */
const maxWaitMs = 1000;
/** The time limit of each request that compares two members. */
const comparisonTimeoutMs = 1000;
/** A search that finds no leader for this long has outlasted an election, and has tried every endpoint several times. */
const minFailedSearchMs = 2500;

export class LeaderSearch {
  readonly #options: LeaderSearchOptions;
  /** The connections without a leader. The search runs while there are any. */
  readonly #leaderless = new Map<Connection, Endpoint>();
  /** Aborts when the current search ends. */
  #running: AbortController | undefined;
  #ended = createDeferred<void>();
  #failsAtMs = 0;

  constructor(options: LeaderSearchOptions) {
    this.#options = options;
  }

  /** Call it when the member on a connection is found to have no leader, or to have one again. */
  update(endpoint: Endpoint, connection: Connection): void {
    this.#leaderless.set(connection, endpoint);
    this.#prune();
    if (this.#leaderless.size > 0 && this.#running === undefined) void runDetached(() => this.#run());
  }

  /** Whether no endpoint has shown a leader for a while. The search continues nevertheless. */
  get hasFailed(): boolean {
    return this.#running !== undefined && this.#options.clock.nowMs() >= this.#failsAtMs;
  }

  /** Waits until `connection` has a leader or has been replaced, but for at most half of `timeoutMs`. Never rejects. */
  async wait(connection: Connection, timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    if (!this.#leaderless.has(connection)) return;
    void connection.liveness.checkLeader();
    await waitAtMost(this.#options.clock, this.#ended.promise, Math.min(maxWaitMs, timeoutMs / 2), signal);
  }

  /** Forgets the connections that have closed or have a leader again, and ends the search if none is left. */
  #prune(): void {
    for (const connection of this.#leaderless.keys())
      if (!connection.isUsable || !connection.liveness.isLeaderless) this.#leaderless.delete(connection);
    if (this.#leaderless.size > 0 || this.#running === undefined) return;
    this.#running.abort();
    this.#running = undefined;
    this.#ended.resolve();
  }

  async #run(): Promise<void> {
    const { clock, random, closing } = this.#options;
    this.#running = new AbortController();
    this.#ended = createDeferred();
    this.#failsAtMs = clock.nowMs() + minFailedSearchMs;
    const { signal } = this.#running;
    for (let round = 1; !signal.aborted && !closing.aborted; round++) {
      this.#startRound(round);
      await sleep(clock, backoffMs(backoff, round, random), signal, { ref: false });
      this.#prune();
      if (!signal.aborted) for (const connection of this.#leaderless.keys()) void connection.liveness.checkLeader();
    }
  }

  /** Starts the attempts without waiting for them, so that an unreachable endpoint delays no other. */
  #startRound(round: number): void {
    const { clock, endpoints, fallbacks, onSpare } = this.#options;
    const voters = [...endpoints(), ...fallbacks()].filter(({ identity }) => identity?.isLearner !== true);
    for (const endpoint of voters) {
      const { connection } = endpoint;
      if (connection !== undefined && !connection.liveness.isLeaderless) {
        void connection.liveness.checkLeader().then(async (hasLeader) => {
          if (hasLeader && (await this.#isBetter(connection))) this.#moveTo(endpoint);
        });
        continue;
      }
      // The configured endpoints get a head start. A backoff at a connected address may be due to its member alone.
      if (endpoint.isFallback && round === 1) continue;
      if (connection === undefined && endpoint.retryAtMs > clock.nowMs()) continue;
      const isBetter = (opened: Connection): Promise<boolean> => this.#isBetter(opened);
      void endpoint.connectToLeader(isBetter).then((isConnected) => {
        if (!isConnected) return;
        this.#moveTo(endpoint);
        onSpare(endpoint);
      });
    }
  }

  /**
   * Whether `candidate` has a leader that another member still lacks. A health check alone does not show that: during an
   * election, some members still trust the old leader, and some learn of the new one first. Moving then would fail the
   * calls that a member holds through the election. Never rejects.
   */
  async #isBetter(candidate: Connection): Promise<boolean> {
    const { clock, closing, hasQuorum } = this.#options;
    if (this.#leaderless.size === 0) return false;
    // The candidate may be too slow for the comparison. A later round finds it again.
    this.#failsAtMs = clock.nowMs() + backoff.maxMs + minFailedSearchMs;
    // Only the wait matters, because the read also fails for a client that is not authenticated.
    const read = await waitAtMost(clock, hasQuorum(candidate), comparisonTimeoutMs, closing);
    if (read === undefined) return false;
    // A shared check could predate the read. A member that does not respond stays leaderless.
    await Promise.allSettled(
      [...this.#leaderless.keys()].map((one) => one.liveness.sendHealthCheck(comparisonTimeoutMs)),
    );
    this.#prune();
    return this.#leaderless.size > 0 && candidate.isUsable && !candidate.liveness.isLeaderless;
  }

  #moveTo(found: Endpoint): void {
    if (found.connection === undefined || this.#options.closing.aborted) return;
    if (this.#leaderless.size > 0) this.#options.onFound(found);
    for (const [connection, endpoint] of [...this.#leaderless]) endpoint.abandon(connection);
    this.#prune();
  }
}
