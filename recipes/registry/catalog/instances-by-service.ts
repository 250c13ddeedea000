// Groups the keys of the registry by service. The store has no index of services, so they are derived from the records.

import { mapInSlices } from "../../../lib/time/time-slice.ts";
import { RangeMirror } from "../../../sdk/for-recipes.ts";
import type { Client, KeyValue, WatchBatch } from "../../../sdk/index.ts";
import { placeKeyOf } from "../records/endpoint-record.ts";
import { isRegistration, type RegistryEntry, toEntry } from "../records/registry-entry.ts";
import { ServiceEntries } from "./service-entries.ts";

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

type EntryBatch = WatchBatch<RegistryEntry | undefined>;

export class InstancesByService {
  readonly #client: Client;
  readonly #isIncluded: (service: string) => boolean;
  readonly #mirror = new RangeMirror<RegistryEntry | undefined, RegistryEntry>(({ value }) => value);
  readonly #services = new Map<string, ServiceEntries>();

  /** Tracks only services for which `isIncluded` returns `true`. */
  constructor(client: Client, isIncluded: (service: string) => boolean) {
    this.#client = client;
    this.#isIncluded = isIncluded;
  }

  /** Parses the records of a batch, which is most of the work. A codec cannot, because it does not get the key. */
  async decode(batch: WatchBatch<Uint8Array>): Promise<EntryBatch> {
    const events = await mapInSlices(this.#client.clock, batch.events, (event) =>
      event.type === "put"
        ? { ...event, kv: { ...event.kv, value: this.#entryOf(event.kv) }, previous: undefined }
        : { ...event, previous: undefined },
    );
    return { ...batch, events };
  }

  #entryOf(kv: KeyValue<Uint8Array>): RegistryEntry | undefined {
    const entry = toEntry(this.#client, kv);
    if (entry === undefined || !this.#isIncluded(entry.service) || !isRegistration(this.#client, entry))
      return undefined;
    return entry.type === "endpoint" && entry.value.instance?.state === "leaving" ? undefined : entry;
  }

  /** Names of the services that have instances in any state, unsorted. */
  get names(): string[] {
    return [...this.#services].filter(([, entries]) => entries.hasInstance).map(([name]) => name);
  }

  /** Returns `undefined` for a service without keys. */
  get(service: string): ServiceEntries | undefined {
    return this.#services.get(service);
  }

  /** Applies a watch batch and returns the affected services. */
  apply(batch: EntryBatch): ReadonlyMap<string, ServiceDelta> {
    const touched = new Map<string, Touching>();
    const touch = (service: string, revision: bigint): Touching => {
      const touching = touched.getOrInsertComputed(service, () => ({
        revision: 0n,
        vanished: new Set(),
        removed: new Set(),
      }));
      if (revision > touching.revision) touching.revision = revision;
      return touching;
    };
    const noteRemoval = (entry: RegistryEntry, revision: bigint, isGraceful: boolean): void => {
      const { key, service } = entry;
      const { vanished, removed } = touch(service, revision);
      if (entry.type === "endpoint") {
        const place = placeKeyOf(key, entry.value);
        // A key that is missing from a full snapshot may have been lost by the store rather than deleted.
        if (entry.leaseId === 0n && !batch.isFullState) removed.add(place);
        else removed.delete(place);
        if (isGraceful) vanished.delete(place);
        else vanished.add(place);
      }
    };
    for (const { before, after, event } of this.#mirror.apply(batch)) {
      // A restore can lower the revision of a key; the service still changed at the revision of the resync.
      const revision = event === undefined || batch.kind === "resync" ? batch.revision : event.modRevision;
      if (before !== undefined && before.service !== after?.service)
        noteRemoval(before, revision, event?.type === "put");
      if (before !== undefined) this.#services.get(before.service)!.set(before, false);
      if (after === undefined) continue;
      touch(after.service, revision);
      const entries = this.#services.getOrInsertComputed(
        after.service,
        () => new ServiceEntries(this.#client, after.service),
      );
      entries.set(after, true);
    }
    for (const [service, { vanished, removed }] of touched) {
      const entries = this.#services.get(service)!;
      if (entries.isEmpty) this.#services.delete(service);
      for (const place of vanished) if (entries.hasEndpoint(place)) vanished.delete(place);
      for (const place of removed) if (!vanished.has(place)) removed.delete(place);
    }
    return touched;
  }
}
