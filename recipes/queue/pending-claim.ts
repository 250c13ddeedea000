// One attempt to claim an item, alone or together with an acknowledgement; see joint-commits.ts.

import { type Compare, compare, type Op, op } from "../../sdk/index.ts";
import { commitSettled } from "../internal/settled-commit.ts";
import { WaitDeadline } from "../internal/waiting.ts";
import { describeHolder, uniquePart } from "../ownership/contenders.ts";
import { retryInSession } from "../ownership/session-retry.ts";
import type { Session } from "../session/session.ts";
import type { QueueContext } from "./context.ts";
import type { Candidate } from "./finder.ts";
import type { Claim } from "./item.ts";
import { type QueueLayout, recordText } from "./layout.ts";
import { deliveryToken } from "./token.ts";

export interface ClaimOptions {
  readonly layout: QueueLayout;
  readonly session: Session;
  /** `false` if a full prefix has rejected the marker of the layout. */
  readonly hasMarker: boolean;
  readonly runTimeoutMs: number | undefined;
  /** See {@link Claim.end}. It is also called if the item is not claimed. */
  readonly end: () => void;
}

/** A number is the revision that has created the claim. */
export type Outcome = bigint | "notApplied" | "unknown";

export class PendingClaim {
  readonly candidate: Candidate;
  /** Hold while the item is available. */
  readonly conditions: readonly Compare[];
  /** Hold while an item that was read ahead is next. They can become true again. */
  readonly ifNext: readonly Compare[];
  readonly writes: readonly Op<unknown>[];
  readonly #context: QueueContext;
  readonly #options: ClaimOptions;
  readonly #claimKey: string;
  /** Identifies the consumer, and identifies our own claim after a lost response. */
  readonly #mark: string;
  /** Of the joint commit, or `unknown` after any request without a response. */
  #outcome: Outcome | undefined;
  /** In the joint commit. It is kept for a request of its own, because the joint commit may be applied first. */
  #position = 0;
  #claim: Claim | undefined;

  constructor(context: QueueContext, candidate: Candidate, ifNext: readonly Compare[], options: ClaimOptions) {
    const { kv, record, ifNotPaused } = candidate;
    const { layout, session, hasMarker, runTimeoutMs } = options;
    const text = recordText(record);
    this.#context = context;
    this.candidate = candidate;
    this.#options = options;
    this.#claimKey = layout.claims + text;
    this.#mark = describeHolder(session.client, uniquePart(session.client, session.id), {
      runTimeoutMs,
      obeysPause: true,
    });
    this.conditions = [
      compare(kv.key).modRevision("==", kv.modRevision),
      ifNotPaused,
      ...(hasMarker ? [layout.ifMarked] : []),
    ];
    this.ifNext = ifNext;
    this.writes = [
      op.delete(kv.key),
      ...layout.store(layout.claimed + text, record, kv.value),
      op.put(this.#claimKey, this.#mark, { leaseId: session.id }),
    ];
  }

  onJointOutcome(outcome: Outcome, position: number): void {
    this.#outcome = outcome;
    this.#position = position;
  }

  /** `unknown` means that a late request may still claim the item. */
  get state(): "claimed" | "unknown" | "notClaimed" {
    if (this.#claim !== undefined) return "claimed";
    return this.#outcome === "unknown" ? "unknown" : "notClaimed";
  }

  /** `undefined` if another consumer claimed the item first, it is no longer next, or the queue was paused. */
  get claim(): Claim | undefined {
    return this.#claim;
  }

  /**
   * Sends the claim, unless its outcome is known. Waits for the outcome as long as the session lives, even if the queue is
   * closed, so that no claimed item goes unnoticed.
   */
  async attempt(): Promise<void> {
    if (typeof this.#outcome === "bigint") this.#onClaimed(this.#outcome);
    else if (this.#outcome !== "notApplied") this.#onClaimed(await this.#send(this.ifNext));
  }

  /** Like {@link attempt}, whether or not the item is next. */
  async claimAnyway(): Promise<void> {
    this.#onClaimed(await this.#send([]));
  }

  /** Reports that no further request is sent. */
  end(): void {
    if (this.#claim === undefined) this.#options.end();
  }

  /** Returns the create revision of the claim, if the item is ours. */
  async #send(ifNext: readonly Compare[]): Promise<bigint | undefined> {
    const { client, name } = this.#context;
    const { layout, session } = this.#options;
    const claiming = client
      .txn()
      .if(...this.conditions, ...ifNext)
      .then(...this.writes)
      .else(op.get(this.#claimKey), op.keys(layout.marker));
    using deadline = new WaitDeadline(client, `queue ${name}`, { signal: session.signal });
    const onUnknown = (): void => void (this.#outcome = "unknown");
    const result = await retryInSession(session, deadline, (signal) => commitSettled(claiming, signal), onUnknown);
    if (result.succeeded) return result.revision;
    const [claim, markers] = result.responses;
    if (claim?.value === this.#mark) return claim.createRevision;
    if (markers.length === 0) this.#context.layout.invalidate();
    return undefined;
  }

  #onClaimed(revision: bigint | undefined): void {
    if (revision === undefined) return;
    const { kv, record } = this.candidate;
    const { layout, session, end } = this.#options;
    const token = deliveryToken(revision, this.#position);
    this.#claim = { record, value: kv.value, layout, session, revision, token, end };
  }
}
