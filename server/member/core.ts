// Assembles the state machine, WAL, watch hub and replica of a member from injected dependencies. server.ts supplies
// real files, sockets and time; the simulator supplies fakes. Client and peer listeners are not part of the core.
import { join } from "node:path";
import type { Disk } from "../../lib/files/disk.ts";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { SeededRandom } from "../../lib/seeded-random.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { bootstrapSnapshot } from "../core/raft/config.ts";
import { emptyConfState, noEntryId, type SnapshotMeta } from "../core/raft/types.ts";
import { decodeConfState, encodeConfState } from "../core/replica/membership/conf-state-codec.ts";
import type { ReplicaConfig, ReplicaOptions } from "../core/replica/options.ts";
import { Replica } from "../core/replica/replica.ts";
import type { ReceivedSnapshot } from "../core/replica/snapshot/snapshotter.ts";
import type { PeerHandler, Transport } from "../core/replica/transport.ts";
import { maxSummaryBytesFor } from "../core/state/mvcc/compacted-deletes.ts";
import { StateMachine, type StateMachineOptions } from "../core/state/state-machine.ts";
import { type Backend, StorageError, type TableStore } from "../core/storage/backend.ts";
import { BufferedBackend } from "../core/storage/buffered-backend.ts";
import { SnapshotStore } from "../core/wal/snapshot-store.ts";
import { Wal, type WalOptions } from "../core/wal/wal.ts";
import { WatchHub } from "../core/watch/watch-hub.ts";
import type { WatchLimits } from "../core/watch/watch-stream.ts";
import { dataFiles } from "../lib/data-files.ts";
import { forceNewCluster, hasForceFile, removeForceFile } from "../lifecycle/bootstrap/force-new-cluster.ts";
import {
  createPeerVerifier,
  openDirectories,
  type RegistrationOptions,
  waitForRegistration,
} from "../lifecycle/bootstrap/register-data-dir.ts";
import { isDamage, recordDamage } from "../lifecycle/bootstrap/repair.ts";
import type { ClusterCore } from "../lifecycle/context.ts";
import { type Identity, recordCompletion } from "../lifecycle/datadir/identity.ts";
import {
  checkNotQuarantined,
  liftQuarantine,
  SupersededError,
  withQuarantine,
} from "../lifecycle/datadir/quarantine.ts";
import { claimWalDir, defaultWalDir } from "../lifecycle/datadir/wal-dir.ts";
import type { PeerVerifier } from "../peers/peer-verifier.ts";
import type { MemberMemory } from "./memory.ts";
import { WatchDriver } from "./watch-driver.ts";

/** Interval for polling whether WAL replay has finished. */
const replayPollMs = 5;

export interface MemberCoreOptions<T extends Transport = Transport> {
  readonly config: ReplicaConfig;
  readonly identity: Identity;
  readonly disk: Disk;
  /** The member directory. It must exist, and its parent must have been fsynced. */
  readonly dir: string;
  /** The WAL directory, with the same requirements. Default: `<dir>/log`. */
  readonly walDir?: string | undefined;
  readonly store: TableStore;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  /** Overrides the WAL's segment, frame and cache sizes. */
  readonly wal?: Pick<WalOptions, "segmentBytes" | "frameBytes" | "cacheBytes"> | undefined;
  readonly leaseSlack?: ReplicaOptions["leaseSlack"];
  readonly watchLimits?: WatchLimits;
  /** Sizes caches and buffers, unless `wal` or `watchLimits` override it. Default: each component's own limit. */
  readonly memory?: MemberMemory;
  /** Thresholds above which commands are applied incrementally. */
  readonly commandSteps?: StateMachineOptions;
  /** Creates the peer transport. `peerHandler` must not be called before the core has been opened. */
  readonly createTransport: (peerHandler: () => PeerHandler, peerVerifier: PeerVerifier) => T;
  readonly fetchMembers: RegistrationOptions["fetchMembers"];
  /** Returns a unique 64-bit ID for a data directory or a history. */
  readonly randomId: () => bigint;
  /** See bootstrap/force-new-cluster.ts. */
  readonly forceNewCluster: boolean;
  readonly maxSessionTtlMs?: number | undefined;
  readonly onEvents: ReplicaOptions["onEvents"];
  readonly onRoleState: ReplicaOptions["onRoleState"];
  readonly onRemoved: () => void;
  /** Called once on a fatal error. */
  readonly onFailed: (error: unknown) => void;
  /** Registers a cleanup function. They must run in reverse order when the member stops or opening fails. */
  readonly onOpened: (close: () => Promise<void> | void) => void;
}

