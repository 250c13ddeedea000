// Follows the control keys of a job while this instance leads it.

import { onAbort } from "../../lib/async/abort.ts";
import { RangeMirror } from "../../sdk/for-recipes.ts";
import type { Client, KeyValue, WatchBatch } from "../../sdk/index.ts";
import type { Warn } from "../../sdk/internal/warn.ts";
import { ListWatch } from "../internal/list-watch.ts";
import { anySignal } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import { controlPrefix, pauseKey, resumedKey } from "./job-records.ts";
import { requestsAmong, type StoredRequest } from "./job-requests.ts";

export class JobControls implements Disposable {
  readonly #name: string;
  readonly #keys = new RangeMirror((kv: KeyValue) => kv);
  readonly #watch: ListWatch<string>;
  #changed = new AbortController();
  #handled: KeyValue | undefined;
  #onPaused: (() => void) | undefined;

  constructor(client: Client, name: string, warn: Warn) {
    this.#name = name;
    this.#watch = new ListWatch(client, {
      range: { prefix: controlPrefix(name) },
      codec: lenientText,
      onBatch: (batch) => this.#onBatch(batch),
      action: `watch for a pause of job ${name}`,
      warn,
    });
  }

  get isPaused(): boolean {
    return this.#keys.entries.has(pauseKey(this.#name));
  }

  /** The oldest request, or `undefined` until the watch reports that the handled one has changed. Later ones must not overtake it. */
  get request(): StoredRequest | undefined {
    const [oldest] = requestsAmong(this.#name, this.#keys.entries.values());
    const isHandled = oldest?.kv.key === this.#handled?.key && oldest?.kv.modRevision === this.#handled?.modRevision;
    return isHandled ? undefined : oldest;
  }

  /** The revision at which a pause ended whose slots are still to be skipped, or `0n`. */
  get resumedRevision(): bigint {
    return this.#keys.entries.get(resumedKey(this.#name))?.modRevision ?? 0n;
  }

  /** Aborts at the next change. */
  get changed(): AbortSignal {
    return this.#changed.signal;
  }

  /** The watch shows only later that the key has changed or gone. */
  onHandled({ kv }: StoredRequest): void {
    this.#handled = kv;
  }

  /** Waits until the job is known not to be paused. Returns `false` if `signal` aborts first. */
  async untilResumed(signal: AbortSignal): Promise<boolean> {
    try {
      await this.#watch.untilFirst(`the pause of job ${this.#name}`, { signal, timeout: Number.POSITIVE_INFINITY });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    while (this.isPaused && !signal.aborted) {
      using either = anySignal(signal, this.changed);
      await new Promise<void>((resolve) => onAbort(either.signal, resolve));
    }
    return !signal.aborted;
  }

  /** Calls `listener` whenever the job is found paused. */
  onPaused(listener: () => void): void {
    this.#onPaused = listener;
    if (this.isPaused) listener();
  }

  [Symbol.dispose](): void {
    void this.#watch.close();
  }

  #onBatch(batch: WatchBatch<string>): void {
    if (this.#keys.apply(batch).length === 0) return;
    const changed = this.#changed;
    this.#changed = new AbortController();
    changed.abort();
    if (this.isPaused) this.#onPaused?.();
  }
}
