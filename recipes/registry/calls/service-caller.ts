// The retry loop behind `createFetch` and `createGrpcChannel`. It decides whether and where a call is attempted again;
// the protocol only reports how each attempt ended.
import { ClosedError, type Duration, InvalidArgumentError, type RetryOptions } from "../../../sdk/index.ts";
import { raceAbort } from "../../../sdk/internal/abort.ts";
import { runDetached } from "../../../sdk/internal/async-context.ts";
import { type Backoff, backoffMs } from "../../../sdk/internal/backoff.ts";
import { maxTimerMs, sleep } from "../../../sdk/internal/clock.ts";
import { checkOptions, checkPositiveInteger } from "../../../sdk/internal/options.ts";
import { systemRandom } from "../../../sdk/internal/random.ts";
import { toMs } from "../../../sdk/internal.ts";
import type { ActivePick } from "../resolver/balancer.ts";
import { OutlierDetector } from "../resolver/outlier-detection.ts";
import { createPicker } from "../resolver/pick.ts";
import { type LoadBalancingOptions, loadBalancingOptionNames, readListOptions } from "../resolver/resolve-options.ts";
import type { Resolver } from "../resolver/resolver.ts";
import { type Attempt, type AttemptEnd, type Call, ConnectionRace, isUnconnected } from "./connection-race.ts";
import { SlowRoutes } from "./slow-routes.ts";

/** Options shared by {@link Registry.createFetch} and {@link Registry.createGrpcChannel}. */
export interface ServiceCallOptions extends LoadBalancingOptions {
  /**
   * How long one attempt may take until the headers of an HTTP response, or the status of a unary gRPC call, arrive.
   * Includes connecting. `Infinity` disables it.
   *
   * Default: `"10s"`, unless the caller limits the call itself: with a `signal`, which every `Request` object has, or
   * with a gRPC deadline. A call with a generic definition of nice-grpc is assumed to have a signal. Such a call keeps
   * waiting, without a deadline for at most 5 minutes. Its instance is ejected after 10 s if no other call succeeds
   * there. An idempotent call is then retried once the instance's registration expires. An HTTP read is also sent to
   * a second instance, whose successful response is used if it arrives first.
   */
  readonly attemptTimeout?: Duration | undefined;
  /** How long it may take to connect to an instance, including TLS. `Infinity` disables it. Default: `"5s"`. */
  readonly connectTimeout?: Duration | undefined;
  /**
   * How long a connection may be pending before one to another instance is started in parallel, up to 8 per attempt.
   * The request is sent only on the first that is established. `Infinity` disables it. Default: twice the service's
   * recent connection time, but at least 250 ms and at most 1 s.
   */
  readonly connectionAttemptDelay?: Duration | undefined;
  /**
   * Default: `{ maxAttempts: 3, backoff: "40ms", budget: 0.1 }`. A connection that fails uses up no attempt while there
   * is an instance that the call has not tried, for up to 30 s. Only a retry on the same instance is delayed. Each
   * service has its own allowance of 20 retries; a retry that succeeds or could not connect uses none of it.
   */
  readonly retry?: RetryOptions | undefined;
  /**
   * How long the first call of a service waits for its list of instances. Default: as for {@link Registry.resolve}.
   */
  readonly resolveTimeout?: Duration | undefined;
  /**
   * Connect to this entry of `metadata.ports`, and skip instances without it. Default: the entry named after the
   * protocol (`http`, `https` or `grpc`) if the instance has one, and otherwise its registered port.
   */
  readonly portName?: string | undefined;
}

export const serviceCallOptionNames: readonly string[] = [
  "attemptTimeout",
  "connectTimeout",
  "connectionAttemptDelay",
  "retry",
  "resolveTimeout",
  "portName",
  ...loadBalancingOptionNames,
];

/** {@link ServiceCallOptions}, validated and with defaults. */
export interface CallPolicy {
  readonly attemptTimeoutMs: number;
  readonly connectTimeoutMs: number;
  readonly connectionAttemptDelayMs: number | undefined;
  readonly maxAttempts: number;
  readonly backoff: Backoff;
  readonly budget: number;
  readonly options: ServiceCallOptions;
}

/** The initial and the largest allowance of failed retries of one service. */
const maxTokens = 20;
/** The backoff doubles up to this, unless it starts higher. */
const maxBackoffMs = 1000;
/** Once a call has spent this long on connections that failed, each further one uses up an attempt. */
const maxFreeConnectMs = 30_000;
/** If all instances have asked for a pause, a call waits for one that ends this soon. Otherwise it fails at once. */
const maxPauseWaitMs = 1000;

