// The composition root: builds a member from its components, starts it, and stops them in reverse order.

import { randomInt } from "node:crypto";
import { join } from "node:path";
import { onBrokenInvariant } from "../lib/assert.ts";
import { MutableLogLevel, type StructuredLogger } from "../lib/log/logger.ts";
import { preferFamilyOf } from "../lib/net/system-dual-stack.ts";
import { descriptorsInUse, maxDescriptors } from "../lib/process/system-descriptors.ts";
import { paceOptimizer } from "../lib/process/system-optimizer.ts";
import { prepareForTransfers } from "../lib/process/system-thread.ts";
import { createRandom } from "../lib/seeded-random.ts";
import type { Clock } from "../lib/time/clock.ts";
import { keepProcessAlive } from "../lib/time/keep-process-alive.ts";
import { sleepUnref } from "../lib/time/sleep.ts";
import { systemClock } from "../lib/time/system-clock.ts";
import { Snapshots } from "./backup/snapshots.ts";
import type { MemberConfig } from "./config.ts";
import type { RoleState } from "./core/raft/types.ts";
import { ReplicaError } from "./core/replica/errors.ts";
import { hostOf } from "./core/replica/membership/peer-urls.ts";
import type { Replica } from "./core/replica/replica.ts";
import { acceptedFeatureVersions } from "./core/state/feature-version.ts";
import type { TableStore } from "./core/storage/backend.ts";
import { onFailedOpen } from "./core/storage/open-guard.ts";
import { dataFiles } from "./lib/data-files.ts";
import { PrometheusMetrics } from "./lib/metrics/prometheus-metrics.ts";
import { limitGarbage } from "./lib/system/system-garbage.ts";
import { defragmentAtStart } from "./lifecycle/bootstrap/defragmentation.ts";
import { passForceFence } from "./lifecycle/bootstrap/force-fence.ts";
import { explainFailedForce } from "./lifecycle/bootstrap/force-new-cluster.ts";
import { ignoredBootstrapFlags } from "./lifecycle/bootstrap/ignored-bootstrap-flags.ts";
import {
  discardUnfinishedRestore,
  RestoreRequired,
  restoreInitialSnapshot,
} from "./lifecycle/bootstrap/initial-snapshot.ts";
import { beginHistory, publish } from "./lifecycle/bootstrap/publish.ts";
import { recordDamage } from "./lifecycle/bootstrap/repair.ts";
import { openRestoreFence, type RestoreFence } from "./lifecycle/bootstrap/restore-fence.ts";
import { CleanupStack } from "./lifecycle/cleanup-stack.ts";
import { type MemberContext, randomId } from "./lifecycle/context.ts";
import { countRun, forgetCrashes, hasCrashedRepeatedly } from "./lifecycle/datadir/crash-count.ts";
import {
  dataDirMismatchError,
  type Identity,
  recordFeatureVersion,
  recoveryAdvice,
  StartError,
} from "./lifecycle/datadir/identity.ts";
import type { Env, MemberDirs } from "./lifecycle/env.ts";
import {
  checkClusterRecord,
  replaceClusterRecord,
  startScaleDown,
  writeClusterRecord,
} from "./lifecycle/kubernetes.ts";
import type { Membership } from "./lifecycle/membership.ts";
import { rejoinIfMoved } from "./lifecycle/new-address.ts";
import { startWithRepairs } from "./lifecycle/restart.ts";
import {
  adoptPeerUrls,
  checkDerivedPeerUrls,
  checkNoOtherCluster,
  checkOwnMove,
  openMembership,
  peerUrlChecker,
} from "./lifecycle/system-membership.ts";
import { type MemberCredentials, type PeerTls, startOverNetwork } from "./lifecycle/system-start.ts";
import { type MemberAudit, openAudit } from "./member/audit.ts";
import { startAutoMaintenance } from "./member/auto-maintenance.ts";
import { certificatesOf, openTls } from "./member/certificates.ts";
import { describeCertificatesInUse } from "./member/certificates-in-use.ts";
import { createClientHttpHandler, guardMemberHttp } from "./member/client-http-handler.ts";
import { type ConnectionLimits, connectionLimits } from "./member/connection-limits.ts";
import { type MemberCore, openMemberCore } from "./member/core.ts";
import { FeatureVersionMonitor } from "./member/feature-version-monitor.ts";
import { guardLocalBackups } from "./member/local-backups.ts";
import { MemberMemory, minSharedConnections } from "./member/memory.ts";
import { describeDisks, describeMember, describeMemory, describeMoves } from "./member/metrics.ts";
import { describeOutdatedContexts } from "./member/outdated-contexts.ts";
import { RepairStatus } from "./member/repair-status.ts";
import { RevocationGuard } from "./member/revocation-guard.ts";
import { PeerListener } from "./peers/peer-listener.ts";
import { peerClientTls } from "./peers/peer-tls.ts";
import { PeerTransport } from "./peers/peer-transport.ts";
import { DataDirMismatchError } from "./peers/peer-verifier.ts";
import { PeerVersions } from "./peers/peer-versions.ts";
import { peerTimeouts } from "./peers/timeouts.ts";
import type { ManagedPki } from "./pki/managed-pki.ts";
import type { Access } from "./services/auth/access.ts";
import { type AuthComponents, createAuthComponents } from "./services/auth/auth-components.ts";
import { WaiterCleanup, WaitingCalls } from "./services/concurrency/waiting-calls.ts";
import { createDebugHandler } from "./services/debug/debug-handler.ts";
import { Profiles } from "./services/debug/profiles.ts";
import { debugVariables } from "./services/debug/variables.ts";
import type { BoundService } from "./services/grpc/bound-service.ts";
import { ServingState } from "./services/grpc/health-service.ts";
import { createServices, grpcOverheadBytes, pipelinedPaths } from "./services/grpc/register.ts";
import { createHttpRoutes } from "./services/http/routes.ts";
import { QuotaMonitor } from "./services/quota/quota-monitor.ts";
import { describeUserShares, reportUsers } from "./services/quota/user-reports.ts";
import { UserShares } from "./services/quota/user-shares.ts";
import { ConnectionMux } from "./transport/connection-mux.ts";
import { createCallMetrics } from "./transport/grpc/call-metrics.ts";
import type { CallObserver } from "./transport/grpc/call-observer.ts";
import { GrpcServer } from "./transport/grpc-server.ts";
import type { HttpHandler } from "./transport/http/http-handler.ts";
import { defaultLimits } from "./transport/limits.ts";
import { parseListenUrl } from "./transport/listen-url.ts";
import { gitSha, productVersion } from "./version.ts";

