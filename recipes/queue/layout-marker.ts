// Rejects a `keyLayout` that differs from the queue's. Such a process would share the ready items with the others, but
// would not see their delayed items, claims, dead letters and IDs.

import { type CallOptions, type Client, compare, op, QuorateError } from "../../sdk/index.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { isRetryable, retry, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { type QueueKeyLayout, QueueLayout } from "./layout.ts";

const maxCachedMarkers = 1000;

/** `hidden`: the role may not read the marker. */
type MarkerState = "present" | "absent" | "hidden";

async function readMarker(client: Client, { marker }: QueueLayout, deadline: WaitDeadline): Promise<MarkerState> {
  try {
    const keys = await retryRead(deadline, (signal) => client.kv.keys(marker, { signal }));
    return keys.length > 0 ? "present" : "absent";
  } catch (error) {
    if (error instanceof QuorateError && error.code === "PERMISSION_DENIED") return "hidden";
    throw error;
  }
}

/** Returns the layout of an existing queue, for tools that know only its name. */
export function detectLayout(client: Client, name: string, options: CallOptions): Promise<QueueLayout> {
  return waitForCluster(client, `queue ${name}`, options, async (deadline) => {
    const prefix = new QueueLayout(name, "prefix", client.clock);
    if ((await readMarker(client, prefix, deadline)) === "present") return prefix;
    const go = new QueueLayout(name, "go", client.clock);
    return (await readMarker(client, go, deadline)) === "present" ? go : prefix;
  });
}

/** The key that records the layout of a queue. The first producer or consumer writes it. */
export class LayoutMarker {
  readonly #client: Client;
  readonly #name: string;
  readonly #own: QueueLayout;
  readonly #other: QueueLayout;
  /** The markers that are known to exist. Shared by the `Queue` objects of a client, which may be created per request. */
  readonly #known: Set<string>;

  constructor(client: Client, name: string, layout: QueueLayout) {
    const otherKind: QueueKeyLayout = layout.kind === "go" ? "prefix" : "go";
    this.#client = client;
    this.#name = name;
    this.#own = layout;
    this.#other = new QueueLayout(name, otherKind, client.clock);
    this.#known = sharedState(client, "queue-markers", () => new Set<string>());
  }

  /** @throws {QuorateError} `CONFLICT` if the queue has the other layout. */
  async check(deadline: WaitDeadline): Promise<void> {
    if (await this.#exists(deadline)) return;
    if ((await readMarker(this.#client, this.#other, deadline)) === "present") throw this.#conflict();
  }

  /** Like {@link check}, but also writes the marker if the queue has none. */
  async ensure(deadline: WaitDeadline): Promise<void> {
    if (await this.#exists(deadline)) return;
    // The server would deny a condition on a key that the role may not read.
    const isOtherHidden = (await readMarker(this.#client, this.#other, deadline)) === "hidden";
    const conditions = isOtherHidden ? [] : [compare(this.#other.marker).missing()];
    const write = this.#client
      .txn()
      .if(...conditions)
      .then(op.put(this.#own.marker, ""));
    // An unconfirmed marker says nothing about the caller's own write, which has not been sent. Neither a permanent
    // error nor the deadline is therefore reported with an unknown outcome.
    const onFailure = (error: unknown): void => {
      if (!isRetryable(error)) throw error;
    };
    const { succeeded } = await retry(deadline, (signal) => write.commit({ signal }), {
      limit: deadline.signal,
      onFailure,
    }).catch((error) => {
      throw deadline.signal.aborted ? deadline.error : error;
    });
    if (!succeeded) throw this.#conflict();
    this.#remember();
  }

  async #exists(deadline: WaitDeadline): Promise<boolean> {
    const { marker } = this.#own;
    if (this.#known.has(marker)) return true;
    const keys = await retryRead(deadline, (signal) => this.#client.kv.keys(marker, { signal }));
    if (keys.length > 0) this.#remember();
    return keys.length > 0;
  }

  #remember(): void {
    this.#known.add(this.#own.marker);
    if (this.#known.size > maxCachedMarkers) this.#known.delete(this.#known.values().next().value!);
  }

  #conflict(): QuorateError {
    const { kind } = this.#other;
    return new QuorateError(
      "CONFLICT",
      `failed to use queue ${this.#name}: its key layout is "${kind}". Set keyLayout: "${kind}", or use another name`,
    );
  }
}
