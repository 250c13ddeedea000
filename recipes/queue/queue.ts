// A work queue with at-least-once delivery. See layout.ts for the stored format.

import { type EncodedValue, encodeForWrite, toMs, validationOf } from "../../sdk/for-recipes.ts";
import {
  bytesCodec,
  type CallOptions,
  type Client,
  type Codec,
  type Duration,
  type DurationString,
  InvalidArgumentError,
  op,
  type RetryOptions,
  stringCodec,
} from "../../sdk/index.ts";
import { checkCallOptions, checkChoice, checkOptions } from "../../sdk/internal/options.ts";
import { warnFor } from "../../sdk/internal/warn.ts";
import { SharedWriters } from "../internal/batcher.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { toRetryPolicy } from "../internal/retry-policy.ts";
import { rollingDeployMs } from "../internal/rolling-deploy.ts";
import { toRunTimeoutMs } from "../internal/run-monitor.ts";
import { OrderedValidation } from "../internal/validation.ts";
import { readTxn, type WaitDeadline, waitForCluster, waitForOthers } from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { RetentionLeases, toRetentionMs } from "../topic/retention-leases.ts";
import { BacklogMonitor } from "./backlog-monitor.ts";
import { Consumer, type ConsumerOptions, type ItemSource } from "./consumer.ts";
import type { QueueContext } from "./context.ts";
import { DeadLetterQueue } from "./dead-letter-queue.ts";
import { Decoder } from "./decoder.ts";
import { Fetcher, type FetcherOptions } from "./fetcher.ts";
import { type QueueItem, toDelayMs } from "./item.ts";
import { defaultPriority, generateId, maxPriority } from "./layout.ts";
import { getItem, listItems, type QueueEntry, type QueueListOptions } from "./listing.ts";
import { checkedId, type RevisionLimit, removeItem } from "./lookup.ts";
import { getPause, pauseQueue, type QueuePause, resumeQueue } from "./pause.ts";
import { Producer } from "./producer.ts";
import { StoredLayout } from "./stored-layout.ts";

const producers = new SharedWriters<Producer>("queue-producers");

/** Options of {@link Queue}. */
export interface QueueOptions<T> {
  /** Codec for item values. Default: UTF-8 strings. */
  readonly codec?: Codec<T>;
  /**
   * Redelivery of failed items. After `maxAttempts` deliveries (default: 5) an item is dead-lettered. If the last one ends
   * in a crash that other items may have caused, the item gets up to three more. `backoff` (default: `"1s"`) grows to at
   * most 1 hour.
   */
  readonly retry?: Pick<RetryOptions, "maxAttempts" | "backoff">;
  /**
   * How long an item that the codec rejects is redelivered, without counting attempts, before it is dead-lettered. It
   * should outlast a rolling deploy, during which only the new workers can decode new kinds of items. Default: `"30m"`.
   */
  readonly decodeTimeout?: Duration | undefined;
  /**
   * The session that claims are attached to. When it ends, its items are redelivered. Default: the client's shared
   * session.
   */
  readonly session?: SessionInit | undefined;
  /**
   * How long a custom ID stays in use after this queue's consumers have acknowledged its item, at least 10 s. It may be
   * kept up to 25% longer. Default: the ID is free immediately.
   */
  readonly idRetention?: DurationString | undefined;
  /**
   * Where to store the queue's state. Set `"go"` if Go clients take items from this queue. The layout is fixed when the
   * queue is created, and calls with another one fail with `FAILED_PRECONDITION`. Default: the layout that
   * the queue already has, and `"prefix"` for a new queue.
   */
  readonly keyLayout?: "prefix" | "go" | undefined;
}

/** Options of {@link Queue.add}. */
export interface AddOptions extends CallOptions {
  /**
   * A custom ID of 1 to 256 bytes. The item is not added if the ID is in use: by an item in any state, including a dead
   * letter, or within `idRetention`. Default: a generated ID.
   */
  readonly id?: string | undefined;
  /** An integer from 0 to 99999; lower values are delivered first. Default: 100. */
  readonly priority?: number;
  /** Minimum time before delivery, measured by the producer's and consumers' clocks. A negative number means now. Default: none. */
  readonly delay?: Duration;
}

/** Leaves room within the server's 1.5 MiB request limit for the operations that later move the item. */
const maxValueBytes = 2 ** 20;
const addOptionNames = ["id", "priority", "delay"];

