// Exactly-once read-modify-write on a single key, even if responses are lost.
//   <name>                             the value
//   <name>/receipts/<lease>-<random>   idempotency keys, see idempotent-writer.ts

import { bytesCodec, type CallOptions, type Client, compare, type KeyValue, op } from "../../../sdk/index.ts";
import { raceAbort } from "../../../sdk/internal/abort.ts";
import {
  backoff,
  connectionError,
  maxConflictBackoffMs,
  retryRead,
  type WaitDeadline,
  waitForCluster,
} from "../../internal/waiting.ts";
import { checkedName } from "../../ownership/contenders.ts";
import type { Sessions } from "../../session/session-source.ts";
import { IdempotentWriter } from "./idempotent-writer.ts";

export type Stored = Pick<KeyValue<Uint8Array>, "value" | "modRevision"> | undefined;
type Decide = (stored: Stored) => Uint8Array | undefined;

export class AtomicValue {
  readonly name: string;
  readonly #client: Client;
  readonly #writer: IdempotentWriter;
  /** The last value seen. If it is outdated, the compare fails and costs one extra round trip. */
  #guess: { readonly stored: Stored } | undefined;
  /** Serializes the changes of this object, which would otherwise conflict with each other. */
  #work: Promise<unknown> = Promise.resolve();

  constructor(client: Client, name: string, sessions: Sessions) {
    this.name = checkedName(name);
    this.#client = client;
    this.#writer = new IdempotentWriter(client, sessions, name, `${name}/receipts`);
  }

  /** Runs `work` under one deadline, which may span several reads and changes. */
  withDeadline<T>(options: CallOptions, work: (deadline: WaitDeadline) => Promise<T>): Promise<T> {
    return waitForCluster(this.#client, this.name, options, work, () => connectionError(this.#client));
  }

  /** Reads the key. Returns `undefined` if it does not exist. */
  read(deadline: WaitDeadline): Promise<Stored> {
    return retryRead(deadline, (signal) => this.#client.kv.get(this.name, { codec: bytesCodec, signal }));
  }

  /**
   * Writes the result of `decide` with compare-and-swap, retrying on conflicts. Returns the revision of the write. If
   * `decide` returns `undefined`, nothing is written and the key's current mod revision is returned. `onNotApplied` is
   * called after each write that had no effect.
   *
   * @throws {QuorateError} Its `outcome` is `unknown` if that of the write could not be determined.
   */
  change(decide: Decide, deadline: WaitDeadline, onNotApplied?: () => void): Promise<bigint> {
    const changing = raceAbort(this.#work, deadline.signal).then(() => this.#change(decide, deadline, onNotApplied));
    // Also wait for the previous change: if this caller gives up early, the next one must not overtake it.
    this.#work = Promise.allSettled([this.#work, changing]).then(() => undefined);
    return changing;
  }

  async #change(decide: Decide, deadline: WaitDeadline, onNotApplied?: () => void): Promise<bigint> {
    for (let attempt = 0; ; attempt++) {
      // Back off under contention, but only before every other attempt. The value seen before a backoff is outdated if
      // the other writers are still busy, so only an immediate retry can succeed.
      if (attempt > 0 && attempt % 2 === 0)
        await backoff(this.#client, attempt / 2, deadline.signal, { maxMs: maxConflictBackoffMs });
      if (deadline.signal.aborted) throw deadline.error;
      const isGuess = this.#guess !== undefined;
      const { stored } = (this.#guess ??= { stored: await this.read(deadline) });
      const next = decide(stored);
      if (next === undefined) {
        if (!isGuess) return stored?.modRevision ?? 0n;
        // Without a write the server checks no compare, so decide again on a fresh read.
        this.#guess = undefined;
        attempt = 0;
        continue;
      }
      const revision = await this.#write(stored, next, deadline);
      if (revision !== undefined) return revision;
      onNotApplied?.();
    }
  }

  /** Returns the revision of the write, or `undefined` if the compare failed or the write was not applied. */
  async #write(stored: Stored, next: Uint8Array, deadline: WaitDeadline): Promise<bigint | undefined> {
    this.#guess = undefined;
    const result = await this.#writer.write(
      {
        conditions: [compare(this.name).modRevision("==", stored?.modRevision ?? 0n)],
        writes: [op.put(this.name, next, { codec: bytesCodec })],
        otherwise: [op.get(this.name, { codec: bytesCodec })] as const,
      },
      deadline,
    );
    if (result.kind === "rejected") this.#guess = { stored: result.responses[0] };
    if (result.kind !== "written") return undefined;
    const { revision } = result;
    this.#guess = { stored: { modRevision: revision, value: next } };
    return revision;
  }
}
