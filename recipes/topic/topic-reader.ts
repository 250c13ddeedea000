// Reads a topic in order, without gaps within the retention period: lists the messages after its position, then
// watches, and lists again whenever the watch may have missed events.
// It does not use internal/list-watch.ts, which loads a whole range into memory in key order.

import {
  bytes,
  type Client,
  ClosedError,
  type Codec,
  type Duration,
  type KeyInfo,
  type KeyValue,
  op,
  type Watch,
} from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { RecipeError, reasonOf } from "../errors.ts";
import { isChildKey, lenientText } from "../internal/ownership/contenders.ts";
import {
  connectionError,
  isRetryable,
  keepProcessAlive,
  noResponseError,
  raceAbort,
  retry,
  retryDelayMs,
  retryRead,
  WaitDeadline,
  type WaitOptions,
  waitForCluster,
  waitForOthers,
} from "../internal/waiting.ts";

/** Options of {@link Topic.read}. */
export interface ReadOptions {
  /**
   * Makes the reader durable: its position is stored under this name, and reading resumes from there. Use a name in one
   * process at a time; concurrent readers would each receive every message. Default: the position is not stored.
   */
  readonly name?: string;
  /**
   * Where to start if there is no stored position: with new messages (`now`, the default) or the oldest retained one.
   */
  readonly from?: "now" | "oldest";
  /** Ends the iteration when aborted. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Maximum time to wait for the start position, after which `ready` and `next` reject with `WaitTimeoutError`. Later
   * outages only pause the reader. Default: `"30s"`.
   */
  readonly timeout?: Duration | undefined;
  /** Called for messages that the codec cannot decode, which are skipped. Default: a process warning. */
  readonly onInvalid?: (error: unknown, position: bigint) => void;
}

/** A message read from a {@link Topic}. */
export interface TopicMessage<T = string> {
  /** The message's create revision, greater than that of every earlier message. */
  readonly position: bigint;
  readonly value: T;
}

export const messagesPrefix = (name: string): string => `${name}/messages/`;

/** Keys per list request. The server sorts all retained messages for each one, so a backlog needs large pages. */
const maxListedKeys = 20_000;
/** Messages per read, within the server's default of 128 operations per transaction. */
const maxReadMessages = 100;
/** How long a reader that stops without an explicit `timeout` tries to save its position. */
const defaultSaveTimeoutMs = 3000;

/**
 * An async iterator of messages, returned by {@link Topic.read}. A message is acknowledged when the next one is
 * requested, so a named reader receives the last message again after a crash or after leaving the loop.
 */
export class TopicReader<T = string> implements AsyncIterableIterator<TopicMessage<T>>, AsyncDisposable {
  readonly #client: Client;
  readonly #name: string;
  readonly #codec: Codec<T>;
  readonly #options: ReadOptions;
  readonly #ending = new AbortController();
  readonly #deadline: WaitDeadline;
  /** Aborts once the reader no longer tries to save its position. */
  readonly #closed = new AbortController();
  /** Messages that were received but not returned yet. */
  readonly #waiting: KeyValue<Uint8Array>[] = [];
  /** Messages that were listed but not read yet. They precede the events of the watch. */
  #listed: KeyInfo[] = [];
  /** The result of `next()`, which is kept for the next call if the caller stops waiting. */
  #pending: Promise<IteratorResult<TopicMessage<T>, undefined>> | undefined;
  /**
   * The start position. Requested in the constructor, so that messages published before the first `next()` are
   * included.
   */
  readonly #beginning: Promise<bigint>;
  #watch: Watch<Uint8Array> | undefined;
  /** Position of the last message returned, or the start position. */
  #position: bigint | undefined;
  /** Position of the last acknowledged message. */
  #read = 0n;
  /** Position of the last message received from the server. */
  #received = 0n;
  #saved = 0n;
  #hasSaveFailed = false;
  #saving: Promise<void> | undefined;

