// Reads a topic in order, without gaps within the retention period: lists the messages after its position, then
// watches, and lists again whenever the watch may have missed events.

import { bytes, type Client, type Codec, type KeyValue, op, type Watch } from "../../sdk/index.ts";
import { sleep } from "../../sdk/internal/sleep.ts";
import { RecipeError, reasonOf } from "../errors.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { isRetryable, keepProcessAlive, retryDelayMs, retryRead, WaitDeadline } from "../internal/waiting.ts";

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
  readonly signal?: AbortSignal;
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

/** Page size for listing messages. */
const maxPage = 500;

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
  readonly #waiting: KeyValue<Uint8Array>[] = [];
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
  #saving: Promise<void> | undefined;

  /** @internal */
  constructor(client: Client, name: string, codec: Codec<T>, options: ReadOptions) {
    this.#client = client;
    this.#name = name;
    this.#codec = codec;
    this.#options = options;
    const { signal } = options;
    this.#deadline = new WaitDeadline(name, { signal: this.#ending.signal });
    const onAbort = (): void => this.#ending.abort();
    if (signal?.aborted) onAbort();
    else signal?.addEventListener("abort", onAbort, { once: true });
    this.#ending.signal.addEventListener("abort", () => signal?.removeEventListener("abort", onAbort), { once: true });
    this.#beginning = this.#begin();
    this.#beginning.catch(() => undefined);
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
   * @throws {RecipeError} `CONFLICT` if the position is ahead of the store, which happens after a snapshot restore.
   */
  async next(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    try {
      return await keepProcessAlive(this.#next());
    } catch (error) {
      if (!this.#ending.signal.aborted) throw error;
      return this.return();
    }
  }

  /** Saves the position of a named reader and stops reading. */
  async return(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    await this.#saving;
    await this.#save();
    this.#ending.abort();
    this.#deadline.dispose();
    await this.#watch?.close();
    return { done: true, value: undefined };
  }

  /** Saves the position of a named reader and stops reading. Idempotent. */
  async close(): Promise<void> {
    await this.return();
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
    void this.#save();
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

  async #begin(): Promise<bigint> {
    const key = this.#readerKey;
    const look = this.#client.txn().then(op.get(key ?? `${this.#name}/readers/`, { codec: lenientText }));
    const { responses, revision } = await retryRead(this.#deadline, (signal) => look.commit({ signal }));
    const kept = key === undefined ? undefined : responses[0]?.value;
    const start = this.#options.from === "oldest" ? 0n : revision;
    this.#received = kept !== undefined && /^\d+$/.test(kept) ? BigInt(kept) : start;
    this.#saved = kept === undefined ? 0n : this.#received;
    return this.#received;
  }

  /** Receives the next page or watch batch. After a retryable watch error, the next call lists again. */
  async #receive(): Promise<void> {
    if (this.#watch === undefined) {
      await this.#list();
      return;
    }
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
    this.#waiting.push(kv);
  }

  /** Lists a page of messages after the last one received. After the last page, starts watching. */
  async #list(): Promise<void> {
    const range = { prefix: messagesPrefix(this.#name) };
    const { items, revision, more } = await retryRead(this.#deadline, (signal) =>
      this.#client.kv.list(range, {
        codec: bytes,
        createRevision: { min: this.#received + 1n },
        sort: { by: "createRevision" },
        limit: maxPage,
        signal,
      }),
    );
    if (revision < this.#received) {
      throw new RecipeError(
        "CONFLICT",
        `failed to read topic ${this.#name}: position ${this.#received} is ahead of store revision ${revision}, ` +
          "so the store was restored or copied. Delete the saved position, if any, and start a new reader",
      );
    }
    for (const kv of items) this.#take(kv);
    if (more && items.length > 0) return;
    const watching = { startRevision: revision + 1n, only: "put", resync: "error", codec: bytes } as const;
    this.#watch = this.#client.watch(range, { ...watching, signal: this.#ending.signal });
  }

  /** Saves the position, one write at a time. Progress made during a write is saved by the next one. */
  async #save(): Promise<void> {
    const key = this.#readerKey;
    if (key === undefined || this.#saving !== undefined || this.#read <= this.#saved) return;
    const position = this.#read;
    this.#saving = (async () => {
      try {
        await this.#client.kv.put(key, String(position));
        this.#saved = position;
      } catch {
        // Retried with the next message. Until then, more messages would be redelivered after a crash.
      } finally {
        this.#saving = undefined;
      }
    })();
    await this.#saving;
  }
}
