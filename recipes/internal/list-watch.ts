// What lies below a prefix, read at one revision and followed from the next, through everything: whatever ends the watch, it
// is begun anew. It knows neither keys nor values; those who use it do.
import {
  type Client,
  type ClientError,
  ClosedError,
  type Codec,
  type Watch,
  type WatchBatch,
} from "../../sdk/index.ts";
import {
  mayPass,
  monotonicMs,
  pauseMs,
  silenceOf,
  sleep,
  untilAborted,
  type WaitOptions,
  waitForCluster,
} from "./waiting.ts";

export interface FollowedRangeOptions<T> {
  readonly prefix: string;
  readonly codec: Codec<T, never>;
  /** Where most of the range is somebody else's: what cannot be meant is left out early, and costs no memory. */
  readonly select?: ((value: Uint8Array) => boolean) | undefined;
  /** First the whole, then what changes. */
  readonly onBatch: (batch: WatchBatch<T>) => void;
  /** Following failed; it is begun anew. */
  readonly onError: (error: ClientError) => void;
  /** The client was closed. */
  readonly onEnd: () => void;
}

export class FollowedRange<T> {
  readonly #client: Client;
  readonly #options: FollowedRangeOptions<T>;
  readonly #ending = new AbortController();
  readonly #first: Promise<void>;
  #onFirst!: () => void;
  #onNever!: (error: Error) => void;
  #watch: Watch<T> | undefined;
  /** Since when no watch runs. */
  #brokenSinceMs: number | undefined;

  constructor(client: Client, options: FollowedRangeOptions<T>) {
    this.#client = client;
    this.#options = options;
    this.#first = new Promise((resolve, reject) => {
      this.#onFirst = resolve;
      this.#onNever = reject;
    });
    this.#first.catch(() => undefined);
    void this.#run();
  }

  /** `onBatch` has been given everything up to this revision of the store. */
  get revision(): bigint {
    return this.#watch?.horizon ?? 0n;
  }

  /** Milliseconds since it was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    const brokenMs = this.#brokenSinceMs === undefined ? 0 : monotonicMs() - this.#brokenSinceMs;
    return Math.max(brokenMs, this.#watch?.staleForMs() ?? 0);
  }

  /**
   * Waits for the first batch as all recipes wait for the cluster. What will not pass, for want of a permission for instance,
   * is not waited for.
   */
  async untilFirst(subject: string, options: WaitOptions): Promise<void> {
    await waitForCluster(subject, options, silenceOf(this.#client), ({ signal }) => untilAborted(this.#first, signal));
  }

  async close(): Promise<void> {
    this.#ending.abort();
    this.#onNever(new ClosedError("closed before the cluster had answered"));
    await this.#watch?.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#ending;
    const { prefix, codec, select, onBatch, onError, onEnd } = this.#options;
    const selection = select === undefined ? {} : { select };
    for (let attempt = 1; !signal.aborted; attempt++) {
      const watch = this.#client.watch({ prefix }, { codec, snapshot: true, ref: false, ...selection });
      this.#watch = watch;
      try {
        for await (const batch of watch) {
          attempt = 1;
          this.#brokenSinceMs = undefined;
          onBatch(batch);
          this.#onFirst();
        }
        return signal.aborted ? undefined : onEnd();
      } catch (error) {
        if (signal.aborted) return;
        if ((error as ClientError).code === "CLIENT_CLOSED") return onEnd();
        // The watch survives what may pass; this is a permission that was withdrawn, or a member of another cluster.
        this.#brokenSinceMs ??= monotonicMs();
        if (!mayPass(error)) this.#onNever(error as ClientError);
        onError(error as ClientError);
        await sleep(pauseMs(attempt + 3), signal, false);
      }
    }
  }
}