  /** @internal */
  constructor(client: Client, name: string, codec: Codec<T>, options: ReadOptions) {
    this.#client = client;
    this.#name = name;
    this.#codec = codec;
    this.#options = options;
    const { signal } = options;
    this.#deadline = new WaitDeadline(`topic ${name}`, { signal: this.#ending.signal });
    const onAbort = (): void => void this.close();
    signal?.addEventListener("abort", onAbort, { once: true });
    this.#ending.signal.addEventListener("abort", () => signal?.removeEventListener("abort", onAbort), { once: true });
    if (signal?.aborted) this.#ending.abort();
    const waitOptions = { timeout: options.timeout, signal: this.#ending.signal };
    this.#beginning = waitForCluster(`topic ${name}`, waitOptions, noResponseError(client), (deadline) =>
      this.#begin(deadline),
    );
    // `ready` and `next` report the error.
    this.#beginning.catch(() => this.#deadline.dispose());
  }

  /**
   * Resolves once the start position is known; every message published afterwards is delivered. Awaiting it is
   * optional, because reading starts with {@link Topic.read}.
   */
  get ready(): Promise<void> {
    return this.#beginning.then(() => undefined);
  }

  /**
   * Returns the next message, or `done` after {@link close}. Calls must not overlap.
   *
   * @throws {WaitTimeoutError} `timeout` (default: none) elapsed. `AbortError` if `signal` aborted. The reader stays
   *   usable and no message is skipped.
   * @throws {RecipeError} `CONFLICT` if the position is ahead of the store, which happens after a snapshot restore.
   */
  async next(options?: WaitOptions): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    this.#pending ??= this.#next().catch((error) => {
      if (this.#ending.signal.aborted) return this.return();
      this.#pending = undefined;
      throw error;
    });
    const pending = this.#pending;
    const getError = () => connectionError(this.#client);
    const result = await (options === undefined
      ? keepProcessAlive(pending)
      : waitForOthers(`a message in topic ${this.#name}`, options, getError, ({ signal }) =>
          raceAbort(pending, signal),
        ));
    this.#pending = undefined;
    return result;
  }

  /** Calls {@link close} when a `for await` loop ends. */
  async return(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  /**
   * Stops reading and saves the position of a named reader. If `timeout` (default: 3 s) elapses or `signal` aborts
   * first, it emits a process warning and resolves; the next reader then receives some messages again. Idempotent.
   */
  async close(options: WaitOptions = {}): Promise<void> {
    const waitOptions = { ...options, timeout: options.timeout ?? defaultSaveTimeoutMs };
    await waitForCluster(`topic ${this.#name}`, waitOptions, noResponseError(this.#client), async ({ signal }) => {
      this.#ending.abort();
      this.#deadline.dispose();
      this.#saveSoon();
      if (this.#saving !== undefined) await raceAbort(this.#saving, signal).catch((error) => this.#warnUnsaved(error));
    });
    this.#closed.abort();
    await this.#watch?.close();
  }

  /** Iterates over the messages with `for await`. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Calls `return()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  async #next(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    this.#position ??= await this.#beginning;
    this.#read = this.#position;
    this.#saveSoon();
    for (;;) {
      this.#ending.signal.throwIfAborted();
      const kv = this.#waiting.shift();
      if (kv === undefined) {
        await this.#receive();
        continue;
      }
      this.#position = kv.createRevision;
      try {
        return { done: false, value: { position: kv.createRevision, value: await this.#codec.decode(kv.value) } };
      } catch (error) {
        this.#reportInvalid(error, kv.createRevision);
      }
    }
  }

  #reportInvalid(error: unknown, position: bigint): void {
    const { onInvalid } = this.#options;
    if (onInvalid !== undefined) onInvalid(error, position);
    else
      process.emitWarning(
        `failed to decode message ${position} of topic ${this.#name}: ${reasonOf(error)}`,
        "QuorateTopicWarning",
      );
  }

  get #readerKey(): string | undefined {
    const { name } = this.#options;
    return name === undefined ? undefined : `${this.#name}/readers/${name}`;
  }

  async #begin(deadline: WaitDeadline): Promise<bigint> {
    const key = this.#readerKey;
    const read = this.#client.txn().then(op.get(key ?? `${this.#name}/readers/`, { codec: lenientText }));
    const { responses, revision } = await retryRead(deadline, (signal) => read.commit({ signal }));
    const stored = key === undefined ? undefined : responses[0]?.value;
    const isResuming = stored !== undefined && /^\d+$/.test(stored);
    const start = this.#options.from === "oldest" ? 0n : revision;
    const position = isResuming ? BigInt(stored) : start;
    // Otherwise a reader that is restarted before its first message would skip those published in between. This also
    // rejects a role that cannot save positions.
    if (key !== undefined && !isResuming) {
      const put = (signal: AbortSignal) => this.#client.kv.put(key, String(position), { signal });
      await retry(deadline, put, { limit: deadline.signal });
    }
    this.#received = position;
    this.#saved = position;
    return position;
  }

  /** Receives the next page or watch batch. After a retryable watch error, the next call lists again. */
  async #receive(): Promise<void> {
    if (this.#listed.length > 0) return this.#readListed();
    if (this.#watch === undefined) return this.#list();
    try {
      const { done, value: batch } = await this.#watch.next();
      if (done !== true) {
        for (const event of batch.events) if (event.type === "put" && event.isCreate) this.#take(event.kv);
        return;
      }
      this.#ending.abort();
    } catch (error) {
      if (this.#ending.signal.aborted || !isRetryable(error)) throw error;
      await sleep(retryDelayMs(1), this.#ending.signal);
    }
    await this.#watch?.close();
    this.#watch = undefined;
  }

  #take(kv: KeyValue<Uint8Array>): void {
    if (kv.createRevision <= this.#received) return;
    this.#received = kv.createRevision;
    if (isChildKey(messagesPrefix(this.#name), kv.key)) this.#waiting.push(kv);
  }

  /** Lists a page of the keys after the last message received. After the last page, starts watching. */
  async #list(): Promise<void> {
    const range = { prefix: messagesPrefix(this.#name) };
    const filter = { createRevision: { min: this.#received + 1n }, sort: { by: "createRevision" } } as const;
    const list = this.#client.txn().then(op.keys(range, { ...filter, limit: maxListedKeys }));
    const { responses, revision } = await retryRead(this.#deadline, (signal) => list.commit({ signal }));
    if (revision < this.#received) {
      throw new RecipeError(
        "CONFLICT",
        `failed to read topic ${this.#name}: position ${this.#received} is ahead of store revision ${revision}, ` +
          "so the store was restored or copied. Delete the saved position, if any, and start a new reader",
      );
    }
    this.#listed = [...(responses[0] ?? [])];
    if (this.#listed.length === maxListedKeys) return;
    const watching = { startRevision: revision + 1n, only: "put", resync: "error", codec: bytes, ref: false } as const;
    this.#watch = this.#client.watch(range, { ...watching, signal: this.#ending.signal });
  }

  async #readListed(): Promise<void> {
    const gets = this.#listed.slice(0, maxReadMessages).map(({ keyBytes }) => op.get(keyBytes, { codec: bytes }));
    const read = this.#client.txn().then(...gets);
    const { responses } = await retryRead(this.#deadline, (signal) => read.commit({ signal }));
    this.#listed.splice(0, gets.length);
    // A missing message has expired in the meantime.
    for (const kv of responses) if (kv !== undefined) this.#take(kv);
  }

  /** Saves the position in the background, one write at a time, until it is up to date. */
  #saveSoon(): void {
    const key = this.#readerKey;
    if (key === undefined || this.#read <= this.#saved || this.#closed.signal.aborted) return;
    this.#saving ??= this.#save(key);
  }

  async #save(key: string): Promise<void> {
    const { signal } = this.#closed;
    for (let attempt = 1; this.#read > this.#saved && !signal.aborted; ) {
      const position = this.#read;
      try {
        await this.#client.kv.put(key, String(position), { signal });
        this.#saved = position;
        this.#hasSaveFailed = false;
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) break;
        if (!isRetryable(error)) {
          // Retried with the next message.
          this.#warnUnsaved(error);
          break;
        }
        await sleep(retryDelayMs(attempt++), signal, { ref: false });
      }
    }
    this.#saving = undefined;
  }

  /** Warns once per series of failures. */
  #warnUnsaved(error: unknown): void {
    if (this.#hasSaveFailed) return;
    this.#hasSaveFailed = true;
    const text = `failed to save the position of reader ${this.#options.name} of topic ${this.#name}: ${reasonOf(error)}`;
    process.emitWarning(`${text}; messages will be redelivered after a restart`, "QuorateTopicWarning");
  }
}
