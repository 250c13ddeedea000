// One attempt to claim an item, alone or within the acknowledgement of another.

import { type Client, type Compare, compare, type Op, op, type Txn } from "../../../sdk/index.ts";
import type { CancelSignal } from "../../../sdk/internal/abort.ts";
import { isUnconfirmed } from "../../errors.ts";
import { commitSettled } from "../../internal/settled-commit.ts";
import { WaitDeadline } from "../../internal/waiting.ts";
import { describeHolder, uniquePart } from "../../ownership/contenders.ts";
import { retryInSession } from "../../ownership/session-retry.ts";
import type { Session } from "../../session/session.ts";
import type { QueueContext } from "./context.ts";
import type { Candidate } from "./finder.ts";
import { type Claim, QueueItem } from "./item.ts";
import { type QueueLayout, recordText } from "./layout.ts";

export interface ClaimOptions {
  readonly layout: QueueLayout;
  readonly session: Session;
  /** `false` if a full prefix has rejected the marker of the layout. */
  readonly hasMarker: boolean;
  readonly runTimeoutMs: number | undefined;
  /** See {@link Claim.end}. It is also called if the item is not claimed. */
  readonly end: () => void;
}

/** The txn whose conditions, once false, stay false. `mark` is the value of the claim. */
function claimTxn(client: Client, { kv, record }: Candidate, { layout, session, hasMarker }: ClaimOptions, mark: string) {
  const text = recordText(record);
  return client
    .txn()
    .if(compare(kv.key).modRevision("==", kv.modRevision), ...(hasMarker ? [compare(layout.marker).exists()] : []))
    .then(
      op.delete(kv.key),
      ...layout.store(layout.claimed + text, record, kv.value),
      op.put(layout.claims + text, mark, { leaseId: session.id }),
    )
    .else(op.get(layout.claims + text), op.keys(layout.marker));
}

type ClaimTxn = ReturnType<typeof claimTxn>;
type ClaimResult = Awaited<ReturnType<ClaimTxn["commit"]>>;

export class PendingClaim {
  readonly #context: QueueContext;
  readonly #candidate: Candidate;
  readonly #options: ClaimOptions;
  /** Identifies the consumer, and identifies our own claim after a lost response. */
  readonly #mark: string;
  readonly #txn: ClaimTxn;
  readonly #ifNext: readonly Compare[];
  /** `unconfirmed` once a request has an unknown outcome. `rejected` if the one of {@link commitWithin} had no effect. */
  #outcome: ClaimResult | "unsent" | "unconfirmed" | "rejected" = "unsent";

  /** @param ifNext Further conditions, which can become true again. */
  constructor(context: QueueContext, candidate: Candidate, ifNext: readonly Compare[], options: ClaimOptions) {
    const { session, runTimeoutMs } = options;
    this.#context = context;
    this.#candidate = candidate;
    this.#options = options;
    this.#mark = describeHolder(session.client, uniquePart(session.client, session.id), { runTimeoutMs });
    this.#txn = claimTxn(context.client, candidate, options, this.#mark);
    this.#ifNext = ifNext;
  }

  /** Commits `outer` once, with the claim at the end of its `then` branch. Returns whether its own conditions held. */
  async commitWithin(outer: Txn<readonly Op<unknown>[], readonly Op<unknown>[]>, signal: CancelSignal) {
    try {
      const { succeeded, responses } = await outer.then(this.#txn.if(...this.#ifNext).asOp()).commit({ signal });
      this.#outcome = succeeded ? (responses.at(-1) as ClaimResult) : "rejected";
      return succeeded;
    } catch (error) {
      this.#outcome = isUnconfirmed(error) ? "unconfirmed" : "rejected";
      throw error;
    }
  }

  /**
   * Sends the claim, unless its outcome is known. Returns `undefined` if another consumer claimed the item first, or it is
   * no longer next. Waits for the outcome as long as the session lives, even if the queue is closed, so that no claimed
   * item goes unnoticed.
   */
  async complete(): Promise<Claim | undefined> {
    let claim: Claim | undefined;
    try {
      if (this.#outcome === "rejected") return undefined;
      const known = typeof this.#outcome === "object" ? this.#outcome : undefined;
      claim = this.#toClaim(known ?? (await this.#send(this.#txn.if(...this.#ifNext))));
      if (claim === undefined && this.#outcome === "unconfirmed" && this.#ifNext.length > 0) await this.#fenceOff();
      return claim;
    } finally {
      if (claim === undefined) this.#options.end();
    }
  }

  /** A late request could claim the item once it is next again. Moving the item prevents that, and keeps its place. */
  async #fenceOff(): Promise<void> {
    const claim = this.#toClaim(await this.#send(this.#txn));
    if (claim !== undefined) await new QueueItem(this.#context, claim, undefined).abandon();
  }

  async #send(txn: ClaimTxn): Promise<ClaimResult> {
    const { session } = this.#options;
    using deadline = new WaitDeadline(this.#context.client, `queue ${this.#context.name}`, { signal: session.signal });
    const onUnknown = (): void => void (this.#outcome = "unconfirmed");
    return await retryInSession(session, deadline, (signal) => commitSettled(txn, signal), onUnknown);
  }

  #toClaim(result: ClaimResult): Claim | undefined {
    let token: bigint | undefined;
    if (result.succeeded) token = result.revision;
    else if (result.responses[0]?.value === this.#mark) token = result.responses[0].createRevision;
    else if (result.responses[1].length === 0) this.#context.layout.invalidate();
    const { kv, record } = this.#candidate;
    const { layout, session, end } = this.#options;
    return token === undefined ? undefined : { record, value: kv.value, layout, session, token, end };
  }
}
