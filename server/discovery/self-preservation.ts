// Tells the death of an instance from an outage. When leases end in great numbers at once, it is rarely because all those
// processes died: the store was away, or a network between. An empty list would then do more harm than an old one, so what
// vanished is kept for a while. Whoever said farewell is believed.
import type { Instance } from "./instance.ts";

export interface LossRules {
  /** Share of a service's instances, or of all, that must vanish for them to be kept: more than this, from 0 to 1. */
  readonly share: number;
  /** How long they are kept; 0 for not at all. */
  readonly keepMs: number;
}

/** What goes within this time goes at once: leases that were renewed at different moments end at different moments. */
const windowMs = 15_000;
/** One instance that dies is never an outage, even where it was the only one. */
const lossMin = 2;

interface Loss {
  readonly instance: Instance;
  readonly atMs: number;
  /** Until when it is kept; `undefined` for one that may just have died. */
  untilMs?: number;
}

class Losses {
  /** By id. */
  readonly missing = new Map<string, Loss>();
  /** Since when so many were missing. What goes after them, while this holds, is kept as well. */
  outageSinceMs: number | undefined;

  get kept(): readonly Loss[] {
    return [...this.missing.values()].filter(({ untilMs }) => untilMs !== undefined);
  }

  /** Those that tell whether there is an outage now: what is left of an earlier one does not. */
  countRecent(nowMs: number): number {
    if (this.outageSinceMs !== undefined) return this.missing.size;
    return [...this.missing.values()].filter(({ atMs }) => nowMs - atMs < windowMs).length;
  }
}

export class LossGuard {
  readonly #rules: LossRules;
  readonly #services = new Map<string, Losses>();

  constructor(rules: LossRules) {
    this.#rules = rules;
  }

  /** Instances have vanished without a word. */
  onVanished(service: string, instances: readonly Instance[], nowMs: number): void {
    if (this.#rules.keepMs === 0 || instances.length === 0) return;
    const losses = this.#services.get(service) ?? new Losses();
    for (const instance of instances) losses.missing.set(instance.id, { instance, atMs: nowMs });
    this.#services.set(service, losses);
  }

  /** What the store lists of a service: who is there again is not missing, and neither is one whose address somebody else has. */
  onListed(service: string, listed: readonly Instance[]): void {
    const missing = this.#services.get(service)?.missing;
    if (missing === undefined) return;
    const ids = new Set(listed.map(({ id }) => id));
    const addresses = new Set(listed.map(addressOf));
    for (const [id, { instance }] of missing) if (ids.has(id) || addresses.has(addressOf(instance))) missing.delete(id);
  }

  /**
   * Decides anew what is kept, and returns the services for which that has changed. `countListed` says how many instances the
   * store lists of a service; without one, of all.
   */
  judge(countListed: (service?: string) => number, nowMs: number): ReadonlySet<string> {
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
      // Each for its whole time: a second outage may begin when the first one is nearly over.
      for (const loss of losses.missing.values()) loss.untilMs ??= nowMs + keepMs;
    }
    return changed;
  }

  /** What is shown of a service although the store has it no more. */
  keptOf(service: string): readonly Instance[] {
    return this.#services.get(service)?.kept.map(({ instance }) => instance) ?? [];
  }

  /** Services of which something is kept. */
  get services(): readonly string[] {
    return [...this.#services].filter(([, { kept }]) => kept.length > 0).map(([service]) => service);
  }

  /** Since when instances of a service are kept; `undefined` while none are. */
  keptSinceMs(service: string): number | undefined {
    const untilMs = earliest(this.#services.get(service)?.kept.map((loss) => loss.untilMs!) ?? []);
    return untilMs === undefined ? undefined : untilMs - this.#rules.keepMs;
  }

  /** When {@link judge} has to decide again even if nothing happens until then. */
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
