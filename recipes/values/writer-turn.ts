// Lets the writers of one value take turns, instead of retrying at random times.
//   <name>/receipts/turns/<lease>-<random>   a leased key for each waiting writer, in the order of their create revisions
// A turn only decides when a writer tries. Compare-and-swap still decides whether it writes, so a turn may begin early for
// any reason, and writers that take no turns are safe. Every wait is therefore brief, and no failure here fails a call.

import { bytesCodec, type Client, compare, type KeyValue, type Op, op, QuorateError } from "../../sdk/index.ts";
import type { WaitDeadline } from "../internal/waiting.ts";
import { uniquePart } from "../ownership/contenders.ts";
import type { Sessions } from "../session/session-source.ts";

/** The state of the value's key when a turn began. */
interface TurnRead {
  readonly stored: KeyValue<Uint8Array> | undefined;
}

/** A waiting read lasts 250 ms. A writer makes one for this many earlier writers, so that a slow queue keeps its order. */
const writersPerWait = 8;
const maxWaits = 4;
/** Limits each request, so that an unresponsive member delays a writer not much longer than a backoff would. */
const requestTimeoutMs = 1000;
const ownAndPredecessor = { codec: bytesCodec, sort: { by: "createRevision", order: "descending" }, limit: 2 } as const;

/** The turn of one call. Disposing of it passes the turn on, unless the call's write has done so. */
export class WriterTurn implements Disposable {
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #name: string;
  readonly #deadline: WaitDeadline;
  #hasTried = false;
  /** The own key, while it may exist. */
  #key: string | undefined;
  #removals: readonly Op<unknown>[] = [];
  #read: TurnRead | undefined;

  constructor(sessions: Sessions, name: string, deadline: WaitDeadline) {
    this.#client = sessions.client;
    this.#sessions = sessions;
    this.#name = name;
    this.#deadline = deadline;
  }

  /** The deletes that pass the turn on. They belong in the txn that writes the value, so the next writer reads its result. */
  get removals(): readonly Op<unknown>[] {
    return this.#removals;
  }

  /** Waits for the earlier writers. Returns `false` if the caller must back off instead, as on etcd and from its second call. */
  async wait(): Promise<boolean> {
    if (this.#hasTried || !this.#client.txn().canWait) return false;
    this.#hasTried = true;
    try {
      this.#read = await this.#joinAndWait();
    } catch (error) {
      // The caller checks its deadline, and its next write reports a lasting error.
      if (!(error instanceof QuorateError)) throw error;
    }
    return this.#read !== undefined;
  }

  /** Returns the value with which the turn began, once. */
  takeRead(): TurnRead | undefined {
    const read = this.#read;
    this.#read = undefined;
    return read;
  }

  /** Reports that a txn with {@link removals} was applied. */
  onWritten(): void {
    this.#key = undefined;
  }

  [Symbol.dispose](): void {
    // If the delete fails, the next writer deletes the key after its wait, or the key expires with its session.
    if (this.#key !== undefined) this.#client.kv.delete(this.#key).catch(() => undefined);
  }

  async #joinAndWait(): Promise<TurnRead | undefined> {
    const client = this.#client;
    const options = { signal: this.#deadline.signal, timeout: requestTimeoutMs };
    const { id: leaseId } = await this.#sessions.get(options.signal);
    const prefix = `${this.#name}/receipts/turns/`;
    const key = (this.#key = prefix + uniquePart(client, leaseId));
    const readValue = op.get(this.#name, { codec: bytesCodec });
    const join = client.txn().then(op.put(key, "", { leaseId }), op.list({ prefix }, ownAndPredecessor), readValue);
    const [, queue, stored] = (await join.commit(options)).responses;
    this.#removals = [op.delete(key)];
    const predecessor = queue!.items[1];
    if (predecessor === undefined || predecessor.leaseId === 0n) return { stored };
    const read = client
      .txn()
      .if(compare(predecessor.keyBytes).createRevision("!=", predecessor.createRevision))
      .then(readValue);
    for (let waits = Math.min(maxWaits, Math.ceil(queue!.count / writersPerWait)); waits > 0; waits--) {
      const result = await read.commitWaiting(options, { isMonotonic: true });
      if (result === undefined) return undefined;
      if (result.succeeded) return { stored: result.responses[0] };
    }
    // The predecessor may have crashed, and its key would then delay every later writer until its session ends.
    this.#removals = [op.delete(key), op.delete(predecessor.keyBytes)];
    return undefined;
  }
}
