// Reads a topic in order, without gaps within the retention period: lists the messages after its position, then
// watches, and lists again whenever the watch may have missed events.
// It passes a gap or an invalid message only if the application or an operator has chosen that.
// It does not use internal/list-watch.ts, which loads a whole range into memory in key order.

import { raceAbort } from "../../lib/async/abort.ts";
import { keepAliveDuring } from "../../lib/time/keep-process-alive.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { isPromiseLike, nextPageLimit, readFittingPage } from "../../sdk/for-recipes.ts";
import {
  bytesCodec,
  type CallOptions,
  type Client,
  ClosedError,
  type Codec,
  CodecError,
  type Duration,
  type KeyInfo,
  type KeyValue,
  op,
  QuorateError,
  type Watch,
} from "../../sdk/index.ts";
import { type Warn, warnFor } from "../../sdk/internal/warn.ts";
import { reasonOf } from "../errors.ts";
import { keepTrying } from "../internal/background.ts";
import { rollingDeployMs } from "../internal/rolling-deploy.ts";
import { RunMonitor } from "../internal/run-monitor.ts";
import { suggestCommand } from "../internal/suggest-command.ts";
import {
  backoff,
  isRetryable,
  readTxn,
  retry,
  WaitDeadline,
  waitForCluster,
  waitForOthers,
} from "../internal/waiting.ts";
import { type Cursor, isMessage, messageKeyPrefix, readBacklog, readPositions, storeCursor } from "./topic-position.ts";

/** Options of {@link Topic.read}. */
export interface TopicReadOptions {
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
   * Maximum time to wait for the start position, after which `ready` and `next` reject with `TimeoutError`. Later
   * outages only pause the reader. Default: `"30s"`.
   */
  readonly timeout?: Duration | undefined;
  /**
   * Called for a message that the codec cannot decode, which is then skipped. Until such a message is 30 minutes old, a named
   * reader does not save a position beyond it, so that a newer version that replaces the reader receives the message.
   * If it throws, `next` rejects, and calls it again when it is retried. Default: `next` rejects with `CODEC`, and the
   * reader stays before the message.
   */
  readonly onInvalid?: (error: unknown, position: bigint) => void;
  /**
   * Called with the number of messages that expired before this reader got them, for example to rebuild a cache. The
   * next message waits for it. If it throws, `next` rejects, and calls it again when it is retried. Default: `next`
   * rejects with `MESSAGES_MISSED`, and the reader stays before the gap.
   */
  readonly onMissed?: (count: number) => unknown;
}

/** A message read from a {@link Topic}. */
export interface TopicMessage<T = string> {
  /** The message's create revision, greater than that of every earlier message. */
  readonly position: bigint;
  readonly value: T;
}

/** Returns when a message was published, in Unix milliseconds, or 0 if its key has no time. */
const publishedMsOf = (key: string): number => Number(/@(\d+)$/.exec(key)?.[1] ?? 0);

/** A message, or a run of missed ones, and the cursor after it. */
interface Step {
  readonly cursor: Cursor;
  readonly kv?: KeyValue<Uint8Array>;
  readonly missed?: number;
}

/** Keeps the saved position before messages that could not be decoded. */
interface Hold {
  readonly cursor: Cursor;
  /** Monotonic time. */
  readonly untilMs: number;
}