/** Validates the options at once, although resolvers are created on first use. */
export function toCallPolicy(options: ServiceCallOptions): CallPolicy {
  const { attemptTimeout = "10s", connectTimeout = "5s", connectionAttemptDelay: delay } = options;
  checkOptions(options.retry, ["maxAttempts", "backoff", "budget"], "retry");
  const { maxAttempts = 3, backoff = "40ms", budget = 0.1 } = options.retry ?? {};
  const initialMs = toMs(backoff, "retry.backoff");
  if (typeof budget !== "number" || !(budget >= 0)) {
    throw new InvalidArgumentError(`invalid retry.budget: expected a number of at least 0, got ${budget}`);
  }
  checkPositiveInteger(maxAttempts, "retry.maxAttempts");
  toMs(options.resolveTimeout ?? 0, "resolveTimeout");
  readListOptions(options);
  createPicker(options.strategy, systemRandom);
  new OutlierDetector(options.ejection, systemRandom);
  return {
    attemptTimeoutMs: toTimeoutMs(attemptTimeout, "attemptTimeout"),
    connectTimeoutMs: toTimeoutMs(connectTimeout, "connectTimeout"),
    connectionAttemptDelayMs: delay === undefined ? undefined : toTimeoutMs(delay, "connectionAttemptDelay"),
    maxAttempts,
    backoff: { initialMs, maxMs: Math.max(initialMs, maxBackoffMs) },
    budget,
    options,
  };
}

export function toTimeoutMs(timeout: Duration, name: string): number {
  const ms = toMs(timeout, name);
  if (ms === 0) throw new InvalidArgumentError(`invalid ${name}: expected more than 0; Infinity disables it`);
  return Math.min(ms, maxTimerMs);
}

/** As in the global fetch. It limits an attempt whose signal never aborts. */
export const callerLimitedTimeoutMs = 300_000;

/** The default `connectionAttemptDelay` is twice the recent connection time, within these bounds. */
const attemptDelayMs = { min: 250, max: 1000 } as const;

export type ResolverFactory = (service: string, options: LoadBalancingOptions) => Resolver;

/** Calls one service. */
export class ServiceCaller {
  readonly service: string;
  readonly #policy: CallPolicy;
  readonly #createResolver: ResolverFactory;
  #resolver: Resolver | undefined;
  #loading: Promise<Resolver> | undefined;
  #isLoaded = false;
  #isClosed = false;
  #tokens = maxTokens;
  /** The slowest recent connection time. */
  #connectMs = 0;
  readonly #slowRoutes = new SlowRoutes();

  constructor(service: string, policy: CallPolicy, createResolver: ResolverFactory) {
    this.service = service;
    this.#policy = policy;
    this.#createResolver = createResolver;
  }

  /** The resolver, once its list has loaded. */
  get resolver(): Resolver | undefined {
    return this.#isLoaded ? this.#resolver : undefined;
  }

  /** The current or completed load, if any. */
  get loading(): Promise<unknown> | undefined {
    return this.#loading;
  }

