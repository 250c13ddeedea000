// What the store has of a service, followed by a watch: read at one revision and followed from the next. It knows records
// and keys; what of it is shown, and for how long, is the resolver's.
import type { Client, ClientError, Codec, InvalidEvent, KeyValue, WatchBatch } from "../../sdk/index.ts";
import { FollowedRange } from "../internal/list-watch.ts";
import { type EndpointRecord, isInstanceOf, placeKeyOf, readEndpoint, servicePrefix } from "./endpoint-record.ts";

export type StoredInstance<M> = Pick<
  KeyValue<EndpointRecord<M>>,
  "key" | "value" | "createRevision" | "modRevision" | "leaseId"
>;

/** A list as it was earlier. */
export interface SavedList<M> {
  readonly instances: readonly StoredInstance<M>[];
  readonly revision: bigint;
  /** When it was last known to be true. */
  readonly savedAt: Date;
}

export interface InstanceState<M> {
  readonly instances: readonly StoredInstance<M>[];
  readonly revision: bigint;
  /**
   * Places whose last instance went with this change without a farewell. Its lease ran out, or another hand removed it, or
   * how it went is forgotten.
   */
  readonly vanished: ReadonlySet<string>;
  /** Set while the store has said nothing yet, and this is what it had earlier. */
  readonly savedAt: Date | undefined;
}

export interface InstanceListOptions<M> {
  readonly service: string;
  readonly codec: Codec<EndpointRecord<M>, never>;
  /** Whether what others have registered deeper down belongs to the service. */
  readonly nested: boolean;
  /** The list is as the store has it. */
  readonly onChange: (state: InstanceState<M>) => void;
  /** Something that is no endpoint was stored, or one that the codec refuses. Its last good version stays. */
  readonly onInvalid: (key: string, error: Error) => void;
  /** Following failed; it is begun anew. */
  readonly onError: (error: ClientError) => void;
  /** The client was closed. */
  readonly onEnd: () => void;
}

export class InstanceList<M> {
  readonly #options: InstanceListOptions<M>;
  readonly #prefix: string;
  readonly #instances = new Map<string, StoredInstance<M>>();
  #hasAnswer = false;
  /** What the store has below the service's name. */
  readonly range: FollowedRange<EndpointRecord<M>>;

  constructor(client: Client, options: InstanceListOptions<M>) {
    const { codec, onError, onEnd } = options;
    this.#options = options;
    this.#prefix = servicePrefix(options.service);
    this.range = new FollowedRange(client, {
      prefix: this.#prefix,
      codec,
      onBatch: (batch) => this.#apply(batch),
      onError,
      onEnd,
    });
  }

  /** Begins with an earlier list, unless the store has said something by now. What of it has gone since counts as vanished. */
  begin({ instances, revision, savedAt }: SavedList<M>): boolean {
    if (this.#hasAnswer) return false;
    for (const instance of instances) {
      if (this.#isOurs(instance.key, instance.value)) this.#instances.set(instance.key, instance);
    }
    this.#options.onChange({ instances: [...this.#instances.values()], revision, vanished: new Set(), savedAt });
    return true;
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
    const refused: InvalidEvent[] = [];
    for (const event of batch.events) {
      const { key } = event;
      if (event.type === "delete") vanish(key);
      else if (event.type === "invalid") {
        if (this.#concerns(event)) refused.push(event);
      } else if (this.#isOurs(key, event.kv.value) && event.kv.value.instance?.state !== "leaving") {
        this.#instances.set(key, event.kv);
      } else {
        this.#instances.delete(key);
        vanished.delete(placeKeyOf(key, event.kv.value));
      }
    }
    const instances = [...this.#instances.values()];
    this.#options.onChange({ instances, revision: batch.revision, vanished, savedAt: undefined });
    for (const { key, error } of refused) this.#options.onInvalid(key, error);
  }

  #isOurs(key: string, record: EndpointRecord): boolean {
    return this.#options.nested || isInstanceOf(key.slice(this.#prefix.length), record);
  }

  /** Whether something that was refused was meant for this service. */
  #concerns({ key, kv }: InvalidEvent): boolean {
    // A folder, as browsers of keys make them.
    if (kv.value.length === 0 && key.endsWith("/")) return false;
    const record = readEndpoint(kv.value);
    return record === undefined
      ? this.#options.nested || !key.slice(this.#prefix.length).includes("/")
      : this.#isOurs(key, record);
  }
}