/** Messages that fail within this time share a hold, which limits the number of holds. */
const holdSpacingMs = 60_000;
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
  readonly #warn: Warn;
  readonly #name: string;
  readonly #codec: Codec<T>;
  readonly #options: TopicReadOptions;
  readonly #ending = new AbortController();
  readonly #deadline: WaitDeadline;
  /** Aborts once the reader no longer tries to save its position. */
  readonly #closed = new AbortController();
  /** Messages that were received but not returned yet. */
  readonly #waiting: Step[] = [];
  /** Messages that were listed but not read yet. They precede the events of the watch. */
  #listed: KeyInfo[] = [];
  /** The result of `next()`, which is kept for the next call if the caller stops waiting. */
  #pending: Promise<IteratorResult<TopicMessage<T>, undefined>> | undefined;
  /**
   * The start position. Requested in the constructor, so that messages published before the first `next()` are
   * included.
   */
  readonly #beginning: Promise<Cursor>;
  #watch: Watch<Uint8Array> | undefined;
  /** The position after the last message that was returned to the application, or the start position. */
  #returned: Cursor | undefined;
  /** The position after the last acknowledged message. */
  #read: Cursor | undefined;
  /** The position after the last message that was received from the server. */
  #received: Cursor = { position: 0n, count: 0 };
  #saved: Cursor | undefined;
  /** In the order of their positions. */
  #holds: Hold[] = [];
  /** Reports a loop body that hangs. Set from the return of a message until the next one is requested. */
  #monitor: RunMonitor | undefined;
  #pageMessages = maxReadMessages;
  #isStopped = false;
  #hasSaveFailed = false;
  #saving: Promise<void> | undefined;

  /** @internal */
  constructor(client: Client, name: string, codec: Codec<T>, options: TopicReadOptions) {
    this.#client = client;
    this.#name = name;
    this.#codec = codec;
    this.#options = options;
    const { signal } = options;
    this.#warn = warnFor(this.#client, "QuorateTopicWarning");
    this.#deadline = new WaitDeadline(this.#client, `topic ${name}`, { signal: this.#ending.signal });
    const onAbort = (): void => void this.close();
    signal?.addEventListener("abort", onAbort, { once: true });
    this.#ending.signal.addEventListener("abort", () => signal?.removeEventListener("abort", onAbort), { once: true });
    if (signal?.aborted) this.#ending.abort();
    const waitOptions = { timeout: options.timeout, signal: this.#ending.signal };
    this.#beginning = waitForCluster(client, `topic ${name}`, waitOptions, (deadline) => this.#begin(deadline));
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
   * @throws {TimeoutError} `timeout` (default: none) elapsed. `AbortError` if `signal` aborted. The reader stays
   *   usable and no message is skipped.
   * @throws {QuorateError} `FUTURE_REVISION` if the position is of another history, as after a copy from another cluster.
   *   `MESSAGES_MISSED` or `CODEC` without `onMissed` or `onInvalid`. The reader then keeps its position.
   */
  async next(options?: CallOptions): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    this.#monitor?.[Symbol.dispose]();
    this.#pending ??= this.#next().catch((error) => {
      if (this.#ending.signal.aborted) return this.return();
      this.#pending = undefined;
      throw error;
    });
    const pending = this.#pending;
    const subject = `a message in topic ${this.#name}`;
    const result = await (options === undefined
      ? keepAliveDuring(pending)
      : waitForOthers(this.#client, subject, options, ({ signal }) => raceAbort(pending, signal)));
    this.#pending = undefined;
    if (result.done !== true) this.#monitorProcessing(result.value.position);
    return result;
  }

  /** Calls {@link close} when a `for await` loop ends. */
  async return(): Promise<IteratorResult<TopicMessage<T>, undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  /**
   * Stops reading and saves the position of a named reader. If `timeout` (default: 3 s) elapses or `signal` aborts
   * first, it emits a warning and resolves; the next reader then receives some messages again. Idempotent.
   */
  async close(options: CallOptions = {}): Promise<void> {
    const waitOptions = { ...options, timeout: options.timeout ?? defaultSaveTimeoutMs };
    await waitForCluster(this.#client, `topic ${this.#name}`, waitOptions, async ({ signal }) => {
      this.#ending.abort();
      this.#monitor?.[Symbol.dispose]();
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
    this.#returned ??= await this.#beginning;
    if (this.#isStopped) await this.#resume();
    for (;;) {
      this.#ending.signal.throwIfAborted();
      this.#read = this.#returned;
      this.#saveSoon();
      const [step] = this.#waiting;
      if (step === undefined) {
        await this.#receive();
        continue;
      }
      const { cursor, kv, missed = 0 } = step;
      if (missed > 0) await this.#reportMissed(missed);
      const message = kv && (await this.#decode(kv));
      this.#waiting.shift();
      this.#returned = cursor;
      if (message !== undefined) return { done: false, value: message };
    }
  }

  /** Returns `undefined` if the message is invalid, and the application has chosen to skip it. */
  async #decode({ key, value, createRevision: position }: KeyValue<Uint8Array>): Promise<TopicMessage<T> | undefined> {
    try {
      const subject = `the decoding of message ${position}`;
      return { position, value: await this.#awaitCallback(subject, this.#codec.decode(value)) };
    } catch (error) {
      this.#ending.signal.throwIfAborted();
      await this.#reportInvalid(error, position);
      this.#hold(this.#returned!, publishedMsOf(key));
      return undefined;
    }
  }

  #monitorProcessing(position: bigint): void {
    this.#monitor?.[Symbol.dispose]();
    if (this.#ending.signal.aborted) return;
    this.#monitor = this.#createMonitor(
      `the processing of message ${position}`,
      "request the next one, or close the reader",
    );
  }

  /** Waits for the result of the application's callback, unless the reader is closed first, and reports a hang. */
  async #awaitCallback<R>(subject: string, result: R | PromiseLike<R>): Promise<R> {
    if (!isPromiseLike(result)) return result;
    using _monitor = this.#createMonitor(subject, "give the callback a time limit");
    return await raceAbort(Promise.resolve(result), this.#ending.signal);
  }

  #createMonitor(subject: string, remedy: string): RunMonitor {
    return new RunMonitor({
      clock: this.#client.clock,
      kind: "topic",
      name: this.#name,
      subject: `${subject} of topic ${this.#name}`,
      timeoutMs: Number.POSITIVE_INFINITY,
      remedy: `Later messages may expire meanwhile; ${remedy}`,
      warn: this.#warn,
    });
  }

  async #reportMissed(count: number): Promise<void> {
    const { onMissed } = this.#options;
    if (onMissed !== undefined) return void (await this.#awaitCallback("onMissed", onMissed(count)));
    const cause = `${count} message(s) expired before ${this.#subject} got them`;
    const remedy = `Raise the retention, and pass onMissed to handle such a gap${this.#skipAdvice("")}`;
    await this.#stop(new QuorateError("MESSAGES_MISSED", `failed to read topic ${this.#name}: ${cause}. ${remedy}`));
  }

  async #reportInvalid(cause: unknown, position: bigint): Promise<void> {
    const { onInvalid } = this.#options;
    if (onInvalid !== undefined) return await this.#awaitCallback("onInvalid", onInvalid(cause, position));
    const failed = `failed to decode message ${position} of topic ${this.#name}: ${reasonOf(cause)}`;
    const remedy = `Fix the codec, or pass onInvalid to skip such messages${this.#skipAdvice(` --message=${position}`)}`;
    await this.#stop(new CodecError(`${failed}. ${remedy}`, { cause }));
  }

  get #subject(): string {
    return this.#options.name === undefined ? "the reader" : `reader ${this.#options.name}`;
  }

  #skipAdvice(flags: string): string {
    const { name } = this.#options;
    if (name === undefined) return "";
    return `. To continue without a deploy, run: ${suggestCommand(this.#client, `topic skip${flags}`, this.#name, name)}`;
  }

  /** Rejects with `error`, and leaves the reader before the step that has caused it. */
  async #stop(error: QuorateError): Promise<never> {
    // A `for await` loop does not close an iterator that has rejected, so the reader must hold nothing.
    await this.#watch?.close();
    this.#watch = undefined;
    // The process may exit now, and `topic skip` moves the reader only if its position is stored.
    if (this.#saving !== undefined) {
      await waitAtMost(this.#client.clock, this.#saving, defaultSaveTimeoutMs, this.#ending.signal);
    }
    this.#isStopped = true;
    throw error;
  }

  /** Continues from the stored position if an operator has moved it since the reader stopped. */
  async #resume(): Promise<void> {
    const { stored } = await readPositions(this.#client, this.#name, this.#options.name, this.#deadline);
    this.#isStopped = false;
    if (stored === undefined || stored.count <= this.#returned!.count) return;
    this.#waiting.length = 0;
    this.#listed = [];
    this.#holds = [];
    this.#returned = this.#received = this.#saved = stored;
  }

  /** A hold counts from the publication. If it started again in each process, a reader that restarts often would never advance. */
  #hold(cursor: Cursor, publishedMs: number): void {
    const { clock } = this.#client;
    const ageMs = Math.max(0, clock.wallMs() - publishedMs);
    if (this.#options.name === undefined || ageMs >= rollingDeployMs) return;
    const untilMs = clock.nowMs() + rollingDeployMs - ageMs;
    const last = this.#holds.at(-1);
    if (last === undefined || untilMs - last.untilMs >= holdSpacingMs) this.#holds.push({ cursor, untilMs });
  }

  async #begin(deadline: WaitDeadline): Promise<Cursor> {
    const { name, from = "now" } = this.#options;
    const positions = await readPositions(this.#client, this.#name, name, deadline);
    const cursor = positions.stored ?? positions[from];
    // Otherwise a reader that is restarted before its first message would skip those published in between. This also
    // rejects a role that cannot save positions.
    if (name !== undefined && positions.stored === undefined)
      await retry(deadline, (signal) => this.#store(cursor, signal), { limit: deadline.signal });
    this.#received = cursor;
    this.#saved = cursor;
    return cursor;
  }

  #store(cursor: Cursor, signal: AbortSignal): Promise<unknown> {
    return storeCursor(this.#client, this.#name, this.#options.name!, cursor).commit({ signal });
  }

  /** Receives the next page or watch batch. After a watch error, the next call lists again. */
  async #receive(): Promise<void> {
    if (this.#listed.length > 0) return this.#readListed();
    if (this.#watch === undefined) return this.#list();
    try {
      const { done, value: batch } = await this.#watch.next();
      if (done !== true) {
        for (const event of batch.events) if (event.type === "put" && event.isCreate) this.#take(event.kv, event.kv);
        return;
      }
      this.#ending.abort();
    } catch (error) {
      if (this.#ending.signal.aborted) throw error;
      // A watch that has failed reports its end next, which would close the reader.
      await this.#watch.close();
      this.#watch = undefined;
      if (!isRetryable(error)) throw error;
      await backoff(this.#client, 1, this.#ending.signal);
    }
    await this.#watch?.close();
    this.#watch = undefined;
  }

  /** Queues a message. Without `kv`, it has expired since it was listed. */
  #take(info: Pick<KeyInfo, "key" | "createRevision">, kv: KeyValue<Uint8Array> | undefined): void {
    const { position, count } = this.#received;
    if (info.createRevision <= position) return;
    const cursor = { position: info.createRevision, count: count + Number(isMessage(this.#name, info)) };
    this.#received = cursor;
    if (!isMessage(this.#name, info)) return;
    if (kv !== undefined) this.#waiting.push({ cursor, kv });
    else this.#queueMissed(1);
  }

  #queueMissed(count: number): void {
    const earlier = this.#waiting.at(-1)?.missed === undefined ? 0 : this.#waiting.pop()!.missed!;
    this.#waiting.push({ cursor: this.#received, missed: earlier + count });
  }

  /** Lists a page of the keys after the last message received. After the last page, starts watching. */
  async #list(): Promise<void> {
    const { position, count } = this.#received;
    const backlog = await readBacklog(this.#client, this.#name, this.#received, this.#deadline);
    const { revision, isLastPage, missed } = backlog;
    this.#listed = [...backlog.keys];
    if (missed !== 0) {
      this.#received = { position, count: count + missed };
      this.#queueMissed(Math.max(0, missed));
    }
    if (!isLastPage) return;
    const watching = {
      startRevision: revision + 1n,
      only: "put",
      resync: "error",
      codec: bytesCodec,
      ref: false,
    } as const;
    this.#watch = this.#client.watch(
      { prefix: messageKeyPrefix(this.#name) },
      { ...watching, signal: this.#ending.signal },
    );
  }

  async #readListed(): Promise<void> {
    const read = (limit: number) => {
      const gets = this.#listed.slice(0, limit).map(({ keyBytes }) => op.get(keyBytes, { codec: bytesCodec }));
      return readTxn(this.#client, this.#deadline, gets);
    };
    const { page, limit } = await readFittingPage(this.#pageMessages, read);
    const { responses } = page;
    const pageBytes = responses.reduce((sum, kv) => sum + (kv?.value.length ?? 0), 0);
    this.#pageMessages = Math.min(maxReadMessages, nextPageLimit(limit, pageBytes));
    for (const [index, info] of this.#listed.splice(0, limit).entries()) this.#take(info, responses[index]);
  }

  /** Saves the position in the background, one write at a time, until it is up to date. */
  #saveSoon(): void {
    if (this.#options.name === undefined || this.#isSaved || this.#closed.signal.aborted) return;
    this.#saving ??= this.#save();
  }

  get #isSaved(): boolean {
    return this.#read === undefined || this.#cursorToSave() === this.#saved;
  }

  #cursorToSave(): Cursor | undefined {
    const nowMs = this.#client.clock.nowMs();
    this.#holds = this.#holds.filter(({ untilMs }) => untilMs > nowMs);
    return this.#holds[0]?.cursor ?? this.#read;
  }

  async #save(): Promise<void> {
    const { signal } = this.#closed;
    const save = async (): Promise<void> => {
      const cursor = this.#cursorToSave()!;
      await this.#store(cursor, signal);
      this.#saved = cursor;
      this.#hasSaveFailed = false;
    };
    const action = `save the position of reader ${this.#options.name} of topic ${this.#name}`;
    try {
      while (!this.#isSaved) await keepTrying(this.#client, save, { action, warn: this.#warn, signal });
    } catch (error) {
      // Retried with the next message.
      if (!signal.aborted && !(error instanceof ClosedError)) this.#warnUnsaved(error);
    }
    this.#saving = undefined;
  }

  /** Warns once per series of failures. */
  #warnUnsaved(error: unknown): void {
    if (this.#hasSaveFailed) return;
    this.#hasSaveFailed = true;
    const text = `failed to save the position of reader ${this.#options.name} of topic ${this.#name}: ${reasonOf(error)}`;
    this.#warn(`${text}; messages will be redelivered after a restart`);
  }
}
