// What a replica is made of and set to, and the kinds of commands it takes.
import type { Clock } from "../lib/clock.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { Metrics } from "../lib/metrics.ts";
import type { Random } from "../lib/random.ts";
import type { RaftOptions } from "../raft/config.ts";
import type { ConfState, RoleState } from "../raft/types.ts";
import type { Command, MembershipCommand } from "../state/command.ts";
import type { AppliedBatch } from "../state/mvcc/events.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { Backend } from "../storage/backend.ts";
import type { LogStore } from "../wal/log-store.ts";
import type { SnapshotStore } from "../wal/snapshot-store.ts";
import type { UpkeepTimes } from "./maintenance/maintenance-intervals.ts";
import type { ReceivedSnapshot } from "./snapshot/snapshotter.ts";
import type { PeerAddress, Transport } from "./transport.ts";

/** The replica's part of the memory budget. */
export interface ReplicaMemory {
  readonly raft: Pick<RaftOptions, "uncommittedBytesMax" | "applyingBytesMax" | "inflightBytesMax">;
  /** Above this, applying pauses until the store's write buffer has been flushed. */
  readonly writeBufferBytesMax: number;
  /** The largest response that a write may build now. */
  readonly responseBytesMax: () => number;
}

export interface ReplicaOptions {
  /** Default: each part's own limit, and none for responses. */
  readonly memory?: ReplicaMemory | undefined;
  readonly memberId: bigint;
  /** The membership as of the applied index, or of `unfinished`. */
  readonly confState: ConfState;
  /** Where to find other members before the state says who they are: a new one starts with nothing. */
  readonly initialPeers: readonly PeerAddress[];
  readonly machine: StateMachine;
  readonly backend: Backend;
  readonly log: LogStore;
  readonly disk: Disk;
  /** The member's directory on the data volume. */
  readonly folder: string;
  readonly snapshots: SnapshotStore;
  /** The snapshot that the log begins with, where an earlier life did not come to install it. */
  readonly unfinished: ReceivedSnapshot | undefined;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  /** What a lease lives longer than its TTL, for clocks that run apart, as a part of it. Default: a tenth. */
  readonly leaseSlack?: number;
  /** Largest command that is taken, in bytes. */
  readonly requestBytesMax: number;
  /** Bytes that the store may use; 0 or less for no limit. */
  readonly quotaBytes: number;
  /** Entries kept in the log behind the last flush, for followers that fall behind. */
  readonly catchUpEntries: number;
  /** Commands that take this long to apply are reported. Default: 100. */
  readonly slowApplyMs?: number;
  /** Refuse changes of membership that could cost the quorum. */
  readonly strictReconfigCheck: boolean;
  /** Ask whether an election can be won before starting one. */
  readonly preVote: boolean;
  /** When the store is compared and looked through; by default as in maintenance.ts. */
  readonly upkeepTimes?: UpkeepTimes;
  /** How long a login counts after its last use on this member. */
  readonly authTokenTtlMs: number;
  /** Whether a member runs that has another history of this cluster. */
  readonly meetsOtherHistory: () => boolean;
  /** Called with every batch of changes, in order, before whoever made them is answered. */
  readonly onEvents: (batch: AppliedBatch) => void;
  readonly onRoleState: (state: RoleState) => void;
  /** Called when a snapshot has taken the place of the state, before anybody reads it. */
  readonly onStateReplaced: () => void;
  /** Called once when this member was removed from its cluster; it should stop. */
  readonly onRemoved: () => void;
  /** Called once when this member cannot go on; the process must stop. */
  readonly onFailed: (error: unknown) => void;
}

/** Commands whose request is logged as it came over the wire. */
export type WireCommand = Extract<Command, { kind: "put" | "delete-range" | "txn" | "compact" }>;
export type InternalCommand = Exclude<Command, WireCommand | MembershipCommand>;
