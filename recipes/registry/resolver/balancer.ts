// Chooses the endpoint of each call from weights, zones, ejections, pauses and a strategy.

import type { Timing } from "../../internal/waiting.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import { type EjectionOptions, OutlierDetector, type Verdict } from "./outlier-detection.ts";
import { PausedRoutes, patternOf } from "./paused-routes.ts";
import type { LoadBalancingStrategy, PickCandidate } from "./pick.ts";
import type { Pushback } from "./pushback.ts";
import { ZonePicker } from "./zone-picker.ts";

/** Limits the outage that a mistaken `Retry-After` can cause. */
const maxPushbackMs = 60_000;
/** This many cancellations of overdue calls, without a success in between, eject an endpoint. */
const maxAborts = 3;
/** The threshold for calls that are overdue only in comparison with other routes, which may just be faster. */
const maxDoubtfulAborts = 8;
/** A call is overdue after twice the recent response time, within these bounds. */
const overdueMs = { min: 40, max: 1000 } as const;
/** One ID may fail on every endpoint, so a success with another ID ejects an endpoint only after this many IDs failed there. */
const maxPatternErrors = 3;
/** How long an error shows that its route fails on its endpoint. */
const errorTtlMs = 30_000;

/** A call in flight. */
export interface ActivePick<M = unknown> {
  readonly endpoint: ServiceEndpoint<M>;
  /** Ends the call. Only the first invocation counts. Without a verdict, the failure history is unchanged. */
  end(verdict?: Verdict, pushback?: Pushback): void;
  /** Records a verdict that is known only after the end, because it depends on the response body. */
  report(verdict: Verdict | undefined, pushback?: Pushback): void;
  /** Records that a successful response has begun. */
  onResponse(): void;
  /** Records that the caller canceled before a response, which may have been a timeout of its own. */
  onAbort(): void;
  /** The time since any call last succeeded on the endpoint. */
  silentForMs(): number;
  /** Ejects the endpoint while the call continues, unless another call has succeeded there since this one began. */
  suspect(): void;
  /** Whether the endpoint's registration has expired, so that its process is dead or frozen. */
  isExpired(): boolean;
}

interface BalancerOptions {
  readonly strategy?: LoadBalancingStrategy | undefined;
  readonly preferredZones?: readonly string[] | undefined;
  readonly ejection?: EjectionOptions | undefined;
}

interface RouteError {
  readonly route: string;
  readonly affinity: string | undefined;
  readonly verdict: Verdict;
  readonly atMs: number;
}

/** The state of an endpoint's calls. It survives updates of the same incarnation. */
class Calls {
  pending = 0;
  lastSuccessMs = Number.NEGATIVE_INFINITY;
  aborts = 0;
  lastAbortMs = Number.NEGATIVE_INFINITY;
  lastResponse: { readonly route: string; readonly durationMs: number } | undefined;
  /** `count` is the number of IDs that failed in a row with the pattern of `route`. */
  lastError: (RouteError & { readonly count: number }) | undefined;
  isExpired = false;
  pausedUntilMs = Number.NEGATIVE_INFINITY;
  isUnreachable = false;
}

class Tracked<M> implements PickCandidate {
  readonly endpoint: ServiceEndpoint<M>;
  readonly key: string;
  readonly incarnation: string;
  readonly zone: string | undefined;
  readonly weight: number;
  readonly calls: Calls;

  constructor(endpoint: ServiceEndpoint<M>, previous: Tracked<M> | undefined) {
    this.endpoint = endpoint;
    this.key = endpoint.key;
    this.incarnation = endpoint.incarnation;
    this.zone = endpoint.zone;
    this.weight = endpoint.weight;
    this.calls = previous?.incarnation === endpoint.incarnation ? previous.calls : new Calls();
  }

  get pending(): number {
    return this.calls.pending;
  }
}

export class Balancer<M> {
  readonly #timing: Timing;
  readonly #picker: ZonePicker;
  readonly #outliers: OutlierDetector;
  readonly #onEvent: (event: "failure" | "ejection") => void;
  readonly #pausedRoutes = new PausedRoutes();
  #tracked: ReadonlyMap<string, Tracked<M>> = new Map();
  #candidates: readonly Tracked<M>[] = [];

