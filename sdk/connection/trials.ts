// Tests other members while the client is connected to one that it would rather leave, and times the rounds of those tests.
//
// A member without a leader may be partitioned from its peers, but it also may be in an election, or the whole cluster may
// have lost its quorum. Its connection therefore stays in use until another has shown a leader that this member does not know.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { Waiters } from "../../lib/async/waiters.ts";
import type { Random } from "../../lib/random.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import type { TrialReason } from "./choose-member.ts";
import type { Connection } from "./connection.ts";
import type { Endpoint } from "./endpoint.ts";

export interface TrialsOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly closing: AbortSignal;
  readonly endpoints: () => readonly Endpoint[];
  /** Makes a linearizable read if the client can. Never rejects. */
  readonly hasQuorum: (connection: Connection) => Promise<boolean>;
}

/** The delay between rounds, each of which may open a connection to every endpoint. Configured ones may never return. */
const backoffs = { leader: { initialMs: 100, maxMs: 3000 }, return: { initialMs: 1000, maxMs: 30_000 } } as const;
/** The longest wait of a call, after which it is sent to a member without a leader. */
const maxWaitMs = 1000;
/** The time limit of each request that compares two members. */
const comparisonTimeoutMs = 1000;
/** Trials that find no leader for this long have outlasted an election, and have tried every endpoint several times. */
const minLeaderlessMs = 2500;

const noRounds = (): { count: number; nextAtMs: number } => ({ count: 0, nextAtMs: Number.NEGATIVE_INFINITY });

export class Trials {
  readonly #options: TrialsOptions;
  #reason: TrialReason | undefined;
  readonly #rounds = { leader: noRounds(), return: noRounds() };
  #quorumLostAtMs = 0;
  /** The connections for whose leader calls are waiting. */
  readonly #awaited = new Map<Connection, Waiters>();

  constructor(options: TrialsOptions) {
    this.#options = options;
  }

  get nextRoundAtMs(): number {
    return this.#reason === undefined ? Number.POSITIVE_INFINITY : this.#rounds[this.#reason].nextAtMs;
  }

  /** When no endpoint will have shown a leader for a while. The trials continue nevertheless. */
  get quorumLostAtMs(): number {
    return this.#reason === "leader" ? this.#quorumLostAtMs : Number.POSITIVE_INFINITY;
  }

  /** Call it after every event. It ends the waits that are over, and begins a round if one is due. */
  advance(reason: TrialReason | undefined, nowMs: number): void {
    const { random, endpoints } = this.#options;
    for (const [connection, waiters] of this.#awaited) {
      if (this.#leaderless().includes(connection)) continue;
      this.#awaited.delete(connection);
      waiters.wakeAll();
    }
    if (reason !== this.#reason) this.#changeReason(reason, nowMs);
    if (reason === undefined) return;
    const rounds = this.#rounds[reason];
    if (nowMs < rounds.nextAtMs) {
      // The trials for a leader begin together. An endpoint that was not ready then waits for the next round.
      if (reason === "leader") for (const endpoint of endpoints()) endpoint.setTrialDue(false);
      return;
    }
    const isFirst = ++rounds.count === 1;
    rounds.nextAtMs = nowMs + backoffMs(backoffs[reason], rounds.count, random);
    // The configured endpoints have only just failed.
    if (isFirst && reason === "return") return;
    // In the first round, no fallback is dialed, so that the configured endpoints get a head start.
    for (const one of endpoints())
      one.setTrialDue(!isFirst || !one.isFallback || (one.link !== "none" && !one.isLeaderless));
    if (!isFirst) for (const { liveness } of this.#leaderless()) void liveness.checkLeader();
  }

  #changeReason(reason: TrialReason | undefined, nowMs: number): void {
    this.#reason = reason;
    this.#rounds.leader = noRounds();
    // Looking for a leader only interrupts the attempts to return.
    if (reason === undefined) this.#rounds.return = noRounds();
    for (const endpoint of this.#options.endpoints()) endpoint.setTrialDue(false);
    this.#quorumLostAtMs = nowMs + minLeaderlessMs;
  }

  /** Resolves with the reason of the trial if the endpoint has passed it. Never rejects. */
  async run(endpoint: Endpoint): Promise<TrialReason | undefined> {
    const reason = this.#reason;
    const test = reason === "leader" ? (candidate: Connection) => this.#isBetter(candidate) : this.#options.hasQuorum;
    return (await endpoint.runTrial(test)) ? reason : undefined;
  }

  /** Waits until `connection` has a leader or has been replaced, but for at most half of `timeoutMs`. Never rejects. */
  async waitForLeader(connection: Connection, timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    if (!this.#leaderless().includes(connection)) return;
    void connection.liveness.checkLeader();
    const waiters = this.#awaited.getOrInsertComputed(connection, () => new Waiters());
    await waiters.wait(this.#options.clock, Math.min(maxWaitMs, timeoutMs / 2), signal);
  }

  #leaderless(): readonly Connection[] {
    return this.#options.endpoints().flatMap(({ connection, isLeaderless }) => (isLeaderless ? [connection!] : []));
  }

  /**
   * Whether `candidate` has a leader that another member still lacks. A health check alone does not show that: during an
   * election, some members still trust the old leader, and some learn of the new one first. Moving then would fail the
   * calls that a member holds through the election. Never rejects.
   */
  async #isBetter(candidate: Connection): Promise<boolean> {
    const { clock, closing, hasQuorum } = this.#options;
    if (this.#leaderless().length === 0) return false;
    // The candidate may be too slow for the comparison. A later round finds it again.
    this.#quorumLostAtMs = clock.nowMs() + backoffs.leader.maxMs + minLeaderlessMs;
    // Only the wait matters, because the read also fails for a client that is not authenticated.
    const read = await waitAtMost(clock, hasQuorum(candidate), comparisonTimeoutMs, closing);
    if (read === undefined) return false;
    // A shared check could predate the read. A member that does not respond stays leaderless.
    await Promise.allSettled(this.#leaderless().map(({ liveness }) => liveness.sendHealthCheck(comparisonTimeoutMs)));
    return this.#leaderless().length > 0;
  }
}
