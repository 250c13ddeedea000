// A work queue with at-least-once delivery. See layout.ts for the stored format.

import {
  bytes,
  type Client,
  type Codec,
  type Duration,
  encodeValue,
  InvalidArgumentError,
  op,
  string,
  toMs,
} from "../../sdk/index.ts";
import { backoffMs } from "../../sdk/internal/backoff.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { reasonOf } from "../errors.ts";
import { checkedName } from "../internal/ownership/contenders.ts";
import {
  connectionError,
  noResponseError,
  retryRead,
  type WaitDeadline,
  type WaitOptions,
  waitForCluster,
  waitForOthers,
} from "../internal/waiting.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { Consumer, type ConsumerOptions } from "./consumer.ts";
import { DeadLetterQueue } from "./dead-letter-queue.ts";
import { Fetcher } from "./fetcher.ts";
import { type Claimed, type ItemHome, QueueItem } from "./item.ts";
import { maxPriority, priorityDefault, QueueLayout } from "./layout.ts";
import { Producer } from "./producer.ts";

/** Options of {@link Queue}. */
export interface QueueOptions<T> {
  /** Codec for item values. Default: UTF-8 strings. */
  readonly codec?: Codec<T>;
  /** Number of deliveries after which an item is dead-lettered. Default: 5. */
  readonly maxAttempts?: number;
  /** Delay before a failed item is redelivered. Doubles with each further failure, up to 1 hour. Default: `"1s"`. */
  readonly retryDelay?: Duration;
  /**
   * The session that claims are attached to. When it ends, its items are redelivered. Default: the client's shared
   * session.
   */
  readonly session?: SessionInit | undefined;
}

/** Options of {@link Queue.add}. */
export interface AddOptions {
  /** An integer from 0 to 99999; lower values are delivered first. Default: 100. */
  readonly priority?: number;
  /** Minimum time before delivery, measured by the producer's and consumers' clocks. Default: none. */
  readonly delay?: Duration;
}

/** Number of items in a queue, by state. */
export interface QueueInspection {
  /**
   * Items ready for delivery. Includes keys of nested queues whose next name segment starts with a digit, such as
   * `jobs/2`.
   */
  readonly ready: number;
  /** Items that were added with a delay or are waiting for redelivery. */
  readonly delayed: number;
  /** Items that are being processed. */
  readonly claimed: number;
  /** Items in the dead-letter queue. */
  readonly deadLetters: number;
}

const maxRetryDelayMs = 3_600_000;
/** Leaves room within the server's 1.5 MiB request limit for the operations that later move the item. */
const maxValueBytes = 2 ** 20;

/**
 * A distributed work queue. Each item is delivered to one consumer at a time until it is acknowledged. If a consumer
 * crashes or is partitioned, its items are redelivered, so delivery is at least once. For exactly-once effects, write
 * through {@link QueueItem.done} or deduplicate by {@link QueueItem.id}.
 *
 * Every item is replicated like any other key, so the queue suits durable jobs of a few kilobytes, at up to a few
 * thousand per second. To broadcast messages, use {@link Topic}.
 *
 * @example Producer
 * const mails = new Queue(client, "queues/mails", { codec: json(z.object({ to: z.string() })) });
 * await mails.add({ to: "user@example.com" }, { delay: "10m" });
 *
 * @example Consumer
 * const mails = new Queue(client, "queues/mails", { codec: json(z.object({ to: z.string() })) });
 * await using consumer = mails.consume(async (item) => {
 *   await fetch("https://mail.example/send", { method: "POST", body: item.value.to, signal: item.signal });
 * }, { concurrency: 4 });
 */
export class Queue<T = string> implements AsyncDisposable {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  /** Items that reached `maxAttempts` or could not be decoded. They can be listed, retried or discarded. */
  readonly deadLetters: DeadLetterQueue<T>;
  readonly #client: Client;
  readonly #codec: Codec<T>;
  readonly #layout: QueueLayout;
  readonly #home: ItemHome;
  readonly #producer: Producer;
  readonly #fetcher: Fetcher;