/**
 * A distributed work queue. Each item is delivered to one consumer at a time until it is acknowledged. If a consumer
 * crashes or is partitioned, its items are redelivered, so delivery is at least once. For exactly-once effects, write
 * through {@link QueueItem.done} or deduplicate by {@link QueueItem.id}.
 *
 * Every item is replicated like any other key, so the queue suits durable jobs of a few kilobytes, at up to a few
 * thousand per second. To broadcast messages, use {@link Topic}.
 *
 * @example Producer
 * const mails = new Queue(client, "queues/mails", { codec: jsonCodec(z.object({ to: z.string() })) });
 * await mails.add({ to: "user@example.com" }, { delay: "10m" });
 *
 * @example Consumer
 * const mails = new Queue(client, "queues/mails", { codec: jsonCodec(z.object({ to: z.string() })) });
 * await using consumer = mails.consume(async (item) => {
 *   await fetch("https://mail.example/send", { method: "POST", body: item.value.to, signal: item.signal });
 * }, { concurrency: 4 });
 */
export class Queue<T = string> {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  /** Items that reached `retry.maxAttempts` or `decodeTimeout`, or failed permanently. They can be listed, retried or discarded. */
  readonly deadLetters: DeadLetterQueue<T>;
  readonly #codec: Codec<T>;
  readonly #context: QueueContext;
  readonly #producer: Producer;
  readonly #producerName: string;
  readonly #decodeTimeoutMs: number;
  readonly #source: ItemSource<T>;
  readonly #validation = new OrderedValidation();

