// Load balancing and failover. Selects the member for each call, tracks failures, and races connection attempts so that
// an unresponsive member causes little delay. It does not retry calls.

import { InvalidArgumentError, type StoreMismatchError } from "../errors.ts";
import { createDeferred, type Deferred, onAbort } from "../internal/abort.ts";
import { type Clock, sleep, type Timer } from "../internal/clock.ts";
import type { LoadBalancingPolicy } from "../options.ts";
import { type Address, parseAddress } from "./address.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { Endpoint, type Handshake } from "./endpoint.ts";
import { CallFailure, grpcStatus } from "./grpc-status.ts";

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
  /** Called on each state change. */
  readonly onState: (state: PoolState) => void;
  /**
   * Called when no member is usable and one has a different store. Returns true to continue with that store.
   * @param isMajority Whether most endpoints have a different store.
   */
  readonly onReplaced: (mismatch: StoreMismatchError, isMajority: boolean) => boolean;
}

/** Delay before the next member is tried in parallel with a pending connection attempt. */
const staggerMs = 250;

export class EndpointPool {
  readonly #options: PoolOptions;
  readonly #clock: Clock;
  readonly #closing = new AbortController();
  #endpoints: readonly Endpoint[] = [];
  /** The configured endpoints, which remain as fallbacks for a list learned from the cluster. */
  #given: readonly string[] = [];
  /** Endpoints that are used only when no other one is reachable. */
  #fallbacks: ReadonlySet<Endpoint> = new Set();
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
    this.setEndpoints(options.endpoints);
  }

  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  /** The endpoint that receives calls, except with `roundRobin`. */
  get current(): Endpoint | undefined {
    return this.#current;
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** The URLs in use, excluding fallbacks. */
  get urls(): readonly string[] {
    return this.#endpoints.filter((endpoint) => !this.#fallbacks.has(endpoint)).map((endpoint) => endpoint.address.url);
  }

  /** Replaces the configured endpoints, keeping the connections to those that remain. */
  setEndpoints(urls: readonly string[]): void {
    const endpoints = this.#endpointsAt(urls);
    if (endpoints.length === 0) throw new InvalidArgumentError("invalid endpoints: expected at least one, got none");
    this.#given = [...urls];
    this.#replace(endpoints, []);
  }

  /**
   * Switches to endpoints advertised by the cluster once one of them is connected, because advertised URLs may be
   * unreachable from here. The configured endpoints become fallbacks. Returns false, and changes nothing, if none is
   * reachable.
   */
  async learnEndpoints(urls: readonly string[], timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const learned = this.#endpointsAt(urls);
    const over = new AbortController();
    const stopListening = onAbort(signal, () => over.abort());
    const timedOut = sleep(this.#clock, timeoutMs, over.signal, { ref: false }).then(() => undefined);
    const reached = await Promise.race([this.#race(learned), timedOut]);
    stopListening();
    over.abort();
    if (reached === undefined || this.isClosed) {
      for (const endpoint of learned) if (!this.#endpoints.includes(endpoint)) endpoint.close();
      return false;
    }
    const addresses = new Set(learned.map((endpoint) => endpoint.address.url));
    // Fallbacks get new Endpoint objects, so that their existing connections are drained.
    const fallbacks = this.#given
      .map(parseAddress)
      .filter((address) => !addresses.has(address.url))
      .map((address) => this.#create(address));
    const isMoving = this.#current !== undefined && !learned.includes(this.#current);
    if (isMoving) this.#current = reached;
    this.#replace(learned, fallbacks);
    return true;
  }

  #create(address: Address): Endpoint {
    const { connection, handshake } = this.#options;
    return new Endpoint(address, connection, handshake, (closed) => this.#onClosed(closed));
  }

  /** Returns one endpoint per distinct address, reusing existing ones. */
  #endpointsAt(urls: readonly string[]): readonly Endpoint[] {
    const addresses = new Map(urls.map(parseAddress).map((address) => [address.url, address]));
    const known = new Map(this.#endpoints.map((endpoint) => [endpoint.address.url, endpoint]));
    return [...addresses.values()].map((address) => known.get(address.url) ?? this.#create(address));
  }

  #replace(endpoints: readonly Endpoint[], fallbacks: readonly Endpoint[]): void {
    const previous = this.#endpoints;
    this.#endpoints = [...endpoints, ...fallbacks];
    this.#fallbacks = new Set(fallbacks);
    // Start at a random index, so that clients that learn the list together do not all pick its first member.
    this.#next =
      this.#options.policy === "pickFirst" ? 0 : Math.floor(this.#options.connection.random.next() * endpoints.length);
    for (const endpoint of previous) if (!this.#endpoints.includes(endpoint)) this.#retire(endpoint);
    this.#pause?.abort();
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
    // Fallbacks are at the end of the list and are not part of the rotation.
    const count = this.#endpoints.length - this.#fallbacks.size;
    const now = this.#clock.nowMs();
    let found: Ready | undefined;
    for (let step = 0; step < count; step++) {
      const endpoint = this.#endpoints[(this.#next + step) % count]!;
      const connection = endpoint.connection;
      if (connection === undefined) {
        // Connect in the background. The endpoint joins the rotation once it is connected.
        if (endpoint.retryAtMs <= now) endpoint.open().catch(() => undefined); // The endpoint records the failure.
      } else if (found === undefined && endpoint.retryAtMs <= now) {
        found = { endpoint, connection };
        this.#next = (this.#next + step + 1) % count;
      }
    }
    // Endpoints in backoff are skipped only while there are alternatives.
    const bestConnected = found === undefined ? this.#bestConnected() : undefined;
    return bestConnected?.connection === undefined
      ? found
      : { endpoint: bestConnected, connection: bestConnected.connection };
  }

  /**
   * Waits for a usable connection. Rejects with a {@link CallFailure} on timeout or abort, and with a {@link
   * StoreMismatchError} if the store was replaced.
   */
  async acquire(timeoutMs: number, signal: AbortSignal | undefined): Promise<Ready> {
    const endMs = this.#clock.nowMs() + timeoutMs;
    for (;;) {
      if (this.#closing.signal.aborted) {
        throw new CallFailure(grpcStatus.canceled, "the client is closed", "unsent");
      }
      const ready = this.ready;
      if (ready !== undefined) return ready;
      if (signal?.aborted) throw new CallFailure(grpcStatus.canceled, "request aborted", "unsent");
      // Only the search sets this state, after deciding not to follow the new store.
      if (this.#state === "rejected" && this.mismatch !== undefined) throw this.mismatch;
      const leftMs = endMs - this.#clock.nowMs();
      if (leftMs <= 0) throw this.#unreachable(timeoutMs);
      await this.#found(leftMs, signal);
    }
  }

  /** Records a successful call, which resets the endpoint's backoff. */
  succeed(endpoint: Endpoint): void {
    endpoint.succeed();
  }

  /** Records a failure of the member, as opposed to the request. Other endpoints are preferred during its backoff. */
  fail(endpoint: Endpoint, error: Error): void {
    endpoint.fail(error);
    if (this.#current === endpoint) this.#leave();
  }

  close(): void {
    this.#closing.abort();
    this.#pause?.abort();
    for (const endpoint of this.#endpoints) endpoint.close();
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
    if (this.#due().length === 0) this.#current = this.#bestConnected();
    if (this.#current !== undefined) return;
    this.#setState("searching");
    this.#startSearch();
  }

  #setState(state: PoolState): void {
    if (this.#state === state) return;
    this.#state = state;
    this.#options.onState(state);
  }

  /**
   * Set when a majority of the endpoints have a different store. The rest cannot form a quorum, so the original store
   * is unavailable.
   */
  get mismatch(): StoreMismatchError | undefined {
    const mismatches = this.#endpoints.flatMap((endpoint) => endpoint.mismatch ?? []);
    return mismatches.length * 2 > this.#endpoints.length ? mismatches[0] : undefined;
  }

  /** Returns true if the client switches to the new store. Rejected endpoints are then retried immediately. */
  #followsReplacement(): boolean {
    const isMajority = this.mismatch !== undefined;
    const isFollowed = ({ mismatch }: Endpoint) =>
      mismatch !== undefined && this.#options.onReplaced(mismatch, isMajority);
    if (!this.#endpoints.some(isFollowed)) return false;
    for (const endpoint of this.#endpoints) endpoint.clearMismatch();
    return true;
  }

  #unreachable(timeoutMs: number): CallFailure {
    const causes = this.#endpoints.map(
      (endpoint) => endpoint.lastFailure ?? new Error(`${endpoint.address.url}: no response yet`),
    );
    const text = `no member could be reached within ${Math.round(timeoutMs)} ms: ${causes.map((cause) => cause.message).join("; ")}`;
    const cause = causes.length === 1 ? causes[0] : new AggregateError(causes, text);
    return new CallFailure(grpcStatus.unavailable, text, "unsent", cause);
  }

  /** Resolves after the next round of the search, on timeout, or on abort. */
  async #found(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    this.#startSearch();
    const aborted = new AbortController();
    const stopListening = onAbort(signal, () => aborted.abort());
    try {
      await Promise.race([this.#search!.promise, sleep(this.#clock, timeoutMs, aborted.signal, { ref: false })]);
    } finally {
      stopListening();
      aborted.abort();
    }
  }

  #startSearch(): void {
    if (this.#search !== undefined || this.#closing.signal.aborted) return;
    this.#search = createDeferred<void>();
    void this.#searchUntilFound().finally(() => {
      this.#search?.resolve();
      this.#search = undefined;
    });
  }

  async #searchUntilFound(): Promise<void> {
    while (!this.#closing.signal.aborted) {
      const found = (await this.#race(this.#due())) ?? this.#bestConnected();
      if (found !== undefined) {
        this.#current = found;
        // The next search starts from this endpoint.
        if (this.#options.policy === "sticky") this.#next = this.#endpoints.indexOf(found);
        this.#setState("ready");
        return;
      }
      if (this.#followsReplacement()) continue;
      if (this.mismatch !== undefined) this.#setState("rejected");
      // Wake the waiters after each round, so that they notice a store mismatch.
      this.#search?.resolve();
      this.#search = createDeferred<void>();
      const nextMs = Math.min(...this.#endpoints.map((endpoint) => endpoint.retryAtMs));
      this.#pause = new AbortController();
      await sleep(this.#clock, Math.max(10, nextMs - this.#clock.nowMs()), this.#pause.signal, { ref: false });
    }
  }

  /** Endpoints that are not in backoff, in order of preference. */
  #due(): readonly Endpoint[] {
    const now = this.#clock.nowMs();
    return this.#ranked().filter((endpoint) => endpoint.retryAtMs <= now);
  }

  /** The most preferred connected endpoint, even if it is in backoff. */
  #bestConnected(): Endpoint | undefined {
    return this.#ranked().find((endpoint) => endpoint.connection !== undefined);
  }

  /** Orders endpoints by preference: regular ones, then fallbacks, then learners, which serve very few requests. */
  #ranked(): readonly Endpoint[] {
    const start = this.#options.policy === "pickFirst" ? 0 : this.#next;
    const ordered = this.#endpoints.map((_, index) => this.#endpoints[(start + index) % this.#endpoints.length]!);
    const rank = (endpoint: Endpoint): number =>
      endpoint.identity?.isLearner ? 2 : Number(this.#fallbacks.has(endpoint));
    return ordered.sort((a, b) => rank(a) - rank(b));
  }

  /** Closes a connection that lost the race, because unused connections are not checked for liveness. */
  #dropSpare(endpoint: Endpoint): void {
    if (this.#options.policy === "roundRobin") return;
    // Deferred until the winner has become the current endpoint.
    this.#clock.nextTurn(() => {
      if (this.#current !== endpoint && this.#search === undefined) endpoint.drop(new Error("not needed"));
    });
  }

  /** Resolves with the first candidate that connects. The next attempt starts when one fails, or after `staggerMs`. */
  #race(candidates: readonly Endpoint[]): Promise<Endpoint | undefined> {
    return new Promise((resolve) => {
      let started = 0;
      let failed = 0;
      let timer: Timer | undefined;
      const startNext = (): void => {
        timer?.cancel();
        const endpoint = candidates[started];
        if (endpoint === undefined) {
          if (failed === candidates.length) resolve(undefined);
          return;
        }
        started += 1;
        endpoint.open().then(
          () => {
            timer?.cancel();
            resolve(endpoint);
            this.#dropSpare(endpoint);
          },
          () => {
            failed += 1;
            startNext();
          },
        );
        timer = this.#clock.setTimer(staggerMs, startNext);
      };
      startNext();
    });
  }
}
