// Applies transactions exactly once, even if responses are lost.
//   <prefix>/<lease>-<random>   leased idempotency key: the ID of this writer's last transaction
// Each transaction writes its ID to the key, conditional on the key's previous revision. After a lost response, the
// stored ID shows whether the transaction was applied. If it was not, the key is overwritten, so that a delayed request
// fails its compare.

import { randomUuid } from "../../lib/random.ts";
import { type Client, type Compare, compare, type Op, type OpResults, op, QuorateError } from "../../sdk/index.ts";
import { SessionLostError, unconfirmedError } from "../errors.ts";
import { commitSettled } from "../internal/settled-commit.ts";
import { isRetryable, type WaitDeadline } from "../internal/waiting.ts";
import { lenientText } from "../ownership/contenders.ts";
import { retryInSession } from "../ownership/session-retry.ts";
import type { Sessions } from "../session/session-source.ts";
import { acquireIdempotencyKey, type IdempotencyKey, releaseIdempotencyKey } from "./idempotency-keys.ts";

type Ops = readonly Op<unknown>[];

/** A transaction: `writes` run if all `conditions` hold, and the reads in `otherwise` run if not. */
export interface IdempotentWrite<Else extends Ops> {
  readonly conditions: readonly Compare[];
  readonly writes: Ops;
  readonly otherwise: Else;
}

/**
 * Outcome of a write.
 * - `written`: applied exactly once.
 * - `rejected`: a condition failed; nothing was changed.
 * - `notApplied`: the request was not applied and never will be. It is safe to retry.
 */
export type WriteResult<Else extends Ops> =
  | { readonly kind: "written"; readonly revision: bigint }
  | { readonly kind: "rejected"; readonly responses: OpResults<Else> }
  | { readonly kind: "notApplied" };

export class IdempotentWriter {
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #name: string;
  readonly #place: string;

  /** `name` is used in error messages. Idempotency keys are stored under `prefix`. */
  constructor(client: Client, sessions: Sessions, name: string, place: string) {
    this.#client = client;
    this.#sessions = sessions;
    this.#name = name;
    this.#place = place;
  }

  /**
   * Commits the transaction and determines its outcome.
   *
   * @throws {IndeterminateError} The session ended before the outcome could be determined. If `deadline` did, the error
   *   is the deadline's, with an unknown outcome.
   * @throws {QuorateError} A permanent error occurred, such as permission denied.
   */
  async write<Else extends Ops>(wanted: IdempotentWrite<Else>, deadline: WaitDeadline): Promise<WriteResult<Else>> {
    const session = await this.#sessions.get(deadline.signal, deadline.onError);
    const idempotencyKey = acquireIdempotencyKey(session, this.#place);
    try {
      return await this.#commit(wanted, idempotencyKey, deadline);
    } finally {
      releaseIdempotencyKey(idempotencyKey);
    }
  }

  async #commit<Else extends Ops>(
    wanted: IdempotentWrite<Else>,
    idempotencyKey: IdempotencyKey,
    deadline: WaitDeadline,
  ): Promise<WriteResult<Else>> {
    const { session, key } = idempotencyKey;
    const id = randomUuid(this.#client.random);
    const txn = this.#client
      .txn()
      .if(...wanted.conditions, compare(key).modRevision("==", idempotencyKey.revision))
      .then(op.put(key, id, { leaseId: session.id }), ...wanted.writes)
      .else(op.get(key, { codec: lenientText }), ...wanted.otherwise);
    try {
      const result = await commitSettled(txn, deadline.cleanupSignal);
      if (result.succeeded) {
        idempotencyKey.revision = result.revision;
        return { kind: "written", revision: result.revision };
      }
      const [receipt, ...responses] = result.responses;
      idempotencyKey.revision = receipt?.modRevision ?? 0n;
      // A proxy or middleware has sent the request twice, and this is the response to the second copy.
      if (receipt?.value === id) return { kind: "written", revision: receipt.modRevision };
      return { kind: "rejected", responses: responses as unknown as OpResults<Else> };
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      if (error.outcome === "unknown") return this.#settle(id, idempotencyKey, deadline, error);
      if (error.code === "LEASE_NOT_FOUND") session.markNotFound(error.message, error);
      else if (!isRetryable(error)) throw error;
      else deadline.onError(error);
      return { kind: "notApplied" };
    }
  }

  async #settle(
    id: string,
    idempotencyKey: IdempotencyKey,
    deadline: WaitDeadline,
    cause: unknown,
  ): Promise<{ readonly kind: "written"; readonly revision: bigint } | { readonly kind: "notApplied" }> {
    const { session, key } = idempotencyKey;
    idempotencyKey.unanswered = "unknown";
    const bar = this.#client
      .txn()
      .if(compare(key).modRevision("==", idempotencyKey.revision))
      .then(op.put(key, randomUuid(this.#client.random), { leaseId: session.id }))
      .else(op.get(key, { codec: lenientText }));
    try {
      const result = await retryInSession(session, deadline, (signal) => commitSettled(bar, signal));
      const receipt = result.succeeded ? undefined : result.responses[0];
      idempotencyKey.revision = receipt?.modRevision ?? result.revision;
      idempotencyKey.unanswered = "known";
      return receipt?.value === id ? { kind: "written", revision: receipt.modRevision } : { kind: "notApplied" };
    } catch (error) {
      const reason = error instanceof SessionLostError ? error.message : "no response from the cluster";
      throw unconfirmedError(error, `failed to determine the outcome of a write to ${this.#name}: ${reason}`, cause);
    }
  }
}
