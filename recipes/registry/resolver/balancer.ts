// Chooses the endpoint of each call from weights, zones, ejections and a strategy.

import type { Timing } from "../../internal/waiting.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import { nearest } from "./locality.ts";
import { type EjectionOptions, OutlierDetector, type Verdict } from "./outlier-detection.ts";
import { createPicker, type LoadBalancingStrategy, type PickCandidate, type Picker } from "./pick.ts";

/** A call in flight. */
export interface ActivePick<M = unknown> {
  readonly endpoint: ServiceEndpoint<M>;
  /** Ends the call. Only the first invocation counts. Without a verdict, the failure history is unchanged. */
  end(verdict?: Verdict): void;
  /** Records a verdict that is known only after the end, because it depends on the response body. */
  report(verdict: Verdict | undefined): void;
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

/** An endpoint with its count of in-flight calls. The count survives updates of the same incarnation. */
class Tracked<M> implements PickCandidate {
  readonly endpoint: ServiceEndpoint<M>;
  readonly key: string;
  readonly incarnation: string;
  readonly zone: string | undefined;
  readonly weight: number;
  readonly calls: { pending: number; lastSuccessMs: number; isExpired: boolean };

  constructor(endpoint: ServiceEndpoint<M>, previous: Tracked<M> | undefined) {
    this.endpoint = endpoint;
    this.key = endpoint.key;
    this.incarnation = endpoint.incarnation;
    this.zone = endpoint.zone;
    this.weight = endpoint.weight;
    this.calls =
      previous?.incarnation === endpoint.incarnation
        ? previous.calls
        : { pending: 0, lastSuccessMs: 0, isExpired: false };
  }

  get pending(): number {
    return this.calls.pending;
  }
}

export class Balancer<M> {
  readonly #timing: Timing;
  readonly #picker: Picker;
  readonly #zones: readonly string[];
  readonly #outliers: OutlierDetector;
  readonly #onEvent: (event: "failure" | "ejection") => void;
  #tracked: ReadonlyMap<string, Tracked<M>> = new Map();
  #candidates: readonly Tracked<M>[] = [];

  constructor(timing: Timing, options: BalancerOptions, onEvent: (event: "failure" | "ejection") => void) {
    this.#timing = timing;
    this.#picker = createPicker(options.strategy, timing.random);
    this.#zones = options.preferredZones ?? [];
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

  /** Starts a call. The endpoint keys in `tried` are used only if there is no other. */
  pick(affinity: string | undefined, tried: readonly string[]): ActivePick<M> | undefined {
    if (this.#candidates.length === 0) return undefined;
    const startMs = this.#timing.clock.nowMs();
    const { endpoint, incarnation, calls } = this.#picker(this.#eligible(tried, startMs), affinity);
    calls.pending += 1;
    this.#outliers.begin(incarnation, startMs);
    const report = (verdict: Verdict | undefined): void => {
      const nowMs = this.#timing.clock.nowMs();
      if (verdict === "success") calls.lastSuccessMs = nowMs;
      const isEjection = this.#outliers.end(incarnation, verdict, startMs, nowMs);
      if (verdict !== undefined && verdict !== "success") this.#onEvent("failure");
      if (isEjection) this.#onEvent("ejection");
    };
    let isEnded = false;
    const end = (verdict?: Verdict): void => {
      if (isEnded) return;
      isEnded = true;
      calls.pending -= 1;
      report(verdict);
    };
    return {
      endpoint,
      end,
      // A long response can outlive its instance, whose history must not be recreated.
      report: (verdict) => (this.#tracked.get(endpoint.key)?.incarnation === incarnation ? report(verdict) : undefined),
      isExpired: () => calls.isExpired,
      suspect: () => (calls.lastSuccessMs < startMs ? report("failure") : undefined),
    };
  }

  #eligible(tried: readonly string[], nowMs: number): readonly Tracked<M>[] {
    const isHealthy = (each: Tracked<M>): boolean => !this.#outliers.isEjected(each, nowMs);
    const untried = (): readonly Tracked<M>[] => preferring(this.#candidates, ({ key }) => !tried.includes(key));
    const usable = tried.length > 0 ? preferring(untried(), isHealthy) : this.#outliers.usable(this.#candidates, nowMs);
    const local = nearest(usable, this.#zones);
    // A failing instance that only the ejection cap keeps in use must not receive all calls of its zone.
    return local.some(isHealthy) ? local : usable;
  }
}

/** Returns the items that match, or all if none does. */
function preferring<T>(items: readonly T[], matches: (item: T) => boolean): readonly T[] {
  const matching = items.filter(matches);
  return matching.length > 0 ? matching : items;
}
