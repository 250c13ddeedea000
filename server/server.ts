// The composition root: builds a member from its parts, bottom up, starts it, and stops it in the opposite order.
// Everything is wired here and nowhere else.
import { randomBytes, randomInt } from "node:crypto";
import { Snapshots } from "./backup/snapshots.ts";
import { defragmentAtStart } from "./bootstrap/defragmentation.ts";
import { overtakenSettings } from "./bootstrap/ignored-bootstrap-flags.ts";
import { publish } from "./bootstrap/publish.ts";
import type { MemberConfig, TlsConfig } from "./config.ts";
import { emptiedError, type Identity, loadIdentity, recordFeatureVersion, StartError } from "./datadir/identity.ts";
import { onBrokenInvariant } from "./lib/assert.ts";
import type { Clock } from "./lib/clock.ts";
import { createDeferred } from "./lib/deferred.ts";
import { type Logger, MutableLogLevel } from "./lib/logger.ts";
import { createRandom } from "./lib/random.ts";
import { createSampledLogger } from "./lib/sampled-logger.ts";
import { keepProcessAlive, systemClock } from "./lib/system-clock.ts";
import { descriptorsInUse, descriptorsMax } from "./lib/system-descriptors.ts";
import { limitGarbage } from "./lib/system-garbage.ts";
import { certificatesOf } from "./member/certificates.ts";
import { createClientSite } from "./member/client-http-handler.ts";
import { shareConnections } from "./member/connection-limits.ts";
import { type MemberCore, openMemberCore } from "./member/core.ts";
import { OpenParts } from "./member/disposable-stack.ts";
import type { Ground } from "./member/env.ts";
import { FeatureVersionMonitor } from "./member/feature-version-monitor.ts";
import { MemberMemory } from "./member/memory.ts";
import { describeMember, describeMemory } from "./member/metrics.ts";
import { askCluster } from "./peers/ask-cluster.ts";
import { PeerListener, type PeerListenerOptions } from "./peers/peer-listener.ts";
import { peerClientTls } from "./peers/peer-tls.ts";
import { PeerTransport } from "./peers/peer-transport.ts";
import { EmptiedError } from "./peers/peer-verifier.ts";
import { PeerVersions } from "./peers/peer-versions.ts";
import type { RoleState } from "./raft/types.ts";
import { ReplicaError } from "./replica/errors.ts";
import { AutoCompactor } from "./replica/maintenance/auto-compactor.ts";
import type { Replica } from "./replica/replica.ts";
import { type AuthComponents, createAuthComponents } from "./services/auth/auth-components.ts";
import { WaiterCleanup } from "./services/concurrency/waiter-cleanup.ts";
import { WaitingCalls } from "./services/concurrency/waiting-calls.ts";
import { createDebugHandler } from "./services/debug/debug-handler.ts";
import { Profiles } from "./services/debug/profiles.ts";
import { debugVariables } from "./services/debug/variables.ts";
import { ServingState } from "./services/grpc/health-service.ts";
import { createServices, grpcOverheadBytes } from "./services/grpc/register.ts";
import { createHttpRoutes } from "./services/http/routes.ts";
import { PrometheusMetrics } from "./services/metrics.ts";
import { systemUser } from "./state/auth/auth-command.ts";
import { acceptedFeatureVersions } from "./state/feature-version.ts";
import { ConnectionMux } from "./transport/connection-mux.ts";
import { createCallMetrics } from "./transport/grpc/call-metrics.ts";
import { reportSlowCalls } from "./transport/grpc/slow-calls.ts";
import { GrpcServer } from "./transport/grpc-server.ts";
import { TlsContext } from "./transport/tls/tls-context.ts";

export interface StartOptions {
  readonly logger: Logger;
  /** Lets whoever is at the member's machine change how much is logged. Default: nobody can. */
  readonly logLevel?: MutableLogLevel;
  /**
   * Called once when the member cannot go on, or when a start that failed cannot be undone. What it holds on disk is
   * safe. The process should end at once, without waiting for anything: a thread of it may never end by itself.
   */
  readonly onFailed: (error: unknown) => void;
  /** Called once when this member was removed from its cluster while it ran: it should be closed, and cannot come back. */
  readonly onRemoved?: () => void;
}

