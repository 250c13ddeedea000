// A work queue: items are added, taken by one consumer at a time, and gone when that one says that they are done. How they are
// stored is in layout.ts.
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
import { reasonOf } from "../errors.ts";
import { checkedName } from "../internal/ownership/contenders.ts";
import {
  disconnection,
  type Patience,
  silenceOf,
  untilRead,
  type WaitOptions,
  waitForCluster,
} from "../internal/waiting.ts";
import { type SessionInit, sessionsOf } from "../session/session-source.ts";
import { Consumer, type ConsumerOptions } from "./consumer.ts";
import { DeadLetterQueue } from "./dead-letter-queue.ts";
import { Feeder } from "./fetcher.ts";
import { type Claimed, type ItemHome, QueueItem } from "./item.ts";
import { priorityDefault, priorityMax, QueueLayout } from "./layout.ts";
import { Producer } from "./producer.ts";

export interface QueueOptions<T> {
  /** How values are stored. Default: as text. */
  readonly codec?: Codec<T>;
  /** Deliveries after which an item is put aside as poison. Default 5. */
  readonly maxAttempts?: number;
  /** Time until an item that failed is delivered again; doubled with each further failure, up to an hour. Default 1 s. */
  readonly retryDelay?: Duration;
  /**
   * The session to take items under: when it ends, others get what was taken. Default: the one that the recipes of the client
   * share.
   */
  readonly session?: SessionInit | undefined;
}

export interface AddOptions {
  /** From 0 to 99999; lower comes first. Default 100. */
  readonly priority?: number;
  /** Time before which nobody gets the item, by the clocks of those who add and take. Default: none. */
  readonly delay?: Duration;
}

/** How many items a queue has, and where they are. */
export interface QueueInspection {
  /** With those of queues whose names go on after this one's with a digit, such as `jobs/2`. */
  readonly ready: number;
  readonly delayed: number;
  /** Somebody works at them. */
  readonly claimed: number;
  readonly deadLetters: number;
}

const retryDelayMaxMs = 3_600_000;
/** Servers take 1.5 MiB in one request, and what is said of an item later travels with its value. */
const valueBytesMax = 2 ** 20;

/**
 * A queue by name. Each item is given to one consumer at a time, until one has said that it is done. When a consumer dies or is
 * cut off, another gets its items: so an item may be worked at more than once, and what must happen only once goes through
 * {@link QueueItem.done} or is told by {@link QueueItem.id}.
 *
 * It is for jobs that must not be lost, some thousands a second at most and of some kilobytes each; every item is replicated
 * like any other key. It is no event log: for news that many should hear there is {@link Topic}.
 *
 * @example
 * const mails = new Queue(client, "queues/mails", { codec: json(z.object({ to: z.string() })) });
 * await mails.add({ to: "somebody@example.com" }, { delay: "10m" });
 *
 * @example Elsewhere
 * const mails = new Queue(client, "queues/mails", { codec: json(z.object({ to: z.string() })) });
 * await using consumer = mails.consume(async (item) => {
 *   await fetch("https://mail.example/send", { method: "POST", body: item.value.to, signal: item.signal });
 * }, { concurrency: 4 });
 */
export class Queue<T = string> implements AsyncDisposable {
  readonly name: string;
  /** Items that failed too often: to look at, try again or throw away. */
  readonly deadLetters: DeadLetterQueue<T>;
  readonly #client: Client;
  readonly #codec: Codec<T>;
  readonly #layout: QueueLayout;
  readonly #home: ItemHome;
  readonly #producer: Producer;
  readonly #feeder: Feeder;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: QueueOptions<T> = {}) {
    const { maxAttempts = 5, retryDelay = "1s" } = options;
    if (!Number.isInteger(maxAttempts) || maxAttempts < 1) {
      throw new RangeError(`maxAttempts: expected a whole number from 1 on, found ${maxAttempts}`);
    }
    this.name = checkedName(name);
    this.#client = client;
    this.#codec = options.codec ?? (string as Codec<unknown> as Codec<T>);
    const layout = new QueueLayout(name);
    this.#layout = layout;
    const firstMs = toMs(retryDelay, "retryDelay");
    const retryMs = (failures: number): number => Math.min(retryDelayMaxMs, firstMs * 2 ** Math.min(failures - 1, 30));
    this.#home = { name, client, layout, maxAttempts, retryMs };
    const sessions = sessionsOf(client, options.session);
    this.#producer = new Producer(client, name, layout, sessions);
    this.#feeder = new Feeder(this.#home, sessions);
    this.deadLetters = new DeadLetterQueue(client, layout, this.#codec);
  }

