// Mirrors the stored instances of a service with a list and watch. Filtering and staleness policy belong to the
// resolver.

import { type InvalidEvent, RangeMirror } from "../../../sdk/for-recipes.ts";
import type { Client, Codec, QuorateError, WatchBatch, WatchEvent } from "../../../sdk/index.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";
import { ListWatch, type ListWatchOptions } from "../../internal/list-watch.ts";
import {
  type EndpointRecord,
  instancePrefix,
  isInstanceOf,
  type LocatedScope,
  placeKeyOf,
  readEndpoint,
  serviceOf,
  stateSegment,
} from "../records/endpoint-record.ts";
import { readGoZero } from "../records/go-zero.ts";
import { toEntry } from "../records/registry-entry.ts";
import { type ServiceEndpoint, type StoredInstance, toEndpoint } from "./endpoint.ts";

/** A list loaded from the endpoint cache. */
export interface CachedEndpoints<M> {
  readonly instances: readonly StoredInstance<M>[];
  readonly revision: bigint;
  /** When the list was last known to be up to date. */
  readonly savedAt: Date;
}

/** Endpoints by key. `undefined` stands for one that is gone. */
export type EndpointEdits<M> = Map<string, ServiceEndpoint<M> | undefined>;

export interface InstanceChange<M> {
  /** The endpoints whose instances have changed. The receiver may modify the map. */
  readonly edits: EndpointEdits<M>;
  readonly revision: bigint;
  /**
   * Keys of endpoints that lost an instance in this change without a graceful deregistration: the lease expired,
   * another client deleted the key, or the history was compacted.
   */
  readonly vanished: ReadonlySet<string>;
  /** Set if the list comes from the endpoint cache and the cluster has not responded yet. */
  readonly savedAt: Date | undefined;
}

export interface InstanceListOptions<M> extends Pick<ListWatchOptions<M>, "acceptsSurvivor"> {
  readonly service: string;
  readonly codec: Codec<EndpointRecord<M>, never>;
  /** Whether keys nested deeper under the prefix also belong to the service. */
  readonly nested: boolean;
  /** Called after each batch, even if it has changed no endpoint. */
  readonly onChange: (change: InstanceChange<M>) => void;
  /** Called for a malformed record or one that the codec rejects. The key's last valid version is kept. */
  readonly onInvalid: (key: string, error: QuorateError) => void;
  readonly warn: Warn;
  /** Called when the client is closed. */
  readonly onEnd: () => void;
}

export class InstanceList<M> {
  readonly #options: InstanceListOptions<M>;
  readonly #scope: LocatedScope;
  readonly #mirror = new RangeMirror<EndpointRecord<M>, StoredInstance<M>>((kv) =>
    this.#isOurs(kv.key, kv.value) && kv.value.instance?.state !== "leaving" ? kv : undefined,
  );
  /** The instances by the key of their endpoint. */
  readonly #places = new Map<string, readonly StoredInstance<M>[]>();
  /** Why each instance with a state record is not listed, if it is not. By the key of that record. */
  readonly unlisted = new Map<string, "unhealthy" | "drained">();
  #hasAnswer = false;
  readonly range: ListWatch<EndpointRecord<M>>;

  constructor(client: Client, options: InstanceListOptions<M>) {
    const { codec, acceptsSurvivor, warn, onEnd } = options;
    this.#options = options;
    this.#scope = client;
    this.range = new ListWatch(client, {
      range: { prefix: instancePrefix(client, options.service) },
      codec,
      acceptsSurvivor,
      onBatch: (batch) =>
        batch.events.some(({ type }) => type === "invalid") ? this.#applyMixed(batch) : this.#apply(batch),
      action: `update the instances of ${options.service}`,
      effect: "the last list stays in use",
      warn,
      onEnd,
    });
  }

  get instances(): readonly StoredInstance<M>[] {
    return [...this.#mirror.entries.values()];
  }

  get endpointCount(): number {
    return this.#places.size;
  }

  /**
   * Seeds the list from the cache, unless the cluster has already responded. Cached instances that no longer exist are
   * later reported as vanished.
   */
  begin({ instances, revision, savedAt }: CachedEndpoints<M>): boolean {
    if (this.#hasAnswer) return false;
    const edits: EndpointEdits<M> = new Map();
    const { entries } = this.#mirror;
    for (const instance of instances) {
      if (!this.#isOurs(instance.key, instance.value)) continue;
      this.#replace(entries.get(instance.key), instance, edits);
      entries.set(instance.key, instance);
    }
    this.#options.onChange({ edits: this.#withEndpoints(edits), revision, vanished: new Set(), savedAt });
    return true;
  }

  /** Updates the places of a key's old and new instance, and adds their keys to `edits`. */
  #replace(before: StoredInstance<M> | undefined, after: StoredInstance<M> | undefined, edits: EndpointEdits<M>): void {
    if (before !== undefined) {
      const key = placeKeyOf(before.key, before.value);
      const others = this.#places.get(key)!.filter((member) => member !== before);
      this.#places.set(key, others);
      edits.set(key, undefined);
    }
    if (after !== undefined) {
      const key = placeKeyOf(after.key, after.value);
      this.#places.set(key, this.#places.get(key)?.concat(after) ?? [after]);
      edits.set(key, undefined);
    }
  }

  /** Fills in the endpoints of `edits`, and drops the places that are empty. */
  #withEndpoints(edits: EndpointEdits<M>): EndpointEdits<M> {
    for (const key of edits.keys()) {
      const members = this.#places.get(key)!;
      if (members.length === 0) this.#places.delete(key);
      else edits.set(key, toEndpoint(this.#scope, this.#options.service, key, members));
    }
    return edits;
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
    this.#applyStates(batch);
    const edits: EndpointEdits<M> = new Map();
    const vanished = new Set<string>();
    const rejected: InvalidEvent[] = [];
    for (const { key, before, after, event } of this.#mirror.apply(batch)) {
      if (event?.type === "invalid" && this.#isInstanceKey(event)) rejected.push(event);
      if (before !== after) this.#replace(before, after, edits);
      if (after !== undefined) continue;
      // A graceful deregistration writes a tombstone before it deletes the key.
      if (event?.type === "put") vanished.delete(placeKeyOf(key, event.kv.value));
      else if (before !== undefined) vanished.add(placeKeyOf(key, before.value));
    }
    this.#options.onChange({
      edits: this.#withEndpoints(edits),
      revision: batch.revision,
      vanished,
      savedAt: undefined,
    });
    for (const { key, error } of rejected) this.#options.onInvalid(key, error);
  }

  /** State records arrive as `invalid` events, because they are not endpoints. */
  #applyStates({ isFullState, events }: WatchBatch<EndpointRecord<M>>): void {
    if (isFullState) this.unlisted.clear();
    for (const event of events) {
      this.unlisted.delete(event.key);
      if (event.type !== "invalid") continue;
      const entry = toEntry(this.#scope, event.kv);
      if (!this.#options.nested && entry?.service !== this.#options.service) continue;
      if (entry?.type !== "status" && entry?.type !== "instances") continue;
      if (entry.value.isDrained) this.unlisted.set(event.key, "drained");
      else if (entry.type === "status" || entry.value.checks.length > 0) this.unlisted.set(event.key, "unhealthy");
    }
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
