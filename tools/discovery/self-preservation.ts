// Self-preservation. An outage of the cluster costs live instances their leases, and they need a moment to register
// again. A stale list then does less harm than an empty one, so expired instances stay listed for a while. The view
// reports only expiries that follow an outage which it saw: however many expire on a healthy cluster, they are gone.
import type { Instance } from "./instance.ts";

export interface SelfPreservationOptions {
  /**
   * After an outage, self-preservation starts when more than this fraction (0 to 1) of a service's instances, or of all
   * instances, has expired.
   */
  readonly share: number;
  /** How long expired instances stay listed. 0 disables self-preservation. */
  readonly keepMs: number;
}

/** Expiries within this window count as simultaneous, because leases are renewed at different times. */
const windowMs = 15_000;
/** How long after its replacement an instance may expire: twice the default TTL. */
const replacedForMs = 30_000;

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

  get preserved(): readonly Loss[] {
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
  /** When a service last got a new instance, oldest first. */
  readonly #replacedAtMs = new Map<string, number>();

  constructor(rules: SelfPreservationOptions) {
    this.#rules = rules;
  }

  /** Records instances that expired after an outage. */
  onVanished(service: string, instances: readonly Instance[], nowMs: number): void {
    if (this.#rules.keepMs === 0 || instances.length === 0) return;
    if (nowMs - (this.#replacedAtMs.get(service) ?? Number.NEGATIVE_INFINITY) < replacedForMs) return;
    const losses = this.#services.get(service) ?? new Losses();
    for (const instance of instances) losses.missing.set(instance.id, { instance, atMs: nowMs });
    this.#services.set(service, losses);
  }

  /**
   * Compares the instances of a service before and after a change that follows an outage. One with an unknown ID and
   * address is a replacement. The others are then not preserved, even if their leases expire only later.
   */
  onListed(service: string, before: readonly Instance[], listed: readonly Instance[], nowMs: number): void {
    const missing = this.#services.get(service)?.missing;
    const known = [...before, ...[...(missing?.values() ?? [])].map(({ instance }) => instance)];
    const ids = new Set(known.map(({ id }) => id));
    const added = listed.filter(({ id }) => !ids.has(id));
    const addresses = new Set(added.length === 0 ? [] : known.map(addressOf));
    if (known.length === 0 || added.every((each) => addresses.has(addressOf(each)))) return;
    missing?.clear();
    this.#replacedAtMs.delete(service);
    this.#replacedAtMs.set(service, nowMs);
    for (const [name, atMs] of this.#replacedAtMs) {
      if (nowMs - atMs < replacedForMs) break;
      this.#replacedAtMs.delete(name);
    }
  }

  /** Forgets the expired instances for which `isGone` is true, and returns the services that lost a preserved one. */
  forget(isGone: (instance: Instance) => boolean): ReadonlySet<string> {
    const changed = new Set<string>();
    for (const [service, { missing }] of this.#services) {
      for (const [id, { instance, untilMs }] of missing) {
        if (!isGone(instance)) continue;
        missing.delete(id);
        if (untilMs !== undefined) changed.add(service);
      }
    }
    return changed;
  }

  /** Whether any expired instance is remembered, preserved or not. */
  get hasLosses(): boolean {
    return this.#services.size > 0;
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
    const isOutage = this.#exceedsThreshold(recentOfAll, () => countListed());
    for (const [service, losses] of this.#services) {
      if (losses.outageSinceMs === undefined) {
        const recent = losses.countRecent(nowMs);
        if (recent === 0 || (!isOutage && !this.#exceedsThreshold(recent, () => countListed(service)))) continue;
        losses.outageSinceMs = nowMs;
        changed.add(service);
      }
      // Each instance gets the full period, because a second outage can start near the end of the first.
      for (const loss of losses.missing.values()) loss.untilMs ??= nowMs + keepMs;
    }
    return changed;
  }

  /** Returns the preserved instances of a service. */
  preservedOf(service: string): readonly Instance[] {
    return this.#services.get(service)?.preserved.map(({ instance }) => instance) ?? [];
  }

  /** Services that have preserved instances. */
  get services(): readonly string[] {
    return [...this.#services].filter(([, { preserved }]) => preserved.length > 0).map(([service]) => service);
  }

  /** Returns the time at which self-preservation started for a service, or `undefined` if it is not active. */
  preservedSinceMs(service: string): number | undefined {
    const untilMs = earliest(this.#services.get(service)?.preserved.map((loss) => loss.untilMs!) ?? []);
    return untilMs === undefined ? undefined : untilMs - this.#rules.keepMs;
  }

  /** The next time at which {@link evaluate} must run, even without a registry change. */
  get nextAtMs(): number | undefined {
    const losses = [...this.#services.values()].flatMap(({ missing }) => [...missing.values()]);
    return earliest(losses.map(({ atMs, untilMs }) => untilMs ?? atMs + windowMs));
  }

  #exceedsThreshold(missing: number, countListed: () => number): boolean {
    // Every change of the registry is evaluated, and a count visits all of its services.
    return missing > 0 && missing > this.#rules.share * (missing + countListed());
  }
}

const addressOf = ({ host, port }: Instance): string => `${host} ${port}`;

const earliest = (times: readonly number[]): number | undefined =>
  times.reduce<number | undefined>((first, time) => (first === undefined || time < first ? time : first), undefined);