export interface MemberCore<T extends Transport = Transport> extends ClusterCore<T> {
  /** Receives messages and requests from peers. */
  readonly peerHandler: PeerHandler;
  /**
   * Starts the replica. A new member first waits until its data directory is registered with its peers.
   *
   * @throws DataDirMismatchError if a peer has recorded another data directory for this member.
   */
  readonly start: () => Promise<void>;
  readonly hub: WatchHub;
  /** The history that this start replaced, if it did so only because `--force-new-cluster` was left on. */
  readonly reforcedHistoryId: bigint | undefined;
}

/**
 * Opens the member's components without starting them.
 *
 * @throws StartError, WalError, StorageError, CorruptRecordError
 */
export async function openMemberCore<T extends Transport>(options: MemberCoreOptions<T>): Promise<MemberCore<T>> {
  const { config, identity, disk, dir, clock, random, logger, metrics, memory, fetchMembers, onOpened } = options;
  const { directories, backend, machine, wal, snapshots, unfinished, confState, reforcedHistoryId } = await openData(
    options,
    () => replica,
  );
  const committed = wal.hardState.commit;
  const caughtUp = Promise.withResolvers<void>();
  const peerVerifier = createPeerVerifier(identity, confState, {
    directories,
    publishedDirectoryOf: (id) => machine.members.directoryOf(id),
    historyId: () => machine.historyId,
    wasRemoved: (id) => machine.members.wasRemoved(id),
    onSuperseded: (witness) => replica.fail(new SupersededError(witness)),
    ready: caughtUp.promise,
    clock,
    logger: logger.child("peers/peer-verifier"),
  });
  onOpened(() => peerVerifier.close());
  const watchLimits = options.watchLimits ?? memory?.watchLimits;
  const hub = new WatchHub(machine.mvcc, () => watchDriver.schedule(), watchLimits, memory?.watchPool);
  if (memory !== undefined) trackMemory(memory, backend, machine, hub);
  const watchDriver = new WatchDriver(
    () => hub,
    clock,
    logger.child("services/watch-driver"),
    () => replica.maintenance.corruption,
  );
  onOpened(() => watchDriver.close());
  const transport = options.createTransport(() => replica.peerHandler, peerVerifier);
  const initialPeers = identity.initialPeers.map(({ id, peerUrls }) => ({ id, peerUrls }));
  const replica: Replica = new Replica({
    config,
    memory: memory?.replica,
    memberId: identity.memberId,
    confState,
    initialPeers,
    machine,
    backend,
    wal,
    snapshots,
    unfinished,
    transport,
    disk,
    dir,
    clock,
    random,
    logger,
    metrics,
    leaseSlack: options.leaseSlack,
    onRoleState: options.onRoleState,
    onRemoved: options.onRemoved,
    hasDivergedPeer: () => peerVerifier.hasDivergedPeer,
    onFailed: withQuarantine({ disk, dir }, (error) => {
      if (isDamage(error)) void recordDamage({ disk, dir }, error).then(options.onFailed);
      else options.onFailed(error);
    }),
    isAwaited: (data) => hub.awaits(data),
    onStateReplaced: () => hub.onStateReplaced(),
    onEvents: (batch) => {
      options.onEvents(batch);
      hub.notify(batch);
    },
  });
  onOpened(() => replica.close());
  let hasStarted = false;
  const watchReplay = (): void => {
    if (machine.appliedIndex >= committed) caughtUp.resolve();
    else clock.setTimer(replayPollMs, watchReplay);
  };
  watchReplay();
  const start = async (): Promise<void> => {
    const current = await waitForRegistration({
      identity,
      peerVerifier,
      transport,
      fetchMembers,
      clock,
      logger: logger.child("bootstrap/register-data-dir"),
    });
    // `member update` may have corrected a peer URL since this member joined.
    for (const peer of initialPeers)
      peer.peerUrls = current.find(({ id }) => id === peer.id)?.peerUrls ?? peer.peerUrls;
    hasStarted = true;
    replica.start();
  };
  const peerHandler: PeerHandler = {
    ...replica.peerHandler,
    onMessage: (message) => {
      if (hasStarted) replica.peerHandler.onMessage(message);
    },
    openSnapshot: (message) => (hasStarted ? replica.peerHandler.openSnapshot(message) : undefined),
  };
  return { replica, peerVerifier, transport, peerHandler, start, backend, hub, reforcedHistoryId };
}

