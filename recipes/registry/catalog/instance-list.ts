// Mirrors the stored instances of a service with a list and watch. Filtering and staleness policy belong to the
// resolver.

import type { Client, Codec, KeyValue, QuorateError, WatchBatch, WatchEvent } from "../../../sdk/index.ts";
import type { InvalidEvent } from "../../../sdk/internal.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import {
  type EndpointRecord,
  instancePrefix,
  isInstanceOf,
  placeKeyOf,
  type RegistryScope,
  readEndpoint,
  serviceOf,
  stateSegment,
} from "../records/endpoint-record.ts";
import { readGoZero } from "../records/go-zero.ts";

export type StoredInstance<M> = Pick<
  KeyValue<EndpointRecord<M>>,
  "key" | "value" | "createRevision" | "modRevision" | "leaseId"
>;

/** A list loaded from the endpoint cache. */
export interface CachedEndpoints<M> {
  readonly instances: readonly StoredInstance<M>[];
  readonly revision: bigint;
  /** When the list was last known to be up to date. */
  readonly savedAt: Date;
}

export interface InstanceState<M> {
  readonly instances: readonly StoredInstance<M>[];
  readonly revision: bigint;
  /**
   * Keys of endpoints that lost an instance in this change without a graceful deregistration: the lease expired,
   * another client deleted the key, or the history was compacted.
   */
  readonly vanished: ReadonlySet<string>;
  /** Set if the list comes from the endpoint cache and the cluster has not responded yet. */
  readonly savedAt: Date | undefined;
}

export interface InstanceListOptions<M> {
  readonly service: string;
  readonly codec: Codec<EndpointRecord<M>, never>;
  /** Whether keys nested deeper under the prefix also belong to the service. */
  readonly nested: boolean;
  /** Called with the full list after each change. */
  readonly onChange: (state: InstanceState<M>) => void;
  /** Called for a malformed record or one that the codec rejects. The key's last valid version is kept. */
  readonly onInvalid: (key: string, error: QuorateError) => void;
  /** Called when the watch fails. The watch is then retried. */
  readonly onError: (error: QuorateError) => void;
  /** Called when the client is closed. */
  readonly onEnd: () => void;
}

export class InstanceList<M> {
  readonly #options: InstanceListOptions<M>;
  readonly #scope: RegistryScope;
  readonly #instances = new Map<string, StoredInstance<M>>();
  #hasAnswer = false;
  readonly range: ListWatch<EndpointRecord<M>>;

  constructor(client: Client, options: InstanceListOptions<M>) {
    const { codec, onError, onEnd } = options;
    this.#options = options;
    this.#scope = client;
    this.range = new ListWatch(client, {
      range: { prefix: instancePrefix(client, options.service) },
      codec,
      onBatch: (batch) =>
        batch.events.some(({ type }) => type === "invalid") ? this.#applyMixed(batch) : this.#apply(batch),
      onError,
      onEnd,
    });
  }

  /**
   * Seeds the list from the cache, unless the cluster has already responded. Cached instances that no longer exist are
   * later reported as vanished.
   */
  begin({ instances, revision, savedAt }: CachedEndpoints<M>): boolean {
    if (this.#hasAnswer) return false;
    for (const instance of instances) {
      if (this.#isOurs(instance.key, instance.value)) this.#instances.set(instance.key, instance);
    }
    this.#options.onChange({ instances: [...this.#instances.values()], revision, vanished: new Set(), savedAt });
    return true;
  }

  /** Decodes the registrations of go-zero first. The codec rejects them, because only their keys identify them. */
  async #applyMixed(batch: WatchBatch<EndpointRecord<M>>): Promise<void> {
    const events = batch.events.map(async (event): Promise<WatchEvent<EndpointRecord<M>>> => {
      const record = event.type === "invalid" ? readGoZero(event.kv) : undefined;
      if (event.type !== "invalid" || record === undefined) return event;
      try {
        const value = await this.#options.codec.decode(Buffer.from(record.text));
        return {
          ...event,
          type: "put",
          kv: { ...event.kv, value },
          previous: undefined,
          isCreate: event.kv.version === 1n,
        };
      } catch {
        // The metadata schema rejects it, so it is reported as invalid.
        return event;
      }
    });
    this.#apply({ ...batch, events: await Promise.all(events) });
  }

  #apply(batch: WatchBatch<EndpointRecord<M>>): void {
    this.#hasAnswer = true;
    const vanished = new Set<string>();
    const vanish = (key: string): void => {
      const instance = this.#instances.get(key);
      if (instance === undefined) return;
      this.#instances.delete(key);
      vanished.add(placeKeyOf(key, instance.value));
    };
    if (batch.isFullState) {
      const kept = new Set(batch.events.map(({ key }) => key));
      for (const key of [...this.#instances.keys()]) if (!kept.has(key)) vanish(key);
    }
    const rejected: InvalidEvent[] = [];
    for (const event of batch.events) {
      const { key } = event;
      if (event.type === "delete") vanish(key);
      else if (event.type === "invalid") {
        if (this.#isInstanceKey(event)) rejected.push(event);
      } else if (this.#isOurs(key, event.kv.value) && event.kv.value.instance?.state !== "leaving") {
        this.#instances.set(key, event.kv);
      } else {
        this.#instances.delete(key);
        vanished.delete(placeKeyOf(key, event.kv.value));
      }
    }
    const instances = [...this.#instances.values()];
    this.#options.onChange({ instances, revision: batch.revision, vanished, savedAt: undefined });
    for (const { key, error } of rejected) this.#options.onInvalid(key, error);
  }

  #isOurs(key: string, record: EndpointRecord): boolean {
    return this.#options.nested || isInstanceOf(this.#scope, this.#options.service, key, record);
  }

  /** Returns whether an invalid record belongs to this service. */
  #isInstanceKey({ key, kv }: InvalidEvent): boolean {
    // Skip the directory markers that key browsers create.
    if (kv.value.length === 0 && key.endsWith("/")) return false;
    if (key.includes(`/${stateSegment}/`)) return false;
    const record = readEndpoint(kv.value);
    return record === undefined
      ? this.#options.nested || serviceOf(this.#scope, key) === this.#options.service
      : this.#isOurs(key, record);
  }
}