/** Options of {@link startMember}. */
export interface StartOptions {
  /** Receives all log output. Pass `silentLogger` to discard it. */
  readonly logger: StructuredLogger;
  /** Allows changing the log level at runtime from the member's machine. Default: changes have no effect. */
  readonly logLevel?: MutableLogLevel;
  /**
   * Called once on a fatal error, or if cleanup after a failed start times out. The data on disk is safe. The process
   * should exit immediately without awaiting anything, because a worker thread may be stuck.
   */
  readonly onFailed: (error: unknown) => void;
  /** Called once if the running member is removed from its cluster. It should be closed and cannot rejoin. */
  readonly onRemoved?: () => void;
  /** Cancels the start, which otherwise waits for a quorum without a time limit. No effect on a running member. */
  readonly signal?: AbortSignal;
}

/**
 * A running member.
 *
 * @experimental
 */
export interface RunningMember {
  /** Changes when the member repairs itself, which it does under a new ID. */
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** URLs of the client listeners, with the ports that were bound. */
  readonly clientUrls: readonly string[];
  /** URLs of the HTTP-only client listeners; empty unless `listenClientHttpUrls` is set. */
  readonly httpUrls: readonly string[];
  readonly metricsUrls: readonly string[];
  /** The first join token, if this start has initialized the cluster (`pki.isInit`). It expires after 24 hours. */
  readonly joinToken?: string | undefined;
  /** Shuts down gracefully: transfers leadership, drains in-flight calls and flushes the store. Idempotent. */
  close(): Promise<void>;
  /** Releases the object at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** A member with access to its replica, for in-process use. */
export interface OpenMember extends RunningMember {
  readonly replica: Replica;
}

/**
 * Graceful shutdown timeouts: for blocked lock and election calls to leave their queues, for other in-flight calls to
 * finish, and for idle connections to close.
 */
const drainMs = { queues: 2_000, calls: 5_000, idle: 700 } as const;
/** Time limit for cleanup after a failed start. */
const maxUndoMs = 10_000;
/** Deadlines and pings are timed on both ends of a connection, and only our own clients can share a test clock. */
const callClock = systemClock;

/** A member that runs for this long is not in a crash loop. */
const stableRunMs = 15 * 60_000;

/** Read once, because an upgrade may replace the files of a process that later restarts its member. */
const build = `${productVersion} ${gitSha()}`;

const removedText = "this member was permanently removed from its cluster and cannot rejoin with the same ID";

/**
 * Starts a member in this process. Resolves once it serves client requests, which requires a quorum.
 *
 * If the start fails, everything that was opened is closed again.
 *
 * @throws StartError if the configuration or the data directory is unusable.
 * @throws DataDirLockedError if another member is using the data directory or the WAL directory.
 * @throws FeatureVersionError if the cluster or the data requires a newer build.
 * @throws WalError or StorageError if the WAL or the store cannot be read, or is corrupt and cannot be repaired.
 */
export function startMember(config: MemberConfig, options: StartOptions): Promise<RunningMember> {
  return startWithRepairs((hooks) => startOrRestore(config, { ...options, ...hooks }), options);
}

async function startOrRestore(config: MemberConfig, options: StartOptions): Promise<RunningMember> {
  // Imported lazily, because other environments do not need LMDB.
  const { systemEnv } = await import("./lifecycle/system-env.ts");
  if (config.initialSnapshot !== undefined)
    await discardUnfinishedRestore(config.dataDir, systemEnv.clock, options.logger);
  try {
    return await startMemberOn(systemEnv, config, options);
  } catch (error) {
    if (!(error instanceof RestoreRequired)) throw error;
    const { logger, signal = new AbortController().signal } = options;
    await restoreInitialSnapshot(error.url, config, { clock: systemEnv.clock, logger, signal });
    return startMemberOn(systemEnv, config, options);
  }
}

/** Like {@link startMember}, with the given environment. A member that needs a repair fails, and is repaired by its next start. */
export async function startMemberOn(env: Env, config: MemberConfig, options: StartOptions): Promise<OpenMember> {
  options.signal?.throwIfAborted();
  const parts = new CleanupStack();
  // A fatal error during startup rejects the start, which would otherwise wait forever for a leader.
  const failed = Promise.withResolvers<never>();
  failed.promise.catch(() => undefined);
  // A joining member may wait for its peers before it has opened anything that keeps the process alive.
  const processRef = keepProcessAlive();
  let isStarted = false;
  let wasRemoved = false;
  const onFailed = (error: unknown): void => {
    if (isStarted) options.onFailed(error);
    else failed.reject(error);
  };
  const onRemoved = (): void => {
    // Every peer reports the removal on every connection attempt.
    if (wasRemoved) return;
    wasRemoved = true;
    if (isStarted) options.onRemoved?.();
    else failed.reject(new StartError(`${removedText}. ${recoveryAdvice}`));
  };
  options.signal?.addEventListener("abort", () => failed.reject(options.signal?.reason), { once: true });
  const logLevel = new MutableLogLevel("info");
  const building = buildMember(env, config, { logLevel, ...options, onFailed, onRemoved }, parts).then((member) => {
    isStarted = true;
    return member;
  });
  try {
    // A replica that has failed rejects requests at once, but reports the cause only when it has recorded it.
    const explained = building.catch((error: unknown) =>
      error instanceof ReplicaError && error.code.startsWith("stopped") ? failed.promise : Promise.reject(error),
    );
    return await Promise.race([explained, failed.promise]);
  } catch (error) {
    const late = systemClock.setTimer(maxUndoMs, () => options.onFailed(error));
    // Report the startup error, not a cleanup error.
    await parts.close().catch(() => undefined);
    late.cancel();
    throw error;
  } finally {
    processRef.cancel();
  }
}

/** The order of the steps is explained under "Startup order" in DESIGN.md. */
async function buildMember(
  env: Env,
  config: MemberConfig,
  { logger: rootLogger, logLevel, onFailed, onRemoved }: Required<Omit<StartOptions, "signal">>,
  parts: CleanupStack,
): Promise<OpenMember> {
  const { clock } = env;
  const random = createRandom(randomInt(2 ** 32));
  const metrics = new PrometheusMetrics({ hasOwnProcess: env.hasOwnProcess });
  parts.add(() => metrics.close());
  const audit = openAudit(config, rootLogger, clock, metrics);
  parts.add(() => audit.close());
  const { logger } = audit;
  const context: MemberContext = { env, config, random, logger, metrics, parts, onFailed };

  const dirs = await env.openDirs(config, { logger, onLost: onFailed, onOpened: (close) => parts.add(close) });
  try {
    return await buildInDirs(context, dirs, { audit, logLevel, onRemoved });
  } catch (error) {
    throw await recordDamage({ disk: env.disk, dir: dirs.dir }, error);
  }
}

async function buildInDirs(
  context: MemberContext,
  dirs: MemberDirs,
  { audit, logLevel, onRemoved }: { audit: MemberAudit; logLevel: MutableLogLevel; onRemoved: () => void },
): Promise<OpenMember> {
  const { env, config, logger, parts } = context;
  const { clock, disk } = env;
  const removal = new AbortController();
  const backupSpace = await guardLocalBackups(context, dirs.dir);
  const force = { disk, dir: dirs.dir, hasFlag: config.forceNewCluster };
  const { credentials, hasCrashed, storage, core } = await explainFailedForce(force, () =>
    openMember(context, dirs, () => {
      removal.abort();
      onRemoved();
    }),
  );
  const fence = await prepareData(context, storage, core);
  if (fence === undefined) await checkClusterRecord(context, credentials.identity);
  const opened: OpenedMember = { credentials, storage, core };
  const maxClients = storage.memory.maxConnections(servesClientTls(config));
  const connections = connectionLimits({ max: maxDescriptors(), inUse: descriptorsInUse() }, maxClients);
  const membership = await listenForPeers(context, opened, connections);
  await checkNoOtherCluster(context, credentials.identity, credentials.dialTls);
  if (fence !== undefined) await replaceClusterRecord(context, credentials.identity);
  const services = await openServices(context, opened, connections);
  const api = createClientApi(context, opened, { services, audit, logLevel });
  // The listeners open before Raft starts, so that probes can tell a member without a quorum from a dead one.
  const { clientMux, ...urls } = await listenForClients(context, opened, api, connections, credentials.pki);
  rejoinIfMoved(context, { identity: credentials.identity, tls: credentials.dialTls, core, dirs }).catch(
    context.onFailed,
  );
  await startAndCatchUp(context, opened, fence);
  if (hasCrashed) await scrubBeforeServing(core.replica);
  await writeClusterRecord(context, credentials.identity);
  await startVersionMonitor(context, opened);
  const { replica } = core;
  await adoptPeerUrls(context, replica);
  membership.start();
  const joinToken = await credentials.pki?.start(replica);
  api.onStarted();
  clientMux.onStarted();
  // Writes are the requests that all members run, so their compilers would be busy at the same time. Reads do not count,
  // so a member that serves mostly reads has the lowest threshold under any load.
  if (env.hasOwnProcess) parts.add(paceOptimizer(clock, () => replica.machine.appliedIndex));

  const { memberId, clusterId } = credentials.identity;
  const { memory } = storage;
  parts.add(await startAutoMaintenance(context, { core, memory, dirs, clusterId, randomId, backupSpace }));
  const clientUrls = config.advertiseClientUrls.length > 0 ? config.advertiseClientUrls : urls.clientUrls;
  const { directoryId } = core.peerVerifier.identity;
  await publish(replica, { id: memberId, name: config.name, clientUrls, directoryId }, { randomId, clock, logger });
  forgetCrashesWhenStable(context, dirs);
  startScaleDown(context, core, removal.signal);
  // A replacement that starts during the graceful shutdown is no copy.
  parts.add(() => void replica.health.markLeaving());
  const close = () => parts.close();
  return { memberId, clusterId, ...urls, joinToken, replica, close, [Symbol.asyncDispose]: close };
}

/** Carries out the plan of this start, and opens the data. */
async function openMember(context: MemberContext, dirs: MemberDirs, onRemoved: () => void) {
  const credentials = await startOverNetwork(context, dirs, {
    openPeerTls: () => openPeerTls(context, dirs.dir),
    openStatus: () => new RepairStatus(context, dirs.dir),
  });
  const hasCrashed = await checkAfterCrashes(context, dirs);
  const storage = await openStorage(context, dirs);
  const core = await openCore(context, credentials, storage, onRemoved);
  return { credentials, hasCrashed, storage, core };
}

const servesClientTls = ({ listenClientUrls, listenClientHttpUrls }: MemberConfig): boolean =>
  [...listenClientUrls, ...listenClientHttpUrls].some((url) => parseListenUrl(url).isTls);

interface MemberStorage {
  readonly dirs: MemberDirs;
  readonly store: TableStore;
  readonly memory: MemberMemory;
}

/** The member core, connected to real peers. */
interface NetworkedCore extends MemberCore<PeerTransport> {
  readonly versions: PeerVersions;
  /** Resolves when the member first knows a leader. */
  readonly hasLeader: Promise<void>;
}

/** What the steps that serve peers and clients build on: the data is verified, but Raft has not started. */
interface OpenedMember {
  readonly credentials: MemberCredentials;
  readonly storage: MemberStorage;
  readonly core: NetworkedCore;
}

interface ClientServices {
  readonly bound: readonly BoundService[];
  readonly access: Access;
  readonly serving: ServingState;
  readonly waitingCalls: WaitingCalls;
  readonly userShares: UserShares;
}

/** Everything that answers client requests. */
interface ClientApi {
  readonly services: ClientServices;
  readonly clientHttp: HttpHandler;
  readonly metricsHttp: HttpHandler;
  /** Records the metrics and audit events of every call. */
  readonly observer: CallObserver;
  readonly onStarted: () => void;
}

interface ClientListeners extends Pick<RunningMember, "clientUrls" | "httpUrls" | "metricsUrls"> {
  readonly clientMux: ConnectionMux;
}

async function openPeerTls(context: MemberContext, dir: string): Promise<PeerTls> {
  const { env, config } = context;
  const peerTls = await certificatesOf(config.peerTls, dir, "peer", config.listenPeerUrls, env.clock);
  const preference = preferFamilyOf(config.initialAdvertisePeerUrls.map(hostOf));
  const dialTls = peerTls && (async () => ({ ...(await peerClientTls(peerTls)), ...preference }));
  return { dialTls, listenerTls: await openTls(context, "peer", peerTls), hasCrl: peerTls?.crlFile !== undefined };
}

/** Counts this run. After repeated crashes, verifies the store's file before LMDB opens it, and returns true. */
async function checkAfterCrashes({ env, logger }: MemberContext, { dir }: MemberDirs): Promise<boolean> {
  const { disk } = env;
  const hasCrashed = hasCrashedRepeatedly(disk, dir);
  if (hasCrashed) {
    logger.log("warn", "this member has crashed repeatedly; verifying its store before it serves");
    await env.checkStore?.(dir);
    // A scrub that a supervisor interrupts is not repeated, or a member with a large store might never start.
    forgetCrashes(disk, dir);
  }
  await countRun(disk, dir);
  return hasCrashed;
}

/** Call once the member has started. A start that fails counts as a crash, because a corrupt file may be its cause. */
function forgetCrashesWhenStable({ env: { disk, clock }, parts }: MemberContext, { dir }: MemberDirs): void {
  const timer = clock.setTimer(stableRunMs, () => forgetCrashes(disk, dir));
  parts.add(() => {
    timer.cancel();
    forgetCrashes(disk, dir);
  });
}

/** A corrupt member that the others need for a quorum goes on to serve, with the CORRUPT alarm. */
async function scrubBeforeServing(replica: Replica): Promise<void> {
  const { scrubber, corruption } = replica.maintenance;
  await scrubber.run();
  await corruption.keepsRunning();
  // This throws if the member has stopped.
  replica.localBarrier();
}

/** Opens the storage engine and divides the memory budget. */
async function openStorage(
  { env, config, logger, metrics, parts }: MemberContext,
  dirs: MemberDirs,
): Promise<MemberStorage> {
  const store = await env.openStore(dirs.dir, metrics, logger.child("storage"));
  parts.add(() => store.close());
  if (env.hasOwnProcess) prepareForTransfers();
  const memory = new MemberMemory(config.memoryBudgetBytes, config.maxRequestBytes + grpcOverheadBytes);
  describeMemory(metrics, memory);
  const { total } = memory;
  const countedBytes = (): number => total.maxBytes - total.availableBytes;
  if (env.hasOwnProcess) parts.add(limitGarbage(total.maxBytes / 2, countedBytes, () => memory.nativeGarbageBytes));
  return { dirs, store, memory };
}

/** Opens the WAL, the state machine and the replica, with a transport that dials real peers. Raft is not started. */
async function openCore(
  context: MemberContext,
  credentials: MemberCredentials,
  { dirs, store, memory }: MemberStorage,
  onRemoved: () => void,
): Promise<NetworkedCore> {
  const { env, config, random, logger, metrics, parts, onFailed } = context;
  const { identity } = credentials;
  const events = metrics.counter("etcd_debugging_mvcc_events_total");
  for (const name of ["etcd_server_has_leader", "etcd_server_is_leader"]) metrics.gauge(name).set(0);
  const hasLeader = Promise.withResolvers<void>();
  const supported = acceptedFeatureVersions(config);
  const current = (): number => core.replica.machine.featureVersion;
  const versions = new PeerVersions({ supported, current, build, onFailed });
  const core: MemberCore<PeerTransport> = await openMemberCore({
    config,
    forceNewCluster: config.forceNewCluster,
    maxSessionTtlMs: config.maxSessionTtlMs,
    identity,
    disk: env.disk,
    dir: dirs.dir,
    walDir: dirs.walDir,
    wal: env.wal,
    leaseSlack: env.leaseSlack,
    store,
    memory,
    clock: env.clock,
    random,
    logger,
    metrics,
    randomId,
    fetchMembers: credentials.fetchMembers,
    createTransport: (peerHandler, peerVerifier) =>
      new PeerTransport({
        clusterId: identity.clusterId,
        ownId: identity.memberId,
        clock: env.clock,
        random: random.fork("peers"),
        logger: logger.child("peers/peer-link"),
        metrics,
        tls: credentials.dialTls,
        ownPeerUrls: () =>
          core.replica.machine.members.get(identity.memberId)?.peerUrls ?? config.initialAdvertisePeerUrls,
        advertisedUrls: config.initialAdvertisePeerUrls,
        movedMembers: config.movedMembers,
        peerVerifier,
        versions,
        timeouts: peerTimeouts(config.electionTimeoutMs),
        onUnreachable: (id) => peerHandler().onUnreachable(id),
        onRefused: (id) => peerHandler().onRefused(id),
        onConnected: (id) => peerHandler().onConnected(id),
        onRemoved: (url) => {
          credentials.pki?.retire(url, identity, core.replica.machine.members);
          peerHandler().onRemoved();
        },
      }),
    onEvents: (batch) => events.add(batch.eventCount),
    onRoleState: (state) => {
      reportRole(metrics, logger, identity, state);
      if (state.leader !== undefined) hasLeader.resolve();
    },
    onRemoved,
    onFailed,
    onOpened: (close) => parts.add(close),
  });
  parts.add(onBrokenInvariant((error) => core.replica.fail(error)));
  parts.add(onFailedOpen(join(dirs.dir, dataFiles.store.name), (error) => core.replica.fail(error)));
  return { ...core, versions, hasLeader: hasLeader.promise };
}

/** Does the work on the verified data that must precede Raft. Returns the fence of a restored data directory. */
async function prepareData(
  { env, config, logger, parts }: MemberContext,
  { dirs }: MemberStorage,
  { replica, backend }: NetworkedCore,
): Promise<RestoreFence | undefined> {
  const { memberId, machine, maintenance } = replica;
  checkOwnMove(config, memberId);
  checkDerivedPeerUrls(config, replica);
  await env.removeObsoleteStores?.(dirs.dir, logger.child("storage"));
  for (const warning of ignoredBootstrapFlags(config, machine.members.get(memberId), machine.members.list()))
    logger.log("warn", warning, { "local-member-id": memberId.toString(16) });
  await defragmentAtStart({
    sizeBytes: backend.sizeBytes(),
    thresholdMegabytes: config.defragmentThresholdMegabytes,
    defragment: () => maintenance.defragment(),
    logger: logger.child("bootstrap/defragmentation"),
  });
  const { disk, clock } = env;
  const onOpened = (close: () => Promise<void> | void): void => parts.add(close);
  const restoreLogger = logger.child("bootstrap/restore");
  const fence = await openRestoreFence({ disk, dir: dirs.dir, clock, logger: restoreLogger, onOpened });
  if (config.initialSnapshot !== undefined && fence === undefined) {
    const advice = "To restore it, move the data of all members aside. After a restore, remove the flag.";
    restoreLogger.log("warn", "--initial-snapshot is not restored, because the cluster has data", { advice });
  }
  return fence;
}

/** Opens the peer ports, which serve Raft, joining and enrollment. Returns automatic membership, not yet started. */
async function listenForPeers(
  context: MemberContext,
  { credentials, storage, core }: OpenedMember,
  connections: ConnectionLimits,
): Promise<Membership> {
  const { env, config, logger, metrics, parts } = context;
  const { identity, pki, listenerTls } = credentials;
  const { replica, transport } = core;
  const { machine } = replica;
  const tokenScope = () => ({
    nowMs: env.clock.wallMs(),
    historyId: machine.historyId,
    authority: pki?.tokenAuthority(),
  });
  const membership = openMembership(
    context,
    core,
    storage.dirs,
    identity.clusterId,
    tokenScope,
    pki,
    credentials.dialTls,
  );
  if (credentials.hasCrl) listenerTls?.onChange(() => transport.reconnect());
  const listener = new PeerListener({
    clusterId: identity.clusterId,
    ownId: identity.memberId,
    reusePort: config.reusePort,
    checksAddresses: config.verifyPeerAddresses,
    maxConnections: connections.peers,
    tls: listenerTls,
    timeouts: peerTimeouts(config.electionTimeoutMs),
    handler: core.peerHandler,
    peerVerifier: core.peerVerifier,
    versions: core.versions,
    members: () => machine.members.list(),
    protocol: pki?.enrollment(replica, tokenScope),
    onNewMember: (request) => membership.handle(request),
    onCaller: (caller) => transport.onPeerConnected(caller),
    clock: env.clock,
    logger: logger.child("peers/peer-listener"),
    metrics,
  });
  describeMoves(metrics, config, replica, (id) =>
    transport.connectedMs(id) === undefined ? listener.callerOf(id) : undefined,
  );
  for (const url of config.listenPeerUrls) await listener.listen(url);
  parts.add(() => listener.close());
  return membership;
}

/** Creates the gRPC services and the components that only they use. */
async function openServices(
  context: MemberContext,
  { credentials, storage, core }: OpenedMember,
  connections: ConnectionLimits,
): Promise<ClientServices> {
  const { identity, pki } = credentials;
  const { dirs, memory } = storage;
  const { env, config, random, logger, metrics, parts } = context;
  const { clock } = env;
  const { replica } = core;
  const snapshots = new Snapshots({
    openDump: (tables) => replica.snapshotter.openDump(tables),
    dir: dirs.spoolDir,
    clock,
    logger: logger.child("backup/snapshots"),
    onCorruption: (error) => replica.maintenance.corruption.report(error),
  });
  parts.add(() => snapshots.close());
  const auth = await openAuth(config, replica, clock);
  parts.add(() => auth.passwords.close());
  const serving = new ServingState();
  const cleanup = new WaiterCleanup({ replica, clock, logger: logger.child("services/concurrency") });
  const waitingCalls = new WaitingCalls(cleanup, memory.waitingCallsBytes);
  memory.trackLeases(() => replica.machine.leases.size);
  const quotaMonitor = new QuotaMonitor({ replica, clock, logger, metrics });
  parts.add(() => quotaMonitor.close());
  const lendable = (keptFraction: number) => memory.lendableBytes(keptFraction);
  const shares = { limits: memory.shareLimits(connections.clients), lendable };
  const userShares = new UserShares({ auth: replica.machine.auth, ...shares, clock: callClock, logger, metrics });
  parts.add(() => userShares.close());
  const listUsers = () => reportUsers(userShares, replica.machine, memory.leaseCapacity);
  describeUserShares(metrics, listUsers);
  const bound = createServices({
    config,
    clusterId: identity.clusterId,
    replica,
    checkPeerUrls: peerUrlChecker(config, replica),
    onMemberList: describeOutdatedContexts(metrics, env.clock),
    storeSizeBytes: () => core.backend.sizeBytes(),
    hasDivergedPeer: () => core.peerVerifier.hasDivergedPeer,
    snapshots,
    authComponents: auth,
    pki,
    hub: core.hub,
    responsePool: memory.transportPools.sendQuota.large,
    leaseCapacity: memory.leaseCapacity,
    serving,
    waitingCalls,
    quotaMonitor,
    listUsers,
    clock,
    random,
    metrics,
    logger: logger.child("services/grpc"),
  });
  return { bound, access: auth.access, serving, waitingCalls, userShares };
}

/** Creates the HTTP handlers of the client and metrics ports. The APIs respond with 503 until `onStarted` is called. */
function createClientApi(
  { env, config, random, logger, metrics, parts }: MemberContext,
  { credentials, storage, core }: OpenedMember,
  { services, audit, logLevel }: { services: ClientServices; audit: MemberAudit; logLevel: MutableLogLevel },
): ClientApi {
  const { identity } = credentials;
  const { dirs, memory } = storage;
  const { replica, backend, hub } = core;
  let hasStarted = false;
  const isStarting = (): boolean => !hasStarted;
  const profiles = config.enablePprof ? new Profiles(env.clock) : undefined;
  if (profiles !== undefined) parts.add(() => profiles.close());
  const callMetrics = createCallMetrics(metrics);
  metrics.beforeScrape(callMetrics.initializeSeries);
  const observer = audit.observe(callMetrics);
  const clientHttp = createClientHttpHandler({
    config,
    memory,
    access: services.access,
    services: services.bound,
    observer,
    clock: env.clock,
    random: random.fork("v2"),
    logger: logger.child("services/http"),
    clusterId: identity.clusterId,
    appliedIndex: () => replica.machine.appliedIndex,
    routes: createHttpRoutes({ replica, metrics, isStarting, apiVersion: config.apiVersion }),
    mounts: {
      debug: createDebugHandler({
        variables: () => debugVariables(replica),
        profiles,
        logLevel,
        access: services.access,
      }),
    },
    isStarting,
  });
  const metricsHttp = guardMemberHttp(
    config,
    createHttpRoutes({ replica, metrics, isStarting, apiVersion: undefined }),
  );
  describeMember(metrics, config, identity, replica, backend, hub);
  describeDisks(metrics, env.disk, dirs);
  const onStarted = (): void => {
    hasStarted = true;
  };
  return { services, clientHttp, metricsHttp, observer, onStarted };
}

/** Opens the client and metrics ports, and registers their graceful shutdown. */
async function listenForClients(
  context: MemberContext,
  { storage, core }: OpenedMember,
  { services, clientHttp, metricsHttp, observer }: ClientApi,
  connections: ConnectionLimits,
  pki: ManagedPki | undefined,
): Promise<ClientListeners> {
  const { dirs, memory } = storage;
  const { replica } = core;
  const { env, config, logger, metrics, parts } = context;
  const { reusePort, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = config;
  const received = metrics.counter("etcd_network_client_grpc_received_bytes_total");
  const sent = metrics.counter("etcd_network_client_grpc_sent_bytes_total");
  const hasHttpUrls = listenClientHttpUrls.length > 0;
  const createGrpc = (maxConnections: number): GrpcServer =>
    new GrpcServer({
      pools: memory.transportPools,
      limits: {
        ...memory.transportLimits,
        maxConnections,
        maxHandshakesPerAddress: Math.min(
          defaultLimits.maxHandshakesPerAddress,
          Math.max(minSharedConnections, Math.ceil(maxConnections / 16)),
        ),
        maxReceiveMessageBytes: config.maxRequestBytes + grpcOverheadBytes,
        maxStreams: config.maxConcurrentStreams,
      },
      keepalive: config.keepalive,
      ...(hasHttpUrls ? {} : { http: clientHttp }),
      logger: logger.child("transport/grpc-server"),
      clock: callClock,
      observer,
      onBytes: (receivedBytes, sentBytes) => {
        received.add(receivedBytes);
        sent.add(sentBytes);
      },
    });
  const grpc = createGrpc(connections.clients);
  for (const { definition, implementation } of services.bound) grpc.add(definition, implementation as never);
  grpc.addPipeline(pipelinedPaths);

  const allUrls = [...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
  const certificates = await certificatesOf(config.clientTls, dirs.dir, "client", allUrls, env.clock);
  const tls = await openTls(context, "client", certificates);
  const clock = callClock;
  const { onClientCertificate, onExpiredCertificate } = describeCertificatesInUse(metrics, replica, env.clock, pki);
  const certificateGuard = new RevocationGuard(replica.machine.settings, env.clock);
  parts.add(() => certificateGuard.close());
  const clientMux = new ConnectionMux({
    grpc,
    accounts: services.userShares,
    http: clientHttp,
    tls,
    certificateGuard,
    onClientCertificate,
    onExpiredCertificate,
    reusePort,
    isStarting: true,
    logger,
    clock,
  });
  memory.trackConnections(clientMux, servesClientTls(config));
  const metricsGrpc = createGrpc(connections.metrics);
  const metricsMux = new ConnectionMux({
    grpc: metricsGrpc,
    accounts: "none",
    http: metricsHttp,
    tls,
    certificateGuard,
    onClientCertificate,
    onExpiredCertificate,
    reusePort,
    logger,
    clock,
  });
  parts.add(async () => {
    services.serving.set(false);
    await services.waitingCalls.stop(drainMs.queues);
    await replica.leaderTransfer.transferToBest();
    await Promise.all([clientMux, metricsMux].map((mux) => mux.drain(drainMs.calls, drainMs.idle)));
  });
  const clientUrls: string[] = [];
  for (const url of listenClientUrls) clientUrls.push((await clientMux.listen(url, hasHttpUrls ? "grpc" : "all")).url);
  const httpUrls: string[] = [];
  for (const url of listenClientHttpUrls) httpUrls.push((await clientMux.listen(url, "http")).url);
  const metricsUrls: string[] = [];
  for (const url of listenMetricsUrls) metricsUrls.push((await metricsMux.listen(url, "http")).url);
  return { clientMux, clientUrls, httpUrls, metricsUrls };
}

/** Starts Raft, and resolves once the member has a leader and its state is current. */
async function startAndCatchUp(
  context: MemberContext,
  { credentials, storage, core }: OpenedMember,
  fence: RestoreFence | undefined,
): Promise<void> {
  const { identity } = credentials;
  const { env, config, logger, parts } = context;
  await fence?.wait();
  await core.start().catch((error: unknown) => {
    throw error instanceof DataDirMismatchError ? dataDirMismatchError(identity, config, error) : error;
  });
  await core.hasLeader;
  await waitForFirstRead(core.replica, env.clock);
  await beginHistory(core.replica, fence?.lineageId ?? 0, { randomId, clock: env.clock, logger });
  await fence?.finish();
  await passForceFence(core.replica, {
    disk: env.disk,
    dir: storage.dirs.dir,
    maxSessionTtlMs: config.maxSessionTtlMs,
    clock: env.clock,
    logger: logger.child("bootstrap/force-fence"),
    onOpened: (close) => parts.add(close),
  });
  if (config.initialCorruptCheck) await runInitialCorruptionCheck(core.replica);
}

async function startVersionMonitor(context: MemberContext, { storage, core }: OpenedMember): Promise<void> {
  const { replica, transport } = core;
  const { env, config, logger, parts, onFailed } = context;
  const monitor = new FeatureVersionMonitor({
    replica,
    maxVersion: acceptedFeatureVersions(config).max,
    maxVersionOf: (id) => transport.maxFeatureVersionOf(id),
    record: (version) => recordFeatureVersion(env.disk, storage.dirs.dir, version),
    clock: env.clock,
    logger: logger.child("feature-version"),
    onFailed,
  });
  parts.add(() => monitor.close());
  await monitor.start();
}

async function openAuth(config: MemberConfig, replica: Replica, clock: Clock): Promise<AuthComponents> {
  const { authToken, bcryptCost, electionTimeoutMs } = config;
  try {
    return await createAuthComponents({ replica, clock, authToken, bcryptCost, electionTimeoutMs });
  } catch (cause) {
    throw new StartError(`failed to load the keys in --auth-token: ${(cause as Error).message}`, { cause });
  }
}

/** Resolves after the first successful linearizable read. The member must not serve clients before that. */
async function waitForFirstRead(replica: Replica, clock: Clock): Promise<void> {
  for (;;) {
    try {
      await replica.readBarrier();
      return;
    } catch (error) {
      // Keep retrying until there is a quorum.
      if (!(error instanceof ReplicaError) || !["timed-out", "stalled", "other-history"].includes(error.code))
        throw error;
      await sleepUnref(clock, 100);
    }
  }
}

/**
 * @throws StartError if this member's hash differs from the majority's, or if hashes differ and there is no majority.
 */
async function runInitialCorruptionCheck(replica: Replica): Promise<void> {
  const { differing, revision } = await replica.maintenance.checks.examine();
  if (!differing.includes(replica.memberId) && !differing.includes(0n)) return;
  throw new StartError(
    `initial corruption check failed: this member's data differs from its peers' at revision ${revision}. ` +
      `${recoveryAdvice} To start it as it is, disable the InitialCorruptCheck feature gate.`,
  );
}

function reportRole(metrics: PrometheusMetrics, logger: StructuredLogger, identity: Identity, state: RoleState): void {
  metrics.gauge("etcd_server_has_leader").set(state.leader === undefined ? 0 : 1);
  metrics.gauge("etcd_server_is_leader").set(state.role === "leader" ? 1 : 0);
  logger.child("replica/replica").log("info", "raft state changed", {
    "local-member-id": identity.memberId.toString(16),
    role: state.role,
    term: state.term,
    leader: state.leader?.toString(16) ?? "none",
  });
}
