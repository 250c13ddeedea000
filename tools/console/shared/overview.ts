// Response types of the overview API. Times are ages in milliseconds rather than timestamps, because the browser's
// clock may differ from the console's.
import type { TranslatedFinding } from "./explanation.ts";
import type { BackupState } from "./security.ts";

export interface Overview {
  /** Absent until a member has responded. */
  readonly clusterId?: string | undefined;
  /** Time since the last poll. */
  readonly ageMs: number;
  /** How long the console has been polling without interruption. */
  readonly watchedMs: number;
  /** Results of the health checks, most severe first. */
  readonly findings: readonly TranslatedFinding[];
  /** False while the checks of queues, jobs, shards and services are pending, or if they could not read all of them. */
  readonly areWorkloadsChecked: boolean;
  readonly members: readonly OverviewMember[];
  /** Newest first. */
  readonly leaderChanges: readonly LeaderChange[];
  /** Number of older ones that the console has forgotten. */
  readonly omittedLeaderChanges: number;
  readonly timeline: Timeline;
  /** Absent if no member that reports metrics has a backup location. */
  readonly backups?: BackupState | undefined;
}

export interface OverviewMember {
  readonly id: string;
  /** Empty until the member has started for the first time. */
  readonly name: string;
  readonly role: "leader" | "follower" | "learner";
  readonly address: string;
  readonly version?: string | undefined;
  /** Response time of the Status RPC; absent if the RPC failed. */
  readonly responseTimeMs?: number | undefined;
  readonly outage?: Outage | undefined;
  /** Number of committed entries that the member has not applied yet. */
  readonly lag?: number | undefined;
  readonly revision?: number | undefined;
  readonly store?: StoreSize | undefined;
  /** Absent if the member's metrics endpoint is unavailable. */
  readonly keys?: number | undefined;
  readonly hasMetrics: boolean;
  /** Active alarms, such as `NOSPACE`. */
  readonly alarms: readonly string[];
}

/** Why a member is unreachable, and for how long. */
export interface Outage {
  readonly reason: string;
  readonly durationMs: number;
  /** True if the member was already unreachable at the first poll. */
  readonly isLowerBound: boolean;
}

export interface StoreSize {
  /** Size that counts against the storage quota. */
  readonly usedBytes: number;
  readonly quotaBytes?: number | undefined;
}

export interface LeaderChange {
  readonly ageMs: number;
  /** Member name, or the ID if it has none. Absent if there was no leader. */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
}

/** One sample per poll, oldest first. A missing sample is `null`. */
export interface Timeline {
  readonly agesMs: readonly number[];
  /** Rate of completed requests, summed over all members. */
  readonly requestsPerSecond: readonly (number | null)[];
  /** Request latency (p99) of the slowest member. */
  readonly latencyMs: readonly (number | null)[];
  /** WAL fsync latency (p99) of the slowest member. */
  readonly walFsyncMs: readonly (number | null)[];
  /** Status RPC response time of the slowest member. */
  readonly responseTimeMs: readonly (number | null)[];
}
