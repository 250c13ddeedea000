// The composition root: builds a member from its components, starts it, and stops them in reverse order.

import { randomInt } from "node:crypto";
import { Snapshots } from "./backup/snapshots.ts";
import { defragmentAtStart } from "./bootstrap/defragmentation.ts";
import { ignoredBootstrapFlags } from "./bootstrap/ignored-bootstrap-flags.ts";
import { beginHistory, publish } from "./bootstrap/publish.ts";
import { openRestoreFence } from "./bootstrap/restore-fence.ts";
import type { MemberConfig } from "./config.ts";
import {
  dataDirMismatchError,
  type Identity,
  loadIdentity,
  recordFeatureVersion,
  replacementAdvice,
  StartError,
} from "./datadir/identity.ts";
import { onBrokenInvariant } from "./lib/assert.ts";
import type { Clock } from "./lib/clock.ts";
import { createDeferred } from "./lib/deferred.ts";
import { type Logger, MutableLogLevel } from "./lib/logger.ts";
import { createRandom } from "./lib/random.ts";
import { sleep } from "./lib/sleep.ts";
import { keepProcessAlive, systemClock } from "./lib/system-clock.ts";
import { descriptorsInUse, maxDescriptors } from "./lib/system-descriptors.ts";
import { limitGarbage } from "./lib/system-garbage.ts";
import { prepareForTransfers } from "./lib/system-thread.ts";
import { openAudit } from "./member/audit.ts";
import { startAutoMaintenance } from "./member/auto-maintenance.ts";
import { certificatesOf, openTls } from "./member/certificates.ts";
import { createClientHttpHandler, guardMemberHttp } from "./member/client-http-handler.ts";
import { connectionLimits } from "./member/connection-limits.ts";
import { type MemberCore, openMemberCore } from "./member/core.ts";
import { DisposableStack } from "./member/disposable-stack.ts";
import type { Env } from "./member/env.ts";
import { FeatureVersionMonitor } from "./member/feature-version-monitor.ts";
import { openManagedPki } from "./member/managed-pki.ts";
import { MemberMemory } from "./member/memory.ts";
import { describeDisks, describeMember, describeMemory } from "./member/metrics.ts";
import {
  adoptPeerUrls,
  joinOverNetwork,
  memberListFetcher,
  openMembership,
  peerUrlChecker,
  randomId,
} from "./member/system-membership.ts";
import { fetchCluster } from "./peers/fetch-cluster.ts";
import { PeerListener, type PeerListenerOptions } from "./peers/peer-listener.ts";
import { peerClientTls } from "./peers/peer-tls.ts";
import { PeerTransport } from "./peers/peer-transport.ts";
import { DataDirMismatchError } from "./peers/peer-verifier.ts";
import { PeerVersions } from "./peers/peer-versions.ts";
import { peerTimeouts } from "./peers/timeouts.ts";
import type { RoleState } from "./raft/types.ts";
import { ReplicaError } from "./replica/errors.ts";
import type { Replica } from "./replica/replica.ts";
import { type AuthComponents, createAuthComponents } from "./services/auth/auth-components.ts";
import { WaiterCleanup, WaitingCalls } from "./services/concurrency/waiting-calls.ts";
import { createDebugHandler } from "./services/debug/debug-handler.ts";
import { Profiles } from "./services/debug/profiles.ts";
import { debugVariables } from "./services/debug/variables.ts";
import { ServingState } from "./services/grpc/health-service.ts";
import { createServices, grpcOverheadBytes } from "./services/grpc/register.ts";
import { createHttpRoutes } from "./services/http/routes.ts";
import { PrometheusMetrics } from "./services/metrics.ts";
import { QuotaMonitor } from "./services/quota/quota-monitor.ts";
import { acceptedFeatureVersions } from "./state/feature-version.ts";
import { ConnectionMux } from "./transport/connection-mux.ts";
import { createCallMetrics } from "./transport/grpc/call-metrics.ts";
import { GrpcServer } from "./transport/grpc-server.ts";

