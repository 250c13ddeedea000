// Tracks the log index of each unapplied proposal that this member appended as leader. If a different entry is applied
// at that index, the proposal is permanently lost, which is then known without waiting for a timeout.
import type { ProposalId } from "../../state/command-codec.ts";

export class AcceptedProposals {
  readonly #byIndex = new Map<number, ProposalId>();

  get size(): number {
    return this.#byIndex.size;
  }

  /** Records a proposal's log index. Returns the proposal that previously had this index, if any. */
  add(index: number, id: ProposalId): ProposalId | undefined {
    const replaced = this.#byIndex.get(index);
    this.#byIndex.set(index, id);
    return replaced;
  }

  /** Call for each applied entry. Returns the proposal that was expected at this index, if it was lost. */
  onApplied(index: number, id: ProposalId | undefined): ProposalId | undefined {
    const expected = this.#byIndex.get(index);
    if (expected === undefined) return undefined;
    this.#byIndex.delete(index);
    const isSame = expected.proposer === id?.proposer && expected.sequence === id.sequence;
    return isSame ? undefined : expected;
  }

  /** Stops tracking proposals up to `index`. A snapshot has replaced those entries, so their outcome is unknown. */
  forgetTo(index: number): void {
    for (const at of this.#byIndex.keys()) if (at <= index) this.#byIndex.delete(at);
  }
}