  constructor(timing: Timing, options: BalancerOptions, onEvent: (event: "failure" | "ejection") => void) {
    this.#timing = timing;
    this.#picker = new ZonePicker(options.preferredZones ?? [], options.strategy, timing.random);
    this.#outliers = new OutlierDetector(options.ejection, timing.random);
    this.#onEvent = onEvent;
  }

  update(endpoints: readonly ServiceEndpoint<M>[]): void {
    const all = endpoints.map((endpoint) => new Tracked(endpoint, this.#tracked.get(endpoint.key)));
    this.#tracked = new Map(all.map((each) => [each.key, each]));
    // Weight 0 takes an instance out of service, so neither an ejection nor a retry may send calls to it.
    this.#candidates = preferring(all, ({ weight }) => weight > 0);
    this.#outliers.keepOnly(new Set(endpoints.map(({ incarnation }) => incarnation)));
  }

  /** Marks an endpoint as expired for its calls in flight. Must precede the `update` that removes it. */
  expire(key: string): void {
    const tracked = this.#tracked.get(key);
    if (tracked !== undefined) tracked.calls.isExpired = true;
  }

  /** Returns how long every endpoint is still paused for a call of `route`, or 0 if one is not or there is none. */
  pausedForMs(route: string | undefined): number {
    if (this.#candidates.length === 0 || this.#pausedRoutes.isExempt(route, this.#timing.clock.nowMs())) return 0;
    const untilMs = this.#candidates.reduce((min, { calls }) => Math.min(min, calls.pausedUntilMs), Infinity);
    return Math.max(0, untilMs - this.#timing.clock.nowMs());
  }

  /** Starts a call, unless all endpoints are paused. The endpoint keys in `tried` are used only if there is no other. */
  pick(
    affinity: string | undefined,
    tried: ReadonlySet<string> | undefined,
    route: string | undefined,
  ): ActivePick<M> | undefined {
    const startMs = this.#timing.clock.nowMs();
    const unpaused = this.#candidates.filter(({ calls }) => calls.pausedUntilMs <= startMs);
    // A dead instance stays registered until its lease expires, and never asks for a pause.
    const hasAlternative = unpaused.some(({ calls }) => !calls.isUnreachable);
    const available = !hasAlternative && this.#pausedRoutes.isExempt(route, startMs) ? this.#candidates : unpaused;
    if (available.length === 0) return undefined;
    const isHealthy = (each: Tracked<M>): boolean => !this.#outliers.isEjected(each, startMs);
    const untried = tried?.size ? available.filter(({ key }) => !tried.has(key)) : [];
    const usable = untried.length > 0 ? preferring(untried, isHealthy) : this.#outliers.usable(available, startMs);
    const { endpoint, incarnation, calls } = this.#picker.pick(usable, isHealthy, affinity);
    const { pausedUntilMs } = calls;
    calls.pending += 1;
    this.#outliers.begin(incarnation, startMs);
    const report = (given: Verdict | undefined, pushback?: Pushback): void => {
      const nowMs = this.#timing.clock.nowMs();
      const verdict = pushback === undefined ? given : "failure";
      if (verdict !== undefined) calls.isUnreachable = verdict === "unreachable";
      if (verdict === "success") {
        calls.lastSuccessMs = nowMs;
        this.#pausedRoutes.onSuccess(pausedUntilMs);
      }
      const isError = route !== undefined && (verdict === "error" || verdict === "unavailable");
      const isExcused = isError && this.#recordError(calls, { route, affinity, verdict, atMs: nowMs });
      const isEjection = this.#outliers.end(incarnation, isExcused ? undefined : verdict, startMs, nowMs);
      if (pushback !== undefined) {
        const untilMs = nowMs + Math.min(pushback.delayMs, maxPushbackMs);
        // The cap on ejections can keep an ejected instance in use, but not a paused one.
        if (pushback.reason === "rateLimited") this.#outliers.extend(incarnation, untilMs);
        else {
          calls.pausedUntilMs = Math.max(calls.pausedUntilMs, untilMs);
          this.#pausedRoutes.onPause(route, untilMs, nowMs);
        }
      }
      if (verdict !== undefined && verdict !== "success") this.#onEvent("failure");
      if (isEjection) this.#onEvent("ejection");
    };
    let isEnded = false;
    const end = (verdict?: Verdict, pushback?: Pushback): void => {
      if (isEnded) return;
      isEnded = true;
      calls.pending -= 1;
      report(verdict, pushback);
    };
    return {
      endpoint,
      end,
      // A long response can outlive its instance, whose history must not be recreated.
      report: (verdict, pushback) => {
        if (this.#tracked.get(endpoint.key)?.incarnation === incarnation) report(verdict, pushback);
      },
      onResponse: () => this.#onResponse(calls, route ?? "", startMs),
      onAbort: () => end(this.#countAbort(calls, route ?? "", startMs)),
      silentForMs: () => this.#timing.clock.nowMs() - calls.lastSuccessMs,
      isExpired: () => calls.isExpired,
      suspect: () => (calls.lastSuccessMs < startMs ? report("failure") : undefined),
    };
  }

  /** Returns whether the route, and not the endpoint, may be at fault. */
  #recordError(own: Calls, error: RouteError): boolean {
    const { route, affinity, verdict, atMs: nowMs } = error;
    const last = own.lastError && isAlike(own.lastError.route, route) ? own.lastError : undefined;
    own.lastError = { ...error, count: last ? last.count + Number(last.route !== route) : 1 };
    // A sticky user always reaches this endpoint, so a repeated error does not show that another would do better.
    const isStickyRepeat = verdict === "unavailable" && affinity !== undefined && last?.affinity === affinity;
    if (isStickyRepeat && nowMs - own.lastSuccessMs < errorTtlMs) return true;
    return this.#candidates.every(
      ({ calls: { lastError } }) =>
        lastError !== undefined && nowMs - lastError.atMs < errorTtlMs && isAlike(lastError.route, route),
    );
  }

  /** A route that works here shows that the endpoints where it was unavailable are at fault, unless it failed here too. */
  #onResponse(own: Calls, route: string, startMs: number): void {
    const nowMs = this.#timing.clock.nowMs();
    own.lastResponse = { route, durationMs: nowMs - startMs };
    own.lastSuccessMs = nowMs;
    own.aborts = 0;
    const hasFailedHere = own.lastError !== undefined && isAlike(own.lastError.route, route);
    for (const { calls, incarnation } of this.#candidates) {
      if (calls.lastError !== undefined && nowMs - calls.lastError.atMs >= errorTtlMs) calls.lastError = undefined;
      if (calls.lastError === undefined || !isAlike(calls.lastError.route, route)) continue;
      const { verdict, atMs, count } = calls.lastError;
      if (!hasFailedHere && calls.lastError.route !== route && count < maxPatternErrors) continue;
      calls.lastError = undefined;
      if (hasFailedHere || verdict !== "unavailable") continue;
      if (this.#outliers.end(incarnation, "failure", atMs, nowMs)) this.#onEvent("ejection");
    }
  }

  /** Each period of silence counts once, so calls that are canceled together are one abort. */
  #countAbort(own: Calls, route: string, startMs: number): Verdict | undefined {
    const nowMs = this.#timing.clock.nowMs();
    const recent = this.#candidates.flatMap(
      ({ calls }) => (calls.lastSuccessMs > own.lastAbortMs && calls.lastResponse) || [],
    );
    const alike = recent.filter((response) => isAlike(response.route, route));
    const durationsMs = (alike.length > 0 ? alike : recent).map(({ durationMs }) => durationMs);
    const expectedMs = durationsMs.length > 0 ? Math.max(overdueMs.min, 2 * Math.max(...durationsMs)) : overdueMs.max;
    const silentMs = nowMs - Math.max(startMs, own.lastSuccessMs, own.lastAbortMs);
    if (silentMs < Math.min(expectedMs, overdueMs.max)) return undefined;
    own.lastAbortMs = nowMs;
    const isDoubtful = alike.length === 0 && silentMs < overdueMs.max;
    return ++own.aborts >= (isDoubtful ? maxDoubtfulAborts : maxAborts) ? "failure" : undefined;
  }
}

const isAlike = (a: string, b: string): boolean => a === b || patternOf(a) === patternOf(b);

/** Returns the items that match, or all if none does. */
function preferring<T>(items: readonly T[], matches: (item: T) => boolean): readonly T[] {
  const matching = items.filter(matches);
  return matching.length > 0 ? matching : items;
}
