// Reads a topic in the order of its messages, without gaps as long as they are kept: lists what came after its position, then
// watches, and lists again whenever the watch could have missed something.
import { bytes, type Client, type Codec, type KeyValue, op, type Watch } from "../../sdk/index.ts";
import { RecipeError, reasonOf } from "../errors.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { mayPass, Patience, pauseMs, sleep, untilRead, whileWaiting } from "../internal/waiting.ts";

export interface ReadOptions {
  /**
   * Name of the reader: how far it has come is kept in the store, and it goes on there. One process at a time should use it: two
   * would both get every message. Default: none, the reader begins anew each time.
   */
  readonly name?: string;
  /** Where to begin when there is no position yet: with what comes from now on (default), or with the oldest that is kept. */
  readonly from?: "now" | "oldest";
  /** Ends the reading. */
  readonly signal?: AbortSignal;
  /** Hears of messages that the codec refuses. They are passed over. Default: a warning of the process. */
  readonly onInvalid?: (error: unknown, position: bigint) => void;
}

export interface TopicMessage<T = string> {
  /** Place in the topic: greater than that of every message before. */
  readonly position: bigint;
  readonly value: T;
}

export const messagesPrefix = (name: string): string => `${name}/messages/`;

/** Messages listed in one go. */
const pageMax = 500;

/**
 * A running reading, from {@link Topic.read}, for `for await`. A message counts as read when the next one is asked for; so the
 * last one comes again after a crash, and after a loop that was left.
 */
export class TopicReader<T = string> implements AsyncIterableIterator<TopicMessage<T>>, AsyncDisposable {
  readonly #client: Client;
  readonly #name: string;
  readonly #codec: Codec<T>;
  readonly #options: ReadOptions;
  readonly #ending = new AbortController();
  readonly #patience: Patience;
  readonly #waiting: KeyValue<Uint8Array>[] = [];
  /** Asked for at once: what is published after the call belongs to it. */
  readonly #beginning: Promise<bigint>;
  #watch: Watch<Uint8Array> | undefined;
  /** The last message that was handed out, or before which nothing is wanted. */
  #position: bigint | undefined;
  /** The last message that counts as read. */
  #read = 0n;
  /** The last message that was received. */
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
    this.#patience = new Patience(name, { signal: this.#ending.signal });
    const onAbort = (): void => this.#ending.abort();
    if (signal?.aborted) onAbort();
    else signal?.addEventListener("abort", onAbort, { once: true });
    this.#ending.signal.addEventListener("abort", () => signal?.removeEventListener("abort", onAbort), { once: true });
    this.#beginning = this.#begin();
    this.#beginning.catch(() => undefined);
  }

  /**
   * Resolves when it is known where the reading begins: whatever is published from then on comes. Asking for it is not needed; the
   * reading begins with the call of {@link Topic.read}.
   */
  get ready(): Promise<void> {
    return this.#beginning.then(() => undefined);
  }

  /** The next message; `done` once it was closed. Calls must not overlap. */
  async next(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    try {
      return await whileWaiting(this.#next());
    } catch (error) {
      if (!this.#ending.signal.aborted) throw error;
      return this.return();
    }
  }

  /** Ends the reading and keeps how far it has come. */
  async return(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    await this.#saving;
    await this.#save();
    this.#ending.abort();
    this.#patience.dispose();
    await this.#watch?.close();
    return { done: true, value: undefined };
  }

  async close(): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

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
        this.#tellInvalid(error, kv.createRevision);
      }
    }
  }

  #tellInvalid(error: unknown, position: bigint): void {
    const { onInvalid } = this.#options;
    if (onInvalid !== undefined) onInvalid(error, position);
    else
      process.emitWarning(
        `${this.#name}: message ${position} cannot be read: ${reasonOf(error)}`,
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
    const { responses, revision } = await untilRead(this.#patience, (signal) => look.commit({ signal }));
    const kept = key === undefined ? undefined : responses[0]?.value;
    const start = this.#options.from === "oldest" ? 0n : revision;
    this.#received = kept !== undefined && /^\d+$/.test(kept) ? BigInt(kept) : start;
    this.#saved = kept === undefined ? 0n : this.#received;
    return this.#received;
  }

  /** Gets at least one more message, or finds out that there is a reason to look again. */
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
      if (this.#ending.signal.aborted || !mayPass(error)) throw error;
      await sleep(pauseMs(1), this.#ending.signal);
    }
    await this.#watch?.close();
    this.#watch = undefined;
  }

  #take(kv: KeyValue<Uint8Array>): void {
    if (kv.createRevision <= this.#received) return;
    this.#received = kv.createRevision;
    this.#waiting.push(kv);
  }

  /** Lists what came after the last message; when that is all there is, watches from there. */
  async #list(): Promise<void> {
    const range = { prefix: messagesPrefix(this.#name) };
    const { items, revision, more } = await untilRead(this.#patience, (signal) =>
      this.#client.kv.list(range, {
        codec: bytes,
        createRevision: { min: this.#received + 1n },
        sort: { by: "createRevision" },
        limit: pageMax,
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

  /** Keeps the position, one write at a time; what came meanwhile goes with the next one. */
  async #save(): Promise<void> {
    const key = this.#readerKey;
    if (key === undefined || this.#saving !== undefined || this.#read <= this.#saved) return;
    const position = this.#read;
    this.#saving = (async () => {
      try {
        await this.#client.kv.put(key, String(position));
        this.#saved = position;
      } catch {
        // The next message tries again; until then more of them would come twice after a crash.
      } finally {
        this.#saving = undefined;
      }
    })();
    await this.#saving;
  }
}
