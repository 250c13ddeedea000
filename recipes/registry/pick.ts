// Client-side load-balancing strategies. Strategies do not handle failures: they only see endpoints that are usable.

import { createHash } from "node:crypto";
import { backoffMs } from "../../sdk/internal/backoff.ts";
import { checkOptions } from "../../sdk/internal/options.ts";

/** The properties of an endpoint that a {@link PickStrategy} can use. */
export interface Candidate {
  /** The endpoint's key, stable across updates of the same instance. */
  readonly key: string;
  /** Relative load-balancing weight. */
  readonly weight: number;
  /** Number of calls in flight. */
  readonly pending: number;
}

/** A load-balancing strategy. It may keep state, so create one per resolver. */
export interface PickStrategy {
  /** Returns one of `candidates`, which is never empty. */
  pick<C extends Candidate>(candidates: readonly C[], affinity: string | undefined): C;
}

/** Picks the endpoints in turn, ignoring weights. */
export function roundRobin(): PickStrategy {
  // Start at a random offset, so that clients that start together do not all pick the same instance.
  let turn = Math.floor(Math.random() * 2 ** 20);
  return { pick: (candidates) => candidates[turn++ % candidates.length]! };
}

/** Picks an endpoint uniformly at random, ignoring weights. */
export function random(): PickStrategy {
  return { pick: (candidates) => candidates[Math.floor(Math.random() * candidates.length)]! };
}

/** Picks the endpoint with the fewest in-flight calls relative to its weight. Ties are broken by round robin. */
export function leastPending(): PickStrategy {
  const turns = roundRobin();
  const load = ({ pending, weight }: Candidate): number => (pending + 1) / Math.max(weight, Number.MIN_VALUE);
  return {
    pick: (candidates, affinity) => {
      const least = Math.min(...candidates.map(load));
      return turns.pick(
        candidates.filter((candidate) => load(candidate) === least),
        affinity,
      );
    },
  };
}

/**
 * Smooth weighted round robin: weights 5, 1, 1 give `a a b a c a a` rather than `a a a a a b c`. Endpoints of weight 0
 * are not picked unless all have weight 0.
 */
export function weighted(): PickStrategy {
  // On each pick, every candidate's credit grows by its weight. The highest wins and is reduced by the total weight.
  const credits = new Map<string, number>();
  return {
    pick: (candidates) => {
      const total = candidates.reduce((sum, { weight }) => sum + weight, 0);
      const weightOf = ({ weight }: Candidate): number => (total === 0 ? 1 : weight);
      let best = candidates[0]!;
      for (const candidate of candidates) {
        credits.set(candidate.key, (credits.get(candidate.key) ?? 0) + weightOf(candidate));
        if (credits.get(candidate.key)! > credits.get(best.key)!) best = candidate;
      }
      credits.set(best.key, credits.get(best.key)! - (total === 0 ? candidates.length : total));
      if (credits.size > 2 * candidates.length + 16) forgetOthers(credits, candidates);
      return best;
    },
  };
}

function forgetOthers(credits: Map<string, number>, candidates: readonly Candidate[]): void {
  const present = new Set(candidates.map(({ key }) => key));
  for (const key of credits.keys()) if (!present.has(key)) credits.delete(key);
}

/**
 * Consistent hashing: the same `affinity` maps to the same endpoint, and removing an endpoint only remaps its own
 * affinities. Calls without an affinity all go to one endpoint, chosen per strategy instance.
 */
export function sticky(): PickStrategy {
  const own = String(Math.random());
  // Weighted rendezvous hashing: each (affinity, endpoint) pair has a score, and the highest wins.
  const draw = (affinity: string, { key, weight }: Candidate): number => {
    const digest = createHash("sha1").update(affinity).update("\0").update(key).digest();
    const uniform = (digest.readUIntBE(0, 6) + 1) / (2 ** 48 + 1);
    return -Math.max(weight, Number.MIN_VALUE) / Math.log(uniform);
  };
  return {
    pick: (candidates, affinity = own) => {
      let best = candidates[0]!;
      let bestDraw = Number.NEGATIVE_INFINITY;
      for (const candidate of candidates) {
        const drawn = draw(affinity, candidate);
        if (drawn > bestDraw) {
          best = candidate;
          bestDraw = drawn;
        }
      }
      return best;
    },
  };
}

/** How long a resolver skips an endpoint after failed calls. */
export interface FailureBackoff {
  /**
   * Milliseconds for which an endpoint is skipped after its first failure. Doubles with each consecutive failure, with
   * 20% jitter. Default: 500.
   */
  readonly initialMs?: number;
  /** Upper bound of that time before jitter, in milliseconds. Default: 30000. */
  readonly maxMs?: number;
}

/** Passive outlier detection: tracks endpoints whose calls failed recently. */
export class FailureTracker {
  readonly #initialMs: number;
  readonly #maxMs: number;
  readonly #failures = new Map<string, { count: number; untilMs: number }>();

  constructor(backoff: FailureBackoff = {}) {
    checkOptions(backoff, ["initialMs", "maxMs"], "backoff");
    const { initialMs = 500, maxMs = 30_000 } = backoff;
    this.#initialMs = initialMs;
    this.#maxMs = maxMs;
  }

  failed(incarnation: string, nowMs: number): void {
    const count = (this.#failures.get(incarnation)?.count ?? 0) + 1;
    const skipMs =
      backoffMs({ initialMs: this.#initialMs, maxMs: this.#maxMs }, count, () => 1) * (0.8 + Math.random() * 0.4);
    this.#failures.set(incarnation, { count, untilMs: nowMs + skipMs });
  }

  succeeded(incarnation: string): void {
    this.#failures.delete(incarnation);
  }

  /** Returns the time until which the endpoint is skipped; 0 if it has no recorded failure. */
  untilMs(incarnation: string): number {
    return this.#failures.get(incarnation)?.untilMs ?? 0;
  }

  /** Drops the state of all other incarnations, so that a restarted instance has no failure history. */
  keepOnly(incarnations: ReadonlySet<string>): void {
    for (const incarnation of this.#failures.keys()) {
      if (!incarnations.has(incarnation)) this.#failures.delete(incarnation);
    }
  }

  /**
   * Returns the candidates that are not backing off. If all are, returns the one whose backoff ends first, because
   * picking none would turn a brief failure into an outage.
   */
  usable<C extends { readonly incarnation: string }>(candidates: readonly C[], nowMs: number): readonly C[] {
    const free = candidates.filter(({ incarnation }) => this.untilMs(incarnation) <= nowMs);
    if (free.length > 0 || candidates.length === 0) return free;
    return [candidates.reduce((a, b) => (this.untilMs(a.incarnation) <= this.untilMs(b.incarnation) ? a : b))];
  }
}
