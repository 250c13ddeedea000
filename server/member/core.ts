// The part of a member that survives, replicates and answers: state, log, watch hub and replica, put together from the
// doors to the world outside. server.ts opens those doors onto files, sockets and the real clock; the simulator onto a
// world of its own. What listens to clients and peers is not here.
import { join } from "node:path";
import { forceNewCluster } from "../bootstrap/force-new-cluster.ts";
import {
  createGatekeeper,
  type IntroductionOptions,
  openDirectories,
  untilIntroduced,
} from "../bootstrap/register-data-dir.ts";
import type { Identity } from "../datadir/identity.ts";
import { StartError } from "../datadir/identity.ts";
import { checkNotQuarantined, liftQuarantine, SupersededError, withQuarantine } from "../datadir/quarantine.ts";
import { claimLogFolder, usualLogFolder } from "../datadir/wal-dir.ts";
import type { Clock } from "../lib/clock.ts";
import { createDeferred } from "../lib/deferred.ts";
import type { Disk } from "../lib/disk.ts";
import type { Logger } from "../lib/logger.ts";
import type { Metrics } from "../lib/metrics.ts";
import type { Random } from "../lib/random.ts";
import type { Gatekeeper } from "../peers/peer-verifier.ts";
import { bootstrapSnapshot } from "../raft/config.ts";
import { emptyConfState, noEntryId, type SnapshotMeta } from "../raft/types.ts";
import { decodeConfState, encodeConfState } from "../replica/membership/conf-state-codec.ts";
import type { ReplicaOptions } from "../replica/options.ts";
import { Replica } from "../replica/replica.ts";
import type { ReceivedSnapshot } from "../replica/snapshot/snapshotter.ts";
import type { PeerHandler, Transport } from "../replica/transport.ts";
import { WatchDriver } from "../services/watch-driver.ts";
import { StateMachine, type StateMachineOptions } from "../state/state-machine.ts";
import type { Backend, TableStore } from "../storage/backend.ts";
import { BufferedBackend } from "../storage/buffered-backend.ts";
import { LogStore, type LogStoreOptions } from "../wal/log-store.ts";
import { SnapshotStore } from "../wal/snapshot-store.ts";
import { WatchHub } from "../watch/watch-hub.ts";
import type { WatchLimits } from "../watch/watch-stream.ts";
import type { MemberMemory } from "./memory.ts";

/** The replica's settings, as the member's configuration has them. */
type ReplicaSettings = Pick<
  ReplicaOptions,
  | "heartbeatIntervalMs"
  | "electionTimeoutMs"
  | "leaseSlack"
  | "requestBytesMax"
  | "quotaBytes"
  | "catchUpEntries"
  | "slowApplyMs"
  | "strictReconfigCheck"
  | "preVote"
  | "upkeepTimes"
  | "authTokenTtlMs"
>;

/** How often it is looked whether the state has caught up after a start. */
const replayLookMs = 5;

export interface MemberCoreOptions extends ReplicaSettings {
  readonly identity: Identity;
  readonly disk: Disk;
  /** Everything the member keeps is below it, but for the store and perhaps the log. It exists, and its name is durable. */
  readonly folder: string;
  /** Where the log lies, if not below `folder`. As durable. */
  readonly logFolder?: string | undefined;
  readonly store: TableStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Sizes of the log's files and frames, and of its cache. */
  readonly log?: Pick<LogStoreOptions, "segmentBytes" | "frameBytes" | "cacheBytes">;
  readonly watchLimits?: WatchLimits;
  /** Sizes the caches and buffers, unless `log` or `watchLimits` do. Default: each has its own limit. */
  readonly memory?: MemberMemory;
  /** From where on commands are carried out in steps. */
  readonly commandSteps?: StateMachineOptions;
  /** The way to the other members. What it has to report goes to `peerHandler`, which is there once it has anything. */
  readonly createTransport: (peerHandler: () => PeerHandler, gatekeeper: Gatekeeper) => Transport;
  readonly askMembers: IntroductionOptions["askMembers"];
  /** Draws an id of 64 bits that nobody else draws, for a data directory or a history. */
  readonly drawId: () => bigint;
  /** Make a new cluster of this member alone, see force-new-cluster.ts. */
  readonly forceNewCluster: boolean;
  readonly onEvents: ReplicaOptions["onEvents"];
  readonly onRoleState: ReplicaOptions["onRoleState"];
  readonly onRemoved: () => void;
  /** Called once when the member cannot go on. */
  readonly onFailed: (error: unknown) => void;
  /** Gets what must be closed when the member stops, or when opening fails half way; the last one first. */
  readonly onOpened: (close: () => Promise<void> | void) => void;
}

export interface MemberCore {
  /** Not started yet, see {@link MemberCore.start}. */
  readonly replica: Replica;
  readonly gatekeeper: Gatekeeper;
  /** What other members bring goes here. */
  readonly peerHandler: PeerHandler;
  /**
   * Lets the member take part, once it may: one that is new waits until others know it.
   * @throws EmptiedError when they know that it had another data directory.
   */
  readonly start: () => Promise<void>;
  readonly backend: Backend;
  readonly hub: WatchHub;
}

/**
 * Opens what a member consists of, and makes it ready to be started.
 * @throws StartError LogError StorageError CorruptRecordError
 */
