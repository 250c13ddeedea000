// Key operations within a namespace.

import { checkOptions } from "./internal/options.ts";
import type { WithCodec } from "./keys/codec.ts";
import { type Key, type KeyOrRange, type KeyRange, keyBytes, keyText, withPrefix } from "./keys/keys.ts";
import { Kv } from "./keys/kv.ts";
import { Txn } from "./keys/txn.ts";
import { Collection } from "./watch/collection.ts";
import type { WatchHost } from "./watch/watch.ts";
import { Watch } from "./watch/watch.ts";
import type { WatchOptions } from "./watch/watch-options.ts";

/** @internal The parts of the client that a keyspace uses. */
export type KeyspaceHost = Omit<WatchHost<Watch<unknown>>, "context" | "onEnd"> & {
  readonly onWatch: (watch: Watch<unknown>) => void;
  readonly onWatchEnd: (watch: Watch<unknown>) => void;
};

/**
 * A namespace. Its prefix is prepended to the keys of requests and stripped from those of responses. Leases, members
 * and users are cluster-wide and are accessed through the client.
 */
export class Keyspace {
  /** Key-value operations. */
  readonly kv: Kv;
  readonly #host: KeyspaceHost;
  readonly #prefix: Uint8Array;

  /** @internal */
  constructor(host: KeyspaceHost, prefix: Uint8Array) {
    this.#host = host;
    this.#prefix = Uint8Array.from(prefix);
    this.kv = new Kv(host.invoker, { namespace: this.#prefix });
  }

  /** The full prefix, decoded as UTF-8. */
  get prefix(): string {
    return keyText(this.#prefix);
  }

  /** Starts a transaction. See {@link Txn}. */
  txn(): Txn {
    return new Txn(this.#host.invoker, { namespace: this.#prefix });
  }

  /** Watches a key or a range from now on, from an older revision, or beginning with a snapshot. See {@link Watch}. */
  watch<T>(keys: KeyOrRange, options: WatchOptions<T> & WithCodec<T>): Watch<T>;
  watch(keys: KeyOrRange, options?: WatchOptions<string>): Watch<string>;
  /** @internal For callers that pass on an optional codec. */
  watch<T>(keys: KeyOrRange, options: WatchOptions<T>): Watch<T>;
  watch<T>(keys: KeyOrRange, options: WatchOptions<T> = {}): Watch<T> {
    const { invoker, mux, logger, onWatch, onWatchEnd } = this.#host;
    const watch = new Watch<T>(
      { invoker, mux, logger, context: { namespace: this.#prefix }, onEnd: onWatchEnd },
      keys,
      options,
    );
    onWatch(watch as Watch<unknown>);
    return watch;
  }

  /**
   * Creates a local cache of a range that a watch keeps up to date. See {@link Collection}.
   *
   * @experimental
   */
  watchCollection<T>(keys: KeyRange, options: Pick<WatchOptions<T>, "codec" | "signal"> & WithCodec<T>): Collection<T>;
  /**
   * Like the other overload, for string values.
   *
   * @experimental
   */
  watchCollection(keys: KeyRange, options?: Pick<WatchOptions<string>, "codec" | "signal">): Collection<string>;
  /** @internal For callers that pass on an optional codec. */
  watchCollection<T>(keys: KeyRange, options: Pick<WatchOptions<T>, "codec" | "signal">): Collection<T>;
  watchCollection<T>(keys: KeyRange, options: Pick<WatchOptions<T>, "codec" | "signal"> = {}): Collection<T> {
    checkOptions(options, ["codec", "signal"], "watchCollection");
    return new Collection(this.watch<T>(keys, { ...options, snapshot: true, ref: false }));
  }

  /**
   * Returns a nested namespace. No separator is inserted, so `prefix` should end with one.
   *
   * @example
   * const orders = client.namespace("orders/");
   * await orders.kv.put("42", "paid"); // the key is orders/42
   */
  namespace(prefix: Key): Keyspace {
    return new Keyspace(this.#host, withPrefix(this.#prefix, keyBytes(prefix)));
  }
}
