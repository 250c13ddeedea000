// The endpoints of a client. It gives each call a connection, and after every event it carries out what choose-member.ts
// decides. It does not retry calls.

import type { CancelSignal } from "../../lib/async/abort.ts";
import { Waiters } from "../../lib/async/waiters.ts";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { InvalidArgumentError, type StoreMismatchError } from "../errors.ts";
import { runDetached } from "../internal/async-context.ts";
import type { LoadBalancingPolicy } from "../options.ts";
import { type Address, parseAddress } from "./address.ts";
import { type Choice, chooseMember, isRoundOver, type Situation, trialReason } from "./choose-member.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { Endpoint, type Handshake } from "./endpoint.ts";
import { aborted, CallFailure, grpcStatus } from "./grpc-status.ts";
import { readTls } from "./tls-source.ts";
import { Trials } from "./trials.ts";

/** An endpoint with a usable connection. */
export interface Ready {
  readonly endpoint: Endpoint;
  readonly connection: Connection;
}

/** `ready`: calls can be made. `searching`: connecting to a member. `rejected`: most members have a different store. */
export type PoolState = "ready" | "searching" | "rejected";

export interface PoolOptions {
  readonly endpoints: readonly string[];
  readonly policy: LoadBalancingPolicy;
  readonly connection: ConnectionOptions;
  readonly handshake: Handshake;
  /** Whether the member on a connection can serve requests. Never rejects. */
  readonly hasQuorum: (connection: Connection) => Promise<boolean>;
  /** Whether a different store is a restore of the client's. */
  readonly isRestore: (mismatch: StoreMismatchError) => boolean;
  /** Called on each state change. */
  readonly onState: (state: PoolState) => void;
  /**
   * Called when no member is usable and one has a different store. Returns true to continue with that store.
   * @param isMajority Whether most configured endpoints have a different store, and this is one of them.
   */
  readonly onReplaced: (mismatch: StoreMismatchError, isMajority: boolean) => boolean;
}