export interface Member {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** Where it listens for clients, with the ports that were taken. */
  readonly clientUrls: readonly string[];
  /** Where it serves plain HTTP to clients, if that is apart. */
  readonly httpUrls: readonly string[];
  readonly metricsUrls: readonly string[];
  /** Ends calls under way, puts the state on disk and stops. Twice is fine. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A member as whoever started it in the same program has it: what it is made of is within reach. */
export interface OpenMember extends Member {
  readonly replica: Replica;
}

/**
 * When the member stops: how long calls that wait may take to leave their queues, how long others that are under way may
 * take, and how long clients without calls may stay.
 */
const drainMs = { queues: 2_000, calls: 5_000, idle: 700 } as const;
/** How long it may take to undo a start that failed. */
const undoMsMax = 10_000;
/** Deadlines and pings are counted on both ends of a connection, and clients have no other clock. */
const callClock = systemClock;

/** What a member needs that takes the place of another. Without the second it would take that one's id. */
const freshStart = "an empty --data-dir and --initial-cluster-state existing";
const removedText = "this member was removed from its cluster for good, and cannot come back under its id";

/**
 * Starts a member and resolves once it serves.
 * @throws StartError FeatureVersionError FolderLockedError LogError StorageError Nothing is left running then.
 */
export async function startMember(config: MemberConfig, options: StartOptions): Promise<Member> {
  // Only now: on another ground there is no use for LMDB.
  const { machineGround } = await import("./member/system-env.ts");
  return startMemberOn(machineGround, config, options);
}

/** The same on any ground. */
export async function startMemberOn(ground: Ground, config: MemberConfig, options: StartOptions): Promise<OpenMember> {
  const parts = new OpenParts();
  // Until the member is there, a failure is the start's: nobody may be left waiting for a leader that cannot come.
  const failed = createDeferred<never>();
  failed.promise.catch(() => undefined);
  // One that joins asks others before it opens anything, and may have to wait for them.
  const endWait = keepProcessAlive();
  let isStarted = false;
  let wasRemoved = false;
  const onFailed = (error: unknown): void => {
    if (isStarted) options.onFailed(error);
    else failed.reject(error);
  };
  const onRemoved = (): void => {
    // Every other member says so, whenever it is called.
    if (wasRemoved) return;
    wasRemoved = true;
    if (isStarted) options.onRemoved?.();
    else failed.reject(new StartError(`${removedText}. Add a new member and start it with ${freshStart}.`));
  };
  const logLevel = new MutableLogLevel("info");
  const building = buildMember(ground, config, { logLevel, ...options, onFailed, onRemoved }, parts).then((member) => {
    isStarted = true;
    return member;
  });
  try {
    return await Promise.race([building, failed.promise]);
  } catch (error) {
    const late = systemClock.setTimer(undoMsMax, () => options.onFailed(error));
    // The start's failure is the one to be told.
    await parts.close().catch(() => undefined);
    late.cancel();
    throw error;
  } finally {
    endWait();
  }
}

async function buildMember(
  ground: Ground,
  config: MemberConfig,
  { logger: everyLine, logLevel, onFailed, onRemoved }: Required<StartOptions>,
  parts: OpenParts,
): Promise<OpenMember> {
  const { clock, disk } = ground;
  const logger = createSampledLogger(everyLine, clock);
  const random = createRandom(randomInt(2 ** 32));
  const metrics = new PrometheusMetrics({ hasOwnProcess: ground.hasOwnProcess });
  parts.add(() => metrics.close());

  const onOpened = (close: () => Promise<void> | void): void => parts.add(close);
  const folders = await ground.openFolders(config, { onLost: onFailed, onOpened });
  const { folder } = folders;
  const peerTls = certificatesOf(config.peerTls, folder, "peer", config.listenPeerUrls, clock);
  const callTls = peerTls === undefined ? {} : { tls: () => peerClientTls(peerTls) };
  const ask = (urls: readonly string[]) =>
    askCluster(urls, { clock, logger: logger.child("peers/ask-cluster"), ...callTls });
  const identity = await loadIdentity(disk, folder, config, ask);

  const openTls = (certificates: TlsConfig | undefined): { readonly tls?: TlsContext } => {
    if (certificates === undefined) return {};
    const tls = new TlsContext(certificates, clock, logger);
    parts.add(() => tls.close());
    return { tls };
  };

  const store = await ground.openStore(folder, metrics, logger.child("storage"));
  parts.add(() => store.close());

  const memory = new MemberMemory(config.memoryBudgetBytes, config.requestBytesMax + grpcOverheadBytes);
  describeMemory(metrics, memory);
  if (ground.hasOwnProcess) parts.add(limitGarbage(memory.total.bytesMax * 0.75));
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
    ...ground,
    ...folders,
    askMembers: async (peers) => (await ask(peers.flatMap(({ peerUrls }) => peerUrls)))?.members,
    catchUpEntries: config.snapshotCatchUpEntries,
    identity,
    store,
    memory,
    random,
    logger,
    metrics,
    drawId,
    createTransport: (peerHandler, gatekeeper) => {
      transport = new PeerTransport({
        clusterId: identity.clusterId,
        ownId: identity.memberId,
        clock,
        random: random.fork("peers"),
        logger: logger.child("peers/peer-link"),
        metrics,
        ...callTls,
        ownPeerUrls,
        gatekeeper,
        versions,
        onUnreachable: (id) => peerHandler().onUnreachable(id),
        onConnected: (id) => peerHandler().onConnected(id),
        onRemoved: () => peerHandler().onRemoved(),
      });
      return transport;
    },
    onEvents: (batch) => events.add(batch.eventCount),
    onRoleState: (state) => {
      noteRole(metrics, logger, identity, state);
      if (state.leader !== undefined) ready.resolve();
    },
    onRemoved,
    onFailed,
    onOpened,
  });
  parts.add(onBrokenInvariant((error) => core.replica.fail(error)));
  await ground.removeObsoleteStores?.(folder, logger.child("storage"));
  const { replica, backend, hub } = core;
  const { members } = replica.machine;
  for (const sentence of overtakenSettings(config, members.get(identity.memberId), members.list()))
    logger.log("warn", sentence, { "local-member-id": identity.memberId.toString(16) });
  await defragmentAtStart({
    sizeBytes: backend.sizeBytes(),
    thresholdMegabytes: config.defragmentThresholdMegabytes,
    defragment: () => replica.upkeep.defragment(),
    logger: logger.child("defragmentation"),
  });
  const connections = shareConnections({ max: descriptorsMax(), inUse: descriptorsInUse() });
  const listenerTls = openTls(peerTls);
  if (peerTls?.crlFile !== undefined) listenerTls.tls?.onChange(() => transport?.reconnect());
  const listener = await openPeerListener(config, identity, core, {
    connectionsMax: connections.peers,
    onCaller: (caller) => transport?.meet(caller),
    versions,
    clock,
    logger,
    metrics,
    ...listenerTls,
  });
  parts.add(() => listener.close());

  const snapshots = new Snapshots({
    openDump: (tables) => replica.snapshotter.openDump(tables),
    dir: folders.spoolFolder,
    clock,
    logger: logger.child("backup/snapshots"),
  });
  parts.add(() => snapshots.close());
  const accounts = await openAccountsOf(config, replica, clock);
  parts.add(() => accounts.passwords.close());
  const serving = new ServingState();
  const waitingCalls = new WaitingCalls(
    new WaiterCleanup({ replica, clock, logger: logger.child("services/concurrency") }),
  );
  const services = createServices({
    ...config,
    clusterId: identity.clusterId,
    replica,
    storeSizeBytes: () => backend.sizeBytes(),
    hasDivergedPeer: () => core.gatekeeper.meetsOtherHistory,
    snapshots,
    authComponents: accounts,
    hub,
    responsePool: memory.transportPools.sendQuota.large,
    serving,
    waitingCalls,
    clock,
    random,
    logger: logger.child("services/grpc"),
  });
  let isStarting = true;
  const pageOptions = { replica, metrics, isStarting: () => isStarting };
  const pages = createHttpRoutes({ ...pageOptions, apiVersion: config.apiVersion });
  const profiles = config.servesProfiles ? new Profiles(clock) : undefined;
  if (profiles !== undefined) parts.add(() => profiles.close());
  const debug = createDebugHandler({ variables: () => debugVariables(replica), profiles, logLevel });
  const received = metrics.counter("etcd_network_client_grpc_received_bytes_total");
  const sent = metrics.counter("etcd_network_client_grpc_sent_bytes_total");
  const callMetrics = createCallMetrics(metrics);
  metrics.beforeScrape(callMetrics.initializeSeries);
  const observer = reportSlowCalls(callMetrics, config.slowCallMs, logger.child("transport/slow-calls"));
  const site = createClientSite({
    config,
    memory,
    access: accounts.access,
    services,
    observer,
    clock,
    random: random.fork("v2"),
    clusterId: identity.clusterId,
    appliedIndex: () => replica.machine.appliedIndex,
    pages,
    rooms: { debug },
    isStarting: () => isStarting,
  });
  const hasHttpUrls = config.listenClientHttpUrls.length > 0;
  const createGrpc = (connectionsMax: number): GrpcServer =>
    new GrpcServer({
      pools: memory.transportPools,
      limits: {
        ...memory.transportLimits,
        maxConnections: Math.min(connectionsMax, memory.transportLimits.maxConnections),
        maxReceiveMessageBytes: config.requestBytesMax + grpcOverheadBytes,
        maxStreams: config.streamsMax,
      },
      keepalive: config.keepalive,
      ...(hasHttpUrls ? {} : { http: site }),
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

  const listenUrls = [...config.listenClientUrls, ...config.listenClientHttpUrls, ...config.listenMetricsUrls];
  const clientTls = openTls(certificatesOf(config.clientTls, folder, "client", listenUrls, clock));
  const { reusesPorts } = config;
  const clientDoor = new ConnectionMux({
    grpc,
    http: site,
    logger,
    clock: callClock,
    reusesPorts,
    isStarting,
    ...clientTls,
  });
  const metricsDoor = new ConnectionMux({
    grpc: createGrpc(connections.metrics),
    http: createHttpRoutes({ ...pageOptions, apiVersion: undefined }),
    logger,
    clock: callClock,
    reusesPorts,
    ...clientTls,
  });
  parts.add(async () => {
    serving.set(false);
    await waitingCalls.stop(drainMs.queues);
    await replica.leaderTransfer.handOver();
    await Promise.all([clientDoor, metricsDoor].map((door) => door.drain(drainMs.calls, drainMs.idle)));
  });
  const clientUrls: string[] = [];
  for (const url of config.listenClientUrls) {
    clientUrls.push((await clientDoor.listen(url, hasHttpUrls ? "grpc" : "all")).url);
  }
  const httpUrls: string[] = [];
  for (const url of config.listenClientHttpUrls) httpUrls.push((await clientDoor.listen(url, "http")).url);
  const metricsUrls: string[] = [];
  for (const url of config.listenMetricsUrls) metricsUrls.push((await metricsDoor.listen(url, "http")).url);

  // The ports are open first, so that probes and monitoring can tell a member without a quorum from a dead one.
  await core.start().catch((error: unknown) => {
    throw error instanceof EmptiedError ? emptiedError(identity, config, error) : error;
  });
  await ready.promise;
  await untilCurrent(replica, clock);
  if (config.comparesBeforeServing) await compareBeforeServing(replica);
  const versionMonitor = new FeatureVersionMonitor({
    replica,
    maxVersion: supported.max,
    maxVersionOf: (id) => transport?.maxFeatureVersionOf(id),
    record: (version) => recordFeatureVersion(disk, folder, version),
    clock,
    logger: logger.child("feature-version"),
    onFailed,
  });
  parts.add(() => versionMonitor.close());
  await versionMonitor.start();
  isStarting = false;
  clientDoor.onStarted();

  if (config.autoCompaction !== undefined) {
    const compactor = new AutoCompactor({
      settings: config.autoCompaction,
      clock,
      logger: logger.child("replica/auto-compactor"),
      isLeader: () => replica.roleState.role === "leader",
      currentRevision: () => replica.machine.mvcc.currentRevision,
      compactRevision: () => replica.machine.mvcc.compactRevision,
      compact: (command, request) => replica.propose(command, request, systemUser),
    });
    parts.add(() => compactor.close());
  }

  const advertised = config.advertiseClientUrls.length > 0 ? config.advertiseClientUrls : clientUrls;
  const { memberId: id } = identity;
  const { directoryId } = core.gatekeeper.greeting;
  const attributes = { id, name: config.name, clientUrls: advertised, directoryId };
  await publish(replica, attributes, { drawId, clock, logger });
  return {
    memberId: identity.memberId,
    clusterId: identity.clusterId,
    clientUrls,
    httpUrls,
    metricsUrls,
    replica,
    close: () => parts.close(),
    [Symbol.asyncDispose]: () => parts.close(),
  };
}

const drawId = (): bigint => randomBytes(8).readBigUInt64BE();

async function openAccountsOf(config: MemberConfig, replica: Replica, clock: Clock): Promise<AuthComponents> {
  try {
    return await createAuthComponents({ ...config, replica, clock });
  } catch (cause) {
    throw new StartError(`cannot use the keys of --auth-token: ${(cause as Error).message}`, { cause });
  }
}

/** Resolves once this member's state was current once: until then it must not answer anybody. */
async function untilCurrent(replica: Replica, clock: Clock): Promise<void> {
  for (;;) {
    try {
      await replica.readBarrier();
      return;
    } catch (error) {
      // Without a quorum there is nothing to do but wait for one.
      if (!(error instanceof ReplicaError) || !["timed-out", "stalled", "other-history"].includes(error.code))
        throw error;
      await new Promise<void>((resolve) => clock.setTimer(100, resolve));
    }
  }
}

/** @throws StartError when this member holds something else than a majority, or nobody can tell who is right. */
async function compareBeforeServing(replica: Replica): Promise<void> {
  const { differing, revision } = await replica.upkeep.checks.examine();
  if (!differing.includes(replica.memberId) && !differing.includes(0n)) return;
  throw new StartError(
    `this member's data differ from the other members' at revision ${revision}. Remove it from the cluster, add it ` +
      `again, and start it with ${freshStart}; or start it without the feature InitialCorruptCheck.`,
  );
}

async function openPeerListener(
  config: MemberConfig,
  identity: Identity,
  { replica, peerHandler, gatekeeper }: MemberCore,
  {
    logger,
    ...doors
  }: Pick<PeerListenerOptions, "clock" | "logger" | "metrics" | "tls" | "onCaller" | "connectionsMax" | "versions">,
): Promise<PeerListener> {
  const { members } = replica.machine;
  const listener = new PeerListener({
    clusterId: identity.clusterId,
    ownId: identity.memberId,
    reusesPorts: config.reusesPorts,
    checksAddresses: config.checksPeerAddresses,
    ...doors,
    logger: logger.child("peers/peer-listener"),
    handler: peerHandler,
    gatekeeper,
    members: () => members.list(),
  });
  for (const url of config.listenPeerUrls) await listener.listen(url);
  return listener;
}

function noteRole(metrics: PrometheusMetrics, logger: Logger, identity: Identity, state: RoleState): void {
  metrics.gauge("etcd_server_has_leader").set(state.leader === undefined ? 0 : 1);
  metrics.gauge("etcd_server_is_leader").set(state.role === "leader" ? 1 : 0);
  logger.child("replica/replica").log("info", "raft state changed", {
    "local-member-id": identity.memberId.toString(16),
    role: state.role,
    term: state.term,
    leader: state.leader?.toString(16) ?? "none",
  });
}