  /**
   * Sends no requests.
   *
   * @throws {InvalidArgumentError} `retry.maxAttempts` is not a positive integer, or `idRetention` is less than 10 s.
   */
  constructor(client: Client, name: string, options: QueueOptions<T> & { readonly codec: Codec<T> });
  /** Without a codec, values are strings, so `T` must be `string`. */
  constructor(
    client: Client,
    name: string,
    ...options: string extends T ? [options?: QueueOptions<T>] : [needsCodec: never]
  );
  constructor(client: Client, name: string, options: QueueOptions<T> = {}) {
    checkOptions(options, ["codec", "retry", "decodeTimeout", "session", "idRetention", "keyLayout"], "Queue");
    checkChoice(options.keyLayout, ["prefix", "go"], "keyLayout");
    const { maxAttempts, retryMs } = toRetryPolicy(options.retry);
    const { idRetention, decodeTimeout = rollingDeployMs } = options;
    this.name = checkedName(name);
    this.#codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<T>);
    const sessions = sessionsOf(client, options.session);
    noteUse(client, options.keyLayout === "go" ? "go-queues" : "queues", name);
    const layout = new StoredLayout(client, name, options.keyLayout);
    const idLeases =
      idRetention === undefined ? undefined : RetentionLeases.of(client, toRetentionMs(idRetention, "idRetention"));
    const warn = warnFor(client, "QuorateJobWarning");
    this.#context = { name, client, sessions, layout, maxAttempts, retryMs, idLeases, warn };
    this.#producer = new Producer(this.#context);
    this.#producerName = `${options.keyLayout} ${name}`;
    this.#decodeTimeoutMs = toMs(decodeTimeout, "decodeTimeout");
    this.#source = this.#openSource(this.#context, { reportsSlowItems: true, runTimeoutMs: Infinity });
    this.deadLetters = new DeadLetterQueue(this.#context, this.#codec);
  }

  /**
   * Adds an item and resolves once it is stored. The item is added exactly once, even if a response is lost. Retries
   * while the cluster is unavailable, for `timeout` (default: 30 s).
   *
   * @returns The given or generated ID. `isDuplicate` is `true` if nothing was added, because the ID is in use.
   * @throws {CodecError} The codec rejected the value.
   * @throws {InvalidArgumentError} The encoded value exceeds 1 MiB, or `id` is invalid.
   * @throws {TimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted. The item was not added unless `outcome`
   *   is `unknown`. With an `id`, the call can be repeated safely.
   * @throws {IndeterminateError} The session ended while the outcome was unknown.
   */
  async add(value: T, options: AddOptions = {}): Promise<{ readonly id: string; readonly isDuplicate: boolean }> {
    checkCallOptions(options, addOptionNames);
    const { id } = options;
    const [result] = await this.addAll([value], { ...options, id: id === undefined ? undefined : () => id });
    return result!;
  }

  /**
   * Adds several items in order, up to 100 per transaction, and returns a result for each. If any value or ID is
   * invalid, none is added. Throws like {@link add}; if only some items were stored, the error's `outcome` is `unknown`.
   */
  async addAll(
    values: Iterable<T>,
    options: {
      /** Returns the custom ID of a value; see {@link AddOptions.id}. Default: generated IDs. */
      readonly id?: ((value: T, index: number) => string) | undefined;
    } & Omit<AddOptions, "id"> = {},
  ): Promise<readonly { readonly id: string; readonly isDuplicate: boolean }[]> {
    const waitOptions = checkCallOptions(options, addOptionNames);
    const { priority = defaultPriority, delay = 0, id: idOf } = options;
    if (!Number.isInteger(priority) || priority < 0 || priority > maxPriority) {
      throw new InvalidArgumentError(`invalid priority: expected an integer from 0 to ${maxPriority}, got ${priority}`);
    }
    if (idOf !== undefined && typeof idOf !== "function") {
      throw new InvalidArgumentError("invalid id: addAll expects a function that returns the ID of a value");
    }
    const delayMs = toDelayMs(delay);
    const dueMs = delayMs === 0 ? undefined : Math.round(this.#context.client.clock.wallMs() + delayMs);
    const items = [...values].map((value, index) => {
      const id = idOf === undefined ? generateId(this.#context.client.random) : checkedId(idOf(value, index));
      const record = { id, hasCustomId: idOf !== undefined, priority, failures: 0, isSuspect: false };
      const { bytes, validation } = this.#encode(value);
      return { record, value: bytes, dueMs, validation };
    });
    const validating = this.#validation.wait(this.#context.client, validationOf(items), waitOptions);
    const call = validating === undefined ? waitOptions : await validating;
    // A producer also checks, because it may be the only process that is left.
    BacklogMonitor.shared(this.#context).checkIfDue();
    return producers.use(this.#context.sessions, this.#producerName, this.#producer, (producer) =>
      producer.add(items, call),
    );
  }

  /**
   * Removes an item that no live consumer holds, and frees its ID. A custom ID is found through an index.
   * A generated ID is found by scanning the queue's keys, which takes longer with a large backlog.
   *
   * @returns `canceled` if the item was removed, `inFlight` if a consumer holds it, and `notFound` if it was already
   *   acknowledged or removed, or never existed.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   * @throws {IndeterminateError} The session ended while the outcome was unknown.
   */
  async cancel(id: string, options: CallOptions = {}): Promise<"canceled" | "inFlight" | "notFound"> {
    const query = { id: checkedId(id), states: ["ready", "delayed", "claimed", "deadLetter"] } as const;
    const result = await removeItem(this.#context, query, options, async ({ layout, record }) => layout.forget(record));
    return result === "removed" ? "canceled" : result;
  }

  /**
   * Takes the next item, waiting for one if the queue is empty. The caller must settle it; see {@link QueueItem}. With
   * `timeout: 0`, only an item that is already available is returned. Closing a service waits until the item is settled.
   *
   * @throws {TimeoutError} `timeout` (default: none) elapsed. `AbortError` if `signal` aborted.
   * @throws {ClosedError} The client is closed.
   */
  async take(options: CallOptions = {}): Promise<QueueItem<T>> {
    BacklogMonitor.shared(this.#context).checkIfDue();
    const item = await this.#source.take(options);
    try {
      item.hold();
    } catch (error) {
      await item.abandon();
      throw error;
    }
    return item;
  }

  /**
   * Calls `body` for each item, `concurrency` at a time, until the consumer is closed. An item is acknowledged when
   * `body` returns and failed when it throws, unless `body` has settled it, for example with {@link QueueItem.release}.
   */
  consume(body: (item: QueueItem<T>) => unknown, options: ConsumerOptions = {}): Consumer<T> {
    const settings = { reportsSlowItems: false, runTimeoutMs: toRunTimeoutMs(options.runTimeout) };
    return new Consumer(this.#context, (context) => this.#openSource(context, settings), body, options);
  }

  /**
   * Returns the number of items in each state.
   *
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   */
  async inspect(options: CallOptions = {}): Promise<{
    /**
     * Items ready for delivery, including delayed ones that are due by this process's clock. Also includes keys of nested
     * queues whose next name segment starts with a digit, such as `jobs/2`.
     */
    readonly ready: number;
    /** Items that were added with a delay or are waiting for redelivery, and are not due yet. */
    readonly delayed: number;
    /** Items that are being processed. */
    readonly claimed: number;
    /** Items in the dead-letter queue. */
    readonly deadLetters: number;
  }> {
    const { client } = this.#context;
    return waitForCluster(client, `queue ${this.name}`, options, async (deadline) => {
      const layout = await this.#context.layout.get("read", deadline);
      const nowMs = client.clock.wallMs();
      const { responses } = await readTxn(client, deadline, [
        op.count(layout.ready),
        op.count(layout.dueAt(nowMs)),
        op.count(layout.notDueAt(nowMs)),
        op.count({ prefix: layout.claimed }),
        op.count({ prefix: layout.deadLetters }),
      ]);
      const [ready, due, delayed, claimed, deadLetters] = responses;
      return { ready: ready + due, delayed, claimed, deadLetters };
    });
  }

  /**
   * Returns a page of items, without claiming them. Delayed items are sorted by their due times, and dead letters by when
   * they failed. Pages are not a snapshot: an item that changes its state meanwhile can be missed or listed twice.
   *
   * @returns `next` is set if more items may follow; pass it as `after`. One call reads at most 10,000 items or 32 MiB, so
   *   such a page can be short or empty.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   * @example
   * const mails = new Queue(client, "queues/mails");
   * const { items } = await mails.list({ state: "dead", match: "user@example.com" });
   * for (const { id } of items) await mails.deadLetters.retry(id);
   */
  async list(
    options: QueueListOptions = {},
  ): Promise<{ readonly items: readonly QueueEntry<T>[]; readonly next: string | undefined }> {
    return listItems(this.#context, this.#codec, options);
  }

  /**
   * Returns the item with an ID in any state, or `undefined`. It is found as by {@link cancel}.
   *
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   */
  async get(id: string, options: CallOptions = {}): Promise<QueueEntry<T> | undefined> {
    return getItem(this.#context, this.#codec, checkedId(id), options);
  }

  /**
   * Pauses the queue until {@link resume}, also across deploys. Once this resolves, no item is claimed. Claimed items are
   * still processed, and items can still be added. Consumers in Go or with an earlier SDK ignore the pause.
   *
   * @param options.by A name to record beside the user of the client's credentials, in at most 200 characters. Default: that
   *   user, or the host name and process ID if there is none.
   * @param options.reason Why, in at most 200 characters.
   * @returns `false` if the queue was paused already. That pause is kept.
   * @throws {QuorateError} `FAILED_PRECONDITION` if a consumer with an earlier SDK holds an item. An idle one cannot be seen,
   *   and neither can one in Go.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   */
  async pause(
    options: CallOptions & { readonly by?: string | undefined; readonly reason?: string | undefined } = {},
  ): Promise<boolean> {
    return pauseQueue(this.#context, options);
  }

  /**
   * Ends a pause, even if the store is full.
   *
   * @returns `false` if the queue was not paused, or was paused after `maxRevision`.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   */
  async resume(options: CallOptions & RevisionLimit = {}): Promise<boolean> {
    return resumeQueue(this.#context, options);
  }

  /**
   * Returns who paused the queue, or `undefined` if it is not paused.
   *
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted.
   */
  async getPause(options: CallOptions = {}): Promise<QueuePause | undefined> {
    return getPause(this.#context, options);
  }

  #openSource(context: QueueContext, settings: FetcherOptions): ItemSource<T> {
    const fetcher = new Fetcher(context, settings);
    const decoder = new Decoder(context, this.#codec, this.#decodeTimeoutMs);
    const next = async (deadline: WaitDeadline): Promise<QueueItem<T>> => {
      for (;;) {
        const item = await decoder.decode(await fetcher.take(deadline), deadline, settings.runTimeoutMs);
        if (item !== undefined) return item;
      }
    };
    const subject = `an item in queue ${this.name}`;
    return {
      take: (options) => waitForOthers(context.client, subject, options, next),
      successor: (session) => fetcher.successor(session),
      close: () => fetcher.close(),
    };
  }

  #encode(value: T): EncodedValue {
    const { bytes, validation } = encodeForWrite(this.#codec, value, this.name);
    // Copy the bytes: the write may be delayed, and the caller may reuse its buffer.
    const encoded = bytesCodec.encode(bytes);
    if (encoded.byteLength <= maxValueBytes) return { bytes: encoded, validation };
    const text = `invalid item for queue ${this.name}: expected at most ${maxValueBytes} bytes, got ${encoded.byteLength}`;
    throw new InvalidArgumentError(`${text}; store the payload elsewhere and enqueue a reference`);
  }
}