export class EndpointPool {
  readonly #options: PoolOptions;
  readonly #clock: Clock;
  readonly #closing = new AbortController();
  readonly #trials: Trials;
  #endpoints: readonly Endpoint[] = [];
  /** The advertised addresses that are not configured, in order of preference. */
  #fallbacks: readonly Endpoint[] = [];
  /** Whether the endpoint that was last selected is a fallback. */
  #wasOnFallback = false;
  #current: Endpoint | undefined;
  #next = 0;
  /** Undefined until a call needs a connection. */
  #searchSinceMs: number | undefined;
  /** The calls that wait for a connection. They are woken when they can continue or fail. */
  readonly #waiters = new Waiters();
  #timer: Timer | undefined;
  #isDeciding = false;
  /** Whether something has happened since {@link chooseMember} was last called. */
  #isOutdated = false;
  #state: PoolState = "searching";

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#clock = options.connection.clock;
    this.#trials = new Trials({
      clock: this.#clock,
      random: options.connection.random,
      closing: this.#closing.signal,
      endpoints: () => this.#ranked(),
      hasQuorum: options.hasQuorum,
    });
    this.setEndpoints(options.endpoints);
  }

  /** The configured endpoints. */
  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  get fallbacks(): readonly Endpoint[] {
    return this.#fallbacks;
  }

  get isOnFallback(): boolean {
    return this.#current?.isFallback === true;
  }

  /** An endpoint that has a connection. Unlike {@link ready}, this opens no connection and does not rotate. */
  get connected(): Endpoint | undefined {
    return this.#current?.connection === undefined ? this.#bestConnected() : this.#current;
  }

  /** The endpoint that receives calls, except with `roundRobin`. */
  get current(): Endpoint | undefined {
    return this.#current;
  }

  /** For an error message, if the connected member has no leader. */
  get leaderProblem(): string | undefined {
    const { address, connection } = this.connected ?? {};
    if (connection?.liveness.isLeaderless !== true) return undefined;
    return `the member at ${address!.url} has no leader, so the cluster may have lost its quorum; run quorate doctor`;
  }

  /** Whether a member is connected, but no endpoint has a leader. */
  get hasLostQuorum(): boolean {
    return this.#clock.nowMs() >= this.#trials.quorumLostAtMs && this.leaderProblem !== undefined;
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Replaces the configured endpoints, keeping the connections to those that remain, and forgets the fallbacks. */
  setEndpoints(urls: readonly string[]): void {
    const endpoints = this.#endpointsAt(urls.map(parseAddress), this.#endpoints, false);
    if (endpoints.length === 0) throw new InvalidArgumentError("invalid endpoints: expected at least one, got none");
    // Start at a random index, so that clients that get the list together do not all pick its first member.
    this.#next =
      this.#options.policy === "pickFirst" ? 0 : Math.floor(this.#options.connection.random.next() * endpoints.length);
    this.#replaceLists(endpoints, []);
  }

  /** Replaces the fallbacks, keeping the connections to those that remain. */
  setAdvertised(addresses: readonly Address[]): void {
    if (!this.isClosed) this.#replaceLists(this.#endpoints, addresses);
  }

  #replaceLists(endpoints: readonly Endpoint[], advertised: readonly Address[]): void {
    const previous = [...this.#endpoints, ...this.#fallbacks];
    const others = advertised.filter(({ url }) => !endpoints.some(({ address }) => address.url === url));
    this.#endpoints = endpoints;
    this.#fallbacks = this.#endpointsAt(others, this.#fallbacks, true);
    const all = this.#ranked();
    for (const endpoint of all) endpoint.isAdvertised = advertised.some(({ url }) => url === endpoint.address.url);
    for (const endpoint of previous) if (!all.includes(endpoint)) endpoint.retire();
    this.#decide();
  }

  /** Returns one endpoint per distinct address, reusing those in `known`. */
  #endpointsAt(addresses: readonly Address[], known: readonly Endpoint[], isFallback: boolean): readonly Endpoint[] {
    const { connection, handshake } = this.#options;
    // `rejectUnauthorized: false` applies only to the configured addresses, because the application did not choose the others.
    const tls = async () => ({ ...(await readTls(connection.tls, connection)), rejectUnauthorized: true });
    const options = isFallback ? { ...connection, tls } : connection;
    return [...new Map(addresses.map((address) => [address.url, address])).values()].map(
      (address) =>
        known.find((endpoint) => endpoint.address.url === address.url) ??
        new Endpoint(address, isFallback, options, handshake, () => this.#decide()),
    );
  }

  /** A member that can be called without waiting, if there is one. */
  get ready(): Ready | undefined {
    if (this.#options.policy === "roundRobin") return this.#rotate();
    const connection = this.#current?.connection;
    if (connection !== undefined) return { endpoint: this.#current!, connection };
    return undefined;
  }

  #rotate(): Ready | undefined {
    const count = this.#endpoints.length;
    const now = this.#clock.nowMs();
    let found: Ready | undefined;
    for (let step = 0; step < count; step++) {
      const endpoint = this.#endpoints[(this.#next + step) % count]!;
      const connection = endpoint.connection;
      if (connection === undefined) {
        // Connect in the background. The endpoint joins the rotation once it is connected.
        if (endpoint.retryAtMs <= now && !endpoint.isDialing && endpoint.trial !== "running") this.#dial(endpoint);
      } else if (found === undefined && endpoint.retryAtMs <= now && !connection.liveness.isLeaderless) {
        found = { endpoint, connection };
        this.#next = (this.#next + step + 1) % count;
      }
    }
    // Endpoints in backoff or without a leader are skipped only while there are alternatives.
    if (found !== undefined) return found;
    const endpoint = this.isOnFallback ? this.connected : this.#bestConnected();
    return endpoint?.connection && { endpoint, connection: endpoint.connection };
  }

  /**
   * Waits for a usable connection. Rejects with a {@link CallFailure} on timeout or abort, and with a {@link
   * StoreMismatchError} if the store was replaced.
   */
  async acquire(timeoutMs: number, signal: CancelSignal | undefined): Promise<Ready> {
    const endMs = this.#clock.nowMs() + timeoutMs;
    for (;;) {
      if (this.#closing.signal.aborted) {
        throw new CallFailure(grpcStatus.canceled, "the client is closed", "unsent");
      }
      const ready = this.ready;
      if (ready !== undefined) return ready;
      if (signal?.aborted) throw aborted("unsent");
      // Only the search sets this state, after deciding not to follow the new store.
      if (this.#state === "rejected" && this.mismatch !== undefined) throw this.mismatch;
      const leftMs = endMs - this.#clock.nowMs();
      if (leftMs <= 0) throw this.#unreachable(timeoutMs);
      // The wait begins first, because the decision may end it.
      const woken = this.#waiters.wait(this.#clock, leftMs, signal);
      this.#searchSinceMs ??= this.#clock.nowMs();
      this.#decide();
      await woken;
    }
  }

  /** See {@link Trials.waitForLeader}. */
  waitForLeader(connection: Connection, timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    return this.#trials.waitForLeader(connection, timeoutMs, signal);
  }

  /** Records a successful call, which resets the endpoint's backoff. */
  succeed(endpoint: Endpoint): void {
    endpoint.succeed();
  }

  /** Records a failure of the member, as opposed to the request. Other endpoints are preferred during its backoff. */
  fail(endpoint: Endpoint, error: Error): void {
    endpoint.fail(error);
    if (this.#current === endpoint) this.#leave();
    this.#decide();
  }

  close(): void {
    this.#closing.abort();
    this.#timer?.cancel();
    for (const endpoint of this.#ranked()) endpoint.close();
    this.#current = undefined;
    this.#trials.advance(undefined, this.#clock.nowMs());
    this.#waiters.wakeAll();
  }

  /** Chooses until nothing changes. Carrying out a choice calls listeners, which may report further events. */
  #decide(passed?: Situation<Endpoint>["passed"]): void {
    this.#isOutdated = true;
    if (this.#isDeciding || this.#searchSinceMs === undefined) return;
    this.#isDeciding = true;
    try {
      for (let news = passed; this.#isOutdated && !this.isClosed; news = undefined) {
        this.#isOutdated = false;
        runDetached(() => this.#carryOut(this.#choose(news)));
      }
    } finally {
      this.#isDeciding = false;
    }
  }

  #choose(passed: Situation<Endpoint>["passed"]): Choice<Endpoint> {
    if (this.#current?.link === "none") this.#leave();
    const nowMs = this.#clock.nowMs();
    const endpoints = this.#ranked();
    this.#trials.advance(trialReason(endpoints, this.#current), nowMs);
    const situation = {
      endpoints,
      current: this.#current,
      isRoundRobin: this.#options.policy === "roundRobin",
      searchSinceMs: this.#searchSinceMs!,
      quorumLostAtMs: this.#trials.quorumLostAtMs,
      passed,
    };
    return chooseMember(situation, nowMs);
  }

  #carryOut({ use, dial, test, drop, lookAgainAtMs }: Choice<Endpoint>): void {
    if (use?.isFallback && this.#forgetFallbacksIfReplaced()) return;
    this.#timer?.cancel();
    const delayMs = Math.min(lookAgainAtMs, this.#trials.nextRoundAtMs) - this.#clock.nowMs();
    if (Number.isFinite(delayMs)) this.#timer = this.#clock.setTimer(Math.max(1, delayMs), () => this.#decide());
    if (use !== this.#current || drop.length > 0) this.#isOutdated = true;
    if (use !== undefined) this.#use(use);
    for (const endpoint of dial) this.#dial(endpoint);
    for (const endpoint of test) void this.#runTrial(endpoint);
    for (const endpoint of drop) endpoint.release();
    if (use !== undefined) this.#setState("ready");
    else if (this.#state === "ready") this.#setState("searching");
    // Deferred, because following another store restarts the watches and leases, one of which may be reporting a failure.
    if (use === undefined) queueMicrotask(() => this.#endRoundIfOver());
  }

  #use(endpoint: Endpoint): void {
    endpoint.markChosen();
    if (endpoint === this.#current) return;
    this.#current = endpoint;
    this.#wasOnFallback = endpoint.isFallback;
    // The next search starts from this endpoint.
    if (this.#options.policy === "sticky" && !endpoint.isFallback) this.#next = this.#endpoints.indexOf(endpoint);
    this.#waiters.wakeAll();
  }

  #dial(endpoint: Endpoint): void {
    this.#searchSinceMs ??= this.#clock.nowMs();
    void runDetached(() => endpoint.dial()).then(() => this.#decide());
  }

  async #runTrial(endpoint: Endpoint): Promise<void> {
    const reason = await this.#trials.run(endpoint);
    endpoint.endTrial(reason !== undefined);
    this.#decide(reason !== undefined && endpoint.link !== "none" ? { endpoint, reason } : undefined);
  }

  /** Begins a search even if no call is waiting, because watches and leases need a connection. */
  #leave(): void {
    this.#current = undefined;
    this.#searchSinceMs = this.#clock.nowMs();
    for (const endpoint of this.#ranked()) endpoint.startRound(this.#searchSinceMs);
  }

  /** After a round that has found no member, follows or rejects another store that it has found, and begins the next round. */
  #endRoundIfOver(): void {
    if (this.isClosed || this.#current !== undefined || !isRoundOver(this.#endpoints)) return;
    this.#forgetFallbacksIfReplaced();
    if (!this.#followsReplacement() && this.mismatch !== undefined) {
      this.#setState("rejected");
      this.#waiters.wakeAll();
    }
    for (const endpoint of this.#endpoints) endpoint.startRound(this.#clock.nowMs());
    if (!isRoundOver(this.#endpoints)) this.#decide();
  }

  #setState(state: PoolState): void {
    if (this.#state === state) return;
    this.#state = state;
    this.#options.onState(state);
  }

  /**
   * Set when a majority of the configured endpoints have a different store. The rest cannot form a quorum, so the original
   * store is unavailable.
   */
  get mismatch(): StoreMismatchError | undefined {
    const mismatches = this.#endpoints.flatMap((endpoint) => endpoint.mismatch ?? []);
    return mismatches.length * 2 > this.#endpoints.length ? mismatches[0] : undefined;
  }

  /**
   * Forgets the fallbacks if the configured endpoints lead to another store. New clients use that store, so a client that
   * stayed with surviving members of the old one could hold the same lock. Call it when no configured endpoint is usable.
   * Returns whether it has forgotten any.
   */
  #forgetFallbacksIfReplaced(): boolean {
    const hasRestore = this.#endpoints.some(
      ({ mismatch }) => mismatch !== undefined && this.#options.isRestore(mismatch),
    );
    if (this.#fallbacks.length === 0 || (!hasRestore && this.mismatch === undefined)) return false;
    this.setAdvertised([]);
    return true;
  }

  /** Returns true if the client switches to the new store. Rejected endpoints are then retried immediately. */
  #followsReplacement(): boolean {
    const isMajority = this.mismatch !== undefined;
    const isFollowed = ({ mismatch, isFallback }: Endpoint) =>
      mismatch !== undefined && this.#options.onReplaced(mismatch, isMajority && !isFallback);
    const all = [...this.#endpoints, ...this.#fallbacks];
    // Behind NAT, an advertised address may lead to a test restore of this cluster in another network.
    if (!(this.#wasOnFallback ? all : this.#endpoints).some(isFollowed)) return false;
    for (const endpoint of all) endpoint.clearMismatch();
    return true;
  }

  #unreachable(timeoutMs: number): CallFailure {
    const causes = this.#endpoints.map(
      (endpoint) => endpoint.lastFailure ?? new Error(`${endpoint.address.url}: no response yet`),
    );
    const others = this.#fallbacks.flatMap(({ lastFailure }) => (lastFailure ? `fallback ${lastFailure.message}` : []));
    const reasons = [...causes.map(({ message }) => message), ...others].join("; ");
    const summary = this.leaderProblem ?? `no member could be reached within ${Math.round(timeoutMs)} ms`;
    const text = `${summary}: ${reasons}`;
    const cause = causes.length === 1 ? causes[0] : new AggregateError(causes, text);
    return new CallFailure(grpcStatus.unavailable, text, "unsent", cause);
  }

  /** The most preferred connected endpoint, even if it is in backoff. */
  #bestConnected(): Endpoint | undefined {
    return this.#ranked().find((endpoint) => endpoint.connection !== undefined);
  }

  /** Orders all endpoints by preference: configured voters, configured learners, which serve very few requests, and fallbacks. */
  #ranked(): readonly Endpoint[] {
    const start = this.#options.policy === "pickFirst" ? 0 : this.#next;
    const ordered = this.#endpoints.map((_, index) => this.#endpoints[(start + index) % this.#endpoints.length]!);
    return [...ordered.sort((a, b) => Number(a.isLearner) - Number(b.isLearner)), ...this.#fallbacks];
  }
}
