// Load balancing and failover. Selects the member for each call, tracks failures, and races connection attempts so that
// an unresponsive member causes little delay. It does not retry calls.
//
// The URLs that members advertise are fallbacks. They may be unreachable from here, so no search waits for them.

import { InvalidArgumentError, type StoreMismatchError } from "../errors.ts";
import { type CancelSignal, createDeferred, type Deferred } from "../internal/abort.ts";
import { runDetached } from "../internal/async-context.ts";
import { backoffMs } from "../internal/backoff.ts";
import { type Clock, repeat, sleep, type Timer, waitAtMost } from "../internal/clock.ts";
import type { LoadBalancingPolicy } from "../options.ts";
import { type Address, parseAddress } from "./address.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { Endpoint, type EndpointListener, type Handshake } from "./endpoint.ts";
import { aborted, CallFailure, grpcStatus } from "./grpc-status.ts";
import { LeaderSearch } from "./leader-search.ts";
import { readTls } from "./tls-source.ts";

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

/** Delay before the next member is tried in parallel with a pending connection attempt. */
const staggerMs = 250;
/** How long a search waits for a new connection before it returns to a connected member that has failed a call. */
const reuseDelayMs = 1000;
/** How long a search waits for configured endpoints that have not failed before it also tries the fallbacks. */
const fallbackDelayMs = 1000;
/** Delay between attempts to return from a fallback. The configured endpoints may be gone permanently. */
const returnBackoff = { initialMs: 1000, maxMs: 30_000 };

