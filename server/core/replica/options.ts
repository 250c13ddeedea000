// The replica's dependencies and settings, and the command types that it accepts.

import type { Disk } from "../../../lib/files/disk.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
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

/** The part of a member's configuration that the replica uses. */
export interface ReplicaConfig {
  /** Raft heartbeat interval, in milliseconds. Default 100. */
  readonly heartbeatIntervalMs: number;
  /** Raft election timeout, in milliseconds. Default 1000. */
  readonly electionTimeoutMs: number;
  /** Enables Raft's Pre-Vote, which keeps a rejoining member from disrupting the leader. Default true. */
  readonly preVote: boolean;
  /** Rejects membership changes that could cause a loss of quorum. Default true. */
  readonly strictReconfigCheck: boolean;
  /** Number of applied entries that the WAL retains for lagging followers. Default 5000. */
  readonly snapshotCatchUpEntries: number;
  /** Maximum size of a client request, in bytes. Default 1.5 MiB. */
  readonly maxRequestBytes: number;
  /** Store size, in bytes, at which NOSPACE is raised; 0 for no limit. `--quota-backend-bytes`, default 2 GiB. */
  readonly quotaBytes: number;
  /** History retention of auto-compaction. Undefined disables it. Default: `adaptive`, 24 hours. */
  readonly autoCompaction: AutoCompaction | undefined;
  /**
   * Disarms the NOSPACE alarm for an exceeded quota once the store is below 90% of it, and the CORRUPT alarm once all
   * voters are intact and agree. Default true.
   */
  readonly autoDisarm: boolean;
  /** Applies that take this many milliseconds are logged. `--warning-apply-duration`, default 100. */
  readonly slowApplyMs: number;
  /** Intervals of the corruption checks and of scrubbing. */
  readonly maintenanceIntervals: MaintenanceIntervals;
  /** How long a simple token stays valid after its last use, in milliseconds. Default: 5 minutes. */
  readonly authTokenTtlMs: number;
}

export interface ReplicaOptions {
  readonly config: ReplicaConfig;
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
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  /** Fraction of its TTL by which a lease is extended to allow for clock drift. Default: 0.1. */
  readonly leaseSlack?: number | undefined;
  /** Whether a member with a diverged history of this cluster is running. */
  readonly hasDivergedPeer: () => boolean;
  /** Whether a watcher of this member may be waiting for the command in a log entry. */
  readonly isAwaited: (data: Uint8Array) => boolean;
  /** Called in order with the events of each applied command, before its proposer gets the response. */
  readonly onEvents: (batch: AppliedBatch) => void;
  readonly onRoleState: (state: RoleState) => void;
  /** Called when a snapshot or a revision bump has replaced the state, before any request reads the new state. */
  readonly onStateReplaced: () => void;
  /** Called when this member has been removed from its cluster. It should then stop. */
  readonly onRemoved: () => void;
  /** Called once on a fatal error. The process must exit. */
  readonly onFailed: (error: unknown) => void;
}

/** Commands that are stored in the log in the wire format of their request. */
export type WireCommand = Extract<Command, { kind: "put" | "delete-range" | "txn" | "compact" }>;
export type InternalCommand = Exclude<Command, WireCommand | MembershipCommand>;
