// Transactions that are carried out exactly once although answers are lost.
//   <place>/<lease>-<random>    the id of the last one by this writer, leased
// Each transaction writes its id there and demands the one before. When an answer is lost, the id tells whether the
// transaction was carried out; if it was not, the id is replaced, and then it cannot be carried out later either.
import { randomUUID } from "node:crypto";
import { type Client, ClientError, type Compare, compare, type Op, type OpResults, op } from "../../sdk/index.ts";
import { SessionLostError, UnconfirmedError } from "../errors.ts";
import { lenientText } from "../internal/ownership/contenders.ts";
import { persist } from "../internal/ownership/session-retry.ts";
import { mayPass, type Patience } from "../internal/waiting.ts";
import type { Sessions } from "../session/session-source.ts";
import { giveBackReceipts, type Receipts, takeReceipts } from "./idempotency-keys.ts";

type Ops = readonly Op<unknown>[];

/** What a transaction wants: these operations if those conditions hold, or else to know something. */
export interface ExactWrite<Else extends Ops> {
  readonly conditions: readonly Compare[];
  readonly writes: Ops;
  readonly otherwise: Else;
}

/**
 * - `written`: carried out, once;
 * - `refused`: a condition does not hold; nothing was changed;
 * - `nothing`: it did not arrive, and never will. It may be made again.
 */
export type ExactResult<Else extends Ops> =
  | { readonly kind: "written"; readonly revision: bigint }
  | { readonly kind: "refused"; readonly responses: OpResults<Else> }
  | { readonly kind: "nothing" };

export class ExactWriter {
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #name: string;
  readonly #place: string;

  /** `name` is for messages, `place` is where the ids are kept. */
  constructor(client: Client, sessions: Sessions, name: string, place: string) {
    this.#client = client;
    this.#sessions = sessions;
    this.#name = name;
    this.#place = place;
  }

  /**
   * @throws {UnconfirmedError} What became of it could not be found out: the session ended first, or `patience` did.
   * @throws {ClientError} Refused for good, for want of a permission for instance.
   */
  async write<Else extends Ops>(wanted: ExactWrite<Else>, patience: Patience): Promise<ExactResult<Else>> {
    const session = await this.#sessions.get(patience.signal, patience.onError);
    const receipts = takeReceipts(session, this.#place);
    try {
      return await this.#commit(wanted, receipts, patience);
    } finally {
      giveBackReceipts(receipts);
    }
  }

  async #commit<Else extends Ops>(
    wanted: ExactWrite<Else>,
    receipts: Receipts,
    patience: Patience,
  ): Promise<ExactResult<Else>> {
    const { session, key } = receipts;
    const id = randomUUID();
    const txn = this.#client
      .txn()
      .if(...wanted.conditions, compare(key).modRevision("==", receipts.revision))
      .then(op.put(key, id, { leaseId: session.id }), ...wanted.writes)
      .else(op.keys(key), ...wanted.otherwise);
    try {
      const result = await txn.commit({ signal: patience.settled });
      if (result.succeeded) {
        receipts.revision = result.revision;
        return { kind: "written", revision: result.revision };
      }
      const [receipt, ...responses] = result.responses;
      receipts.revision = receipt[0]?.modRevision ?? 0n;
      return { kind: "refused", responses: responses as unknown as OpResults<Else> };
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      if (error.outcome === "unknown") return this.#settle(id, receipts, patience, error);
      if (error.code === "LEASE_NOT_FOUND") session.disown(error.message, error);
      else if (!mayPass(error)) throw error;
      else patience.onError(error);
      return { kind: "nothing" };
    }
  }

  async #settle(
    id: string,
    receipts: Receipts,
    patience: Patience,
    cause: unknown,
  ): Promise<{ readonly kind: "written"; readonly revision: bigint } | { readonly kind: "nothing" }> {
    const { session, key } = receipts;
    receipts.unanswered = "unknown";
    const bar = this.#client
      .txn()
      .if(compare(key).modRevision("==", receipts.revision))
      .then(op.put(key, randomUUID(), { leaseId: session.id }))
      .else(op.get(key, { codec: lenientText }));
    try {
      const result = await persist(session, patience, (signal) => bar.commit({ signal }));
      const receipt = result.succeeded ? undefined : result.responses[0];
      receipts.revision = receipt?.modRevision ?? result.revision;
      receipts.unanswered = "known";
      return receipt?.value === id ? { kind: "written", revision: receipt.modRevision } : { kind: "nothing" };
    } catch (error) {
      const reason = error instanceof SessionLostError ? "the session ended before that could be asked" : "no answer";
      throw new UnconfirmedError(`${this.#name}: what became of a change is not known: ${reason}`, { cause });
    }
  }
}
