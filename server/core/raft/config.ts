// Configuration of a Raft node, its defaults and its validation.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { membersOf, normalizeConfState } from "./conf-change.ts";
import type { LogReader } from "./log-reader.ts";
import type { ConfState, HardState, MemberId, SnapshotMeta } from "./types.ts";

/** Tunable settings. All have defaults. */
export type RaftOptions = {
  /**
   * Election timeout in ticks. A follower campaigns after a random time between one and two timeouts without contact
   * from the leader; a leader steps down after one timeout without responses from a quorum. Finer ticks make split
   * votes less likely. Default: 10.
   */
  readonly electionTicks: number;
  /** Heartbeat interval in ticks. Must be well below `electionTicks`, because heartbeats can be lost. Default: 1. */
  readonly heartbeatTicks: number;
  /** Enables Pre-Vote, which keeps a member that cannot win from disrupting the leader. Default: true. */
  readonly preVote: boolean;
  /**
   * Piggybacks a new commit index on the next append or heartbeat instead of sending it separately, until the
   * application calls `announceCommit`. Followers that wait for the index still get it immediately. Default: false.
   */
  readonly holdCommits: boolean;
  /** Whether a member understands `commit-offer`, with which followers commit together with the leader. Default: none does. */
  readonly acceptsOffers: (id: MemberId) => boolean;
  /** Maximum size of the entries in one message. A larger entry is sent on its own. Default: 1 MiB. */
  readonly maxAppendBytes: number;
  /** Maximum number of unacknowledged non-empty appends per follower. Default: 256. */
  readonly maxInflightMessages: number;
  /** Maximum unacknowledged bytes per follower. The last append may exceed it. Default: 16 MiB. */
  readonly maxInflightBytes: number;
  /**
   * Maximum size of the leader's entries that have not been returned for applying, whether they lack a quorum or apply
   * is slow. Further proposals are rejected, but the first is always accepted. Also limits a follower's queue of
   * proposals to forward. Default: 64 MiB.
   */
  readonly maxUncommittedBytes: number;
  /** Maximum size of the committed entries in one `Ready`. A larger entry is returned on its own. Default: 4 MiB. */
  readonly maxApplyBytes: number;
  /** Maximum size of the entries that were returned for applying and not yet reported as applied. Default: 64 MiB. */
  readonly maxApplyingBytes: number;
  /** Maximum number of pending ReadIndex requests. Default: 10,000. */
  readonly maxReads: number;
};

/** The initial state of a node: what the application loaded from disk, or empty values for a new member. */
export type RaftConfig = Partial<RaftOptions> & {
  /** Must be non-zero. An ID may only ever be used with the same storage. */
  readonly id: MemberId;
  readonly log: LogReader;
  /**
   * Must be seeded differently after each restart: the session ID of forwarded proposals and reads is drawn from it.
   */
  readonly random: SeededRandom;
  readonly hardState: HardState;
  /**
   * The configuration at `appliedIndex`, or that of a snapshot that has yet to be installed. For a new cluster, see
   * {@link bootstrapSnapshot}.
   */
  readonly confState: ConfState;
  /**
   * The last index applied to the state machine. If it precedes the log, the log's snapshot has yet to be installed.
   */
  readonly appliedIndex: number;
  /** Permanently removed members, whose requests are ignored. Later configuration changes add to this set. */
  readonly removed?: readonly MemberId[];
};

export const defaultRaftOptions: RaftOptions = {
  electionTicks: 10,
  heartbeatTicks: 1,
  preVote: true,
  holdCommits: false,
  acceptsOffers: () => false,
  maxAppendBytes: 1024 * 1024,
  maxInflightMessages: 256,
  maxInflightBytes: 16 * 1024 * 1024,
  maxUncommittedBytes: 64 * 1024 * 1024,
  maxApplyBytes: 4 * 1024 * 1024,
  maxApplyingBytes: 64 * 1024 * 1024,
  maxReads: 10_000,
};

/**
 * Returns the initial state of a new cluster. Each initial member starts as if it had installed this snapshot: the log
 * is compacted and applied up to its index, and the hard state is `{ term, vote: undefined, commit: index }`.
 *
 * A member that joins later with an empty log therefore cannot catch up from the log alone. It is sent a snapshot,
 * which contains the configuration.
 */
export function bootstrapSnapshot(voters: readonly MemberId[], learners: readonly MemberId[] = []): SnapshotMeta {
  return { index: 1, term: 1, confState: normalizeConfState({ voters, learners }) };
}

/**
 * Fills in the defaults.
 *
 * @throws RangeError if a setting is invalid.
 */
export function resolveOptions(config: RaftConfig): RaftOptions {
  const options: RaftOptions = { ...defaultRaftOptions, ...withoutUndefined(config) };
  const limits = [
    "electionTicks",
    "heartbeatTicks",
    "maxAppendBytes",
    "maxInflightMessages",
    "maxInflightBytes",
    "maxUncommittedBytes",
    "maxApplyBytes",
    "maxApplyingBytes",
    "maxReads",
  ] as const;
  for (const name of limits)
    if (!Number.isSafeInteger(options[name]) || options[name] < 1)
      throw new RangeError(`invalid ${name}: expected a positive integer, got ${options[name]}`);
  if (options.electionTicks <= options.heartbeatTicks)
    throw new RangeError(
      `electionTicks (${options.electionTicks}) must be greater than heartbeatTicks (${options.heartbeatTicks})`,
    );
  if (config.id === 0n) throw new RangeError("member ID must not be 0");
  if (membersOf(config.confState).includes(0n)) throw new RangeError("configuration must not contain member ID 0");
  return options;
}

function withoutUndefined(config: RaftConfig): Partial<RaftOptions> {
  const given = Object.entries(config).filter(([name, value]) => name in defaultRaftOptions && value !== undefined);
  return Object.fromEntries(given);
}
