// Publish/subscribe. Each message is a key that is retained for a while, so that disconnected readers can catch up.
//   <name>/messages/n-<lease>-<random>@<time>  a message, leased for the retention period; its create revision is its position
//   <name>/published/count                     written with every message, so that its version is the number of messages
//   <name>/readers/<reader>                    the position of a named reader, as a decimal string
//   <name>/counts/<reader>                     "<position> <count>": how many messages the reader had passed at that position
// <time> is the publisher's time in Unix milliseconds.

import { encodeForWrite } from "../../sdk/for-recipes.ts";
import {
  bytesCodec,
  type CallOptions,
  type Client,
  type Codec,
  compare,
  type DurationString,
  op,
  stringCodec,
} from "../../sdk/index.ts";
import { checkChoice, checkOptions } from "../../sdk/internal/options.ts";
import { checkClient } from "../internal/check-client.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { commitSettled } from "../internal/settled-commit.ts";
import { waitForValidation } from "../internal/validation.ts";
import { retry, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { checkedName, uniquePart } from "../ownership/contenders.ts";
import { RetentionLeases, toRetentionMs } from "./retention-leases.ts";
import { messageKeyPrefix, publishedKey } from "./topic-position.ts";
import { TopicReader, type TopicReadOptions } from "./topic-reader.ts";

/** Options of {@link Topic}. */
export interface TopicOptions<T> {
  /** Codec for message values. Default: UTF-8 strings. */
  readonly codec?: Codec<T>;
  /** How long published messages are retained, at least 10 s. They may be kept up to 25% longer. Default: `"1h"`. */
  readonly retention?: DurationString;
}

/**
 * A publish/subscribe topic. Every reader receives every message, in the same order.
 *
 * It suits notifications such as cache invalidations, at up to a few hundred per second. Every message is replicated
 * and is deleted after `retention`, whether or not it was read. Use a {@link Queue} to distribute work and a
 * {@link SharedValue} to share state.
 *
 * @example Cache invalidation
 * const changes = new Topic(client, "topics/prices");
 * for await (const { value: article } of changes.read()) cache.delete(article);
 *
 * @example A named reader resumes after a restart
 * const changes = new Topic(client, "topics/prices");
 * for await (const message of changes.read({ name: "search-index" })) await updateIndex(message.value);
 */
export class Topic<T = string> {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #codec: Codec<T>;
  readonly #leases: RetentionLeases;

  /**
   * Sends no requests.
   *
   * @throws {InvalidArgumentError} `retention` is less than 10 s.
   */
  constructor(client: Client, name: string, options: TopicOptions<T> & { readonly codec: Codec<T> });
  /** Without a codec, values are strings, so `T` must be `string`. */
  constructor(
    client: Client,
    name: string,
    ...options: string extends T ? [options?: TopicOptions<T>] : [needsCodec: never]
  );
  constructor(client: Client, name: string, options: TopicOptions<T> = {}) {
    checkClient(client);
    checkOptions(options, ["codec", "retention"], "Topic");
    this.name = checkedName(name);
    noteUse(client, "topics", name);
    this.#client = client;
    this.#codec = options.codec ?? (stringCodec as Codec<unknown> as Codec<T>);
    this.#leases = RetentionLeases.of(client, toRetentionMs(options.retention ?? "1h", "retention"));
  }

  /**
   * Publishes a message exactly once, even if a response is lost.
   *
   * @returns The message's position, which increases with every message.
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. `AbortError` if `signal` aborted. The message was not
   *   published unless `outcome` is `unknown`.
   */
  async publish(value: T, options: CallOptions = {}): Promise<bigint> {
    const { bytes, validation } = encodeForWrite(this.#codec, value, this.name);
    const call = validation === undefined ? options : await waitForValidation(this.#client, validation, options);
    return waitForCluster(this.#client, `topic ${this.name}`, call, (deadline) => this.#publish(bytes, deadline));
  }

  /** Starts reading new messages, or resumes a named reader. See {@link TopicReader}. */
  read(options: TopicReadOptions = {}): TopicReader<T> {
    checkOptions(options, ["name", "from", "signal", "timeout", "onInvalid", "onMissed"], "read");
    checkChoice(options.from, ["now", "oldest"], "from");
    if (options.name !== undefined) checkedName(options.name);
    return new TopicReader(this.#client, this.name, this.#codec, options);
  }

  async #publish(value: Uint8Array, deadline: WaitDeadline): Promise<bigint> {
    for (;;) {
      const leaseId = await this.#leases.current(deadline);
      const publishedMs = Math.floor(this.#client.clock.wallMs());
      const key = `${messageKeyPrefix(this.name)}${uniquePart(this.#client, leaseId)}@${publishedMs}`;
      // The key is unique to this call, so a retry cannot publish a duplicate.
      const publishing = this.#client
        .txn()
        .if(compare(key).missing())
        .then(op.put(key, value, { codec: bytesCodec, leaseId }), op.put(publishedKey(this.name), ""))
        .else(op.keys(key));
      try {
        const result = await retry(deadline, (signal) => commitSettled(publishing, signal));
        return result.succeeded ? result.revision : (result.responses[0][0]?.createRevision ?? result.revision);
      } catch (error) {
        if (!(await this.#leases.isCauseOf(error, leaseId, key, deadline))) throw error;
        this.#leases.forget(leaseId);
      }
    }
  }
}
