// The replica's dependencies and settings, and the command types that it accepts.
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
import type { SnapshotStore } from "../wal/snapshot-store.ts";
import type { Wal } from "../wal/wal.ts";
import type { AutoCompaction } from "./maintenance/auto-compactor.ts";
import type { MaintenanceIntervals } from "./maintenance/maintenance-intervals.ts";
import type { ReceivedSnapshot } from "./snapshot/snapshotter.ts";
import type { PeerAddress, Transport } from "./transport.ts";

/** The replica's part of the memory budget. */
export interface ReplicaMemory {
  readonly raft: Pick<RaftOptions, "maxUncommittedBytes" | "maxApplyingBytes" | "maxInflightBytes">;
  /** Above this, applying pauses until the store's write buffer has been flushed. */
  readonly maxWriteBufferBytes: number;
  /** The largest response that a write may build now. */
  readonly maxResponseBytes: () => number;
}

export interface ReplicaOptions {
  /** Default: each component's own limit, and no limit for responses. */
  readonly memory?: ReplicaMemory | undefined;
  readonly memberId: bigint;
  /** Raft configuration at the applied index, or that of `unfinished`. */
  readonly confState: ConfState;
  /** Peer addresses to use while the member list is empty, as on a member that has just joined. */
  readonly initialPeers: readonly PeerAddress[];
  readonly machine: StateMachine;
  readonly backend: Backend;
  readonly wal: Wal;
  readonly disk: Disk;
  /** The member's directory on the data volume. */
  readonly dir: string;
  readonly snapshots: SnapshotStore;
  /** A snapshot that was received but not installed before the restart. The WAL starts from it. */
  readonly unfinished: ReceivedSnapshot | undefined;
  readonly transport: Transport;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  /** Fraction of its TTL by which a lease is extended to allow for clock drift. Default: 0.1. */
  readonly leaseSlack?: number;
  /** Maximum size of a command, in bytes. */
  readonly maxRequestBytes: number;
  /** Maximum size of the store, in bytes; 0 or less for no limit. */
  readonly quotaBytes: number;
  /** In `adaptive` mode, history is compacted early near the quota. Default: it is not. */
  readonly autoCompaction?: AutoCompaction | undefined;
  /** Disarms the NOSPACE alarm for an exceeded quota once the store is smaller. Default: false. */
  readonly autoDisarm?: boolean;
  /** Number of entries before the last flush that the WAL retains for lagging followers. */
  readonly catchUpEntries: number;
  /** A warning is logged if a command takes this long to apply. Default: 100. */
  readonly slowApplyMs?: number;
  /** Rejects membership changes that could cause a loss of quorum. */
  readonly strictReconfigCheck: boolean;
  /** Enables Raft's Pre-Vote. */
  readonly preVote: boolean;
  /** Default: the `maintenanceIntervals` constant. */
  readonly maintenanceIntervals?: MaintenanceIntervals;
  /** How long a simple token stays valid after its last use on this member. */
  readonly authTokenTtlMs: number;
  /** Whether a member with a diverged history of this cluster is running. */
  readonly hasDivergedPeer: () => boolean;
  /** Called in order with the events of each applied command, before its proposer gets the response. */
  readonly onEvents: (batch: AppliedBatch) => void;
  readonly onRoleState: (state: RoleState) => void;
  /** Called when a snapshot has replaced the state, before any request reads the new state. */
  readonly onStateReplaced: () => void;
  /** Called when this member has been removed from its cluster. It should then stop. */
  readonly onRemoved: () => void;
  /** Called once on a fatal error. The process must exit. */
  readonly onFailed: (error: unknown) => void;
}

/** Commands that are stored in the log in the wire format of their request. */
export type WireCommand = Extract<Command, { kind: "put" | "delete-range" | "txn" | "compact" }>;
export type InternalCommand = Exclude<Command, WireCommand | MembershipCommand>;