/** Opens the store and the WAL, verifies that they match, and applies `--force-new-cluster`. */
async function openData(options: MemberCoreOptions, replica: () => Replica) {
  const { identity, disk, dir, clock, random, logger, metrics, memory, fetchMembers, onOpened } = options;
  const { walDir = defaultWalDir(dir) } = options;
  const isForced = options.forceNewCluster || hasForceFile(disk, dir);
  if (!isForced) checkNotQuarantined(disk, dir);
  const directories = await openDirectories(disk, dir, options.randomId);
  onOpened(() => directories.close());
  await recordCompletion(disk, dir);
  await claimWalDir(disk, dir, walDir, directories);
  const backend: Backend = new BufferedBackend(options.store, clock);
  onOpened(() => backend.close());
  const machine = new StateMachine(backend, options.commandSteps, maxSummaryBytesFor(options.config.quotaBytes));
  const bootstrap = bootstrapPositionOf(identity);
  if (identity.initialMembers.length > 0) {
    machine.bootstrap(identity.initialMembers, bootstrap.index, bootstrap.term);
    if (machine.configuration === undefined) machine.setConfiguration(encodeConfState(bootstrap.confState));
  }

  const wal = await Wal.open({
    ...(memory && { cacheBytes: memory.walCacheBytes }),
    ...options.wal,
    disk,
    dir: walDir,
    clock,
    logger: logger.child("wal/wal"),
    metrics,
    random: random.fork("log"),
    bootstrap: {
      base: { index: bootstrap.index, term: bootstrap.term },
      hardState: { term: bootstrap.term, vote: undefined, commit: bootstrap.index },
    },
    onSaved: (saveId) => replica().onSaved(saveId),
    onFailed: (error) => replica().fail(error),
  });
  onOpened(() => wal.close());
  const snapshots = new SnapshotStore(disk, join(dir, dataFiles.snapshots.name), clock);
  const unfinished = checkWalMatchesStore(wal, machine, snapshots, walDir);
  if (unfinished !== undefined)
    logger.log("info", "resuming an interrupted snapshot installation", { index: unfinished.meta.index });
  const applied = machine.configuration === undefined ? emptyConfState : decodeConfState(machine.configuration);
  const confState = unfinished?.meta.confState ?? applied;

  const isForcedAgain = isForced && directories.isForced && machine.members.list().length === 1;
  const reforcedHistoryId = isForcedAgain ? machine.historyId : undefined;
  if (isForced) {
    const force = {
      identity,
      disk,
      dir,
      wal,
      machine,
      confState,
      isInstallingSnapshot: unfinished !== undefined,
      directories,
      historyId: options.randomId(),
      maxSessionTtlMs: options.maxSessionTtlMs,
      isFromFile: !options.forceNewCluster,
      fetchMembers,
      clock,
      logger,
    };
    if (await forceNewCluster(force)) await liftQuarantine(disk, dir);
    await removeForceFile(disk, dir);
    checkNotQuarantined(disk, dir);
  } else await directories.setForced(false);
  return { directories, backend, machine, wal, snapshots, unfinished, confState, reforcedHistoryId };
}

/** Returns the initial position and configuration of a new member's WAL and state. */
function bootstrapPositionOf({ initialMembers }: Identity): SnapshotMeta {
  // A joining member starts empty and receives its state from the leader.
  if (initialMembers.length === 0) return { ...noEntryId, confState: emptyConfState };
  return bootstrapSnapshot(initialMembers.map(({ id }) => id));
}

/**
 * Verifies that the WAL contains the store's applied entry; a gap means that data was lost. The exception is a WAL that
 * starts at a snapshot that was received but not yet installed. That snapshot is returned.
 */
function checkWalMatchesStore(
  wal: Wal,
  machine: StateMachine,
  snapshots: SnapshotStore,
  walDir: string,
): ReceivedSnapshot | undefined {
  const { appliedIndex: index, appliedTerm: term } = machine;
  const { resetSnapshot: meta } = wal;
  const isBehind = meta !== undefined && meta.index === wal.firstIndex() - 1 && meta.index > index;
  // `recover` deletes snapshot files, so it runs only when the WAL and the store are consistent.
  const file = isBehind && snapshots.hasReceived(meta) ? snapshots.recover(meta) : undefined;
  if (isBehind && file !== undefined) return { meta, file };
  if (wal.lastIndex() >= index && wal.firstIndex() - 1 <= index && wal.term(index) === term) {
    snapshots.recover(undefined);
    return undefined;
  }
  throw new StorageError(
    "corrupt",
    `the store has applied entry ${index} of term ${term}, but the WAL in ${walDir} contains ${wal.firstIndex()} to ` +
      `${wal.lastIndex()}: files are missing or were replaced`,
  );
}

/** Reports the components that have their own limits to the memory budget. */
function trackMemory(memory: MemberMemory, backend: Backend, machine: Replica["machine"], hub: WatchHub): void {
  memory.track("wal_cache", () => memory.walCacheBytes);
  memory.track("write_buffer", () => backend.memoryBytes + machine.deletionBytes);
  memory.track("page_counts", () => machine.mvcc.pageCounts.bytes);
  memory.track("create_order", () => machine.mvcc.createOrder.bytes);
  memory.track("write_responses", () => machine.budget.responseBytes + machine.deletionBudget.responseBytes);
  memory.track("watchers", () => hub.watcherBytes);
  memory.track("watch_replays", () => hub.replayBytes);
}
