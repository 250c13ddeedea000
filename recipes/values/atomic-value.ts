// Exactly-once read-modify-write on a single key, even if responses are lost.
//   <name>                             the value
//   <name>/receipts/<lease>-<random>   idempotency keys, see idempotent-writer.ts
//   <name>/receipts/turns/…            the writers that wait, see writer-turn.ts

import { raceAbort } from "../../lib/async/abort.ts";
import { bytesCodec, type CallOptions, type Client, compare, type KeyValue, op } from "../../sdk/index.ts";
import {
  backoff,
  connectionError,
  maxConflictBackoffMs,
  retryRead,
  type WaitDeadline,
  waitForCluster,
} from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import type { Sessions } from "../session/session-source.ts";
import { ConflictBackoff } from "./conflict-backoff.ts";
import { IdempotentWriter } from "./idempotent-writer.ts";
import { WriterTurn } from "./writer-turn.ts";

export type Stored = Pick<KeyValue<Uint8Array>, "value" | "modRevision"> | undefined;
type Decide = (stored: Stored) => Uint8Array | undefined;

/** The outcome of a compare-and-swap. A conflict has the key's newer state. */
type Swap =
  { readonly kind: "written"; readonly revision: bigint } | { readonly kind: "conflict"; readonly stored: Stored };

const revisionOf = (stored: Stored): bigint => stored?.modRevision ?? 0n;

export class AtomicValue {
  readonly name: string;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #writer: IdempotentWriter;
  /** The last value seen. If it is outdated, the compare fails and costs one extra round trip. */
  #guess: { readonly stored: Stored } | undefined;
  /** Serializes the changes of this object, which would otherwise conflict with each other. */
  #work: Promise<unknown> = Promise.resolve();

  constructor(client: Client, name: string, sessions: Sessions) {
    this.name = checkedName(name);
    this.#client = client;
    this.#sessions = sessions;
    this.#writer = new IdempotentWriter(client, sessions, name, `${name}/receipts`);
  }

  /** Runs `work` under one deadline, which may span several reads and changes. */
  withDeadline<T>(options: CallOptions, work: (deadline: WaitDeadline) => Promise<T>): Promise<T> {
    return waitForCluster(this.#client, this.name, options, work, () => connectionError(this.#client));
  }

  /** Reads the key. Returns `undefined` if it does not exist. */
  async read(deadline: WaitDeadline): Promise<Stored> {
    const guess = this.#guess;
    const stored = await retryRead(deadline, (signal) => this.#client.kv.get(this.name, { codec: bytesCodec, signal }));
    if (this.#guess === guess) this.#guess = { stored };
    return stored;
  }

  /**
   * Writes the result of `decide` with compare-and-swap, retrying on conflicts. Returns the revision of the write. If
   * `decide` returns `undefined`, nothing is written and the key's current mod revision is returned. `onNotApplied` is
   * called after each write that had no effect.
   *
   * @throws {QuorateError} Its `outcome` is `unknown` if that of the write could not be determined.
   */
  change(decide: Decide, deadline: WaitDeadline, onNotApplied?: () => void): Promise<bigint> {
    return this.#inTurn(deadline, () => this.#change(decide, deadline, onNotApplied));
  }

  /**
   * Like {@link change}, for a `decide` of the application. It gets only values that were current during this call, and
   * does not hold up the other changes of this object while it runs.
   */
  async update(decide: (stored: Stored) => Promise<Uint8Array | undefined>, deadline: WaitDeadline): Promise<bigint> {
    let stored = await this.read(deadline);
    using turn = new WriterTurn(this.#sessions, this.name, deadline);
    const pacing = new ConflictBackoff(this.#client, turn);
    for (;;) {
      const next = await decide(stored);
      if (next === undefined) return revisionOf(stored);
      const swap = await this.#inTurn(
        deadline,
        async () => this.#overtaken(stored) ?? this.#swap(stored, next, turn, deadline),
      );
      if (swap.kind === "written") return swap.revision;
      const hasPaused = swap.kind === "conflict" && (await pacing.afterConflict(deadline.signal));
      if (deadline.signal.aborted) throw deadline.error;
      stored = hasPaused ? (turn.takeRead() ?? { stored: await this.read(deadline) }).stored : swap.stored;
    }
  }

  #inTurn<T>(deadline: WaitDeadline, work: () => Promise<T>): Promise<T> {
    const working = raceAbort(this.#work, deadline.signal).then(work);
    // Also wait for the previous change: if this caller gives up early, the next one must not overtake it.
    this.#work = Promise.allSettled([this.#work, working]).then(() => undefined);
    return working;
  }

  /** Returns the newer value that another call on this object has seen, if any. A missing key has no revision to compare. */
  #overtaken(stored: Stored): { readonly kind: "overtaken"; readonly stored: Stored } | undefined {
    const latest = this.#guess?.stored;
    return stored !== undefined && revisionOf(latest) > stored.modRevision
      ? { kind: "overtaken", stored: latest }
      : undefined;
  }

  async #change(decide: Decide, deadline: WaitDeadline, onNotApplied?: () => void): Promise<bigint> {
    using turn = new WriterTurn(this.#sessions, this.name, deadline);
    const pacing = new ConflictBackoff(this.#client, turn);
    for (let failures = 0; ;) {
      if (deadline.signal.aborted) throw deadline.error;
      const isGuess = this.#guess !== undefined;
      const { stored } = this.#guess ?? { stored: await this.read(deadline) };
      const next = decide(stored);
      if (next === undefined) {
        if (!isGuess) return revisionOf(stored);
        // Without a write the server checks no compare, so decide again on a fresh read.
        this.#guess = undefined;
        continue;
      }
      const swap = await this.#write(stored, next, turn, deadline);
      if (swap?.kind === "written") return swap.revision;
      onNotApplied?.();
      if (swap === undefined) await backoff(this.#client, ++failures, deadline.signal, { maxMs: maxConflictBackoffMs });
      else if (await pacing.afterConflict(deadline.signal)) this.#guess = turn.takeRead();
    }
  }

  /** Repeats a write until the cluster has decided it. */
  async #swap(stored: Stored, next: Uint8Array, turn: WriterTurn, deadline: WaitDeadline): Promise<Swap> {
    for (let failures = 1; ; failures++) {
      if (deadline.signal.aborted) throw deadline.error;
      const swap = await this.#write(stored, next, turn, deadline);
      if (swap !== undefined) return swap;
      await backoff(this.#client, failures, deadline.signal, { maxMs: maxConflictBackoffMs });
    }
  }

  /** Returns `undefined` if the write was not applied for a reason other than a conflict, and can be sent again. */
  async #write(stored: Stored, next: Uint8Array, turn: WriterTurn, deadline: WaitDeadline): Promise<Swap | undefined> {
    this.#guess = undefined;
    const result = await this.#writer.write(
      {
        conditions: [compare(this.name).modRevision("==", stored?.modRevision ?? 0n)],
        writes: [op.put(this.name, next, { codec: bytesCodec }), ...turn.removals],
        otherwise: [op.get(this.name, { codec: bytesCodec })] as const,
      },
      deadline,
    );
    if (result.kind === "notApplied") return undefined;
    if (result.kind === "written") {
      turn.onWritten();
      this.#guess = { stored: { modRevision: result.revision, value: Uint8Array.from(next) } };
      return result;
    }
    const [current] = result.responses;
    this.#guess = { stored: current };
    // With the same revision, the compare that failed is that of the idempotency key.
    return revisionOf(current) === revisionOf(stored) ? undefined : { kind: "conflict", stored: current };
  }
}
