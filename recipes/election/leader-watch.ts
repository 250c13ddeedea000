// Watches an election. It tracks the candidates and determines the leader after each revision, so that every change is
// reported once and in order unless it was compacted.

import { yieldIfBusy } from "../../lib/time/time-slice.ts";
import { RangeMirror } from "../../sdk/for-recipes.ts";
import type { Client, Watch } from "../../sdk/index.ts";
import { lenientText, queuePrefix, toContender } from "../ownership/contenders.ts";
import { kindOf } from "../ownership/lock-kinds.ts";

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
  readonly #client: Client;
  readonly #watch: Watch<string>;
  /** Includes the keys of other kinds of lock, which keep the later candidates from leading. */
  readonly #contenders: RangeMirror<string, { readonly contender: Leader; readonly isCandidate: boolean }>;
  readonly #changes: { readonly revision: bigint; readonly leader: Leader | undefined }[] = [];
  #last: Leader | undefined;
  #isFirst = true;

  /** @internal */
  constructor(client: Client, name: string, signal: AbortSignal | undefined) {
    this.#client = client;
    this.#contenders = new RangeMirror((kv) => {
      const kind = kindOf(name, kv);
      return kind === undefined ? undefined : { contender: toContender(kv), isCandidate: kind === "mutex" };
    });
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
      for (const revision of this.#contenders.applyByRevision(batch)) {
        this.#compare(revision);
        await yieldIfBusy(this.#client.clock);
      }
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

  #compare(revision: bigint): void {
    let first: Leader | undefined;
    let firstToken: bigint | undefined;
    for (const { contender, isCandidate } of this.#contenders.entries.values()) {
      if (firstToken !== undefined && contender.token >= firstToken) continue;
      firstToken = contender.token;
      first = isCandidate ? contender : undefined;
    }
    const last = this.#last;
    const isSame = first?.token === last?.token && first?.key === last?.key && first?.value === last?.value;
    if (isSame && !this.#isFirst) return;
    this.#isFirst = false;
    this.#last = first;
    this.#changes.push({ revision, leader: first });
  }
}