export class EndpointPool {
  readonly #options: PoolOptions;
  readonly #clock: Clock;
  readonly #closing = new AbortController();
  readonly #leaderSearch: LeaderSearch;
  #endpoints: readonly Endpoint[] = [];
  #advertised: readonly Address[] = [];
  /** The advertised addresses that are not configured, in order of preference. */
  #fallbacks: readonly Endpoint[] = [];
  #isReturning = false;
  /** Whether the endpoint that was last selected is a fallback. */
  #wasOnFallback = false;
  #current: Endpoint | undefined;
  #next = 0;
  /** Set during a search for a member, and resolved after each round. */
  #search: Deferred<void> | undefined;
  /** Aborts the backoff between two rounds of the search. */
  #pause: AbortController | undefined;
  #state: PoolState = "searching";

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#clock = options.connection.clock;
    this.#leaderSearch = new LeaderSearch({
      clock: this.#clock,
      random: options.connection.random,
      closing: this.#closing.signal,
      endpoints: () => this.#ranked(),
      fallbacks: () => this.#fallbacks,
      hasQuorum: options.hasQuorum,
      onFound: (endpoint) => {
        if (this.#current?.connection?.liveness.isLeaderless !== false) this.#useAtOnce(endpoint);
      },
      onSpare: (endpoint) => this.#dropSpare(endpoint),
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
    return this.#leaderSearch.hasFailed && this.leaderProblem !== undefined;
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** Replaces the configured endpoints, keeping the connections to those that remain, and forgets the fallbacks. */
  setEndpoints(urls: readonly string[]): void {
    const previous = this.#endpoints;
    const endpoints = this.#endpointsAt(urls.map(parseAddress), previous, false);
    if (endpoints.length === 0) throw new InvalidArgumentError("invalid endpoints: expected at least one, got none");
    this.#endpoints = endpoints;
    // Start at a random index, so that clients that get the list together do not all pick its first member.
    this.#next =
      this.#options.policy === "pickFirst" ? 0 : Math.floor(this.#options.connection.random.next() * endpoints.length);
    this.setAdvertised([]);
    for (const endpoint of previous) if (!endpoints.includes(endpoint)) this.#retire(endpoint);
    this.#pause?.abort();
  }

  /**
   * Replaces the fallbacks. It opens no connection.
   *
   * @param kept The fallbacks whose connections are kept if they remain in the list.
   */
  setAdvertised(addresses: readonly Address[], kept = this.#fallbacks): void {
    if (this.isClosed) return;
    const previous = this.#fallbacks;
    const others = addresses.filter(({ url }) => !this.#endpoints.some(({ address }) => address.url === url));
    this.#advertised = addresses;
    this.#fallbacks = this.#endpointsAt(others, kept, true);
    for (const endpoint of previous) if (!this.#fallbacks.includes(endpoint)) this.#retire(endpoint);
  }

  /** Returns one endpoint per distinct address, reusing those in `known`. */
  #endpointsAt(addresses: readonly Address[], known: readonly Endpoint[], isFallback: boolean): readonly Endpoint[] {
    const { connection, handshake } = this.#options;
    // `rejectUnauthorized: false` applies only to the configured addresses, because the application did not choose the others.
    const tls = async () => ({ ...(await readTls(connection.tls, connection)), rejectUnauthorized: true });
    const options = isFallback ? { ...connection, tls } : connection;
    const listener: EndpointListener = {
      onClosed: (endpoint) => this.#onClosed(endpoint),
      onLeaderChange: (endpoint, changed) => this.#leaderSearch.update(endpoint, changed),
    };
    return [...new Map(addresses.map((address) => [address.url, address])).values()].map(
      (address) =>
        known.find((endpoint) => endpoint.address.url === address.url) ??
        new Endpoint(address, isFallback, options, handshake, listener),
    );
  }

  #retire(endpoint: Endpoint): void {
    endpoint.retire();
    if (this.#current === endpoint) this.#leave();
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
        if (endpoint.retryAtMs <= now) endpoint.open().catch(() => undefined); // The endpoint records the failure.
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
      await this.#found(leftMs, signal);
    }
  }

  /** See {@link LeaderSearch.wait}. */
  waitForLeader(connection: Connection, timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    return this.#leaderSearch.wait(connection, timeoutMs, signal);
  }

  /** Records a successful call, which resets the endpoint's backoff. */
  succeed(endpoint: Endpoint): void {
    endpoint.succeed();
  }

  /** Records a failure of the member, as opposed to the request. Other endpoints are preferred during its backoff. */
  fail(endpoint: Endpoint, error: Error): void {
    endpoint.fail(error);
    if (this.#current === endpoint) this.#leave();
    // Another member may be able to serve. A connected proxy is left to find one itself.
    if (this.#advertised.some(({ url }) => url === endpoint.address.url) && this.#mayFallBack) this.#tryFallback();
  }

  close(): void {
    this.#closing.abort();
    this.#pause?.abort();
    for (const endpoint of [...this.#endpoints, ...this.#fallbacks]) endpoint.close();
    this.#search?.resolve();
    this.#current = undefined;
  }

  #onClosed(endpoint: Endpoint): void {
    if (this.#current === endpoint || this.#options.policy === "roundRobin") this.#leave();
  }

  /** Abandons the current endpoint and looks for another immediately, because watches and leases need a connection. */
  #leave(): void {
    this.#current = undefined;
    if (this.#closing.signal.aborted || this.ready !== undefined) return;
    // Without an alternative, keep using a connected member that is temporarily unavailable. Callers back off
    // themselves.
    if (this.#due().length === 0 || this.hasLostQuorum) this.#current = this.#bestConnected();
    if (this.#current !== undefined) return void this.#returnFromFallback();
    this.#setState("searching");
    this.#startSearch();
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
   */
  #dropFallbacksIfReplaced(): void {
    const hasRestore = this.#endpoints.some(
      ({ mismatch }) => mismatch !== undefined && this.#options.isRestore(mismatch),
    );
    if (this.#fallbacks.length > 0 && (hasRestore || this.mismatch !== undefined)) this.setAdvertised([]);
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

  /** Resolves after the next round of the search, on timeout, or on abort. */
  async #found(timeoutMs: number, signal: CancelSignal | undefined): Promise<void> {
    this.#startSearch();
    await waitAtMost(this.#clock, this.#search!.promise, timeoutMs, signal);
  }

  #startSearch(): void {
    if (this.#search !== undefined || this.#closing.signal.aborted) return;
    this.#search = createDeferred<void>();
    void runDetached(() => this.#searchUntilFound()).finally(() => {
      this.#search?.resolve();
      this.#search = undefined;
    });
  }

  async #searchUntilFound(): Promise<void> {
    const fallBackAtMs = this.#clock.nowMs() + fallbackDelayMs;
    const fallBack = (): void => {
      // The attempts on dead hosts would keep the calls from a survivor until they time out.
      if (this.hasLostQuorum) this.#useAtOnce(this.connected!);
      else if (this.#clock.nowMs() >= fallBackAtMs || this.#endpoints.every(({ isDown }) => isDown))
        this.#tryFallback();
    };
    const timer = repeat(this.#clock, staggerMs, fallBack);
    try {
      while (!this.#closing.signal.aborted) {
        if (this.#current?.connection !== undefined) return this.#use(this.#current);
        fallBack();
        // A fallback that connects ends the round.
        const raced = await Promise.race([this.#race(this.#due()), this.#search!.promise]);
        if (!raced) this.#dropFallbacksIfReplaced();
        const found = raced ?? this.connected;
        if (found !== undefined) return this.#use(found);
        if (this.#followsReplacement()) continue;
        if (this.mismatch !== undefined) this.#setState("rejected");
        // Wake the waiters after each round, so that they notice a store mismatch.
        this.#search?.resolve();
        this.#search = createDeferred<void>();
        const nextMs = Math.min(...this.#endpoints.map((endpoint) => endpoint.retryAtMs));
        this.#pause = new AbortController();
        fallBack();
        await sleep(this.#clock, Math.max(10, nextMs - this.#clock.nowMs()), this.#pause.signal, { ref: false });
      }
    } finally {
      timer.cancel();
    }
  }

  #use(endpoint: Endpoint): void {
    this.#current = endpoint;
    this.#wasOnFallback = endpoint.isFallback;
    // The next search starts from this endpoint.
    if (this.#options.policy === "sticky" && !endpoint.isFallback) this.#next = this.#endpoints.indexOf(endpoint);
    this.#setState("ready");
    void this.#returnFromFallback();
  }

  /** Uses an endpoint that was connected outside the search, and ends the search. */
  #useAtOnce(endpoint: Endpoint): void {
    this.#use(endpoint);
    this.#search?.resolve();
    this.#pause?.abort();
  }

  /** Whether every configured endpoint is down or has failed since its last successful call. */
  get #mayFallBack(): boolean {
    return this.#endpoints.every(({ isDown, failures }) => isDown || failures > 0);
  }

  /** Connects to the next fallback in the background, and uses it unless a working endpoint has been found by then. */
  #tryFallback(): void {
    const isNeeded = (): boolean =>
      !this.isClosed && (this.#current?.connection === undefined || this.#current.failures > 0);
    const now = this.#clock.nowMs();
    const endpoint = this.#fallbacks.find((one) => one !== this.#current && !one.isConnecting && one.retryAtMs <= now);
    if (endpoint === undefined || !isNeeded()) return;
    endpoint.open().then(
      () => {
        if (!isNeeded() || endpoint.connection === undefined) return this.#dropSpare(endpoint);
        this.#useAtOnce(endpoint);
      },
      () => this.#tryFallback(),
    );
  }

  /** While a fallback is in use, checks whether a configured endpoint works again, so that a proxy is not bypassed. */
  async #returnFromFallback(): Promise<void> {
    if (this.#isReturning) return;
    this.#isReturning = true;
    const { connection, hasQuorum } = this.#options;
    for (let attempt = 1; this.isOnFallback; attempt++) {
      const delayMs = backoffMs(returnBackoff, attempt, connection.random);
      await sleep(this.#clock, delayMs, this.#closing.signal, { ref: false });
      for (const endpoint of this.#ranked()) {
        if (!this.isOnFallback) break;
        const isWorking = await endpoint.open().then(hasQuorum, () => false);
        if (!isWorking || !this.isOnFallback || endpoint.connection === undefined) this.#dropSpare(endpoint);
        else {
          this.#use(endpoint);
          // Drains the connections to the fallbacks, which moves their streams.
          this.setAdvertised(this.#advertised, []);
        }
      }
      if (this.isOnFallback) this.#dropFallbacksIfReplaced();
    }
    this.#isReturning = false;
  }

  /** Configured endpoints that are not in backoff, in order of preference. */
  #due(): readonly Endpoint[] {
    const now = this.#clock.nowMs();
    return this.#ranked().filter((endpoint) => endpoint.retryAtMs <= now);
  }

  /** The most preferred connected endpoint, even if it is in backoff. */
  #bestConnected(): Endpoint | undefined {
    return [...this.#ranked(), ...this.#fallbacks].find((endpoint) => endpoint.connection !== undefined);
  }

  /** Orders the configured endpoints by preference. Learners come last, because they serve very few requests. */
  #ranked(): readonly Endpoint[] {
    const start = this.#options.policy === "pickFirst" ? 0 : this.#next;
    const ordered = this.#endpoints.map((_, index) => this.#endpoints[(start + index) % this.#endpoints.length]!);
    const rank = (endpoint: Endpoint): number => Number(endpoint.identity?.isLearner === true);
    return ordered.sort((a, b) => rank(a) - rank(b));
  }

  /** Closes a connection that lost the race, because unused connections are not checked for liveness. */
  #dropSpare(endpoint: Endpoint): void {
    if (this.#options.policy === "roundRobin" && !endpoint.isFallback) return;
    // Deferred until the winner has become the current endpoint.
    this.#clock.nextTurn(() => {
      if (this.#current !== endpoint && this.#search === undefined) endpoint.drop(new Error("not needed"));
    });
  }

  /**
   * Resolves with the first endpoint that connects, or with undefined once every attempt has failed. The next attempt starts
   * when one fails, or after `staggerMs`.
   */
  #race(candidates: readonly Endpoint[]): Promise<Endpoint | undefined> {
    return new Promise((resolve) => {
      const startMs = this.#clock.nowMs();
      const untried = [...candidates];
      let pendingCount = 0;
      let isSettled = false;
      let failedWinner: Endpoint | undefined;
      let timer: Timer | undefined;
      const settle = (winner: Endpoint | undefined): void => {
        if (isSettled) return;
        isSettled = true;
        if (winner !== undefined && winner.failures > 0) failedWinner = winner;
        timer?.cancel();
        resolve(winner);
      };
      const startNext = (): void => {
        // A fallback may have ended the search.
        const isNeeded = !isSettled && !this.isClosed && this.#current?.connection === undefined;
        if (!isNeeded || untried.length + pendingCount === 0) return void settle(undefined);
        timer?.cancel();
        timer = this.#clock.setTimer(staggerMs, startNext);
        const endpoint = untried.shift() ?? this.#lateCandidate(this.#clock.nowMs() - startMs);
        if (endpoint === undefined) return;
        pendingCount += 1;
        endpoint.open().then(
          () => {
            if (failedWinner !== undefined) this.#replace(failedWinner, endpoint);
            settle(endpoint);
            // A failed winner may be replaced within this turn, when it already has calls in flight.
            if (endpoint !== failedWinner) this.#dropSpare(endpoint);
          },
          () => {
            pendingCount -= 1;
            startNext();
          },
        );
      };
      startNext();
    });
  }

  /**
   * Moves from a member that won a race only because it was still connected after a failure. A slow link looks like a hung
   * member until it connects, and would otherwise lose every race. Successful calls since then do not keep the failed member,
   * because it may serve reads and still ignore keepalives.
   */
  #replace(failed: Endpoint, connected: Endpoint): void {
    const isSuitable = connected.connection?.liveness.isLeaderless === false && !connected.identity?.isLearner;
    if (this.#current === failed && isSuitable) this.#use(connected);
  }

  /**
   * Returns a voter whose backoff has ended during a race. It must not wait for the attempt on a hung member, which lasts
   * for the connect timeout. After that time there is none, so that the race ends.
   */
  #lateCandidate(elapsedMs: number): Endpoint | undefined {
    if (elapsedMs >= this.#options.connection.connectTimeoutMs) return undefined;
    return this.#due().find(
      ({ isConnecting, identity, connection }) =>
        !isConnecting && !identity?.isLearner && (connection === undefined || elapsedMs >= reuseDelayMs),
    );
  }
}
