// Sends the acknowledgements that are waiting, and the claims of their successors, as one transaction. It is
// sent once. Whatever it leaves undone or unconfirmed, each item and each claim then handles alone.

import type { Client, Op, Txn, TxnResult } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { isUnconfirmed } from "../errors.ts";
import type { Session } from "../session/session.ts";
import type { Outcome, PendingClaim } from "./pending-claim.ts";
import { maxClaimsPerTxn } from "./token.ts";

type AnyTxn = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

interface Pair {
  readonly acknowledgement: AnyTxn;
  readonly claim: PendingClaim;
}

interface Batch {
  readonly session: Session;
  readonly pairs: Pair[];
  readonly committed: PromiseWithResolvers<boolean>;
}

/** A pair has up to 8 operations, and the default of `--max-txn-ops` is 128. */
const maxPairs = Math.min(15, maxClaimsPerTxn);
/**
 * A batch that is not full waits while this many are in flight. Otherwise workers that have once fallen out of step would
 * keep sending one pair each.
 */
const maxInFlight = 4;

export class JointCommits {
  readonly #client: Client;
  #open: Batch | undefined;
  #inFlight = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  /** Resolves with whether the acknowledgement was applied. It is not if any other in its transaction has lost its item. */
  commit(session: Session, acknowledgement: AnyTxn, claim: PendingClaim): Promise<boolean> {
    if (this.#open?.session !== session) this.#flush();
    if (this.#open === undefined) {
      this.#open = { session, pairs: [], committed: Promise.withResolvers() };
      this.#client.clock.nextTurn(() => this.#flushIfBelowLimit());
    }
    const { pairs, committed } = this.#open;
    if (pairs.push({ acknowledgement, claim }) === maxPairs) this.#flush();
    return committed.promise;
  }

  #flushIfBelowLimit(): void {
    if (this.#inFlight < maxInFlight) this.#flush();
  }

  #flush(): void {
    const batch = this.#open;
    this.#open = undefined;
    batch?.committed.resolve(runDetached(() => this.#send(batch)));
  }

  async #send({ session, pairs }: Batch): Promise<boolean> {
    const claims = pairs.map(({ claim }) => claim);
    const acknowledgements = pairs.map(({ acknowledgement }) => acknowledgement.parts);
    const claiming = this.#client
      .txn()
      // Neighbors share most of their conditions.
      .if(...new Set(claims.flatMap((claim) => [...claim.conditions, ...claim.ifNext])))
      .then(...claims.flatMap((claim) => claim.writes));
    const txn = this.#client
      .txn()
      .if(...acknowledgements.flatMap(({ compares }) => compares))
      .then(...acknowledgements.flatMap(({ success }) => success), claiming.asOp());
    const report = (outcome: Outcome): void => {
      for (const [position, claim] of claims.entries()) claim.onJointOutcome(outcome, position);
    };
    this.#inFlight += 1;
    try {
      const { succeeded, revision, responses } = await txn.commit({ signal: session.ended });
      const isClaimed = succeeded && (responses.at(-1) as TxnResult<[], []>).succeeded;
      report(isClaimed ? revision : "notApplied");
      return succeeded;
    } catch (error) {
      report(isUnconfirmed(error) ? "unknown" : "notApplied");
      throw error;
    } finally {
      this.#inFlight -= 1;
      // By the next turn, the workers of this batch may have joined the one that waits.
      if (this.#open !== undefined) this.#client.clock.nextTurn(() => this.#flushIfBelowLimit());
    }
  }
}
