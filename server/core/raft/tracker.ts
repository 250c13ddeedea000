// Tracks the current configuration, each member's progress and the votes, and computes quorums over them.
import { assert } from "../../../lib/assert.ts";
import { membersOf, normalizeConfState } from "./conf-change.ts";
import { Progress } from "./progress.ts";
import { majorityReached, majorityVote, type VoteResult } from "./quorum.ts";
import { type ConfState, emptyConfState, type MemberId } from "./types.ts";

export type TrackerOptions = { readonly maxInflightMessages: number; readonly maxInflightBytes: number };

export class Tracker {
  readonly #options: TrackerOptions;
  #confState: ConfState = emptyConfState;
  /** Sorted by ID, so that iteration order is deterministic. */
  #members: readonly Progress[] = [];
  readonly #byId = new Map<MemberId, Progress>();
  readonly #votes = new Map<MemberId, boolean>();

  constructor(options: TrackerOptions) {
    this.#options = options;
  }

  get confState(): ConfState {
    return this.#confState;
  }

  /** Voters and learners, sorted by ID. */
  get members(): readonly Progress[] {
    return this.#members;
  }

  progress(id: MemberId): Progress | undefined {
    return this.#byId.get(id);
  }

  isVoter(id: MemberId): boolean {
    return this.#confState.voters.includes(id);
  }

  /**
   * Switches to a configuration. Existing members keep their progress. New members are probed at `next` and count as
   * active at `nowTicks`; otherwise the leader could step down before they have had time to respond.
   */
  reconfigure(confState: ConfState, next: number, nowTicks: number): void {
    const normalized = normalizeConfState(confState);
    for (const id of normalized.learners)
      assert(!normalized.voters.includes(id), () => `member ${id} is both learner and voter`);
    this.#confState = normalized;
    const members = membersOf(normalized).map(
      (id) => this.#byId.get(id) ?? new Progress({ id, next, nowTicks, ...this.#options }),
    );
    this.#adopt(members);
  }

  /** Resets all progress and votes for a new leader. */
  reset(next: number, nowTicks: number): void {
    this.#votes.clear();
    this.#adopt(this.#members.map(({ id }) => new Progress({ id, next, nowTicks, ...this.#options })));
  }

  /** Returns the highest value that a quorum of voters has reached. */
  reachedByQuorum(value: (progress: Progress) => number): number {
    return majorityReached(this.#confState.voters, (id) => {
      const progress = this.#byId.get(id);
      return progress === undefined ? 0 : value(progress);
    });
  }

  clearVotes(): void {
    this.#votes.clear();
  }

  /** Records a vote. Only a member's first vote counts. */
  recordVote(id: MemberId, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  hasVoted(id: MemberId): boolean {
    return this.#votes.has(id);
  }

  voteResult(): VoteResult {
    return majorityVote(this.#confState.voters, (id) => this.#votes.get(id));
  }

  #adopt(members: readonly Progress[]): void {
    this.#members = members;
    this.#byId.clear();
    for (const progress of members) this.#byId.set(progress.id, progress);
  }
}
