// A shared value with atomic updates and change notifications.

import { onAbort, raceAbort } from "../../lib/async/abort.ts";
import { decodeValue, encodeForWrite } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, type Codec, stringCodec } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { LatestQueue } from "../internal/latest-queue.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { waitForValidation } from "../internal/validation.ts";
import { isRetryable, type WaitDeadline } from "../internal/waiting.ts";
import type { RecipeOptions } from "../options.ts";
import { sessionsOf } from "../session/session-source.ts";
import { AtomicValue, type Stored } from "./atomic-value.ts";

/** Options of {@link SharedValue}. */
export interface SharedValueOptions<T> extends RecipeOptions {
  /** Codec for the value. Default: UTF-8 strings. */
  readonly codec?: Codec<T>;
}

/** A snapshot of a {@link SharedValue}. */
export interface ValueSnapshot<T> {
  /** The value; `undefined` if the key does not exist. */
  readonly value: T | undefined;
  /** Mod revision of the key, which increases with every change; `0n` if the key does not exist. */
  readonly modRevision: bigint;
}

/**
 * A value stored in one key. Unlike a plain put, each update is an atomic read-modify-write that is applied exactly
 * once, even if a response is lost.
 *
 * Reads and writes reject with {@link TimeoutError} after `timeout`, and with `CodecError` if the codec rejects a
 * value. An error's `outcome` is `unknown` if a write may have been applied.
 *
 * @example
 * const limit = new SharedValue(client, "limits/uploads", { codec: jsonCodec(z.number()) });
 * await limit.update((megabytes = 10) => megabytes * 2);
 * for await (const { value } of limit.changes()) console.log("the limit is now", value);
 */
export class SharedValue<T = string> {
  readonly #client: Client;
  readonly #value: AtomicValue;
  readonly #codec: Codec<T>;

  /** Sends no requests. `name` is the value's key and must not be empty. */
  constructor(client: Client, name: string, options: SharedValueOptions<T> & { readonly codec: Codec<T> });
  /** Without a codec, values are strings, so `T` must be `string`. */
  constructor(
    client: Client,
    name: string,
    ...options: string extends T ? [options?: SharedValueOptions<T>] : [needsCodec: never]
  );
  constructor(client: Client, name: string, options: SharedValueOptions<T> = {}) {
    checkOptions(options, ["codec", "session"], "SharedValue");
    this.#client = client;
    this.#value = new AtomicValue(client, name, sessionsOf(client, options.session));
    noteUse(client, "values", name);
    this.#codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<T>);
  }

  /** The name given at creation, from which the keys in the store are derived. */
  get name(): string {
    return this.#value.name;
  }

  /** Returns the current value and its mod revision. */
  async get(options: CallOptions = {}): Promise<ValueSnapshot<T>> {
    return this.#read(await this.#value.withDeadline(options, (deadline) => this.#value.read(deadline)));
  }

  /** Replaces the value unconditionally, even a stored one that the codec rejects, and returns the new snapshot. */
  async set(value: T, options: CallOptions = {}): Promise<ValueSnapshot<T>> {
    return this.#update(async () => value, options);
  }

  /**
   * Replaces the value if its mod revision is still `modRevision`, as returned by {@link get}. Returns the new snapshot, or
   * `undefined` if the key has changed.
   */
  async compareAndSet(modRevision: bigint, value: T, options: CallOptions = {}): Promise<ValueSnapshot<T> | undefined> {
    const { bytes, validation } = encodeForWrite(this.#codec, value, this.name);
    const call = validation === undefined ? options : await waitForValidation(this.#client, validation, options);
    const changed = await this.#value.withDeadline(call, (deadline) => this.#replace(modRevision, bytes, deadline));
    return changed === undefined ? undefined : { value, modRevision: changed };
  }

  /**
   * Replaces the value with the result of `change` and returns the new snapshot. On a conflict, `change` is called again
   * with the newer value. It may mutate and return its argument. An unchanged value is not written.
   */
  async update(
    change: (current: T | undefined) => T | Promise<T>,
    options: CallOptions = {},
  ): Promise<ValueSnapshot<T>> {
    return this.#update(async (stored) => change((await this.#read(stored)).value), options);
  }

  #update(change: (stored: Stored) => Promise<T>, options: CallOptions): Promise<ValueSnapshot<T>> {
    return this.#value.withDeadline(options, async (deadline) => {
      let value!: T;
      const modRevision = await this.#value.update(async (stored) => {
        value = await change(stored);
        const { bytes, validation } = encodeForWrite(this.#codec, value, this.name);
        if (validation !== undefined) await raceAbort(validation, deadline.signal);
        return stored !== undefined && Buffer.compare(bytes, stored.value) === 0 ? undefined : bytes;
      }, deadline);
      return { value, modRevision };
    });
  }

  /**
   * Yields the current value and then each new one, until the loop exits or `signal` aborts. A slow reader skips to the
   * latest. Values that the codec rejects are skipped. Throws on permanent errors, such as permission denied.
   */
  changes(options: { readonly signal?: AbortSignal } = {}): AsyncIterableIterator<ValueSnapshot<T>> {
    const ending = new AbortController();
    const queue = new LatestQueue<ValueSnapshot<T>>(() => ending.abort());
    const stopListening = onAbort(options.signal ?? undefined, () => queue.end());
    onAbort(ending.signal, stopListening);
    if (!ending.signal.aborted) this.#watch(queue, ending.signal);
    return queue;
  }

  async #read(stored: Stored): Promise<ValueSnapshot<T>> {
    if (stored === undefined) return { value: undefined, modRevision: 0n };
    // Concurrent calls share the bytes, and a codec may hand them to the application.
    const bytes = Uint8Array.from(stored.value);
    return { value: await decodeValue(this.#codec, bytes, this.name), modRevision: stored.modRevision };
  }

  /** Returns the revision of the write, or `undefined` if the key has changed. */
  async #replace(modRevision: bigint, encoded: Uint8Array, deadline: WaitDeadline): Promise<bigint | undefined> {
    let isSame = true;
    const changed = await this.#value.change((stored) => {
      isSame = (stored?.modRevision ?? 0n) === modRevision;
      return isSame ? encoded : undefined;
    }, deadline);
    return isSame ? changed : undefined;
  }

  #watch(queue: LatestQueue<ValueSnapshot<T>>, signal: AbortSignal): void {
    const watch = new ListWatch<T>(this.#client, {
      range: this.name,
      codec: this.#codec,
      onBatch: ({ events, isFullState }) => {
        const last = events.at(-1);
        if (last?.type === "put") queue.offer({ value: last.kv.value, modRevision: last.kv.modRevision });
        else if (last === undefined ? isFullState : last.type === "delete")
          queue.offer({ value: undefined, modRevision: 0n });
      },
      warn: undefined,
      onError: (error) => {
        if (!isRetryable(error)) queue.fail(error);
      },
      onEnd: () => queue.end(),
    });
    signal.addEventListener("abort", () => void watch.close(), { once: true });
  }
}
