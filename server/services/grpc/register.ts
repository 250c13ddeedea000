// All services of a member, and the one place that says which are offered.
import { AuthDefinition, ClusterDefinition, MaintenanceDefinition } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import type { Snapshots } from "../../backup/snapshots.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { MemoryBudget } from "../../lib/memory-budget.ts";
import type { Random } from "../../lib/random.ts";
import type { Replica } from "../../replica/replica.ts";
import type { WatchHub } from "../../watch/watch-hub.ts";
import type { Accounts } from "../auth/open-accounts.ts";
import { OwnershipQueues } from "../concurrency/ownership-queues.ts";
import type { WaitingCalls } from "../concurrency/waiting-calls.ts";
import { LocalCalls } from "../local-calls.ts";
import { LocalStore } from "../local-store.ts";
import { createAuthService } from "./auth-service.ts";
import { createClusterService } from "./cluster-service.ts";
import {
  keepAliveWireDefinition,
  kvWireDefinition,
  leaseDefinition,
  leaseTimeToLiveWireDefinition,
  watchWireDefinition,
} from "./definitions.ts";
import { createElectionService } from "./election-service.ts";
import { withFieldLimits } from "./field-limits.ts";
import { Header } from "./header.ts";
import { createHealthService, type ServingState } from "./health-service.ts";
import { RpcGuard } from "./interceptor.ts";
import { createKvService } from "./kv-service.ts";
import { createKeepAliveService, createLeaseService, createLeaseTimeToLiveService } from "./lease-service.ts";
import { createLockService } from "./lock-service.ts";
import { createMaintenanceService } from "./maintenance-service.ts";
import { type OfferedService, offer } from "./offered-service.ts";
import { RangeReads } from "./range-reads.ts";
import { createWatchService } from "./watch-service.ts";

export interface ServicesOptions {
  readonly clusterId: bigint;
  readonly replica: Replica;
  /** Size of the store on disk, and the part of it that holds data. */
  readonly storeSizeBytes: () => { readonly total: number; readonly inUse: number };
  readonly meetsOtherHistory: () => boolean;
  readonly snapshots: Snapshots;
  readonly accounts: Accounts;
  readonly hub: WatchHub;
  /** Holds large responses. Default: no limit. */
  readonly responsePool?: MemoryBudget;
  readonly serving: ServingState;
  /** To be stopped before the member's doors are. */
  readonly waitingCalls: WaitingCalls;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly apiVersion: string;
  readonly txnOperationsMax: number;
  readonly requestBytesMax: number;
  readonly quotaBytes: number;
  readonly electionTimeoutMs: number;
  readonly initialClusterToken: string;
  readonly learnersMax: number;
  readonly watchProgressIntervalMs: number;
}

/** What a message may weigh beyond the request in it, as in etcd. */
export const grpcOverheadBytes = 512 * 1024;

/** The services, for any server that carries nice-grpc's. */
export function createServices(options: ServicesOptions): OfferedService[] {
  const { replica, clock, random, requestBytesMax } = options;
  const header = new Header({
    clusterId: options.clusterId,
    memberId: replica.memberId,
    raftTerm: () => replica.roleState.term,
    revision: () => replica.machine.mvcc.currentRevision,
  });
  const { access, tokens, passwords } = options.accounts;
  const guard = new RpcGuard({
    access,
    logger: options.logger,
    clock,
    // A stalled follower delivers no events, like a partitioned one. It still forwards lease renewals.
    hasLeader: (path) =>
      replica.roleState.leader !== undefined &&
      (!replica.health.isStalledFollower || path === "/etcdserverpb.Lease/LeaseKeepAlive"),
    isLearner: () => replica.isLearner,
    onDamaged: (error) => replica.upkeep.reportDamage(error),
    electionTimeoutMs: options.electionTimeoutMs,
  });
  const { txnOperationsMax } = options;
  const reads = new RangeReads(clock, options.responsePool);
  const kv = offer(
    kvWireDefinition,
    createKvService({ replica, header, guard, reads, txnOperationsMax, streamChunkBytes: requestBytesMax }),
  );
  const watch = offer(
    watchWireDefinition,
    createWatchService({
      hub: options.hub,
      header,
      guard,
      clock,
      random: random.fork("watch"),
      progressIntervalMs: options.watchProgressIntervalMs,
      fragmentBytes: requestBytesMax + grpcOverheadBytes,
    }),
  );
  const leaseOptions = {
    replica,
    header,
    guard,
    clock,
    random: random.fork("lease"),
    reads,
    // etcd grants no lease shorter than one and a half elections.
    ttlSecondsMin: Math.ceil((options.electionTimeoutMs * 1.5) / 1000),
  };
  const lease = offer(leaseDefinition, createLeaseService(leaseOptions));
  const leaseTimeToLive = offer(leaseTimeToLiveWireDefinition, createLeaseTimeToLiveService(leaseOptions));
  const keepAlive = offer(keepAliveWireDefinition, createKeepAliveService(leaseOptions));
  const cluster = offer(
    ClusterDefinition,
    createClusterService({
      replica,
      header,
      guard,
      clock,
      initialClusterToken: options.initialClusterToken,
      learnersMax: options.learnersMax,
    }),
  );
  const maintenance = offer(MaintenanceDefinition, createMaintenanceService({ ...options, header, guard }));
  const auth = offer(AuthDefinition, createAuthService({ replica, header, guard, tokens, passwords }));
  const health = offer(HealthDefinition, createHealthService(options.serving, guard));
  const store = new LocalStore(new LocalCalls([kv, watch, lease], { clock }));
  const queues = new OwnershipQueues({
    store,
    clock,
    calls: options.waitingCalls,
    authorOf: (context) => access.authorOf(context),
    currentRevision: () => header.currentRevision,
  });
  const lock = offer(LockDefinition, createLockService({ guard, store, queues }));
  const election = offer(ElectionDefinition, createElectionService({ guard, store, queues }));
  const all = [kv, watch, lease, leaseTimeToLive, keepAlive, cluster, maintenance, auth, health, lock, election];
  return all.map((service) => ({ ...service, definition: withFieldLimits(service.definition, txnOperationsMax) }));
}