  /**
   * Adds an item. Resolves when it is stored; it is added exactly once, though answers are lost.
   *
   * @throws {CodecError} The value does not fit the codec.
   * @throws {InvalidArgumentError} It takes more than 1 MiB.
   */
  add(value: T, options: AddOptions = {}): Promise<void> {
    return this.addAll([value], options);
  }

  /** Adds many items, a hundred in each transaction. Where one value does not fit the codec, none is added. */
  async addAll(values: Iterable<T>, options: AddOptions = {}): Promise<void> {
    const { priority = priorityDefault, delay } = options;
    if (!Number.isInteger(priority) || priority < 0 || priority > priorityMax) {
      throw new RangeError(`priority: expected a whole number from 0 to ${priorityMax}, found ${priority}`);
    }
    const dueMs = delay === undefined ? undefined : Math.round(Date.now() + toMs(delay, "delay"));
    const items = [...values].map((value) => ({ value: this.#encode(value), priority, dueMs }));
    await Promise.all(items.map((item) => this.#producer.add(item)));
  }

  /**
   * Takes the next item, and waits for one if there is none. Say how it went: see {@link QueueItem}. With `timeout: 0` it takes what
   * is there.
   *
   * @throws {WaitTimeoutError} after `timeout`; `AbortError` after `signal`.
   */
  async take(options: WaitOptions = {}): Promise<QueueItem<T>> {
    const next = async (patience: Patience): Promise<QueueItem<T>> => {
      for (;;) {
        const item = await this.#open(await this.#feeder.take(patience));
        if (item !== undefined) return item;
      }
    };
    const subject = `an item of ${this.name}`;
    return waitForCluster(subject, options, () => disconnection(this.#client), next, "was not there");
  }

  /**
   * Gives every item to `body`, `concurrency` at a time, until it is closed. An item is done when `body` returns, and has
   * failed when it throws.
   */
  consume(body: (item: QueueItem<T>) => unknown, options: ConsumerOptions = {}): Consumer<T> {
    return new Consumer(this.name, (signal) => this.take({ signal }), body, options);
  }

  /** How many items there are. */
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
    const { responses } = await waitForCluster(this.name, options, silenceOf(this.#client), (patience) =>
      untilRead(patience, (signal) => look.commit({ signal })),
    );
    const [readyCount = 0, delayedCount = 0, claimedCount = 0, poisonCount = 0] = responses;
    return { ready: readyCount, delayed: delayedCount, claimed: claimedCount, deadLetters: poisonCount };
  }

  /** Stops looking for items. What was taken stays taken. */
  async close(): Promise<void> {
    this.#feeder.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Reads an item's value. One that cannot be read is nobody's work: it goes the way of those that fail. */
  async #open(claimed: Claimed): Promise<QueueItem<T> | undefined> {
    try {
      return new QueueItem(this.#home, claimed, await this.#codec.decode(claimed.value));
    } catch (error) {
      process.emitWarning(
        `${this.name}: item ${claimed.record.id} is put aside: ${reasonOf(error)}`,
        "QuorateJobWarning",
      );
      await new QueueItem(this.#home, claimed, undefined).setAside(error);
      return undefined;
    }
  }

  #encode(value: T): Uint8Array {
    // Copied: it may wait for a while, and whoever gave it may use its buffer again.
    const encoded = bytes.encode(encodeValue(this.#codec, value, this.name));
    if (encoded.byteLength <= valueBytesMax) return encoded;
    const text = `item for ${this.name}: ${encoded.byteLength} bytes are more than the ${valueBytesMax} of an item`;
    throw new InvalidArgumentError(`${text}; keep it elsewhere, and add where`);
  }
}
