// The retry loop behind `createFetch` and `createGrpcChannel`. It decides whether and where a call is attempted again;
// the protocol only reports how each attempt ended.
import { ClosedError, type Duration, InvalidArgumentError, toMs } from "../../sdk/index.ts";
import { raceSignal } from "../../sdk/internal/abort.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { maxTimerMs, sleep } from "../../sdk/internal/sleep.ts";
import { retryDelayMs } from "../internal/waiting.ts";
import type { ActivePick } from "./balancer.ts";
import type { Endpoint } from "./endpoint.ts";
import { OutlierDetector, type Verdict } from "./outlier-detection.ts";
import type { PickStrategy } from "./pick.ts";
import { type ResolveOptions, type Resolver, resolveOptionNames } from "./resolver.ts";

/**
 * Limits retries while they do not help, so that they cannot multiply the load on a failing service. Each service has
 * its own tokens. A retry that fails costs one, and there are no retries while less than one is left. Attempts that
 * could not connect put no load on the service and are exempt.
 */
export interface RetryBudget {
  /** The initial and the largest number of tokens. Default: 20. */
  readonly maxTokens?: number;
  /** Tokens earned by each successful call. Default: 0.1. */
  readonly tokenRatio?: number;
}

/** Options shared by {@link Registry.createFetch} and {@link Registry.createGrpcChannel}. */
export interface ServiceCallOptions
  extends Pick<ResolveOptions, "whenEmpty" | "nested" | "near" | "maxStale" | "backoff"> {
  /** Only instances for which this returns `true` are called. Evaluated again on every change. Default: all. */
  readonly filter?: NonNullable<ResolveOptions["filter"]>;
  /**
   * How long one attempt may take until the headers of an HTTP response, or the status of a unary gRPC call, arrive.
   * Includes connecting. `Infinity` disables it. Default: `"10s"`.
   */
  readonly attemptTimeout?: Duration | undefined;
  /** Attempts per call, including the first. Default: 3. */
  readonly maxAttempts?: number | undefined;
  /** Limits retries across calls. */
  readonly retryBudget?: RetryBudget | undefined;
  /**
   * How long the first call of a service waits for its list of instances. Default: as for {@link Registry.resolve}.
   */
  readonly resolveTimeout?: Duration | undefined;
  /**
   * Connect to this entry of `metadata.ports`, and skip instances without it. Default: the entry named after the
   * protocol (`http`, `https` or `grpc`) if the instance has one, and otherwise its registered port.
   */
  readonly portName?: string | undefined;
  /** Creates the load-balancing strategy of each service, such as `leastPending`. Default: {@link weighted}. */
  readonly strategy?: (() => PickStrategy) | undefined;
}

/** The options that are passed on to the resolver. One metadata schema cannot describe all the services called. */
const resolverOptionNames = resolveOptionNames.filter((name) => name !== "metadata");
export const serviceCallOptionNames: readonly string[] = [
  ...["attemptTimeout", "maxAttempts", "retryBudget", "resolveTimeout", "portName"],
  ...resolverOptionNames,
];

/** {@link ServiceCallOptions}, validated and with defaults. */
export interface CallPolicy extends Required<RetryBudget> {
  readonly attemptTimeoutMs: number;
  readonly maxAttempts: number;
  readonly options: ServiceCallOptions;
}

/** Validates the options at once, although resolvers are created on first use. */
export function toCallPolicy(options: ServiceCallOptions): CallPolicy {
  const { attemptTimeout = "10s", maxAttempts = 3, retryBudget = {}, strategy } = options;
  checkOptions(retryBudget, ["maxTokens", "tokenRatio"], "retryBudget");
  const { maxTokens = 20, tokenRatio = 0.1 } = retryBudget;
  if (!(maxTokens >= 0 && tokenRatio >= 0)) {
    throw new InvalidArgumentError("invalid retryBudget: expected numbers of at least 0");
  }
  if (!Number.isInteger(maxAttempts) || maxAttempts < 1) {
    throw new InvalidArgumentError(`invalid maxAttempts: expected a positive integer, got ${maxAttempts}`);
  }
  if (strategy !== undefined && typeof strategy !== "function") {
    throw new InvalidArgumentError("invalid strategy: expected a function, such as `leastPending` without parentheses");
  }
  for (const name of ["resolveTimeout", "maxStale"] as const) toMs(options[name] ?? 0, name);
  new OutlierDetector(options.backoff);
  return { attemptTimeoutMs: toAttemptTimeoutMs(attemptTimeout), maxAttempts, maxTokens, tokenRatio, options };
}

export function toAttemptTimeoutMs(timeout: Duration): number {
  const ms = toMs(timeout, "attemptTimeout");
  if (ms === 0) throw new InvalidArgumentError("invalid attemptTimeout: expected more than 0; Infinity disables it");
  return Math.min(ms, maxTimerMs);
}

