// Rejects responses from another cluster, or from a store older than one this client has already seen. Both happen when
// a member is wiped or restored, or its address is reused.
//
// A lower revision alone proves nothing, because the member may be lagging. A mismatch is reported only if a request
// that goes through Raft also returns the lower revision.

import { waitAtMost } from "../../lib/time/time-limit.ts";
import { sleep } from "../../lib/time/timers.ts";
import { type ResponseHeader, TxnRequest, TxnResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { LineageResponse } from "../../proto/gen/quoratepb/lineage.ts";
import type { Connection, Metadata, UnaryOptions } from "../connection/connection.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import { type Outcome, type StoreIdentity, StoreMismatchError } from "../errors.ts";
import { kvMethods } from "./methods.ts";
import { isTransient, isUnprocessed } from "./server-errors.ts";

/**
 * An empty nested txn. It goes through the Raft log, so its response has the cluster's current revision. It changes
 * nothing and needs no key permissions.
 */
const emptyTxn = TxnRequest.encode({
  compare: [],
  success: [{ request: { $case: "requestTxn", value: { compare: [], success: [], failure: [] } } }],
  failure: [],
}).finish();

export class StoreGuard {
  #clusterId: bigint | undefined;
  #lineageId: number | undefined;
  #revision = 0n;
  #generation = 0;
  #lastMismatch: StoreMismatchError | undefined;
  /** The revision check in flight on each connection, which concurrent callers share. */
  readonly #checks = new WeakMap<Connection, Promise<ResponseHeader | undefined>>();

  /** The cluster ID of the first response. */
  get clusterId(): bigint | undefined {
    return this.#clusterId;
  }

  /** The lineage ID of the first member that reported one. */
  get lineageId(): number | undefined {
    return this.#lineageId;
  }

  /** The highest revision seen in any response or event. */
  get revision(): bigint {
    return this.#revision;
  }

  /**
   * Incremented each time the client switches to a replaced store. Requests and results of one generation must not be
   * used in the next.
   */
  get generation(): number {
    return this.#generation;
  }

  /** Switches to the store described by `mismatch`, and discards what was known about the previous one. */
  follow(mismatch: StoreMismatchError): void {
    this.#generation += 1;
    this.#lastMismatch = mismatch;
    // Set now, so that a member that still has the old store cannot define the cluster ID by responding first.
    this.#clusterId = mismatch.found.clusterId;
    this.#lineageId = mismatch.found.lineageId;
    this.#revision = mismatch.found.revision;
  }

  /** Expects the same cluster as `other`. Call it before the first response. */
  inherit(other: Pick<StoreGuard, "clusterId" | "lineageId">): void {
    this.#clusterId = other.clusterId;
    this.#lineageId = other.lineageId;
  }

  /** Whether a mismatching store is a restore of the current one, and is ahead of every revision seen. */
  isRestore({ found: { lineageId, clusterId, revision } }: StoreMismatchError): boolean {
    if (this.#clusterId === undefined || clusterId === this.#clusterId || revision <= this.#revision) return false;
    // etcd has no lineage ID. A restore of its snapshot derives one from the cluster ID.
    return lineageId === (this.#lineageId ?? Number(this.#clusterId >> 32n));
  }

  /**
   * Like {@link check}, and also rejects another lineage: clusters that were started with equal flags have equal IDs.
   *
   * @param options.mayAdopt Whether this lineage becomes the expected one if none is known yet.
   */
  checkLineage({ header, lineageId }: LineageResponse, endpoint: string, options: { mayAdopt: boolean }): void {
    if (header === undefined) return;
    const found = { ...header, lineageId };
    this.#checkCluster(found, endpoint, "notApplied");
    if (options.mayAdopt) this.#lineageId ??= lineageId;
    if (this.#lineageId === undefined || lineageId === this.#lineageId) return;
    const text = `${endpoint} belongs to another cluster with the same cluster ID, or has been started again without its data`;
    const code = isBehind(header, this.#revision) ? "REVISION_REGRESSED" : "CLUSTER_MISMATCH";
    throw new StoreMismatchError(code, text, found, { endpoint, outcome: "notApplied" });
  }

  /** Throws {@link StoreMismatchError} if the store has been replaced since `generation`. */
  checkGeneration(generation: number, outcome: Outcome): void {
    if (generation !== this.#generation) throw this.replacementError(outcome);
  }

  /** The error for a request or watch that began before the last {@link follow}. */
  replacementError(outcome: Outcome): StoreMismatchError {
    const { code, message, found, endpoint } = this.#lastMismatch!;
    const text = `the store was replaced during the request: ${message}`;
    return new StoreMismatchError(code as "CLUSTER_MISMATCH", text, found, {
      outcome,
      endpoint,
      retryable: outcome !== "applied",
    });
  }

  /** Records the revision of a response header. Throws {@link StoreMismatchError} if the cluster ID differs. */
  check(header: ResponseHeader | undefined, endpoint: string, outcome: Outcome): void {
    // Some responses (Defragment, MoveLeader) have no header.
    if (header === undefined) return;
    this.#checkCluster(header, endpoint, outcome);
    this.see(header.revision);
  }

  #checkCluster(found: StoreIdentity, endpoint: string, outcome: Outcome): void {
    if (found.clusterId === 0n) return;
    this.#clusterId ??= found.clusterId;
    if (found.clusterId === this.#clusterId) return;
    const text = `${endpoint} belongs to cluster ${found.clusterId.toString(16)}, expected ${this.#clusterId.toString(16)}`;
    throw new StoreMismatchError("CLUSTER_MISMATCH", text, found, { endpoint, outcome });
  }

  /** Raises the highest seen revision. */
  see(revision: bigint): void {
    if (revision > this.#revision) this.#revision = revision;
  }

  /**
   * Checks whether a member that is behind `revisionSeen` has a different store, and returns the error if so. Returns
   * `undefined` if the member is only lagging or the check is inconclusive.
   */
  async verifyRevision(
    connection: Connection,
    revisionSeen: bigint,
    outcome: Outcome,
    options: UnaryOptions,
  ): Promise<StoreMismatchError | undefined> {
    const { clock } = connection;
    const endMs = clock.nowMs() + options.timeoutMs;
    const wait = (check: Promise<ResponseHeader | undefined>) =>
      waitAtMost(clock, check, Math.max(0, endMs - clock.nowMs()), options.signal);
    // A check that is already in flight may predate `revisionSeen`, so only the next one can prove a mismatch.
    const earlier = this.#checks.get(connection);
    if (earlier !== undefined && (await wait(earlier)) === undefined) return undefined;
    const header = (await wait(this.#sharedCheck(connection, options.metadata)))?.value;
    if (header === undefined || header.revision >= revisionSeen) return undefined;
    const { url: endpoint } = connection.address;
    return new StoreMismatchError(
      "REVISION_REGRESSED",
      `${endpoint} is at revision ${header.revision}, but revision ${revisionSeen} had been seen before: its data is older`,
      header,
      { endpoint, outcome },
    );
  }

  #sharedCheck(connection: Connection, metadata: Metadata = {}): Promise<ResponseHeader | undefined> {
    let check = this.#checks.get(connection);
    if (check === undefined) {
      const options = { metadata, timeoutMs: checkTimeoutMs };
      check = linearizableHeader(connection, options).finally(() => this.#checks.delete(connection));
      this.#checks.set(connection, check);
    }
    return check;
  }
}

/** Whether the response predates `revisionSeen`. Responses without a revision never do. */
export const isBehind = (header: ResponseHeader | undefined, revisionSeen: bigint): boolean =>
  header !== undefined && header.revision !== 0n && header.revision < revisionSeen;

/** Returns the header of a request that went through Raft, or `undefined` if the member cannot complete one in time. */
export async function linearizableHeader(
  connection: Connection,
  options: UnaryOptions,
): Promise<ResponseHeader | undefined> {
  const { clock } = connection;
  const endMs = clock.nowMs() + options.timeoutMs;
  for (let attemptTimeoutMs = firstAttemptTimeoutMs; ; attemptTimeoutMs *= 2) {
    const timeoutMs = Math.min(attemptTimeoutMs, endMs - clock.nowMs());
    if (timeoutMs <= 0) return undefined;
    try {
      return TxnResponse.decode(await connection.unary(kvMethods.txn.path, emptyTxn, { ...options, timeoutMs })).header;
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      // A member that has just started may drop the request during an election and serve the next one immediately.
      const mayAnswer = error.status === grpcStatus.deadlineExceeded || isTransient(error);
      if (!mayAnswer || isUnprocessed(error) || !connection.isUsable) return undefined;
      await sleep(clock, retryDelayMs, options.signal, { ref: false });
    }
  }
}

/** A shared check has its own timeout, because it outlives the caller that started it. */
const checkTimeoutMs = 10_000;
const firstAttemptTimeoutMs = 500;
const retryDelayMs = 50;
