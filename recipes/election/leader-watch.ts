// Watches an election. It tracks the candidates and determines the leader after each revision, so that every change is
// reported once and in order unless it was compacted.

import type { Client, Watch, WatchBatch, WatchEvent } from "../../sdk/index.ts";
import { isContender, lenientText, queuePrefix } from "../ownership/contenders.ts";

/** The leader of an election, or a candidate. */
export interface Leader {
  /** The key in the store. */
  readonly key: string;
  /** ID of the lease. */
  readonly leaseId: bigint;
  /** Fencing token: the create revision of the key, which increases with every new leader. */
  readonly token: bigint;
  /** The most recently proclaimed value. */
  readonly value: string;
}

/**
 * An async iterator of leader changes, returned by {@link Election.observe}. Each has the store `revision`, which never
 * decreases, and the new `leader`, which is `undefined` if there is none.
 */
export class LeaderWatch
  implements AsyncIterableIterator<{ readonly revision: bigint; readonly leader: Leader | undefined }>, AsyncDisposable
{
  readonly #name: string;
  readonly #watch: Watch<string>;
  readonly #candidates = new Map<string, Leader>();
  readonly #changes: { readonly revision: bigint; readonly leader: Leader | undefined }[] = [];
  #last: Leader | undefined;
  #isFirst = true;

  /** @internal */
  constructor(client: Client, name: string, signal: AbortSignal | undefined) {
    this.#name = name;
    const options = { snapshot: true, codec: lenientText, acknowledge: true, signal };
    this.#watch = client.watch({ prefix: queuePrefix(name) }, options);
  }

  /** Milliseconds since the last change that was read was known to be the latest; 0 while it is. */
  staleForMs(): number {
    return this.#watch.staleForMs();
  }

  /** Returns the next change, or `done` after {@link close}. Calls must not overlap. */
  async next(): Promise<IteratorResult<{ readonly revision: bigint; readonly leader: Leader | undefined }, undefined>> {
    while (this.#changes.length === 0) {
      const { done, value: batch } = await this.#watch.next();
      if (done === true) return { done, value: undefined };
      this.#apply(batch);
      if (this.#changes.length === 0) this.#watch.acknowledge();
    }
    if (this.#changes.length === 1) this.#watch.acknowledge();
    return { done: false, value: this.#changes.shift()! };
  }

  /** Stops observing. Called when a `for await` loop exits. */
  async return(): Promise<
    IteratorResult<{ readonly revision: bigint; readonly leader: Leader | undefined }, undefined>
  > {
    await this.close();
    return { done: true, value: undefined };
  }

  /** Stops watching. Idempotent. */
  async close(): Promise<void> {
    await this.#watch.close();
  }

  /** Iterates over leader changes with `for await`. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #apply(batch: WatchBatch<string>): void {
    if (batch.isFullState) this.#candidates.clear();
    // A delta batch may span several revisions, each a separate state. A snapshot or resync is a single state.
    const isOneState = batch.kind !== "delta";
    for (const [index, event] of batch.events.entries()) {
      this.#follow(event);
      const next = batch.events[index + 1];
      if (!isOneState && next?.modRevision !== event.modRevision) this.#compare(event.modRevision);
    }
    if (isOneState) this.#compare(batch.revision);
  }

  #follow(event: WatchEvent<string>): void {
    if (event.type !== "put" || !isContender(this.#name, event.kv)) {
      this.#candidates.delete(event.key);
      return;
    }
    const { key, leaseId, createRevision: token, value } = event.kv;
    this.#candidates.set(key, { key, leaseId, token, value });
  }

  #compare(revision: bigint): void {
    let first: Leader | undefined;
    for (const candidate of this.#candidates.values()) {
      if (first === undefined || candidate.token < first.token) first = candidate;
    }
    const last = this.#last;
    const isSame = first?.token === last?.token && first?.key === last?.key && first?.value === last?.value;
    if (isSame && !this.#isFirst) return;
    this.#isFirst = false;
    this.#last = first;
    this.#changes.push({ revision, leader: first });
  }
}
