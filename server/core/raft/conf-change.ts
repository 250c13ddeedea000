// Configuration changes as pure functions from one configuration to the next. A change affects one member, so every
// majority of the old configuration overlaps every majority of the new one, and joint consensus is not needed
// (dissertation §4.1). membership.ts decides when a change may be proposed.
import type { ConfState, MemberId } from "./types.ts";

/** A configuration change, as stored in one log entry. */
export type ConfChange = {
  /**
   * `add-voter` promotes a learner and `add-learner` demotes a voter; both are idempotent. `update` leaves the
   * configuration unchanged and lets the application replicate member attributes.
   */
  readonly kind: "add-voter" | "add-learner" | "remove" | "update";
  /** A change with ID 0 is ignored. */
  readonly id: MemberId;
  /** Application data, such as member names and URLs. Opaque to Raft. */
  readonly context: Uint8Array;
};

/** Returns the configuration after a change, or undefined if it would have no voter. */
export function changeConfiguration(confState: ConfState, { kind, id }: ConfChange): ConfState | undefined {
  const voters = new Set(confState.voters);
  const learners = new Set(confState.learners);
  if (id !== 0n && kind !== "update") {
    voters.delete(id);
    learners.delete(id);
    if (kind !== "remove") (kind === "add-voter" ? voters : learners).add(id);
  }
  return voters.size === 0 ? undefined : { voters: sortIds(voters), learners: sortIds(learners) };
}

/** Returns all replication targets in ascending order: voters and learners. */
export function membersOf({ voters, learners }: ConfState): readonly MemberId[] {
  return sortIds([...voters, ...learners]);
}

/** Sorts and deduplicates the ID lists, so that equal configurations compare equal. */
export function normalizeConfState({ voters, learners }: ConfState): ConfState {
  return { voters: sortIds(voters), learners: sortIds(learners) };
}

function sortIds(ids: Iterable<MemberId>): MemberId[] {
  return [...new Set(ids)].sort((a, b) => (a < b ? -1 : a > b ? 1 : 0));
}
