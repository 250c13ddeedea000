// News that many hear: each message is a key of its own that stays for a while, so that whoever was away can catch up.
//   <name>/messages/<lease>-<random>   a message, leased for as long as it is kept; its create revision is its place
//   <name>/readers/<reader>            how far a reader has come, as a revision in text
import {
  bytes,
  type Client,
  ClientError,
  type Codec,
  compare,
  type Duration,
  encodeValue,
  op,
  string,
  toMs,
} from "../../sdk/index.ts";
import { checkedName, uniquePart } from "../internal/ownership/contenders.ts";
import { type Patience, silenceOf, untilAnswered, type WaitOptions, waitForCluster } from "../internal/waiting.ts";
import { RetentionLeases } from "./retention-leases.ts";
import { messagesPrefix, type ReadOptions, TopicReader } from "./topic-reader.ts";

export interface TopicOptions<T> {
  /** How messages are stored. Default: as text. */
  readonly codec?: Codec<T>;
  /** How long messages stay, and up to a quarter longer. Default 1 h. Those who publish decide. */
  readonly retention?: Duration;
}

/**
 * A topic by name: everybody who reads it gets every message, in one order for all.
 *
 * It is for notices, such as "these prices have changed", some hundreds a second at most. It is no event log and no queue:
 * every message is replicated, kept in the store and gone after `retention`, read or not. Work that one of many shall do
 * belongs into a {@link Queue}, state that all shall know into a {@link SharedValue}.
 *
 * @example Forgetting what others have changed
 * const changes = new Topic(client, "topics/prices");
 * for await (const { value: article } of changes.read()) cache.delete(article);
 *
 * @example A reader with a name goes on where it was when it is started again
 * const changes = new Topic(client, "topics/prices");
 * for await (const message of changes.read({ name: "search-index" })) await updateIndex(message.value);
 */
export class Topic<T = string> {
  readonly name: string;
  readonly #client: Client;
  readonly #codec: Codec<T>;
  readonly #retentionMs: number;
  readonly #leases: RetentionLeases;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: TopicOptions<T> = {}) {
    this.name = checkedName(name);
    this.#client = client;
    this.#codec = options.codec ?? (string as Codec<unknown> as Codec<T>);
    this.#retentionMs = toMs(options.retention ?? "1h", "retention");
    if (this.#retentionMs < retentionMinMs) {
      throw new RangeError(`retention: expected at least ${retentionMinMs} ms, found ${this.#retentionMs} ms`);
    }
    this.#leases = RetentionLeases.of(client, this.#retentionMs);
  }

  /**
   * Publishes a message, exactly once though answers are lost. Returns its place in the topic, which grows with every message.
   *
   * @throws {WaitTimeoutError} after `timeout`, `AbortError` after `signal`: it was not published.
   * @throws {UnconfirmedError} The cluster was away for so long that nobody can say whether it was published.
   */
  async publish(value: T, options: WaitOptions = {}): Promise<bigint> {
    const encoded = encodeValue(this.#codec, value, this.name);
    return waitForCluster(this.name, options, silenceOf(this.#client), (patience) => this.#publish(encoded, patience));
  }

  /**
   * Reads the topic: the messages from now on, or from where the reader of that name was. See {@link TopicReader}.
   */
  read(options: ReadOptions = {}): TopicReader<T> {
    return new TopicReader(this.#client, this.name, this.#codec, options);
  }

  async #publish(value: Uint8Array, patience: Patience): Promise<bigint> {
    for (;;) {
      const leaseId = await this.#leases.current(patience);
      const key = messagesPrefix(this.name) + uniquePart(leaseId);
      // The key is ours alone, so asking again cannot publish it twice.
      const publishing = this.#client
        .txn()
        .if(compare(key).missing())
        .then(op.put(key, value, { codec: bytes, leaseId }))
        .else(op.keys(key));
      try {
        const result = await untilAnswered(patience, (signal) => publishing.commit({ signal }));
        return result.succeeded ? result.revision : (result.responses[0][0]?.createRevision ?? result.revision);
      } catch (error) {
        if (!(error instanceof ClientError) || error.code !== "LEASE_NOT_FOUND") throw error;
        this.#leases.forget(leaseId);
      }
    }
  }
}

const retentionMinMs = 10_000;
