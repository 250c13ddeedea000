// Stored instances of many services, each counted for the one that it belongs to. The store keeps no list of services, so they
// are found by reading the endpoints themselves.
import type { WatchBatch } from "../../sdk/index.ts";
import { type EndpointRecord, placeKeyOf, serviceOf } from "./endpoint-record.ts";
import type { StoredInstance } from "./instance-list.ts";

/** What a change did to one service. */
export interface ServiceDelta {
  /** Revision of its last change. */
  readonly revision: bigint;
  /** Keys of places whose last process has gone without a farewell. */
  readonly vanished: ReadonlySet<string>;
  /** Those of them that had no lease which could have ended: somebody has removed them. */
  readonly removed: ReadonlySet<string>;
}

interface Touching {
  revision: bigint;
  readonly vanished: Set<string>;
  readonly removed: Set<string>;
}

type Instances = Map<string, StoredInstance<unknown>>;

export class InstancesByService {
  readonly #isShown: (service: string) => boolean;
  readonly #serviceByKey = new Map<string, string>();
  readonly #services = new Map<string, Instances>();

  /** Only services for which `isShown` returns `true`. */
  constructor(isShown: (service: string) => boolean) {
    this.#isShown = isShown;
  }

  /** Services that have instances, in no order. */
  get names(): IterableIterator<string> {
    return this.#services.keys();
  }

  of(service: string): readonly StoredInstance<unknown>[] {
    return [...(this.#services.get(service)?.values() ?? [])];
  }

  /** Takes over what the store says, and returns the services that it concerns. */
  apply(batch: WatchBatch<EndpointRecord | undefined>): ReadonlyMap<string, ServiceDelta> {
    const touched = new Map<string, Touching>();
    const touch = (service: string, revision: bigint): Touching => {
      const touching = touched.get(service) ?? { revision: 0n, vanished: new Set(), removed: new Set() };
      if (revision > touching.revision) touching.revision = revision;
      touched.set(service, touching);
      return touching;
    };
    const remove = (key: string, revision: bigint, isFarewell: boolean): void => {
      const service = this.#serviceByKey.get(key);
      if (service === undefined) return;
      const instances = this.#services.get(service)!;
      const { vanished, removed } = touch(service, revision);
      const { value, leaseId } = instances.get(key)!;
      const place = placeKeyOf(key, value);
      // Where the whole was read anew, the store may have lost it.
      if (leaseId === 0n && !batch.isFullState) removed.add(place);
      else removed.delete(place);
      if (isFarewell) vanished.delete(place);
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
      if (event.type !== "put" || record === undefined || service === undefined || !this.#isShown(service)) {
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
