// A local cache of a key range, kept up to date by a watch.

import { safeEmit } from "../../lib/async/safe-emit.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { closedError } from "../call/server-errors.ts";
import type { CodecError, QuorateError } from "../errors.ts";
import { ContextEmitter } from "../internal/async-context.ts";
import type { KeyValue } from "../keys/key-value.ts";
import { RangeMirror } from "./range-mirror.ts";
import type { Watch } from "./watch.ts";
import type { WatchBatch } from "./watch-event.ts";

/**
 * A read-only map of a key range, kept up to date by a watch. Reads are synchronous; await `ready` for the initial
 * state. While disconnected it keeps its entries, and {@link staleForMs} reports for how long.
 *
 * @experimental
 * @example
 * await using users = client.watchCollection({ prefix: "users/" }, { codec: jsonCodec(userSchema) });
 * await users.ready;
 * users.on("change", ({ differences }) => console.log(differences.length, "users changed"));
 * console.log(users.get("users/7")?.value.name);
 */
export class Collection<T = string>
  extends ContextEmitter<{
    /** The changes of one batch have been applied. */
    change: [
      change: {
        readonly kind: "snapshot" | "delta" | "resync";
        readonly revision: bigint;
        /** The changed keys with their old and new versions. `undefined` means that the key does not exist. */
        readonly differences: readonly {
          readonly key: string;
          readonly before: KeyValue<T> | undefined;
          readonly after: KeyValue<T> | undefined;
        }[];
      },
    ];
    /** The codec rejected a value. The last valid value is kept. */
    invalid: [key: string, error: CodecError];
    /** The collection has stopped updating because it was closed (`undefined`) or failed. Emitted once. */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  readonly #ready: Promise<void>;
  readonly #watch: Watch<T>;
  readonly #mirror = new RangeMirror((kv: KeyValue<T>) => kv);
  readonly #items = this.#mirror.entries;
  readonly #invalid = new Map<string, CodecError>();
  #revision = 0n;
  #failure: QuorateError | undefined;

  /** @internal Takes a watch that starts with a snapshot. */
  constructor(watch: Watch<T>) {
    super();
    this.#watch = watch;
    this.#ready = new Promise((resolve, reject) => {
      void this.#follow(resolve).then(() => reject(this.#failure ?? closedError("the collection")));
    });
    this.#ready.catch(() => undefined);
  }

  /**
   * Resolves when the initial snapshot has loaded, and rejects if the collection ends first. Reading this property
   * keeps the process alive until then.
   */
  get ready(): Promise<void> {
    return keepAliveDuring(this.#ready);
  }

  /** The revision of the cached state. */
  get revision(): bigint {
    return this.#revision;
  }

  /** The number of cached keys. */
  get size(): number {
    return this.#items.size;
  }

  /** @internal The error that ended the collection, if any. */
  get failure(): QuorateError | undefined {
    return this.#failure;
  }

  /** Keys whose latest value the codec rejected, with the errors. Their last valid value, if any, is still returned. */
  get invalid(): ReadonlyMap<string, CodecError> {
    return this.#invalid;
  }

  /** Returns the cached version of a key, or `undefined`. */
  get(key: string): KeyValue<T> | undefined {
    return this.#items.get(key);
  }

  /** Whether the key is cached. */
  has(key: string): boolean {
    return this.#items.has(key);
  }

  /** Iterates over the keys in insertion order. */
  keys(): IterableIterator<string> {
    return this.#items.keys();
  }

  /** Iterates over the cached versions in insertion order. */
  values(): IterableIterator<KeyValue<T>> {
    return this.#items.values();
  }

  /** Iterates over `[key, version]` pairs in insertion order. */
  entries(): IterableIterator<[string, KeyValue<T>]> {
    return this.#items.entries();
  }

  /** Iterates over the current entries. */
  [Symbol.iterator](): IterableIterator<[string, KeyValue<T>]> {
    return this.#items.entries();
  }

  /** Milliseconds since the entries were last known to be current; 0 while they are. See {@link Watch.staleForMs}. */
  staleForMs(): number {
    return this.#watch.staleForMs();
  }

  /** Stops watching. The cached entries remain readable. */
  async close(): Promise<void> {
    await this.#watch.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #follow(onReady: () => void): Promise<void> {
    try {
      for await (const batch of this.#watch) {
        this.#apply(batch);
        onReady();
      }
    } catch (error) {
      this.#failure = error as QuorateError;
    }
    this.emit("close", this.#failure);
  }

  #apply(batch: WatchBatch<T>): void {
    const before = new Map<string, KeyValue<T> | undefined>();
    const rejected: [string, CodecError][] = [];
    if (batch.isFullState) this.#invalid.clear();
    for (const { key, before: item, event } of this.#mirror.apply(batch)) {
      this.#invalid.delete(key);
      if (event?.type === "invalid") {
        this.#invalid.set(key, event.error);
        rejected.push([key, event.error]);
      } else if (!before.has(key)) before.set(key, item);
    }
    this.#revision = batch.revision;
    for (const [key, error] of rejected) safeEmit(() => this.emit("invalid", key, error));
    const { kind, revision } = batch;
    if (kind === "progress" || (before.size === 0 && kind === "delta")) return;
    const differences = [...before].map(([key, item]) => ({ key, before: item, after: this.#items.get(key) }));
    safeEmit(() => this.emit("change", { kind, revision, differences }));
  }
}
