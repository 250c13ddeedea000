// The key layout that a queue was created with. Its first write stores a marker, which every process checks, because a
// process in the other layout would not see the delayed, claimed and dead-lettered items.

import { isDenied } from "../../sdk/for-recipes.ts";
import { type Client, compare, op, QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { noteUse } from "../internal/denial-advice.ts";
import { isRetryable, readTxn, retry, type WaitDeadline } from "../internal/waiting.ts";
import { type QueueKeyLayout, QueueLayout } from "./layout.ts";

/** The check is repeated, because a role that cannot read the `go` layout can start the other one at any time. */
const maxAgeMs = 60_000;
const maxCachedQueues = 1000;

export class StoredLayout {
  readonly #client: Client;
  readonly #name: string;
  /** Shared by the `Queue` objects of a client, which may be created per request. */
  readonly #cache: Map<string, { readonly layout: QueueLayout; readonly expiresAtMs: number }>;
  /** The option, or else the first marker that was found. Watches rely on it never changing. */
  #kind: QueueKeyLayout | undefined;

  constructor(client: Client, name: string, option?: QueueKeyLayout) {
    this.#client = client;
    this.#name = name;
    this.#kind = option;
    this.#cache = sharedState(client, "queue-layouts", () => new Map());
  }

  /** Creates the queue if `access` is `write`. Throws `FAILED_PRECONDITION` if it uses the other layout, or both. */
  async get(access: "read" | "write", deadline: WaitDeadline): Promise<QueueLayout> {
    const cached = this.#cache.get(this.#name);
    if (cached !== undefined && this.#client.clock.nowMs() < cached.expiresAtMs) {
      this.#kind ??= cached.layout.kind;
      if (this.#kind === cached.layout.kind) return cached.layout;
    }
    const { layout, hasMarker, other } = await this.#check(deadline);
    if (!hasMarker && access === "read") return layout;
    if (!hasMarker && !(await this.#mark(layout, other, deadline))) return this.get(access, deadline);
    // The server logs denied requests, so they are not repeated.
    const expiresAtMs = other === undefined ? Number.POSITIVE_INFINITY : this.#client.clock.nowMs() + maxAgeMs;
    this.#cache.set(this.#name, { layout, expiresAtMs });
    if (this.#cache.size > maxCachedQueues) this.#cache.delete(this.#cache.keys().next().value!);
    this.#kind ??= layout.kind;
    return layout;
  }

  /** Like {@link get} without a write, for a caller that starts watches. */
  async pin(deadline: WaitDeadline): Promise<QueueLayout> {
    const layout = await this.get("read", deadline);
    this.#kind ??= layout.kind;
    return layout;
  }

  /** Whether an empty queue may lose its marker. A role that cannot read the `go` layout cannot rule out Go producers. */
  get isRemovable(): boolean {
    return this.#kind === "prefix" && this.#cache.get(this.#name)?.expiresAtMs !== Number.POSITIVE_INFINITY;
  }

  /** Makes {@link get} check again, after a write has found no marker; see cleanup.ts. */
  invalidate(): void {
    this.#cache.delete(this.#name);
  }

  /** `other` is `undefined` if the role cannot read it. */
  async #check(deadline: WaitDeadline) {
    const [prefix, go] = await Promise.all([
      this.#probe("prefix", deadline),
      this.#probe("go", deadline).catch((error) => {
        if (isDenied(error) && this.#kind !== "go") return undefined;
        throw error;
      }),
    ]);
    // Of two markers, that of the `prefix` layout counts, because some roles see no other.
    const marked = [prefix, go].find((found) => found?.hasMarker);
    const stored = marked ?? (prefix.hasTail ? prefix : [prefix, go].find((found) => found?.hasItems));
    // Go's producers write a tail key but no marker, and their queue may also have Go consumers.
    const kind = this.#kind ?? stored?.layout.kind ?? (go?.hasTail ? "go" : "prefix");
    if (kind === "go") noteUse(this.#client, "go-queues", this.#name);
    const [own, other] = kind === "go" ? [go!, prefix] : [prefix, go];
    // The two layouts must not run side by side, because each has its own index of IDs.
    const stray = prefix.hasMarker && go?.hasMarker ? `. If it should be "go", delete ${prefix.layout.marker}` : "";
    if (stored !== undefined && stored !== own) {
      const cause = `its key layout is "${stored.layout.kind}", not "${kind}"`;
      throw this.#error(`${cause}; set keyLayout to "${stored.layout.kind}", or use another queue name${stray}`);
    }
    if (other?.hasItems) {
      const keys = `the keys under delayed/, claimed/ and poison/ from ${other.layout.state} to ${own.layout.state}`;
      throw this.#error(`its key layout is "${kind}", but it has items in the other layout; move ${keys}${stray}`);
    }
    return { ...own, other: other?.layout };
  }

  #error(text: string): QuorateError {
    return new QuorateError("FAILED_PRECONDITION", `failed to open queue ${this.#name}: ${text}`);
  }

  async #probe(kind: QueueKeyLayout, deadline: WaitDeadline) {
    const layout = new QueueLayout(this.#name, kind, this.#client.clock);
    const { marker, tails, delayed, claimed, deadLetters } = layout;
    const { responses } = await readTxn(this.#client, deadline, [
      op.keys(marker),
      // This range also holds the keys of nested queues with numeric names.
      op.keys({ from: `${tails}0`, to: `${tails}:` }, { limit: 100 }),
      ...[delayed, claimed, deadLetters].map((prefix) => op.keys({ prefix }, { limit: 1 })),
    ]);
    const [markers, tailKeys, ...items] = responses;
    const hasTail = tailKeys.some(({ key }) => /^\d{5}$/.test(key.slice(tails.length)));
    return { layout, hasMarker: markers.length > 0, hasItems: items.flat().length > 0, hasTail };
  }

  /** Returns `false` if another process has created the queue in the `other` layout first. */
  async #mark(layout: QueueLayout, other: QueueLayout | undefined, deadline: WaitDeadline): Promise<boolean> {
    const write = this.#client
      .txn()
      .if(...(other === undefined ? [] : [compare(other.marker).missing()]))
      .then(op.put(layout.marker, ""));
    // An unconfirmed marker says nothing about the caller's own write, which has not been sent. Neither a permanent
    // error nor the deadline is therefore reported with an unknown outcome.
    const onFailure = (error: unknown): void => {
      if (!isRetryable(error)) throw error;
    };
    try {
      return (await retry(deadline, (signal) => write.commit({ signal }), { limit: deadline.signal, onFailure }))
        .succeeded;
    } catch (error) {
      throw deadline.signal.aborted ? deadline.error : error;
    }
  }
}