  /** Loads the list of instances. Concurrent calls share one load, and the next call after a failure starts another. */
  load(): Promise<Resolver> {
    this.#loading ??= runDetached(() => this.#load()).catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  /**
   * Attempts `call` until it need not or must not be retried. Returns the last attempt, or the last one that was sent if
   * the later ones could not connect.
   *
   * @throws If no attempt was made: the list did not load, it is empty, stale or paused, or the signal aborted.
   */
  async run<A extends Attempt>(call: Call<A>): Promise<A> {
    const { affinity, route, signal } = call;
    const resolver = this.resolver ?? (await raceAbort(this.load(), signal));
    const { clock, random } = resolver.client;
    const pauseMs = shortPauseMs(resolver, route);
    if (pauseMs > 0) await sleep(clock, pauseMs, signal);
    const tried = new Set<string>();
    const pickUntried = (keys = tried): ActivePick | undefined => {
      const next = tryPick(resolver, call, keys);
      if (next === undefined || keys.has(next.endpoint.key)) return void next?.end();
      keys.add(next.endpoint.key);
      return next;
    };
    const onConnected = (connectMs: number): void => {
      this.#connectMs = Math.max(connectMs, this.#connectMs / 2);
    };
    let pick: ActivePick | undefined = resolver.pick(affinity, tried, route);
    let result: A | undefined;
    let usedAttempts = 0;
    let failedConnectMs = 0;
    const mayRetry = (): boolean =>
      this.#mayRetry(call, { end: "timeout" }, usedAttempts + 1) &&
      resolver.endpoints.some(({ key }) => !tried.has(key));
    // Healthy but slow requests are hedged too, so hedges leave every instance and half of the budget to retries.
    const hasSpareTokens = (): boolean => this.#tokens > maxTokens / 2;
    const onHedgeLost = (): void => this.#account("timeout", hasSpareTokens());
    const onResponse = (durationMs: number): void => {
      const isSlow = 2 * durationMs > (call.suspectAfterMs ?? Infinity);
      if (isSlow && call.isRepeatable) this.#slowRoutes.record(route, durationMs, clock.nowMs());
    };
    for (;;) {
      tried.add(pick.endpoint.key);
      const startMs = clock.nowMs();
      let hedged: Set<string> | undefined;
      const pickHedge = (): ActivePick | undefined => {
        const isOverdue = clock.nowMs() - startMs > 2 * this.#slowRoutes.longestMs(route, startMs);
        if (!call.isHedgeable || !isOverdue || !hasSpareTokens() || !mayRetry()) return undefined;
        return pickUntried((hedged ??= new Set(tried)));
      };
      const options = {
        clock,
        delayMs: this.#attemptDelayMs,
        pickNext: pickUntried,
        mayRetry,
        pickHedge,
        onHedgeLost,
        onResponse,
        onConnected,
      };
      const attempt: A = await new ConnectionRace(call, pick, options).result;
      const wasSentBefore = result !== undefined && !isUnconnected(result.end);
      this.#account(attempt.end, wasSentBefore);
      if (result === undefined || !wasSentBefore || !isUnconnected(attempt.end)) {
        result?.discard?.();
        result = attempt;
      }
      if (isUnconnected(attempt.end)) {
        failedConnectMs += clock.nowMs() - startMs;
        pick = failedConnectMs < maxFreeConnectMs && !signal?.aborted ? pickUntried() : undefined;
        if (pick !== undefined) continue;
      }
      usedAttempts += 1;
      if (!this.#mayRetry(call, attempt, usedAttempts)) return result;
      pick = pickUntried();
      // There is no other instance. A new connection may succeed, but a slow or overloaded instance gets no more load.
      if (pick === undefined && (result.end === "unreachable" || result.end === "reset")) {
        const delayMs = Math.max(backoffMs(this.#policy.backoff, usedAttempts, random), shortPauseMs(resolver, route));
        await sleep(clock, delayMs, signal);
        pick = tryPick(resolver, call, tried);
      }
      if (pick === undefined) return result;
    }
  }

  /** Stops watching. Calls in flight continue with the last list. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#resolver?.close();
  }

  get #attemptDelayMs(): number {
    const { min, max } = attemptDelayMs;
    // On a slow link, a fixed delay would let the first instance with an open connection win every race.
    return this.#policy.connectionAttemptDelayMs ?? Math.min(max, Math.max(min, 2 * this.#connectMs));
  }

  async #load(): Promise<Resolver> {
    if (this.#isClosed) throw new ClosedError("closed before the initial list was loaded");
    const { options } = this.#policy;
    const { portName, resolveTimeout } = options;
    const given = Object.entries(options).filter(([name]) => loadBalancingOptionNames.includes(name));
    const resolver = this.#createResolver(this.service, {
      ...Object.fromEntries(given),
      filter: (endpoint) =>
        (portName === undefined || endpoint.ports.has(portName)) && (options.filter?.(endpoint) ?? true),
    });
    this.#resolver = resolver;
    try {
      await resolver.start({ timeout: resolveTimeout });
    } catch (error) {
      await resolver.close();
      throw error;
    }
    this.#isLoaded = true;
    return resolver;
  }

  #account(end: AttemptEnd, isRetry: boolean): void {
    if (end === "success") this.#tokens = Math.min(maxTokens, this.#tokens + this.#policy.budget);
    else if (isRetry && !isUnconnected(end) && end !== "canceled") this.#tokens = Math.max(0, this.#tokens - 1);
  }

  #mayRetry(call: Call<Attempt>, { end, pushback }: Attempt, usedAttempts: number): boolean {
    if (usedAttempts >= this.#policy.maxAttempts || pushback === "noRetry" || call.signal?.aborted) return false;
    if (isUnconnected(end)) return true;
    // The instance may have executed the request, even if a reused connection was reset before any response.
    if (!call.isRepeatable) return false;
    return (end === "unavailable" || end === "reset" || end === "timeout") && this.#tokens >= 1;
  }
}

/** Returns how long to wait until an instance ends its pause, or 0 if that is unnecessary or would take too long. */
function shortPauseMs(resolver: Resolver, route: string | undefined): number {
  const pausedMs = resolver.pausedForMs(route);
  // A timer can fire up to a millisecond early.
  return pausedMs > 0 && pausedMs <= maxPauseWaitMs ? Math.ceil(pausedMs) + 1 : 0;
}

/** Picks the endpoint of a retry. If the list has become empty, stale or paused, the caller gets the last result. */
function tryPick(
  resolver: Resolver,
  { affinity, route }: Call<Attempt>,
  tried: ReadonlySet<string>,
): ActivePick | undefined {
  try {
    return resolver.pick(affinity, tried, route);
  } catch {
    return undefined;
  }
}
