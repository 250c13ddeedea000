// Groups stored instances by service. The store has no index of services, so they are derived from the endpoint
// records.
import type { WatchBatch } from "../../sdk/index.ts";
import { type EndpointRecord, placeKeyOf, serviceOf } from "./endpoint-record.ts";
import type { StoredInstance } from "./instance-list.ts";

/** How a change affected one service. */
export interface ServiceDelta {
  /** Revision of the service's last change. */
  readonly revision: bigint;
  /** Keys of endpoints whose last process disappeared without a graceful deregistration. */
  readonly vanished: ReadonlySet<string>;
  /** The subset of `vanished` that had no lease, and therefore was deleted explicitly. */
  readonly removed: ReadonlySet<string>;
}

interface Touching {
  revision: bigint;
  readonly vanished: Set<string>;
  readonly removed: Set<string>;
}

type Instances = Map<string, StoredInstance<unknown>>;

export class InstancesByService {
  readonly #isIncluded: (service: string) => boolean;
  readonly #serviceByKey = new Map<string, string>();
  readonly #services = new Map<string, Instances>();

  /** Tracks only services for which `isIncluded` returns `true`. */
  constructor(isIncluded: (service: string) => boolean) {
    this.#isIncluded = isIncluded;
  }

  /** Names of the services that have instances, unsorted. */
  get names(): IterableIterator<string> {
    return this.#services.keys();
  }

  of(service: string): readonly StoredInstance<unknown>[] {
    return [...(this.#services.get(service)?.values() ?? [])];
  }

  /** Applies a watch batch and returns the affected services. */
  apply(batch: WatchBatch<EndpointRecord | undefined>): ReadonlyMap<string, ServiceDelta> {
    const touched = new Map<string, Touching>();
    const touch = (service: string, revision: bigint): Touching => {
      const touching = touched.get(service) ?? { revision: 0n, vanished: new Set(), removed: new Set() };
      if (revision > touching.revision) touching.revision = revision;
      touched.set(service, touching);
      return touching;
    };
    const remove = (key: string, revision: bigint, isGraceful: boolean): void => {
      const service = this.#serviceByKey.get(key);
      if (service === undefined) return;
      const instances = this.#services.get(service)!;
      const { vanished, removed } = touch(service, revision);
      const { value, leaseId } = instances.get(key)!;
      const place = placeKeyOf(key, value);
      // A key that is missing from a full snapshot may have been lost by the store rather than deleted.
      if (leaseId === 0n && !batch.isFullState) removed.add(place);
      else removed.delete(place);
      if (isGraceful) vanished.delete(place);
      else vanished.add(place);
      this.#serviceByKey.delete(key);
      instances.delete(key);
      if (instances.size === 0) this.#services.delete(service);
    };
    if (batch.isFullState) {
      const kept = new Set(batch.events.map(({ key }) => key));
      for (const key of [...this.#serviceByKey.keys()]) if (!kept.has(key)) remove(key, batch.revision, false);
    }
    for (const event of batch.events) {
      const { key } = event;
      // A restore can lower the revision of a key; the service still changed at the revision of the resync.
      const modRevision = batch.kind === "resync" ? batch.revision : event.modRevision;
      const record = event.type === "put" ? event.kv.value : undefined;
      const service = record === undefined || record.instance?.state === "leaving" ? undefined : serviceOf(key, record);
      if (event.type !== "put" || record === undefined || service === undefined || !this.#isIncluded(service)) {
        remove(key, modRevision, event.type === "put");
        continue;
      }
      if (this.#serviceByKey.get(key) !== service) remove(key, modRevision, true);
      touch(service, modRevision);
      this.#serviceByKey.set(key, service);
      const instances: Instances = this.#services.get(service) ?? new Map();
      instances.set(key, { ...event.kv, value: record });
      this.#services.set(service, instances);
    }
    for (const [service, { vanished, removed }] of touched) {
      if (vanished.size > 0) for (const place of this.#placesOf(service)) vanished.delete(place);
      for (const place of removed) if (!vanished.has(place)) removed.delete(place);
    }
    return touched;
  }

  #placesOf(service: string): ReadonlySet<string> {
    const instances = this.#services.get(service)?.values() ?? [];
    return new Set([...instances].map(({ key, value }) => placeKeyOf(key, value)));
  }
}
