// Which member the next call goes to. Remembers who failed, connects to another one when the current one is lost, and
// races connection attempts so that a silent member delays nobody for long. Retries of calls are not its business.

import { InvalidArgumentError, type StoreMismatchError } from "../errors.ts";
import { createDeferred, type Deferred, monotonicMs, onAbort } from "../internal/abort.ts";
import { sleep } from "../internal/sleep.ts";
import type { LoadBalancingPolicy } from "../options.ts";
import { type Address, parseAddress } from "./address.ts";
import type { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { Endpoint, type Handshake } from "./endpoint.ts";
import { CallFailure, grpcStatus } from "./grpc-status.ts";

/** A member with a connection that can be used now. */
export interface Ready {
  readonly endpoint: Endpoint;
  readonly connection: Connection;
}

/** `ready`: calls can be made; `searching`: a member is being looked for; `refused`: the members have another store. */
export type PoolState = "ready" | "searching" | "refused";

export interface PoolOptions {
  readonly endpoints: readonly string[];
  readonly balance: LoadBalancingPolicy;
  readonly connection: ConnectionOptions;
  readonly handshake: Handshake;
  /** Called at each change of state. */
  readonly onState: (state: PoolState) => void;
  /** Called when the store that was known is gone; true to go on with the one that `refusal` speaks of. */
  readonly onReplaced: (refusal: StoreMismatchError) => boolean;
}

/** How long one connection attempt may be silent before the next member is tried beside it. */
const staggerMs = 250;

export class EndpointPool {
  readonly #options: PoolOptions;
  readonly #closing = new AbortController();
  #endpoints: readonly Endpoint[] = [];
  /** What the user gave, which stays beside a list that was learned. */
  #given: readonly string[] = [];
  /** Those that are used only when no other member can be reached. */
  #fallbacks: ReadonlySet<Endpoint> = new Set();
  #current: Endpoint | undefined;
  #next = 0;
  /** Resolved when a member is ready. Present while one is being looked for. */
  #search: Deferred<void> | undefined;
  /** Ends the pause between two rounds of the search. */
  #pause: AbortController | undefined;
  #state: PoolState = "searching";

  constructor(options: PoolOptions) {
    this.#options = options;
    this.setEndpoints(options.endpoints);
  }

  get endpoints(): readonly Endpoint[] {
    return this.#endpoints;
  }

  /** The member that calls go to, unless each goes to the next one. */
  get current(): Endpoint | undefined {
    return this.#current;
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** The list in use, without those that are there only in case none of them can be reached. */
  get urls(): readonly string[] {
    return this.#endpoints.filter((endpoint) => !this.#fallbacks.has(endpoint)).map((endpoint) => endpoint.address.url);
  }

  /** Replaces the list by what the user gave. Connections to members that stay on it are kept. */
  setEndpoints(urls: readonly string[]): void {
    const endpoints = this.#endpointsAt(urls);
    if (endpoints.length === 0) throw new InvalidArgumentError("endpoints: expected at least one, found none");
    this.#given = [...urls];
    this.#replace(endpoints, []);
  }

  /**
   * Replaces the list by one that was learned, once one of its members was reached: what a cluster advertises need not
   * lead there from here. What the user gave stays as a fallback. False when none was reached; the list then stays.
   */
  async learnEndpoints(urls: readonly string[], timeoutMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const learned = this.#endpointsAt(urls);
    const over = new AbortController();
    const stopListening = onAbort(signal, () => over.abort());
    const tooLate = sleep(timeoutMs, over.signal, { ref: false }).then(() => undefined);
    const reached = await Promise.race([this.#race(learned), tooLate]);
    stopListening();
    over.abort();
    if (reached === undefined || this.isClosed) {
      for (const endpoint of learned) if (!this.#endpoints.includes(endpoint)) endpoint.close();
      return false;
    }
    const addresses = new Set(learned.map((endpoint) => endpoint.address.url));
    // Made anew: those that are connected now end what they have under way and are left.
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

  /** Members at these addresses, each once: those that are known, and new ones. */
  #endpointsAt(urls: readonly string[]): readonly Endpoint[] {
    const addresses = new Map(urls.map(parseAddress).map((address) => [address.url, address]));
    const known = new Map(this.#endpoints.map((endpoint) => [endpoint.address.url, endpoint]));
    return [...addresses.values()].map((address) => known.get(address.url) ?? this.#create(address));
  }

  #replace(endpoints: readonly Endpoint[], fallbacks: readonly Endpoint[]): void {
    const previous = this.#endpoints;
    this.#endpoints = [...endpoints, ...fallbacks];
    this.#fallbacks = new Set(fallbacks);
    // Drawn anew, so that clients that learn a list at the same time do not all turn to its first member.
    this.#next = this.#options.balance === "pickFirst" ? 0 : Math.floor(Math.random() * endpoints.length);
    for (const endpoint of previous) if (!this.#endpoints.includes(endpoint)) this.#retire(endpoint);
    this.#pause?.abort();
  }

  #retire(endpoint: Endpoint): void {
    endpoint.retire();
    if (this.#current === endpoint) this.#leave();
  }

  /** A member that can be called at once, if there is one. */
  get ready(): Ready | undefined {
    if (this.#options.balance === "roundRobin") return this.#rotate();
    const connection = this.#current?.connection;
    if (connection !== undefined) return { endpoint: this.#current!, connection };
    return undefined;
  }

  #rotate(): Ready | undefined {
    // Fallbacks come last in the list and get no turn.
    const count = this.#endpoints.length - this.#fallbacks.size;
    const now = monotonicMs();
    let found: Ready | undefined;
    for (let step = 0; step < count; step++) {
      const endpoint = this.#endpoints[(this.#next + step) % count]!;
      const connection = endpoint.connection;
      if (connection === undefined) {
        // Brought in beside the calls, so that its turn comes once it is connected.
        if (endpoint.retryAtMs <= now) endpoint.open().catch(() => undefined); // Remembered by the endpoint.
      } else if (found === undefined && endpoint.retryAtMs <= now) {
        found = { endpoint, connection };
        this.#next = (this.#next + step + 1) % count;
      }
    }
    // Members that failed lately are left out only while there are others.
    const leastBad = found === undefined ? this.#leastBad() : undefined;
    return leastBad?.connection === undefined ? found : { endpoint: leastBad, connection: leastBad.connection };
  }

  /**
   * Waits for a member that can be called. Rejects with a {@link CallFailure} when the wait is over, or with the
   * {@link StoreMismatchError} when the members were refused by a guard.
   */
  async acquire(timeoutMs: number, signal: AbortSignal | undefined): Promise<Ready> {
    const endMs = monotonicMs() + timeoutMs;
    for (;;) {
      if (this.#closing.signal.aborted) {
        throw new CallFailure(grpcStatus.canceled, "the client is closed", "unsent");
      }
      const ready = this.ready;
      if (ready !== undefined) return ready;
      if (signal?.aborted) throw new CallFailure(grpcStatus.canceled, "given up by the caller", "unsent");
      // Set by the search, which knows whether that is the end.
      if (this.#state === "refused" && this.refusal !== undefined) throw this.refusal;
      const leftMs = endMs - monotonicMs();
      if (leftMs <= 0) throw this.#unreachable(timeoutMs);
      await this.#found(leftMs, signal);
    }
  }

  /** A call to `endpoint` was answered. */
  succeed(endpoint: Endpoint): void {
    endpoint.succeed();
  }

  /** A call to `endpoint` failed through no fault of the request: others are preferred for a while. */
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
    if (this.#current === endpoint) this.#leave();
    else if (this.#options.balance === "roundRobin") this.#leave();
  }

  /** The current member is no longer the choice. Another one is looked for at once: watches and leases depend on it. */
  #leave(): void {
    this.#current = undefined;
    if (this.#closing.signal.aborted || this.ready !== undefined) return;
    // With nobody better to turn to, a member that answers "not now" is still the one to ask: the caller paces itself.
    if (this.#due().length === 0) this.#current = this.#leastBad();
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
   * Set when more than half of the members were refused. Those that are left, if any, cannot agree on anything without
   * them, so the store that was known is not served any more.
   */
  get refusal(): StoreMismatchError | undefined {
    const refusals = this.#endpoints.flatMap((endpoint) => endpoint.refusal ?? []);
    return refusals.length * 2 > this.#endpoints.length ? refusals[0] : undefined;
  }

  /** True when the client goes on with the store that refused members have. They are then tried again at once. */
  #isFollowed(refusal: StoreMismatchError): boolean {
    if (!this.#options.onReplaced(refusal)) return false;
    for (const endpoint of this.#endpoints) endpoint.forgive();
    return true;
  }

  #unreachable(timeoutMs: number): CallFailure {
    const causes = this.#endpoints.map(
      (endpoint) => endpoint.lastFailure ?? new Error(`${endpoint.address.url}: no answer yet`),
    );
    const text = `no member could be reached within ${Math.round(timeoutMs)} ms: ${causes.map((cause) => cause.message).join("; ")}`;
    const cause = causes.length === 1 ? causes[0] : new AggregateError(causes, text);
    return new CallFailure(grpcStatus.unavailable, text, "unsent", cause);
  }

  /** Resolves when a member was found, the wait is over or it was given up. */
  async #found(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    this.#startSearch();
    const givenUp = new AbortController();
    const stopListening = onAbort(signal, () => givenUp.abort());
    try {
      await Promise.race([this.#search!.promise, sleep(timeoutMs, givenUp.signal, { ref: false })]);
    } finally {
      stopListening();
      givenUp.abort();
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
      const found = (await this.#race(this.#due())) ?? this.#leastBad();
      if (found !== undefined) {
        this.#current = found;
        // Where it stays, and where a later search starts.
        if (this.#options.balance === "sticky") this.#next = this.#endpoints.indexOf(found);
        this.#setState("ready");
        return;
      }
      const { refusal } = this;
      if (refusal !== undefined) {
        if (this.#isFollowed(refusal)) continue;
        this.#setState("refused");
      }
      // Whoever waits looks again after each round: the members may all have been refused.
      this.#search?.resolve();
      this.#search = createDeferred<void>();
      const nextMs = Math.min(...this.#endpoints.map((endpoint) => endpoint.retryAtMs));
      this.#pause = new AbortController();
      await sleep(Math.max(10, nextMs - monotonicMs()), this.#pause.signal, { ref: false });
    }
  }

  /** Members that are in good health or have waited long enough. */
  #due(): readonly Endpoint[] {
    const now = monotonicMs();
    return this.#ranked().filter((endpoint) => endpoint.retryAtMs <= now);
  }

  /** A member that failed lately but is connected. */
  #leastBad(): Endpoint | undefined {
    return this.#ranked().find((endpoint) => endpoint.connection !== undefined);
  }

  /** In order of preference: as configured, fallbacks last but for learners, since those serve next to nothing. */
  #ranked(): readonly Endpoint[] {
    const start = this.#options.balance === "pickFirst" ? 0 : this.#next;
    const ordered = this.#endpoints.map((_, index) => this.#endpoints[(start + index) % this.#endpoints.length]!);
    const rank = (endpoint: Endpoint): number =>
      endpoint.identity?.isLearner ? 2 : Number(this.#fallbacks.has(endpoint));
    return ordered.sort((a, b) => rank(a) - rank(b));
  }

  /** Nothing watches over a connection that nobody uses: one that lost the race is closed rather than kept. */
  #dropSpare(endpoint: Endpoint): void {
    if (this.#options.balance === "roundRobin") return;
    // After the race's own promise has settled, so that a winner has become current.
    setImmediate(() => {
      if (this.#current !== endpoint && this.#search === undefined) endpoint.drop(new Error("not needed"));
    });
  }

  /** The first of `candidates` that connects; the next one starts when one fails or is silent for a moment. */
  #race(candidates: readonly Endpoint[]): Promise<Endpoint | undefined> {
    return new Promise((resolve) => {
      let started = 0;
      let failed = 0;
      let timer: NodeJS.Timeout | undefined;
      const startNext = (): void => {
        clearTimeout(timer);
        const endpoint = candidates[started];
        if (endpoint === undefined) {
          if (failed === candidates.length) resolve(undefined);
          return;
        }
        started += 1;
        endpoint.open().then(
          () => {
            clearTimeout(timer);
            resolve(endpoint);
            this.#dropSpare(endpoint);
          },
          () => {
            failed += 1;
            startNext();
          },
        );
        timer = setTimeout(startNext, staggerMs);
        timer.unref();
      };
      startNext();
    });
  }
}