export async function openMemberCore(options: MemberCoreOptions): Promise<MemberCore> {
  const { identity, disk, folder, clock, random, logger, metrics, memory, onOpened } = options;
  const { logFolder = usualLogFolder(folder) } = options;
  if (!options.forceNewCluster) checkNotQuarantined(disk, folder);
  const directories = await openDirectories(disk, folder, options.drawId);
  onOpened(() => directories.close());
  await claimLogFolder(disk, folder, logFolder, directories);
  const backend: Backend = new BufferedBackend(options.store, clock);
  onOpened(() => backend.close());
  const machine = new StateMachine(backend, options.commandSteps, memory?.rangeCacheBytes);
  const beginning = beginningOf(identity);
  if (identity.initialMembers.length > 0) {
    machine.bootstrap(identity.initialMembers, beginning.index, beginning.term);
    if (machine.configuration === undefined) machine.setConfiguration(encodeConfState(beginning.confState));
  }

  const log = await LogStore.open({
    ...(memory && { cacheBytes: memory.walCacheBytes }),
    ...options.log,
    disk,
    folder: logFolder,
    clock,
    logger: logger.child("log/log-store"),
    metrics,
    random: random.fork("log"),
    bootstrap: {
      base: { index: beginning.index, term: beginning.term },
      hardState: { term: beginning.term, vote: undefined, commit: beginning.index },
    },
    onSaved: (saveId) => replica.onSaved(saveId),
    onFailed: (error) => replica.fail(error),
  });
  onOpened(() => log.close());
  const snapshots = new SnapshotStore(disk, join(folder, "snapshots"), clock);
  const unfinished = matchLogToState(log, machine, snapshots, logFolder);
  if (unfinished !== undefined)
    logger.log("info", "finishing the installation of a snapshot", { index: unfinished.meta.index });
  const applied = machine.configuration === undefined ? emptyConfState : decodeConfState(machine.configuration);
  const confState = unfinished?.meta.confState ?? applied;

  if (options.forceNewCluster) {
    const force = { ...options, log, machine, confState, directories, historyId: options.drawId() };
    if (await forceNewCluster(force)) await liftQuarantine(disk, folder);
    else checkNotQuarantined(disk, folder);
  } else await directories.setForced(false);
  const committed = log.hardState.commit;
  const caughtUp = createDeferred<void>();
  const gatekeeper = createGatekeeper(identity, confState, {
    directories,
    publishedDirectoryOf: (id) => machine.members.directoryOf(id),
    historyId: () => machine.historyId,
    wasRemoved: (id) => machine.members.wasRemoved(id),
    onSuperseded: (witness) => replica.fail(new SupersededError(witness)),
    ready: caughtUp.promise,
    clock,
    logger: logger.child("peers/gatekeeper"),
  });
  onOpened(() => gatekeeper.close());
  const watchLimits = options.watchLimits ?? memory?.watchLimits;
  const hub = new WatchHub(machine.mvcc, () => watchDriver.schedule(), watchLimits, memory?.watchPool);
  memory?.track("wal_cache", () => memory.walCacheBytes);
  memory?.track("write_buffer", () => backend.memoryBytes);
  memory?.track("range_cache", () => machine.mvcc.rangeCache.bytes);
  memory?.track("write_responses", () => machine.budget.responseBytes + machine.deletionBudget.responseBytes);
  memory?.track("watchers", () => hub.watcherBytes);
  const watchDriver = new WatchDriver(
    () => hub,
    clock,
    logger.child("services/watch-driver"),
    (error) => replica.upkeep.reportDamage(error),
  );
  onOpened(() => watchDriver.close());
  const transport = options.createTransport(() => replica.peerHandler, gatekeeper);
  const replica: Replica = new Replica({
    ...options,
    memory: memory?.replica,
    memberId: identity.memberId,
    confState,
    initialPeers: identity.initialPeers,
    machine,
    backend,
    log,
    snapshots,
    unfinished,
    transport,
    meetsOtherHistory: () => gatekeeper.meetsOtherHistory,
    onFailed: withQuarantine({ disk, folder, memberId: identity.memberId }, options.onFailed),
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
    else clock.setTimer(replayLookMs, watchReplay);
  };
  watchReplay();
  const start = async (): Promise<void> => {
    await untilIntroduced({ ...options, gatekeeper, transport, logger: logger.child("introduction") });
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
  return { replica, gatekeeper, peerHandler, start, backend, hub };
}

/** Where the log and the state of this member begin, when they have not begun yet. */
function beginningOf({ initialMembers }: Identity): SnapshotMeta {
  // One that joins later has nothing: what it needs comes from the others.
  if (initialMembers.length === 0) return { ...noEntryId, confState: emptyConfState };
  return bootstrapSnapshot(initialMembers.map(({ id }) => id));
}

/**
 * Sees that log and state speak of the same history: every gap between them means that something is missing. But for one:
 * a log may begin with a snapshot that is there and was not installed yet, which is returned.
 */
function matchLogToState(
  log: LogStore,
  machine: StateMachine,
  snapshots: SnapshotStore,
  logFolder: string,
): ReceivedSnapshot | undefined {
  const { appliedIndex: index, appliedTerm: term } = machine;
  const { resetSnapshot: meta } = log;
  const isBehind = meta !== undefined && meta.index === log.firstIndex() - 1 && meta.index > index;
  // Recovery deletes snapshot files, so it runs only in the two cases that match.
  const file = isBehind && snapshots.hasReceived(meta) ? snapshots.recover(meta) : undefined;
  if (isBehind && file !== undefined) return { meta, file };
  if (log.lastIndex() >= index && log.firstIndex() - 1 <= index && log.term(index) === term) {
    snapshots.recover(undefined);
    return undefined;
  }
  throw new StartError(
    `entry ${index} of term ${term} was applied, but the log in ${logFolder} holds ${log.firstIndex()} to ` +
      `${log.lastIndex()}: a part of it is missing or was replaced. Restore the whole folder from one backup, or ` +
      "remove this member, add it again and start it with an empty folder.",
  );
}
