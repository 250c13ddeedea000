// Refuses answers that cannot be right: from another cluster, or from a store that is older than what this client has
// already seen. Both happen when a member is wiped, restored or its address reused, and both would otherwise look fine.
//
// An older revision alone proves nothing, since a member may lag behind the others: it is asked what its cluster agrees
// on. Only a member that has that from its cluster, and still is behind, has another store.
import { type ResponseHeader, TxnRequest, TxnResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Connection, UnaryOptions } from "../connection/connection.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import { type Outcome, StoreMismatchError } from "../errors.ts";
import { monotonicMs } from "../internal/abort.ts";
import { sleep } from "../internal/sleep.ts";
import { kvMethods } from "./methods.ts";
import { isTransient, isUnprocessed } from "./server-errors.ts";

/**
 * An empty txn in a txn. It goes through the log, so the revision in its answer is not older than anything that was seen
 * before; it changes nothing and takes no right to any key.
 */
const question = TxnRequest.encode({
  compare: [],
  success: [{ request: { $case: "requestTxn", value: { compare: [], success: [], failure: [] } } }],
  failure: [],
}).finish();

export class Guards {
  #clusterId: bigint | undefined;
  #revision = 0n;
  #generation = 0;
  #replacedBecause: StoreMismatchError | undefined;

  /** The cluster that this client talks to: the one that answered first. */
  get clusterId(): bigint | undefined {
    return this.#clusterId;
  }

  /** Highest store revision that any answer or event has carried. */
  get revision(): bigint {
    return this.#revision;
  }

  /**
   * Counts the stores that this client has gone on with. What was asked of one of them, or read from it, must not meet
   * the next.
   */
  get generation(): number {
    return this.#generation;
  }

  /** Goes on with the store that `refusal` speaks of. Nothing that was learned of the last one holds. */
  follow(refusal: StoreMismatchError): void {
    this.#generation += 1;
    this.#replacedBecause = refusal;
    // Not left open: a member that still has the old store must not be the first to answer.
    this.#clusterId = refusal.found.clusterId;
    this.#revision = refusal.found.revision;
  }

  /** Throws {@link StoreMismatchError} when the store was replaced since `generation`. */
  checkGeneration(generation: number, outcome: Outcome): void {
    if (generation === this.#generation) return;
    const { code, message, found, endpoint } = this.#replacedBecause!;
    const text = `the store was replaced meanwhile: ${message}`;
    throw new StoreMismatchError(code as "CLUSTER_MISMATCH", text, found, {
      outcome,
      endpoint,
      retryable: outcome !== "applied",
    });
  }

  /** Checks the header of an answer and learns from it. Throws {@link StoreMismatchError} for another cluster. */
  check(header: ResponseHeader | undefined, endpoint: string, outcome: Outcome): void {
    // Some answers (Defragment, MoveLeader) carry no header.
    if (header === undefined) return;
    if (header.clusterId !== 0n) {
      this.#clusterId ??= header.clusterId;
      if (header.clusterId !== this.#clusterId) {
        throw new StoreMismatchError(
          "CLUSTER_MISMATCH",
          `${endpoint} belongs to cluster ${header.clusterId.toString(16)}, expected ${this.#clusterId.toString(16)}`,
          header,
          { endpoint, outcome },
        );
      }
    }
    this.see(header.revision);
  }

  /** Learns a revision from an event. */
  see(revision: bigint): void {
    if (revision > this.#revision) this.#revision = revision;
  }

  /**
   * Asks a member that is behind `revisionSeen` whether its store is another one: the {@link StoreMismatchError} if it proves to
   * be. `undefined` for one that merely lags, and for one that cannot tell now.
   */
  async prove(
    connection: Connection,
    revisionSeen: bigint,
    outcome: Outcome,
    options: UnaryOptions,
  ): Promise<StoreMismatchError | undefined> {
    const header = await agreedHeader(connection, options);
    if (header === undefined || header.revision >= revisionSeen) return undefined;
    const { url: endpoint } = connection.address;
    return new StoreMismatchError(
      "REVISION_REGRESSED",
      `${endpoint} is at revision ${header.revision}, but revision ${revisionSeen} had been seen before: its data is older`,
      header,
      { endpoint, outcome },
    );
  }
}

/** True for an answer that speaks of the store as it was before `revisionSeen`. Some do not speak of the store. */
export const isBehind = (header: ResponseHeader | undefined, revisionSeen: bigint): boolean =>
  header !== undefined && header.revision !== 0n && header.revision < revisionSeen;

/** What the member's cluster agrees on; `undefined` where it cannot say. */
export async function agreedHeader(connection: Connection, options: UnaryOptions): Promise<ResponseHeader | undefined> {
  const endMs = monotonicMs() + options.timeoutMs;
  for (let patienceMs = firstPatienceMs; ; patienceMs *= 2) {
    const timeoutMs = Math.min(patienceMs, endMs - monotonicMs());
    if (timeoutMs <= 0) return undefined;
    try {
      return TxnResponse.decode(await connection.unary(kvMethods.txn.path, question, { ...options, timeoutMs })).header;
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      // A member that has just started may lose the question while a leader is elected, and answer the next one at once.
      const mayAnswer = error.status === grpcStatus.deadlineExceeded || isTransient(error);
      if (!mayAnswer || isUnprocessed(error) || !connection.isUsable) return undefined;
      await sleep(pauseMs, options.signal, { ref: false });
    }
  }
}

const firstPatienceMs = 500;
const pauseMs = 50;
