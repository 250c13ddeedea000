// Selects the key layout of a queue. A process writes to one layout and reads every layout that its role permits, so
// processes that disagree, as in a rolling deploy, still deliver each other's items and nothing has to be migrated.

import { type Client, op } from "../../../sdk/index.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import { isDenied } from "../../../sdk/internal.ts";
import { isRetryable, retry, retryRead, type WaitDeadline } from "../../internal/waiting.ts";
import { type QueueKeyLayout, QueueLayout } from "./layout.ts";

export interface Layouts {
  /** The layout that this process writes to. */
  readonly own: QueueLayout;
  /** The layouts that this process can read, including {@link own}. */
  readonly all: readonly QueueLayout[];
}

interface Selection extends Layouts {
  /** Whether the marker of `own` is the only one, so that other processes select the same layout. */
  readonly isMarked: boolean;
  readonly expiresAtMs: number;
}

/** How soon a process that can use both layouts notices that the queue was switched. */
const maxAgeMs = 60_000;
const maxCachedQueues = 1000;

export class LayoutSelector {
  readonly #client: Client;
  readonly #option: QueueKeyLayout | undefined;
  readonly #prefix: QueueLayout;
  readonly #go: QueueLayout;
  /** Shared by the `Queue` objects of a client, which may be created per request. */
  readonly #cache: Map<string, Selection>;
  readonly #cacheKey: string;

  constructor(client: Client, name: string, option?: QueueKeyLayout) {
    this.#client = client;
    this.#option = option;
    this.#prefix = new QueueLayout(name, "prefix", client.clock);
    this.#go = new QueueLayout(name, "go", client.clock);
    this.#cache = sharedState(client, "queue-layouts", () => new Map<string, Selection>());
    this.#cacheKey = `${option} ${name}`;
  }

  /** Runs `work`, and runs it again if it was denied because the role has lost access to the `go` layout. */
  async run<T>(access: "read" | "write", deadline: WaitDeadline, work: (layouts: Layouts) => Promise<T>): Promise<T> {
    const layouts = await this.#get(access, deadline);
    try {
      return await work(layouts);
    } catch (error) {
      if (!isDenied(error)) throw error;
      this.#cache.delete(this.#cacheKey);
      const current = await this.#get(access, deadline);
      if (current.all.length === layouts.all.length) throw error;
      return work(current);
    }
  }

  async #get(access: "read" | "write", deadline: WaitDeadline): Promise<Selection> {
    const isUsable = ({ isMarked }: Selection): boolean => isMarked || access === "read";
    const cached = this.#cache.get(this.#cacheKey);
    if (cached !== undefined && isUsable(cached) && this.#client.clock.nowMs() < cached.expiresAtMs) return cached;
    const found = await this.#select(deadline);
    const selection = isUsable(found) ? found : await this.#mark(found, deadline);
    this.#cache.delete(this.#cacheKey);
    this.#cache.set(this.#cacheKey, selection);
    if (this.#cache.size > maxCachedQueues) this.#cache.delete(this.#cache.keys().next().value!);
    return selection;
  }

  /**
   * Without the option, a queue that has keys in the `go` layout keeps it, because Go clients may depend on it.
   * The marker of the `prefix` layout takes precedence, because some roles may be limited to it.
   */
  async #select(deadline: WaitDeadline): Promise<Selection> {
    const [prefixMarker, go] = await Promise.all([
      retryRead(deadline, (signal) => this.#client.kv.keys(this.#prefix.marker, { signal })),
      this.#probeGoLayout(deadline),
    ]);
    const hasPrefixMarker = prefixMarker.length > 0;
    const kind = this.#option ?? (go?.isUsed && !hasPrefixMarker ? "go" : "prefix");
    return {
      own: kind === "go" ? this.#go : this.#prefix,
      all: go === undefined ? [this.#prefix] : [this.#go, this.#prefix],
      isMarked: kind === "go" ? go?.hasMarker === true && !hasPrefixMarker : hasPrefixMarker,
      // The server logs denied requests, so they are not repeated.
      expiresAtMs: go === undefined ? Number.POSITIVE_INFINITY : this.#client.clock.nowMs() + maxAgeMs,
    };
  }

  /** Returns `undefined` if the role cannot read the `go` layout. */
  async #probeGoLayout(deadline: WaitDeadline) {
    const { marker, state, tails } = this.#go;
    const read = this.#client.txn().then(
      op.keys(marker),
      op.keys({ prefix: state }, { limit: 1 }),
      // This range also holds the keys of nested queues with numeric names.
      op.keys({ from: `${tails}0`, to: `${tails}:` }, { limit: 100 }),
    );
    try {
      const { responses } = await retryRead(deadline, (signal) => read.commit({ signal }));
      const [markers = [], stateKeys = [], tailKeys = []] = responses;
      const hasTail = tailKeys.some(({ key }) => /^\d{5}$/.test(key.slice(tails.length)));
      return { hasMarker: markers.length > 0, isUsed: stateKeys.length > 0 || hasTail };
    } catch (error) {
      if (isDenied(error) && this.#option !== "go") return undefined;
      throw error;
    }
  }

  async #mark(selection: Selection, deadline: WaitDeadline): Promise<Selection> {
    const { own } = selection;
    const write = this.#client
      .txn()
      .then(op.put(own.marker, ""), ...(own.kind === "go" ? [op.delete(this.#prefix.marker)] : []));
    // An unconfirmed marker says nothing about the caller's own write, which has not been sent. Neither a permanent
    // error nor the deadline is therefore reported with an unknown outcome.
    const onFailure = (error: unknown): void => {
      if (!isRetryable(error)) throw error;
    };
    try {
      await retry(deadline, (signal) => write.commit({ signal }), { limit: deadline.signal, onFailure });
      return { ...selection, isMarked: true };
    } catch (error) {
      if (deadline.signal.aborted) throw deadline.error;
      const isReadOnly = isDenied(error) && own.kind === "go" && this.#option === undefined;
      if (!isReadOnly) throw error;
      return this.#mark({ ...selection, own: this.#prefix }, deadline);
    }
  }
}