  /**
   * Sends no requests.
   *
   * @throws {RangeError} `maxAttempts` is not a positive integer.
   */
  constructor(client: Client, name: string, options: QueueOptions<T> = {}) {
    checkOptions(options, ["codec", "maxAttempts", "retryDelay", "session"], "Queue");
    const { maxAttempts = 5, retryDelay = "1s" } = options;
    if (!Number.isInteger(maxAttempts) || maxAttempts < 1) {
      throw new RangeError(`invalid maxAttempts: expected a positive integer, got ${maxAttempts}`);
    }
    this.name = checkedName(name);
    this.#client = client;
    this.#codec = options.codec ?? (string as Codec<unknown> as Codec<T>);
    const layout = new QueueLayout(name);
    this.#layout = layout;
    const firstMs = toMs(retryDelay, "retryDelay");
    const retryMs = (failures: number): number =>
      backoffMs({ initialMs: firstMs, maxMs: maxRetryDelayMs }, failures, () => 1);
    this.#home = { name, client, layout, maxAttempts, retryMs };
    const sessions = sessionsOf(client, options.session);
    this.#producer = new Producer(client, name, layout, sessions);
    this.#fetcher = new Fetcher(this.#home, sessions);
    this.deadLetters = new DeadLetterQueue(client, layout, this.#codec);
  }

  /**
   * Adds an item and resolves once it is stored. The item is added exactly once, even if a response is lost. Waits
   * indefinitely while the cluster is unavailable.
   *
   * @throws {CodecError} The codec rejected the value.
   * @throws {InvalidArgumentError} The encoded value exceeds 1 MiB.
   * @throws {UnconfirmedError} The session was lost before the outcome could be determined.
   */
  add(value: T, options: AddOptions = {}): Promise<void> {
    return this.addAll([value], options);
  }

  /**
   * Adds several items, up to 100 per transaction. If any value cannot be encoded, none is added. Throws like
   * {@link add}.
   */
  async addAll(values: Iterable<T>, options: AddOptions = {}): Promise<void> {
    checkOptions(options, ["priority", "delay"], "add");
    const { priority = priorityDefault, delay } = options;
    if (!Number.isInteger(priority) || priority < 0 || priority > maxPriority) {
      throw new RangeError(`invalid priority: expected an integer from 0 to ${maxPriority}, got ${priority}`);
    }
    const dueMs = delay === undefined ? undefined : Math.round(Date.now() + toMs(delay, "delay"));
    const items = [...values].map((value) => ({ value: this.#encode(value), priority, dueMs }));
    await Promise.all(items.map((item) => this.#producer.add(item)));
  }

  /**
   * Takes the next item, waiting for one if the queue is empty. The caller must settle it; see {@link QueueItem}. With
   * `timeout: 0`, only an item that is already available is returned.
   *
   * @throws {WaitTimeoutError} `timeout` elapsed. `AbortError` if `signal` aborted.
   * @throws {ClosedError} The queue or the client is closed.
   */
  async take(options: WaitOptions = {}): Promise<QueueItem<T>> {
    const next = async (deadline: WaitDeadline): Promise<QueueItem<T>> => {
      for (;;) {
        const item = await this.#open(await this.#fetcher.take(deadline));
        if (item !== undefined) return item;
      }
    };
    const subject = `an item in queue ${this.name}`;
    return waitForOthers(subject, options, () => connectionError(this.#client), next);
  }

  /**
   * Calls `body` for each item, `concurrency` at a time, until the consumer is closed. An item is acknowledged when
   * `body` returns and failed when it throws.
   */
  consume(body: (item: QueueItem<T>) => unknown, options: ConsumerOptions = {}): Consumer<T> {
    checkOptions(options, ["concurrency"], "consume");
    return new Consumer(this.name, (signal) => this.take({ signal }), body, options);
  }

  /** Returns the number of items in each state. */
  async inspect(options: WaitOptions = {}): Promise<QueueInspection> {
    const { ready, delayed, claimed, poison: deadLetters } = this.#layout;
    const look = this.#client
      .txn()
      .then(
        op.count(ready),
        op.count({ prefix: delayed }),
        op.count({ prefix: claimed }),
        op.count({ prefix: deadLetters }),
      );
    const { responses } = await waitForCluster(this.name, options, noResponseError(this.#client), (deadline) =>
      retryRead(deadline, (signal) => look.commit({ signal })),
    );
    const [readyCount = 0, delayedCount = 0, claimedCount = 0, deadLetterCount = 0] = responses;
    return { ready: readyCount, delayed: delayedCount, claimed: claimedCount, deadLetters: deadLetterCount };
  }

  /** Stops fetching items and rejects pending {@link take} calls. Items already taken stay claimed. */
  async close(): Promise<void> {
    this.#fetcher.close();
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Decodes a claimed item. If decoding fails, dead-letters it and returns `undefined`. */
  async #open(claimed: Claimed): Promise<QueueItem<T> | undefined> {
    try {
      return new QueueItem(this.#home, claimed, await this.#codec.decode(claimed.value));
    } catch (error) {
      process.emitWarning(
        `failed to decode item ${claimed.record.id} of queue ${this.name}; moving it to the dead-letter queue: ${reasonOf(error)}`,
        "QuorateJobWarning",
      );
      await new QueueItem(this.#home, claimed, undefined).deadLetter(error);
      return undefined;
    }
  }

  #encode(value: T): Uint8Array {
    // Copy the bytes: the write may be delayed, and the caller may reuse its buffer.
    const encoded = bytes.encode(encodeValue(this.#codec, value, this.name));
    if (encoded.byteLength <= maxValueBytes) return encoded;
    const text = `invalid item for queue ${this.name}: expected at most ${maxValueBytes} bytes, got ${encoded.byteLength}`;
    throw new InvalidArgumentError(`${text}; store the payload elsewhere and enqueue a reference`);
  }
}
