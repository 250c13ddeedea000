// A value that many read, follow and change.
import { type Client, type Codec, decodeValue, encodeValue, type KeyValue, string } from "../../sdk/index.ts";
import { LatestQueue } from "../internal/latest-queue.ts";
import { mayPass, type Patience, pauseMs, sleep, type WaitOptions } from "../internal/waiting.ts";
import { sessionsOf } from "../session/session-source.ts";
import { ExactCell } from "./atomic-value.ts";
import type { ValueOptions } from "./counter.ts";

export interface SharedValueOptions<T> extends ValueOptions {
  /** How the value is stored. Default: as text. */
  readonly codec?: Codec<T>;
}

/** What a shared value is at one moment. */
export interface SharedState<T> {
  /** `undefined`: nothing is stored. */
  readonly value: T | undefined;
  /** Grows with every change. `0n` where nothing is stored. */
  readonly version: bigint;
}

/**
 * A value by name. Unlike a put, a change builds on what is there and counts exactly once, though answers are lost.
 *
 * @example
 * const limit = new SharedValue(client, "limits/uploads", { codec: json(z.number()) });
 * await limit.update((megabytes = 10) => megabytes * 2);
 * for await (const { value } of limit.changes()) console.log("the limit is now", value);
 */
export class SharedValue<T = string> {
  readonly #client: Client;
  readonly #cell: ExactCell;
  readonly #codec: Codec<T>;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: SharedValueOptions<T> = {}) {
    this.#client = client;
    this.#cell = new ExactCell(client, name, sessionsOf(client, options.session));
    this.#codec = options.codec ?? (string as Codec<unknown> as Codec<T>);
  }

  get name(): string {
    return this.#cell.name;
  }

  /** The value as it is now. */
  async get(options: WaitOptions = {}): Promise<SharedState<T>> {
    return this.#read(await this.#cell.patiently(options, (patience) => this.#cell.read(patience)));
  }

  /** Replaces the value, whatever it is. */
  async set(value: T, options: WaitOptions = {}): Promise<SharedState<T>> {
    return this.update(() => value, options);
  }

  /**
   * Replaces the value if it is still the one of `version`, from {@link get}; `undefined` if somebody was faster.
   */
  async compareAndSet(version: bigint, value: T, options: WaitOptions = {}): Promise<SharedState<T> | undefined> {
    const encoded = encodeValue(this.#codec, value, this.name);
    const changed = await this.#cell.patiently(options, (patience) => this.#replace(version, encoded, patience));
    return changed === undefined ? undefined : { value, version: changed };
  }

  /**
   * Replaces the value by what `change` makes of it. When others write at the same time `change` is called again, with what
   * they wrote. It may change and return what it was given. What is stored already is not written again.
   */
  async update(change: (current: T | undefined) => T | Promise<T>, options: WaitOptions = {}): Promise<SharedState<T>> {
    return this.#cell.patiently(options, async (patience) => {
      for (;;) {
        const stored = await this.#cell.read(patience);
        const { value: current, version } = await this.#read(stored);
        const value = await change(current);
        const encoded = encodeValue(this.#codec, value, this.name);
        const isStored = stored !== undefined && Buffer.compare(encoded, stored.value) === 0;
        const changed = isStored ? version : await this.#replace(version, encoded, patience);
        if (changed !== undefined) return { value, version: changed };
      }
    });
  }

  /**
   * The value now and after every change, until the loop is left or `signal` aborts. A slow reader gets the newest value, not
   * every one, and none that the codec refuses. While the cluster is away nothing comes.
   */
  changes(options: { readonly signal?: AbortSignal } = {}): AsyncIterableIterator<SharedState<T>> {
    const ending = new AbortController();
    const queue = new LatestQueue<SharedState<T>>(() => ending.abort());
    const onAbort = (): void => queue.end();
    options.signal?.addEventListener("abort", onAbort, { once: true });
    ending.signal.addEventListener("abort", () => options.signal?.removeEventListener("abort", onAbort), {
      once: true,
    });
    if (options.signal?.aborted) queue.end();
    else void this.#follow(queue, ending.signal);
    return queue;
  }

  async #read(stored: KeyValue<Uint8Array> | undefined): Promise<SharedState<T>> {
    if (stored === undefined) return { value: undefined, version: 0n };
    return { value: await decodeValue(this.#codec, stored.value, this.name), version: stored.modRevision };
  }

  /** The revision of the write; `undefined` if the value is not the one of `version` any more. */
  async #replace(version: bigint, encoded: Uint8Array, patience: Patience): Promise<bigint | undefined> {
    let isSame = true;
    const changed = await this.#cell.change((stored) => {
      isSame = (stored?.modRevision ?? 0n) === version;
      return isSame ? encoded : undefined;
    }, patience);
    return isSame ? changed : undefined;
  }

  async #follow(queue: LatestQueue<SharedState<T>>, signal: AbortSignal): Promise<void> {
    for (let attempt = 1; !signal.aborted; attempt++) {
      const watch = this.#client.watch(this.name, { snapshot: true, codec: this.#codec, signal, ref: false });
      try {
        for await (const { events, isFullState } of watch) {
          attempt = 1;
          const last = events.at(-1);
          if (last === undefined) {
            if (isFullState) queue.offer({ value: undefined, version: 0n });
          } else if (last.type === "put") queue.offer({ value: last.kv.value, version: last.kv.modRevision });
          else if (last.type === "delete") queue.offer({ value: undefined, version: 0n });
        }
        // Its client was closed.
        queue.end();
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (!mayPass(error)) {
          queue.fail(error);
          return;
        }
        await sleep(pauseMs(attempt), signal, false);
      }
    }
  }
}
