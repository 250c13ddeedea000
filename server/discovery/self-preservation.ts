// Self-preservation, as in Eureka. When many leases expire at once, an outage of the cluster or the network is more
// likely than mass crashes. A stale list then does less harm than an empty one, so expired instances stay listed for a
// while. Instances that deregister gracefully are always removed.
import type { Instance } from "./instance.ts";

export interface SelfPreservationOptions {
  /**
   * Self-preservation starts when more than this fraction (0 to 1) of a service's instances, or of all instances, has
   * expired.
   */
  readonly share: number;
  /** How long expired instances stay listed. 0 disables self-preservation. */
  readonly keepMs: number;
}

/** Expiries within this window count as simultaneous, because leases are renewed at different times. */
const windowMs = 15_000;
/** A single expiry is never treated as an outage, even for a service with one instance. */
const lossMin = 2;

interface Loss {
  readonly instance: Instance;
  readonly atMs: number;
  /** When preservation ends, or `undefined` if the instance is not preserved. */
  untilMs?: number;
}

class Losses {
  /** Keyed by instance ID. */
  readonly missing = new Map<string, Loss>();
  /** Start of the suspected outage. Instances that expire during it are also preserved. */
  outageSinceMs: number | undefined;

  get kept(): readonly Loss[] {
    return [...this.missing.values()].filter(({ untilMs }) => untilMs !== undefined);
  }

  /** Counts the expiries that indicate a current outage, ignoring those left from an earlier one. */
  countRecent(nowMs: number): number {
    if (this.outageSinceMs !== undefined) return this.missing.size;
    return [...this.missing.values()].filter(({ atMs }) => nowMs - atMs < windowMs).length;
  }
}

export class SelfPreservation {
  readonly #rules: SelfPreservationOptions;
  readonly #services = new Map<string, Losses>();

  constructor(rules: SelfPreservationOptions) {
    this.#rules = rules;
  }

  /** Records instances that expired without deregistering. */
  onVanished(service: string, instances: readonly Instance[], nowMs: number): void {
    if (this.#rules.keepMs === 0 || instances.length === 0) return;
    const losses = this.#services.get(service) ?? new Losses();
    for (const instance of instances) losses.missing.set(instance.id, { instance, atMs: nowMs });
    this.#services.set(service, losses);
  }

  /** Forgets the expired instances whose ID or address is registered again. */
  onListed(service: string, listed: readonly Instance[]): void {
    const missing = this.#services.get(service)?.missing;
    if (missing === undefined) return;
    const ids = new Set(listed.map(({ id }) => id));
    const addresses = new Set(listed.map(addressOf));
    for (const [id, { instance }] of missing) if (ids.has(id) || addresses.has(addressOf(instance))) missing.delete(id);
  }

  /** Forgets the expired instances for which `isRemoved` is true. */
  forget(service: string, isRemoved: (instance: Instance) => boolean): void {
    const missing = this.#services.get(service)?.missing;
    for (const [id, { instance }] of missing ?? []) if (isRemoved(instance)) missing!.delete(id);
  }

  /**
   * Re-evaluates which instances are preserved, and returns the services that changed. `countListed` returns the number
   * of registered instances of a service, or of all services if called without a name.
   */
  evaluate(countListed: (service?: string) => number, nowMs: number): ReadonlySet<string> {
    const { keepMs } = this.#rules;
    const changed = new Set<string>();
    let recentOfAll = 0;
    for (const [service, losses] of this.#services) {
      const { missing, outageSinceMs } = losses;
      for (const [id, { atMs, untilMs }] of missing) {
        if (nowMs < (untilMs ?? atMs + windowMs)) continue;
        missing.delete(id);
        if (untilMs !== undefined) changed.add(service);
      }
      if (missing.size === 0) {
        this.#services.delete(service);
        if (outageSinceMs !== undefined) changed.add(service);
        continue;
      }
      if (outageSinceMs !== undefined && nowMs - outageSinceMs >= keepMs) losses.outageSinceMs = undefined;
      recentOfAll += losses.countRecent(nowMs);
    }
    const isOutage = this.#isMuch(recentOfAll, () => countListed());
    for (const [service, losses] of this.#services) {
      if (losses.outageSinceMs === undefined) {
        const recent = losses.countRecent(nowMs);
        if (recent === 0 || (!isOutage && !this.#isMuch(recent, () => countListed(service)))) continue;
        losses.outageSinceMs = nowMs;
        changed.add(service);
      }
      // Each instance gets the full period, because a second outage can start near the end of the first.
      for (const loss of losses.missing.values()) loss.untilMs ??= nowMs + keepMs;
    }
    return changed;
  }

  /** Returns the preserved instances of a service. */
  keptOf(service: string): readonly Instance[] {
    return this.#services.get(service)?.kept.map(({ instance }) => instance) ?? [];
  }

  /** Services that have preserved instances. */
  get services(): readonly string[] {
    return [...this.#services].filter(([, { kept }]) => kept.length > 0).map(([service]) => service);
  }

  /** Returns the time at which self-preservation started for a service, or `undefined` if it is not active. */
  keptSinceMs(service: string): number | undefined {
    const untilMs = earliest(this.#services.get(service)?.kept.map((loss) => loss.untilMs!) ?? []);
    return untilMs === undefined ? undefined : untilMs - this.#rules.keepMs;
  }

  /** The next time at which {@link evaluate} must run, even without a registry change. */
  get nextAtMs(): number | undefined {
    const losses = [...this.#services.values()].flatMap(({ missing }) => [...missing.values()]);
    return earliest(losses.map(({ atMs, untilMs }) => untilMs ?? atMs + windowMs));
  }

  #isMuch(missing: number, countListed: () => number): boolean {
    return missing >= lossMin && missing > this.#rules.share * (missing + countListed());
  }
}

const addressOf = ({ host, port }: Instance): string => `${host} ${port}`;

const earliest = (times: readonly number[]): number | undefined =>
  times.reduce<number | undefined>((first, time) => (first === undefined || time < first ? time : first), undefined);