/**
 * How an attempt ended.
 * - `success`, `error`, `unavailable`: the instance responded normally, with an internal error, or as unavailable.
 * - `unreachable`: there was no connection, so the request was **certainly not sent**.
 * - `reset`, `timeout`: the connection broke or `attemptTimeout` elapsed after the request may have been sent.
 * - `canceled`, `deadline`: the caller gave up, or the caller's own timeout elapsed.
 */
export type AttemptEnd =
  | "success"
  | "error"
  | "unavailable"
  | "unreachable"
  | "reset"
  | "timeout"
  | "canceled"
  | "deadline";

const verdicts: { readonly [End in AttemptEnd]: Verdict | undefined } = {
  success: "success",
  error: "error",
  unavailable: "failure",
  unreachable: "unreachable",
  reset: "failure",
  timeout: "failure",
  canceled: undefined,
  // Otherwise a frozen instance would never be ejected by callers whose timeout is shorter than `attemptTimeout`.
  deadline: "failure",
};

export interface Attempt {
  readonly end: AttemptEnd;
  /** Releases the response of an attempt that is retried. */
  discard?(): void;
}

export interface Call<A extends Attempt> {
  /** Whether the call may be executed twice, and its request can be sent again. */
  readonly isRepeatable: boolean;
  readonly affinity?: string | undefined;
  readonly signal: AbortSignal | undefined;
  attempt(endpoint: Endpoint): Promise<A>;
}

export type ResolverFactory = (service: string, options: ResolveOptions) => Resolver;

/** Calls one service. */
export class ServiceCaller {
  readonly service: string;
  readonly #policy: CallPolicy;
  readonly #createResolver: ResolverFactory;
  #resolver: Resolver | undefined;
  #loading: Promise<Resolver> | undefined;
  #isLoaded = false;
  #isClosed = false;
  #tokens: number;

  constructor(service: string, policy: CallPolicy, createResolver: ResolverFactory) {
    this.service = service;
    this.#policy = policy;
    this.#createResolver = createResolver;
    this.#tokens = policy.maxTokens;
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
    this.#loading ??= this.#load().catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  /**
   * Attempts `call` until it need not or must not be retried, and returns the last attempt.
   *
   * @throws If no attempt was made: the list did not load, it is empty or stale, or the signal aborted.
   */
  async run<A extends Attempt>(call: Call<A>): Promise<A> {
    const { affinity, signal } = call;
    const resolver = this.resolver ?? (await (signal === undefined ? this.load() : raceSignal(this.load(), signal)));
    const tried: string[] = [];
    let pick = resolver.begin(affinity, tried);
    for (;;) {
      let attempt: A | undefined;
      try {
        attempt = await call.attempt(pick.endpoint);
      } finally {
        pick.end(attempt === undefined ? undefined : verdicts[attempt.end]);
      }
      tried.push(pick.endpoint.key);
      this.#account(attempt.end, tried.length);
      const next = this.#mayRetry(call, attempt.end, tried.length) ? tryPick(resolver, affinity, tried) : undefined;
      if (next === undefined) return attempt;
      if (tried.includes(next.endpoint.key)) {
        // There is no other instance. A new connection may succeed, but a slow or overloaded instance gets no more load.
        if (attempt.end !== "unreachable" && attempt.end !== "reset") {
          next.end();
          return attempt;
        }
        await sleep(retryDelayMs(tried.length + 1), signal);
      }
      attempt.discard?.();
      pick = next;
    }
  }

  /** Stops watching. Calls in flight continue with the last list. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#resolver?.close();
  }

  async #load(): Promise<Resolver> {
    if (this.#isClosed) throw new ClosedError("closed before the initial list was loaded");
    const { options } = this.#policy;
    const { strategy, portName, resolveTimeout } = options;
    const given = Object.entries(options).filter(([name]) => resolverOptionNames.includes(name));
    const resolver = this.#createResolver(this.service, {
      ...Object.fromEntries(given),
      strategy: strategy?.(),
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

  #account(end: AttemptEnd, attempts: number): void {
    const { maxTokens, tokenRatio } = this.#policy;
    if (end === "success") this.#tokens = Math.min(maxTokens, this.#tokens + tokenRatio);
    else if (attempts > 1 && end !== "unreachable" && end !== "canceled") this.#tokens = Math.max(0, this.#tokens - 1);
  }

  #mayRetry(call: Call<Attempt>, end: AttemptEnd, attempts: number): boolean {
    if (attempts >= this.#policy.maxAttempts || call.signal?.aborted) return false;
    if (end === "unreachable") return true;
    // The instance may have executed the request, even if a reused connection was reset before any response.
    if (!call.isRepeatable) return false;
    return (end === "unavailable" || end === "reset" || end === "timeout") && this.#tokens >= 1;
  }
}

/** Picks the endpoint of a retry. If the list has become empty or stale, the caller gets the last attempt's result. */
function tryPick(resolver: Resolver, affinity: string | undefined, tried: readonly string[]): ActivePick | undefined {
  try {
    return resolver.begin(affinity, tried);
  } catch {
    return undefined;
  }
}
