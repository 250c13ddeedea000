// One replica of the replicated state machine. Wires up the components in this directory and exposes the operations
// that the services use. The logic is in the components.

import type { Counter } from "../../../lib/metrics.ts";
import { RawNode } from "../raft/raw-node.ts";
import type { Entry, EntryId, RoleState, SnapshotMeta } from "../raft/types.ts";
import { type Principal, systemUser } from "../state/auth/auth-command.ts";
import { dependsOnLeaseKeys } from "../state/auth/authorize.ts";
import type { Alarm, Command, LeaseCheckpoint, MembershipCommand } from "../state/command.ts";
import type { ProposalId } from "../state/command-codec.ts";
import {
  canCreateRevision,
  createStamp,
  encodeEnvelope,
  encodeInternalCommand,
  stampBytesOf,
} from "../state/command-codec.ts";
import { addsToStore } from "../state/guards.ts";
import type { ProposalStamp } from "../state/mvcc/revision-log.ts";
import type { ApplyOutcome } from "../state/outcome.ts";
import type { StateMachine } from "../state/state-machine.ts";
import { tableNames } from "../storage/tables.ts";
import { ApplyLoop } from "./apply-loop.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { DiskSpace } from "./disk-space.ts";
import { ReplicaError } from "./errors.ts";
import { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import { LeaderForwarder } from "./leader-forwarder.ts";
import { LeaseBindings } from "./lease-bindings.ts";
import { Lessor } from "./lessor.ts";
import { Flusher } from "./maintenance/flusher.ts";
import { Maintenance } from "./maintenance/maintenance.ts";
import { WalRetention } from "./maintenance/wal-retention.ts";
import { MemberHealth } from "./member-health.ts";
import { MembershipChanges } from "./membership/changes.ts";
import { LeaderTransfer } from "./membership/leader-transfer.ts";
import { OperationCounts } from "./operation-counts.ts";
import type { InternalCommand, ReplicaOptions, WireCommand } from "./options.ts";
import { PendingLeaseChanges } from "./pending-lease-changes.ts";
import { Admission } from "./proposals/admission.ts";
import { auditProposal } from "./proposals/audit.ts";
import { ProposalRoute } from "./proposals/route.ts";
import { type OutcomeWaiter, outcomeOf, ProposalTable } from "./proposals/table.ts";
import { ReadIndex } from "./read-index.ts";
import { ReadyLoop } from "./ready-loop.ts";
import { SimpleTokenTable } from "./simple-token-table.ts";
import { SnapshotInstaller } from "./snapshot/snapshot-installer.ts";
import { Snapshotter } from "./snapshot/snapshotter.ts";
import { SpaceAlarm } from "./space-alarm.ts";
import { isLeaderRequest, type PeerHandler } from "./transport.ts";

/** Ticks are finer than the heartbeat interval, which spreads out the randomized election timeouts. */
const ticksPerHeartbeat = 10;
/** A larger append shows a load under which the next one soon brings the commit index, so it is not worth decoding twice. */
const maxExaminedEntries = 4;

export class Replica {
  readonly memberId: bigint;
  readonly machine: StateMachine;
  readonly lessor: Lessor;
  readonly leaseBindings: LeaseBindings;
  readonly simpleTokens: SimpleTokenTable;
  readonly leaderForwarder: LeaderForwarder;
  readonly leaderTransfer: LeaderTransfer;
  readonly snapshotter: Snapshotter;
  readonly maintenance: Maintenance;
  readonly health: MemberHealth;
  /** Receives messages and requests from the transport. */
  readonly peerHandler: PeerHandler;
  readonly #options: ReplicaOptions;
  readonly #node: RawNode;
  readonly #proposals: ProposalTable;
  readonly #route: ProposalRoute;
  readonly #linearizable: ReadIndex;
  /** Resolves as soon as a quorum has confirmed the leader, without waiting for apply. */
  readonly #leadership: ReadIndex;
  readonly #pendingLeaseChanges = new PendingLeaseChanges();
  readonly #readyLoop: ReadyLoop;
  readonly #applyLoop: ApplyLoop;
  readonly #installer: SnapshotInstaller;
  readonly #flusher: Flusher;
  readonly #walRetention: WalRetention;
  readonly #membership: MembershipChanges;
  readonly #admission: Admission;
  readonly #clusterClock: ClusterClock;
  readonly #leaderChanges: Counter;
  readonly #operationCounts: OperationCounts;
  #roleState: RoleState = { role: "follower", term: 0, leader: undefined };
  #storeInUseBytes: number;
  #hasFailed = false;
  #isClosed = false;

  constructor(options: ReplicaOptions) {
    const { config, machine, transport, clock, metrics, logger } = options;
    this.#options = options;
    this.memberId = options.memberId;
    this.machine = machine;
    this.#storeInUseBytes = options.backend.sizeBytes().inUse;
    this.#leaderChanges = metrics.counter("etcd_server_leader_changes_seen_total");
    this.#operationCounts = new OperationCounts(metrics);
    const peerOffsetsMs = () => transport.wallClockOffsetsMs?.() ?? [];
    this.#clusterClock = new ClusterClock({ clock, peerOffsetsMs, logger: logger.child("replica/cluster-clock") });
    // Same as etcd's request timeout: five seconds plus two election timeouts.
    const timeoutMs = 5000 + 2 * config.electionTimeoutMs;
    const tickMs = config.heartbeatIntervalMs / ticksPerHeartbeat;
    this.#node = this.#createNode(options, tickMs);
    const proposer = options.random.fork("proposals").below(0x1_0000_0000);
    this.#proposals = new ProposalTable({ proposer, clock, timeoutMs, metrics });
    this.#route = this.#createRoute(options);
    this.#linearizable = this.#createReadIndex(options, timeoutMs, () => ({
      index: machine.appliedIndex,
      term: machine.appliedTerm,
    }));
    this.#leadership = this.#createReadIndex(options, timeoutMs, () => ({ index: Number.POSITIVE_INFINITY, term: 0 }));
    this.#flusher = this.#createFlusher(options);
    this.health = this.#createHealth(options);
    this.#walRetention = this.#createWalRetention(options);
    this.maintenance = this.#createMaintenance(options);
    this.snapshotter = this.#createSnapshotter(options);
    this.#membership = this.#createMembership(options, timeoutMs);
    this.#admission = this.#createAdmission(options);
    this.#applyLoop = this.#createApplyLoop(options);
    this.#installer = this.#createInstaller(options);
    this.lessor = this.#createLessor(options);
    this.leaseBindings = this.#createLeaseBindings(options);
    this.simpleTokens = new SimpleTokenTable(clock, config.authTokenTtlMs);
    this.leaderForwarder = this.#createLeaderForwarder(options, timeoutMs);
    this.leaderTransfer = this.#createLeaderTransfer(options);
    this.#readyLoop = this.#createReadyLoop(options, tickMs);
    this.peerHandler = this.#createPeerHandler(options);
  }

  #createNode(options: ReplicaOptions, tickMs: number): RawNode {
    const { config, machine, wal, transport, confState, memory, random } = options;
    return new RawNode({
      ...memory?.raft,
      id: this.memberId,
      log: {
        firstIndex: () => wal.firstIndex(),
        lastIndex: () => wal.lastIndex(),
        term: (index) => wal.term(index),
        entries: (low, high, maxBytes, maxReads) => wal.entries(low, high, maxBytes, maxReads),
        // Snapshots are not stored; the one to send is always the current state.
        snapshot: () => this.#snapshotMeta(),
      },
      random,
      hardState: wal.hardState,
      confState,
      appliedIndex: machine.appliedIndex,
      removed: machine.members.removedIds(),
      preVote: config.preVote,
      holdCommits: true,
      acceptsOffers: (id) => transport.decodes(id, "commit-offer"),
      heartbeatTicks: ticksPerHeartbeat,
      electionTicks: Math.max(ticksPerHeartbeat + 1, Math.round(config.electionTimeoutMs / tickMs)),
    });
  }

  #createRoute({ config, machine, transport, clock }: ReplicaOptions): ProposalRoute {
    return new ProposalRoute({
      node: this.#node,
      transport,
      table: this.#proposals,
      clock,
      electionTimeoutMs: config.electionTimeoutMs,
      isSoleVoter: () => this.#membership.isSoleVoter,
      isRemoved: () => machine.members.wasRemoved(this.memberId),
      schedule: () => this.#readyLoop.schedule(),
    });
  }

  #createReadIndex({ clock, metrics }: ReplicaOptions, timeoutMs: number, applied: () => EntryId): ReadIndex {
    const isSingleMemberLeader = () => this.isSingleMemberLeader;
    const schedule = () => this.#readyLoop.schedule();
    return new ReadIndex({ node: this.#node, clock, metrics, timeoutMs, applied, isSingleMemberLeader, schedule });
  }

  #createFlusher({ backend, memory, clock, logger }: ReplicaOptions): Flusher {
    return new Flusher({
      backend,
      maxMemoryBytes: memory?.maxWriteBufferBytes,
      clock,
      logger: logger.child("replica/flusher"),
      waitForCommandBoundary: () => this.#applyLoop.betweenCommands(),
      onSeal: () => this.#onSeal().index,
      onFlushed: (index) => this.#onFlushed(index),
      onFailed: (error) => this.fail(error),
    });
  }

  #createHealth(options: ReplicaOptions): MemberHealth {
    const { config, memberId, machine, backend, wal, disk, dir, transport, clock, metrics } = options;
    const logger = options.logger.child("replica/member-health");
    const isWriteFailing = () => this.#flusher.isDiskFull || wal.isOutOfSpace;
    const onFull = () => this.#flusher.flushSoon();
    const proposeAlarm = this.#proposeAlarm;
    return new MemberHealth({
      node: this.#node,
      machine,
      transport,
      diskSpace: new DiskSpace({ disk, dir, backend, clock, logger, isWriteFailing, onFull }),
      spaceAlarm: new SpaceAlarm({ memberId, alarms: machine.alarms, disk, dir, logger, proposeAlarm }),
      clock,
      logger,
      metrics,
      electionTimeoutMs: config.electionTimeoutMs,
      isApplyPaused: () => this.#flusher.isOverfull && this.#applyLoop.backlog > 0,
      isCorrupt: () => this.maintenance.corruption.isNeeded,
      transferLeadership: (to) => this.leaderTransfer.moveTo(to),
      onFailed: (error) => this.fail(error),
    });
  }

  #createWalRetention({ config, wal, clock, logger }: ReplicaOptions): WalRetention {
    return new WalRetention({
      wal,
      node: this.#node,
      clock,
      logger: logger.child("replica/wal-retention"),
      catchUpEntries: config.snapshotCatchUpEntries,
      storeBytes: () => this.#storeInUseBytes,
      isDiskFull: () => this.#flusher.isDiskFull,
      isLowOnSpace: () => this.health.diskSpace.isFull,
      onFailed: (error) => this.fail(error),
    });
  }

  #createMaintenance(options: ReplicaOptions): Maintenance {
    const { config, memberId, machine, backend, disk, dir, transport, clock, logger, metrics } = options;
    return new Maintenance({
      config,
      memberId,
      machine,
      backend,
      disk,
      dir,
      diskSpace: this.health.diskSpace,
      transport,
      clock,
      random: options.random.fork("maintenance"),
      logger,
      metrics,
      roleState: () => this.#roleState,
      storeBytes: () => this.#storeInUseBytes,
      waitForCommandBoundary: () => this.#applyLoop.betweenCommands(),
      isPaused: () => this.#installer.isInstalling || !machine.isAtCommandBoundary,
      openDump: () => this.snapshotter.openDump(tableNames),
      flush: () => this.#flusher.flush(),
      propose: (command, request) => this.propose(command, request, systemUser),
      proposeAlarm: this.#proposeAlarm,
      transferLeadership: () => this.leaderTransfer.transferToBest(),
      onWrites: () => this.#flusher.onWrites(),
      onDefragmented: () => this.#measureStore(),
      onFailed: (error) => this.fail(error),
    });
  }

  #createSnapshotter(options: ReplicaOptions): Snapshotter {
    const { backend, snapshots, unfinished, transport, clock, logger, metrics } = options;
    return new Snapshotter({
      backend,
      snapshots,
      unfinished,
      transport,
      clock,
      logger: logger.child("replica/snapshotter"),
      metrics,
      waitForCommandBoundary: () => this.#applyLoop.betweenCommands(),
      report: (id, status) => {
        this.#node.reportSnapshot(id, status);
        this.#readyLoop.schedule();
      },
      onSeal: () => this.#onSeal(),
      onCorruption: (error) => this.maintenance.corruption.report(error),
      onFailed: (error) => this.fail(error),
    });
  }

  #createMembership(options: ReplicaOptions, timeoutMs: number): MembershipChanges {
    const { config, memberId, machine, confState, initialPeers, transport, clock, logger } = options;
    return new MembershipChanges({
      memberId,
      machine,
      node: this.#node,
      confState,
      initialPeers,
      transport,
      clock,
      logger: logger.child("replica/membership"),
      timeoutMs,
      isStrict: config.strictReconfigCheck,
      nextId: () => this.#proposals.nextId(),
      admit: (command, sizeBytes) => this.#admit(command, sizeBytes),
      awaitOutcome: (id, command, outcome) => outcomeOf((waiter) => this.#route.wait(id, command, outcome, waiter)),
    });
  }

  #createAdmission({ config, memberId, machine, backend, wal, logger }: ReplicaOptions): Admission {
    return new Admission({
      memberId,
      wal,
      alarms: machine.alarms,
      health: this.health,
      logger: logger.child("replica/admission"),
      maxRequestBytes: config.maxRequestBytes,
      quotaBytes: config.quotaBytes,
      featureVersion: () => machine.featureVersion,
      storeBytes: () => this.#storeInUseBytes + backend.memoryBytes,
      backlog: () => this.#applyLoop.backlog,
      isDiskFull: () => this.health.diskSpace.isFull,
      reclaim: () => this.maintenance.quotaCompactor?.reclaim() ?? false,
      raiseAlarm: () => this.maintenance.quotaAlarm.raise(),
    });
  }

  #createApplyLoop({ config, machine, memory, clock, logger, metrics, onEvents }: ReplicaOptions): ApplyLoop {
    return new ApplyLoop({
      machine,
      proposals: this.#proposals,
      memory,
      clock,
      logger: logger.child("replica/apply-loop"),
      metrics,
      slowMs: config.slowApplyMs,
      isPaused: () => this.#flusher.isOverfull || this.#installer.isInstalling,
      applyConfChange: (entry) => this.#membership.apply(entry),
      onEvents,
      onOutcome: (outcome) => this.#onOutcome(outcome),
      onExpiryRejected: (id, term) => this.lessor.onExpiryRejected(id, term),
      onEntry: (entry, id) => this.#route.onEntry(entry, id),
      onApplied: (index) => this.#onApplied(index),
      onFailed: (error) => this.fail(error),
    });
  }

  #createInstaller({ machine, logger }: ReplicaOptions): SnapshotInstaller {
    return new SnapshotInstaller({
      node: this.#node,
      machine,
      snapshotter: this.snapshotter,
      applyLoop: this.#applyLoop,
      logger,
      step: (message) => {
        if (this.#isClosed) return;
        this.#readyLoop.catchUp();
        this.#node.step(message);
        this.#readyLoop.run();
      },
      onInstalled: (snapshot) => this.#onSnapshotInstalled(snapshot),
      onFailed: (error) => this.fail(error),
    });
  }

  #createLessor({ config, machine, leaseSlack, clock, logger, metrics }: ReplicaOptions): Lessor {
    return new Lessor({
      leases: machine.leases,
      clock,
      logger: logger.child("replica/lessor"),
      metrics,
      electionTimeoutMs: config.electionTimeoutMs,
      slack: leaseSlack,
      revoke: (id, term) => this.proposeInternal({ kind: "lease-revoke", id, expiry: { term } }, systemUser),
      checkpoint: this.#proposeCheckpoint,
    });
  }

  #createLeaseBindings({ clock, logger, metrics }: ReplicaOptions): LeaseBindings {
    return new LeaseBindings({
      clock,
      logger: logger.child("replica/lease-bindings"),
      metrics,
      roleState: () => this.#roleState,
      checkpoint: this.#proposeCheckpoint,
      revoke: (id, principal, address) =>
        this.proposeInternal({ kind: "lease-revoke", id, expiry: undefined }, principal, address, false),
    });
  }

  #createLeaderForwarder({ transport, clock }: ReplicaOptions, timeoutMs: number): LeaderForwarder {
    return new LeaderForwarder({
      lessor: this.lessor,
      pendingLeaseChanges: this.#pendingLeaseChanges,
      transport,
      clock,
      timeoutMs,
      roleState: () => this.#roleState,
      readBarrier: () => this.readBarrier(),
      leadershipBarrier: () => this.leadershipBarrier(),
      promote: (id) => this.#membership.promote(id),
    });
  }

  #createLeaderTransfer({ config, memberId, clock, logger }: ReplicaOptions): LeaderTransfer {
    return new LeaderTransfer({
      memberId,
      node: this.#node,
      clock,
      logger: logger.child("replica/leader-transfer"),
      electionTimeoutMs: config.electionTimeoutMs,
      roleState: () => this.#roleState,
      voters: () => this.#membership.confState.voters,
      schedule: () => this.#readyLoop.schedule(),
    });
  }

  #createReadyLoop({ config, wal, transport, clock, metrics }: ReplicaOptions, tickMs: number): ReadyLoop {
    return new ReadyLoop({
      node: this.#node,
      wal,
      transport,
      clock,
      tickMs,
      heartbeats: new HeartbeatMonitor({ clock, metrics, heartbeatIntervalMs: config.heartbeatIntervalMs }),
      beforeReady: () => {
        this.#linearizable.request();
        this.#leadership.request();
      },
      onSnapshotMessage: (message) => this.snapshotter.send(message),
      installSnapshot: (snapshot) => this.#installer.begin(snapshot),
      onRoleState: (state) => this.#onRoleState(state),
      onAppended: (entries) => this.#pendingLeaseChanges.onAppended(entries),
      onCommitted: (entries) => this.#applyLoop.add(entries),
      onReadStates: (states) => {
        this.#linearizable.onReadStates(states);
        this.#leadership.onReadStates(states);
      },
      onForwarded: (message) => this.#route.onForwarded(message),
      onRejections: (rejections) => this.#route.onRejections(rejections),
    });
  }

  readonly #proposeCheckpoint = (checkpoints: readonly LeaseCheckpoint[]): Promise<ApplyOutcome> =>
    this.proposeInternal({ kind: "lease-checkpoint", checkpoints }, systemUser);

  readonly #proposeAlarm = (alarm: Alarm, isRaised: boolean): Promise<ApplyOutcome> =>
    this.proposeInternal({ kind: "alarm", alarm, isRaised }, systemUser);

  /** If Raft throws, its state may be half updated. That fails the replica, never just the connection. */
  #createPeerHandler({ logger, metrics, isAwaited, onRemoved }: ReplicaOptions): PeerHandler {
    const suspicions = metrics.counter("quorate_leader_suspicions_total");
    const isUrgent = (entries: readonly Entry[]): boolean =>
      entries.length <= maxExaminedEntries && entries.some(({ kind, data }) => kind === "normal" && isAwaited(data));
    return {
      onMessage: (message) => {
        if (this.#isClosed) return;
        try {
          this.#readyLoop.catchUp();
          this.#node.step(message);
          if (message.type === "append" && isUrgent(message.entries)) this.#node.requestCommit();
        } catch (error) {
          this.fail(error);
        }
        this.#readyLoop.schedule();
      },
      onRequest: async (request) => {
        // Corruption in an apply fails the replica without a report, and a corrupt peer must not rely on this one then.
        if (request.kind === "health")
          return this.#hasFailed || this.maintenance.corruption.isCorrupt
            ? { kind: "failed", code: "corrupt" }
            : this.health.handleProbe();
        if (request.kind === "snapshot-offer") return this.snapshotter.handleOffer();
        return isLeaderRequest(request)
          ? this.leaderForwarder.handle(request)
          : this.maintenance.checks.handle(request);
      },
      openSnapshot: (message) => this.snapshotter.openIncoming(message),
      onSnapshot: (message, file) => {
        try {
          this.#installer.onReceived(message, file);
        } catch (error) {
          this.fail(error);
        }
      },
      onUnreachable: (id) => {
        if (!this.#isClosed) this.#node.reportUnreachable(id);
      },
      onRefused: (id) => {
        if (this.#isClosed) return;
        this.#readyLoop.catchUp();
        if (!this.#node.reportExited(id)) return;
        suspicions.add(1);
        logger.log("warn", "leader refused a connection; allowing an early election", { leader: id.toString(16) });
        this.#readyLoop.schedule();
      },
      onConnected: (id) => this.#route.onConnected(id),
      onRemoved,
      isRemoved: (id) => this.#membership.isRemoved(id),
    };
  }

  #snapshotMeta(): SnapshotMeta {
    const { appliedIndex, appliedTerm } = this.machine;
    return { index: appliedIndex, term: appliedTerm, confState: this.#membership.confState };
  }

  /** Starts Raft and background maintenance. A sole voter campaigns immediately. */
  start(): void {
    this.#membership.updatePeers();
    if (this.#options.unfinished !== undefined) this.#installer.begin(this.#options.unfinished.meta);
    if (this.#membership.isSoleVoter) this.#node.campaign();
    this.#readyLoop.start();
    this.maintenance.start();
    this.health.start();
  }

  /** Call from the WAL when a save is durable. */
  onSaved(saveId: number): void {
    this.#readyLoop.onSaved(saveId);
  }

  get roleState(): RoleState {
    return this.#roleState;
  }

  get isLearner(): boolean {
    return this.#membership.confState.learners.includes(this.memberId);
  }

  /** Returns Raft's status, for status responses and membership checks. Too expensive for hot paths. */
  raftStatus(): ReturnType<RawNode["status"]> {
    return this.#node.status();
  }

  /** A leader with learners does not count: one may have served an entry that this member has not applied yet. */
  get isSingleMemberLeader(): boolean {
    const { role, term } = this.#roleState;
    return role === "leader" && this.machine.appliedTerm === term && !this.#isClosed && this.#membership.isSingleMember;
  }

  /**
   * Resolves once a local read is linearizable. Returns undefined if it already is.
   *
   * @throws ReplicaError `timed-out`, `stalled`, `stopped`. `stopped` may also be thrown synchronously.
   */
  readBarrier(): Promise<void> | undefined {
    this.#assertRunning();
    if (this.health.isStalledFollower) return Promise.reject(new ReplicaError("stalled"));
    return this.#linearizable.barrier();
  }

  /** Like {@link Replica.readBarrier}, but only waits for a quorum to confirm the leader, not for apply. */
  leadershipBarrier(): Promise<void> | undefined {
    this.#assertRunning();
    return this.#leadership.barrier();
  }

  /** See {@link ApplyLoop.settle}. */
  waitForCommandBoundary(): Promise<void> {
    return this.#applyLoop.settle();
  }

  /**
   * Call before a serializable read. Only checks that the replica is running.
   *
   * @throws ReplicaError `stopped`
   */
  localBarrier(): undefined {
    this.#assertRunning();
  }

  /**
   * Proposes a KV request and resolves with its outcome once it is applied.
   *
   * @param request The wire bytes that `command` was decoded from.
   * @param principal The authenticated user. With auth enabled, a command without one is rejected.
   * @param address The client's `host:port`, which is recorded with the revision.
   * @throws ReplicaError
   */
  propose(command: WireCommand, request: Uint8Array, principal?: Principal, address = ""): Promise<ApplyOutcome> {
    const outcome = outcomeOf((waiter) => this.submit(command, request, waiter, principal, address));
    return auditProposal(this.#options.logger, command, principal, outcome);
  }

  /** Callback variant of {@link Replica.propose}. Avoids allocating promises on the write path. */
  submit(command: WireCommand, request: Uint8Array, waiter: OutcomeWaiter, principal?: Principal, address = ""): void {
    const { quotaCompactor } = this.maintenance;
    if (quotaCompactor?.isDelaying && addsToStore(command)) {
      quotaCompactor.delay((error) =>
        error ? waiter.onFailure(error) : this.submit(command, request, waiter, principal, address),
      );
      return;
    }
    const id = this.#proposals.nextId();
    const stamp = this.#stamp(command, address);
    const data = encodeEnvelope(id, this.machine.auth.principalToLog(principal), command.kind, request, stamp);
    // A cancelled Lock or Campaign must create its key before its retry does. Otherwise its cleanup would delete that key.
    const mayWait = command.kind !== "txn" || !dependsOnLeaseKeys(command);
    this.#propose(id, command, data, waiter, mayWait);
  }

  /**
   * Like {@link Replica.propose}, for non-KV commands. Commands that the member issues itself pass {@link systemUser}.
   *
   * @param mayWait Whether it may wait outside the log for an incremental delete, so that later commands overtake it.
   *   A revoke that the member has decided on must not, because it would then end a new lease with the same ID.
   */
  proposeInternal(
    command: InternalCommand,
    principal?: Principal,
    address = "",
    mayWait = principal !== systemUser,
  ): Promise<ApplyOutcome> {
    const outcome = outcomeOf((waiter) => {
      const id = this.#proposals.nextId();
      const stamp = this.#stamp(command, address);
      const data = encodeInternalCommand(id, this.machine.auth.principalToLog(principal), command, stamp);
      this.#propose(id, command, data, waiter, mayWait);
    });
    return auditProposal(this.#options.logger, command, principal, outcome);
  }

  /** The Unix time in milliseconds that a revision proposed now would get. See {@link ClusterClock}. */
  wallMs(): number {
    return this.#clusterClock.wallMs();
  }

  #stamp(command: Command, address: string): ProposalStamp | undefined {
    if (!canCreateRevision(command)) return undefined;
    return createStamp(this.wallMs(), address);
  }

  #propose(id: ProposalId, command: Command, data: Uint8Array, waiter: OutcomeWaiter, mayWait: boolean): void {
    try {
      // The maximum request size must not depend on the length of the client's address.
      this.#admit(command, data.length - stampBytesOf(data));
    } catch (error) {
      if (!(error instanceof ReplicaError)) throw error;
      waiter.onFailure(error);
      return;
    }
    // In the log, a command that waits for an incremental delete would delay all later entries.
    if (mayWait && this.machine.isBlocked(command))
      this.#route.proposeAfter(this.#applyLoop.settle(), id, command, data, waiter);
    else this.#route.propose(id, command, data, waiter);
  }

  #admit(command: Command, sizeBytes: number): void {
    this.#assertRunning();
    this.#admission.check(command, sizeBytes);
  }

  /**
   * See {@link Admission.checkQuota}.
   *
   * @throws ReplicaError `no-space`
   */
  checkQuota(command: Command): void {
    this.#admission.checkQuota(command);
  }

  /** After a failure the state may contain a partially applied command, which must not be served. */
  #assertRunning(): void {
    if (this.#isClosed || this.#hasFailed) throw new ReplicaError("stopped");
    // A diverged peer fails requests only without a leader: an old disk that returns must not stop a working cluster.
    if (this.#roleState.leader === undefined && this.#options.hasDivergedPeer())
      throw new ReplicaError("other-history");
  }

  /** See {@link MembershipChanges.change}. */
  changeMembership(command: MembershipCommand, principal?: Principal, check?: () => void): Promise<ApplyOutcome> {
    return auditProposal(this.#options.logger, command, principal, this.#membership.change(command, principal, check));
  }

  #onRoleState(state: RoleState): void {
    if (state.leader !== undefined && state.leader !== this.#roleState.leader) this.#leaderChanges.add(1);
    this.#roleState = state;
    this.#membership.onRoleState(state);
    this.lessor.onRoleState(state);
    this.#pendingLeaseChanges.onRoleState(state);
    this.#route.onRoleState(state);
    this.leaderForwarder.onRoleState(state);
    this.#options.onRoleState(state);
  }

  #onOutcome(outcome: ApplyOutcome): void {
    this.#operationCounts.note(outcome.result);
    this.lessor.onResult(outcome.result);
    this.leaseBindings.onResult(outcome.result);
    if (outcome.result.kind === "compact") this.maintenance.onCompacted();
    else if (outcome.result.kind === "alarm") this.maintenance.onAlarms();
    else if (outcome.result.kind === "revision-bump") {
      this.#options.onStateReplaced();
      this.maintenance.onStateReplaced();
    }
    this.simpleTokens.onResult(outcome.result);
  }

  #onApplied(index: number): void {
    this.#node.onApplied(index);
    this.lessor.onApplied(this.machine.appliedTerm);
    this.#pendingLeaseChanges.onApplied(index);
    this.#linearizable.onApplied();
    // An entry keeps the whole buffer alive that it arrived in, so it leaves the cache as soon as nobody needs it.
    this.#options.wal.forget(Math.min(index, this.#node.straggler?.after ?? index));
    this.#flusher.onWrites();
    this.#readyLoop.schedule();
  }

  #onSnapshotInstalled(snapshot: SnapshotMeta): void {
    this.#membership.adopt(snapshot.confState);
    this.#options.onStateReplaced();
    this.leaseBindings.endAll();
    this.#route.onSnapshot(snapshot);
    if (this.#isClosed) return;
    this.#node.onApplied(snapshot.index);
    this.#readyLoop.schedule();
    this.#linearizable.onApplied();
    this.#measureStore();
    this.maintenance.onStateReplaced();
  }

  #onSeal(): SnapshotMeta {
    // Never flush a partially applied command. It is replayed from the WAL.
    if (this.#hasFailed) throw new ReplicaError("stopped", "the state may be inconsistent after a fatal error");
    this.machine.recordPosition();
    return this.#snapshotMeta();
  }

  #measureStore(): void {
    this.#storeInUseBytes = this.#options.backend.sizeBytes().inUse;
  }

  #onFlushed(index: number): void {
    this.#measureStore();
    this.maintenance.quotaCompactor?.check();
    this.#applyLoop.resume();
    // After the final flush, leave deleting WAL segments to the next start, to keep shutdown fast.
    if (!this.#isClosed) this.#walRetention.onFlushed(index);
  }

  /** Stops the replica after a fatal error. The WAL reports its failures here too. */
  fail(error: unknown): void {
    if (this.#isClosed || this.#hasFailed) return;
    this.#hasFailed = true;
    // From here on nothing is sent, applied, flushed, read, renewed or revoked.
    this.#readyLoop.close();
    this.#applyLoop.close();
    this.maintenance.close();
    this.lessor.close();
    this.#options.onFailed(error);
  }

  /** Stops the replica and flushes the applied state, so that the next start has little to replay. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.lessor.close();
    this.leaseBindings.endAll();
    this.simpleTokens.close();
    this.#readyLoop.close();
    this.#applyLoop.close();
    this.#walRetention.close();
    this.maintenance.close();
    this.#route.close();
    this.#proposals.close();
    this.#linearizable.close();
    this.#leadership.close();
    await Promise.all([this.health.close(), this.#options.transport.close()]);
    await this.snapshotter.close();
    await this.#flusher.close();
    // Never flush a partially applied command. It is replayed from the WAL.
    if (this.#installer.isInstalling || this.#hasFailed || !this.machine.isAtCommandBoundary) return;
    await this.#flusher.flush().catch((error: unknown) => {
      // No data is lost; the next start replays more of the WAL.
      this.#options.logger.log("warn", "failed to flush the store during shutdown", { error: String(error) });
    });
  }
}