/** Options of {@link startMember}. */
export interface StartOptions {
  /** Receives all log output. Pass `silentLogger` to discard it. */
  readonly logger: Logger;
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

/** A running member. */
export interface Member {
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
export interface OpenMember extends Member {
  readonly replica: Replica;
}

/**
 * Graceful shutdown timeouts: for blocked lock and election calls to leave their queues, for other in-flight calls to
 * finish, and for idle connections to close.
 */
const drainMs = { queues: 2_000, calls: 5_000, idle: 700 } as const;
/** Time limit for cleanup after a failed start. */
const maxUndoMs = 10_000;
/** Deadlines and pings are timed on both ends of a connection, and clients always use the system clock. */
const callClock = systemClock;

const removedText = "this member was permanently removed from its cluster and cannot rejoin with the same ID";

/**
 * Starts a member in this process. Resolves once it serves client requests, which requires a quorum.
 *
 * If the start fails, everything that was opened is closed again.
 *
 * @throws StartError if the configuration or the data directory is unusable.
 * @throws DataDirLockedError if another member is using the data directory or the WAL directory.
 * @throws FeatureVersionError if the cluster or the data requires a newer build.
 * @throws WalError or StorageError if the WAL or the store is corrupt or cannot be read.
 */
export async function startMember(config: MemberConfig, options: StartOptions): Promise<Member> {
  // Imported lazily, because other environments do not need LMDB.
  const { systemEnv } = await import("./member/system-env.ts");
  return startMemberOn(systemEnv, config, options);
}

/** Like {@link startMember}, with the given environment. */
export async function startMemberOn(env: Env, config: MemberConfig, options: StartOptions): Promise<OpenMember> {
  options.signal?.throwIfAborted();
  const parts = new DisposableStack();
  // A fatal error during startup rejects the start, which would otherwise wait forever for a leader.
  const failed = createDeferred<never>();
  failed.promise.catch(() => undefined);
  // A joining member may wait for its peers before it has opened anything that keeps the process alive.
  const endWait = keepProcessAlive();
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
    else failed.reject(new StartError(`${removedText}. To add it again, ${replacementAdvice}.`));
  };
  options.signal?.addEventListener("abort", () => failed.reject(options.signal?.reason), { once: true });
  const logLevel = new MutableLogLevel("info");
  const building = buildMember(env, config, { logLevel, ...options, onFailed, onRemoved }, parts).then((member) => {
    isStarted = true;
    return member;
  });
  try {
    return await Promise.race([building, failed.promise]);
  } catch (error) {
    const late = systemClock.setTimer(maxUndoMs, () => options.onFailed(error));
    // Report the startup error, not a cleanup error.
    await parts.close().catch(() => undefined);
    late.cancel();
    throw error;
  } finally {
    endWait();
  }
}

async function buildMember(
  env: Env,
  config: MemberConfig,
  { logger: rootLogger, logLevel, onFailed, onRemoved }: Required<Omit<StartOptions, "signal">>,
  parts: DisposableStack,
): Promise<OpenMember> {
  const { clock, disk } = env;
  const random = createRandom(randomInt(2 ** 32));
  const metrics = new PrometheusMetrics({ hasOwnProcess: env.hasOwnProcess });
  parts.add(() => metrics.close());
  const audit = openAudit(config, rootLogger, clock, metrics);
  parts.add(() => audit.close());
  const { logger } = audit;

  const onOpened = (close: () => Promise<void> | void): void => parts.add(close);
  const dirs = await env.openDirs(config, { onLost: onFailed, onOpened });
  const { dir } = dirs;
  const context = { env, config, logger, metrics, parts, onFailed };
  const pki = await openManagedPki(context, dir);
  const peerTls = await certificatesOf(config.peerTls, dir, "peer", config.listenPeerUrls, clock);
  const callTls = peerTls === undefined ? {} : { tls: () => peerClientTls(peerTls) };
  const timeouts = peerTimeouts(config.electionTimeoutMs);
  const fetchClusterFrom = (urls: readonly string[]) =>
    fetchCluster(urls, { clock, timeoutMs: timeouts.dialMs, logger: logger.child("peers/fetch-cluster"), ...callTls });
  const listenerTls = await openTls(context, "peer", peerTls);
  const identity = await loadIdentity(disk, dir, config, fetchClusterFrom, () =>
    joinOverNetwork(context, dir, callTls, listenerTls, pki?.hasNewCas),
  );
  // The certificate with which a member joins is not valid for its listener.
  if (await pki?.afterJoin(identity)) await listenerTls.tls?.reload();

  const store = await env.openStore(dir, metrics, logger.child("storage"));
  parts.add(() => store.close());

  const memory = new MemberMemory(config.memoryBudgetBytes, config.maxRequestBytes + grpcOverheadBytes);
  describeMemory(metrics, memory);
  if (env.hasOwnProcess) {
    prepareForTransfers();
    parts.add(limitGarbage(memory.total.maxBytes / 2));
  }
  const events = metrics.counter("etcd_debugging_mvcc_events_total");
  for (const name of ["etcd_server_has_leader", "etcd_server_is_leader"]) metrics.gauge(name).set(0);
  const ready = createDeferred<void>();
  let transport: PeerTransport | undefined;
  const ownPeerUrls = (): readonly string[] =>
    core.replica.machine.members.get(identity.memberId)?.peerUrls ?? config.initialAdvertisePeerUrls;
  const supported = acceptedFeatureVersions(config);
  const versions: PeerVersions = new PeerVersions({
    supported,
    current: () => core.replica.machine.featureVersion,
    onFailed,
  });
  const core: MemberCore = await openMemberCore({
    ...config,
    ...env,
    ...dirs,
    fetchMembers: memberListFetcher(config, identity, fetchClusterFrom),
    catchUpEntries: config.snapshotCatchUpEntries,
    identity,
    store,
    memory,
    random,
    logger,
    metrics,
    randomId,
    createTransport: (peerHandler, peerVerifier) => {
      transport = new PeerTransport({
        clusterId: identity.clusterId,
        ownId: identity.memberId,
        clock,
        random: random.fork("peers"),
        logger: logger.child("peers/peer-link"),
        metrics,
        ...callTls,
        ownPeerUrls,
        peerVerifier,
        versions,
        timeouts,
        onUnreachable: (id) => peerHandler().onUnreachable(id),
        onRefused: (id) => peerHandler().onRefused(id),
        onConnected: (id) => peerHandler().onConnected(id),
        onRemoved: (url) => {
          pki?.retire(url, identity, core.replica.machine.members);
          peerHandler().onRemoved();
        },
      });
      return transport;
    },
    onEvents: (batch) => events.add(batch.eventCount),
    onRoleState: (state) => {
      reportRole(metrics, logger, identity, state);
      if (state.leader !== undefined) ready.resolve();
    },
    onRemoved,
    onFailed,
    onOpened,
  });
  parts.add(onBrokenInvariant((error) => core.replica.fail(error)));
  await env.removeObsoleteStores?.(dir, logger.child("storage"));
  const { replica, backend, hub } = core;
  const { members } = replica.machine;
  for (const sentence of ignoredBootstrapFlags(config, members.get(identity.memberId), members.list()))
    logger.log("warn", sentence, { "local-member-id": identity.memberId.toString(16) });
  await defragmentAtStart({
    sizeBytes: backend.sizeBytes(),
    thresholdMegabytes: config.defragmentThresholdMegabytes,
    defragment: () => replica.maintenance.defragment(),
    logger: logger.child("bootstrap/defragmentation"),
  });
  const fence = await openRestoreFence({ disk, dir, clock, logger: logger.child("bootstrap/restore"), onOpened });
  const connections = connectionLimits({ max: maxDescriptors(), inUse: descriptorsInUse() });
  const tokenScope = () => ({
    nowMs: clock.wallMs(),
    historyId: replica.machine.historyId,
    authority: pki?.tokenAuthority(),
  });
  const membership = openMembership(context, core, identity.clusterId, tokenScope);
  if (peerTls?.crlFile !== undefined) listenerTls.tls?.onChange(() => transport?.reconnect());
  const listener = await openPeerListener(config, identity, core, {
    maxConnections: connections.peers,
    onNewMember: (request) => membership.handle(request),
    protocol: pki?.enrollment(replica, tokenScope),
    onCaller: (caller) => transport?.onPeerConnected(caller),
    versions,
    timeouts,
    clock,
    logger,
    metrics,
    ...listenerTls,
  });
  parts.add(() => listener.close());

  const snapshots = new Snapshots({
    openDump: (tables) => replica.snapshotter.openDump(tables),
    dir: dirs.spoolDir,
    clock,
    logger: logger.child("backup/snapshots"),
  });
  parts.add(() => snapshots.close());
  const auth = await openAuth(config, replica, clock);
  parts.add(() => auth.passwords.close());
  const serving = new ServingState();
  const waitingCalls = new WaitingCalls(
    new WaiterCleanup({ replica, clock, logger: logger.child("services/concurrency") }),
    memory.waitingCallsBytes,
  );
  const quotaMonitor = new QuotaMonitor({ replica, clock, logger, metrics });
  parts.add(() => quotaMonitor.close());
  const services = createServices({
    ...config,
    clusterId: identity.clusterId,
    replica,
    checkPeerUrls: peerUrlChecker(config, replica),
    storeSizeBytes: () => backend.sizeBytes(),
    hasDivergedPeer: () => core.peerVerifier.hasDivergedPeer,
    snapshots,
    authComponents: auth,
    tokenAuthority: pki?.tokenAuthority,
    hub,
    responsePool: memory.transportPools.sendQuota.large,
    serving,
    waitingCalls,
    quotaMonitor,
    clock,
    random,
    metrics,
    logger: logger.child("services/grpc"),
  });
  let isStarting = true;
  const routeOptions = { replica, metrics, isStarting: () => isStarting };
  const routes = createHttpRoutes({ ...routeOptions, apiVersion: config.apiVersion });
  const profiles = config.enablePprof ? new Profiles(clock) : undefined;
  if (profiles !== undefined) parts.add(() => profiles.close());
  const debug = createDebugHandler({ variables: () => debugVariables(replica), profiles, logLevel });
  const received = metrics.counter("etcd_network_client_grpc_received_bytes_total");
  const sent = metrics.counter("etcd_network_client_grpc_sent_bytes_total");
  const callMetrics = createCallMetrics(metrics);
  metrics.beforeScrape(callMetrics.initializeSeries);
  const observer = audit.observe(callMetrics);
  const httpHandler = createClientHttpHandler({
    config,
    memory,
    access: auth.access,
    services,
    observer,
    clock,
    random: random.fork("v2"),
    clusterId: identity.clusterId,
    appliedIndex: () => replica.machine.appliedIndex,
    routes,
    mounts: { debug },
    isStarting: () => isStarting,
  });
  const hasHttpUrls = config.listenClientHttpUrls.length > 0;
  const createGrpc = (maxConnections: number): GrpcServer =>
    new GrpcServer({
      pools: memory.transportPools,
      limits: {
        ...memory.transportLimits,
        maxConnections: Math.min(maxConnections, memory.transportLimits.maxConnections),
        maxReceiveMessageBytes: config.maxRequestBytes + grpcOverheadBytes,
        maxStreams: config.maxConcurrentStreams,
      },
      keepalive: config.keepalive,
      ...(hasHttpUrls ? {} : { http: httpHandler }),
      logger: logger.child("transport/grpc-server"),
      clock: callClock,
      observer,
      onBytes: (receivedBytes, sentBytes) => {
        received.add(receivedBytes);
        sent.add(sentBytes);
      },
    });
  const grpc = createGrpc(connections.clients);
  for (const { definition, implementation } of services) grpc.add(definition, implementation as never);
  describeMember(metrics, config, identity, replica, backend, hub);
  describeDisks(metrics, disk, dirs);

  const listenUrls = [...config.listenClientUrls, ...config.listenClientHttpUrls, ...config.listenMetricsUrls];
  const clientTls = await openTls(
    context,
    "client",
    await certificatesOf(config.clientTls, dir, "client", listenUrls, clock),
  );
  const { reusePort } = config;
  const clientMux = new ConnectionMux({
    grpc,
    http: httpHandler,
    logger,
    clock: callClock,
    reusePort,
    isStarting,
    ...clientTls,
  });
  memory.trackConnections(() => clientMux.connectionCount, clientTls.tls !== undefined);
  const metricsMux = new ConnectionMux({
    grpc: createGrpc(connections.metrics),
    http: guardMemberHttp(config, createHttpRoutes({ ...routeOptions, apiVersion: undefined })),
    logger,
    clock: callClock,
    reusePort,
    ...clientTls,
  });
  parts.add(async () => {
    serving.set(false);
    await waitingCalls.stop(drainMs.queues);
    await replica.leaderTransfer.transferToBest();
    await Promise.all([clientMux, metricsMux].map((mux) => mux.drain(drainMs.calls, drainMs.idle)));
  });
  const clientUrls: string[] = [];
  for (const url of config.listenClientUrls) {
    clientUrls.push((await clientMux.listen(url, hasHttpUrls ? "grpc" : "all")).url);
  }
  const httpUrls: string[] = [];
  for (const url of config.listenClientHttpUrls) httpUrls.push((await clientMux.listen(url, "http")).url);
  const metricsUrls: string[] = [];
  for (const url of config.listenMetricsUrls) metricsUrls.push((await metricsMux.listen(url, "http")).url);

  // The listeners are opened first, so that probes and monitoring can tell a member without a quorum from a dead one.
  await fence?.wait();
  await core.start().catch((error: unknown) => {
    throw error instanceof DataDirMismatchError ? dataDirMismatchError(identity, config, error) : error;
  });
  await ready.promise;
  await waitForFirstRead(replica, clock);
  await beginHistory(replica, fence?.lineageId ?? 0, { randomId, clock, logger });
  await fence?.finish();
  if (config.initialCorruptCheck) await runInitialCorruptionCheck(replica);
  const versionMonitor = new FeatureVersionMonitor({
    replica,
    maxVersion: supported.max,
    maxVersionOf: (id) => transport?.maxFeatureVersionOf(id),
    record: (version) => recordFeatureVersion(disk, dir, version),
    clock,
    logger: logger.child("feature-version"),
    onFailed,
  });
  parts.add(() => versionMonitor.close());
  await versionMonitor.start();
  await adoptPeerUrls(context, replica);
  membership.start();
  const joinToken = await pki?.start(replica);
  isStarting = false;
  clientMux.onStarted();

  const maintenance = { ...env, ...identity, config, core, memory, dirs, random, randomId, logger, metrics };
  parts.add(await startAutoMaintenance(maintenance));

  const advertised = config.advertiseClientUrls.length > 0 ? config.advertiseClientUrls : clientUrls;
  const { memberId: id } = identity;
  const { directoryId } = core.peerVerifier.identity;
  const attributes = { id, name: config.name, clientUrls: advertised, directoryId };
  await publish(replica, attributes, { randomId, clock, logger });
  return {
    memberId: identity.memberId,
    clusterId: identity.clusterId,
    clientUrls,
    httpUrls,
    metricsUrls,
    joinToken,
    replica,
    close: () => parts.close(),
    [Symbol.asyncDispose]: () => parts.close(),
  };
}

async function openAuth(config: MemberConfig, replica: Replica, clock: Clock): Promise<AuthComponents> {
  try {
    return await createAuthComponents({ ...config, replica, clock });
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
      await sleep(clock, 100);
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
    `initial corruption check failed: this member's data differs from its peers' at revision ${revision}. To replace it, ` +
      `${replacementAdvice}. To start it as it is, disable the InitialCorruptCheck feature gate.`,
  );
}

async function openPeerListener(
  config: MemberConfig,
  identity: Identity,
  { replica, peerHandler, peerVerifier }: MemberCore,
  { logger, ...rest }: Omit<PeerListenerOptions, "clusterId" | "ownId" | "handler" | "peerVerifier" | "members">,
): Promise<PeerListener> {
  const { members } = replica.machine;
  const listener = new PeerListener({
    clusterId: identity.clusterId,
    ownId: identity.memberId,
    reusePort: config.reusePort,
    checksAddresses: config.verifyPeerAddresses,
    ...rest,
    logger: logger.child("peers/peer-listener"),
    handler: peerHandler,
    peerVerifier,
    members: () => members.list(),
  });
  for (const url of config.listenPeerUrls) await listener.listen(url);
  return listener;
}

function reportRole(metrics: PrometheusMetrics, logger: Logger, identity: Identity, state: RoleState): void {
  metrics.gauge("etcd_server_has_leader").set(state.leader === undefined ? 0 : 1);
  metrics.gauge("etcd_server_is_leader").set(state.role === "leader" ? 1 : 0);
  logger.child("replica/replica").log("info", "raft state changed", {
    "local-member-id": identity.memberId.toString(16),
    role: state.role,
    term: state.term,
    leader: state.leader?.toString(16) ?? "none",
  });
}
