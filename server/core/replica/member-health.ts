// Monitors this member's storage. If it is full or stalled, reports that, transfers leadership to a healthier member,
// and raises the cluster's NOSPACE alarm if the other members cannot continue alone. See "Full and stalled disks" in
// DESIGN.md.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Gauge, Metrics } from "../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import type { RawNode } from "../raft/raw-node.ts";
import type { Status } from "../raft/status.ts";
import type { Alarm } from "../state/command.ts";
import type { StateMachine } from "../state/state-machine.ts";
import type { DiskSpace } from "./disk-space.ts";
import { ReplicaError } from "./errors.ts";
import type { SpaceAlarm } from "./space-alarm.ts";
import type { PeerResponse, Transport } from "./transport.ts";

export interface MemberHealthOptions {
  readonly diskSpace: DiskSpace;
  readonly spaceAlarm: SpaceAlarm;
  readonly node: Pick<RawNode, "status">;
  readonly machine: Pick<StateMachine, "alarms" | "appliedIndex">;
  readonly transport: Pick<Transport, "call" | "connectedMs">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly electionTimeoutMs: number;
  /** Whether committed entries wait because the store's flush is too far behind. */
  readonly isApplyPaused: () => boolean;
  /** Whether this member keeps running with a corrupt store. It should not lead, because it cannot send a snapshot. */
  readonly isCorrupt: () => boolean;
  /** @throws ReplicaError */
  readonly transferLeadership: (to: bigint) => Promise<void>;
  readonly onFailed: (error: unknown) => void;
}

interface Condition {
  readonly isFull: boolean;
  readonly isStalled: boolean;
}

interface Peer extends Condition {
  readonly id: bigint;
  readonly isLeaving: boolean;
  /** The voters that it has no connection to. Only a leader reports them. */
  readonly lost: readonly bigint[];
}

const checkIntervalMs = 250;
/**
 * Minimum duration of a stall, which is otherwise three election timeouts. It must be shorter than the request timeout.
 */
const minStallMs = 3000;
/**
 * A member declines leadership for this long after a stall, so that leadership does not bounce between stalling
 * members.
 */
const quarantineMs = 60_000;
const probeIntervalMs = 1000;
/** A member that was paused or cut off needs a moment to reconnect to all others, so one probe proves no absence. */
const minProbesWithAbsence = 2;
const lostPrefix = "lost:";
/** A failed transfer blocks writes for one election timeout, so the next attempt waits this many election timeouts. */
const transferRetryElections = 5;

/** Leadership is transferred only to a member with a lower severity. */
const severityOf = ({ isFull, isStalled }: Condition): number => (isStalled ? 2 : Number(isFull));

const stallTexts: { readonly [S in Stall]: string } = {
  wal: "the WAL has not synced entries that the other members have committed",
  apply: "committed entries cannot be applied until the store is flushed",
};

export class MemberHealth {
  readonly diskSpace: DiskSpace;
  readonly #options: MemberHealthOptions;
  readonly #detector: StallDetector;
  readonly #spaceAlarm: SpaceAlarm;
  readonly #stalledGauge: Gauge;
  #stall: Stall | undefined;
  #isLeader = false;
  #isUnavailable = false;
  #leavingCount = 0;
  #canOthersWrite = false;
  /** Consecutive probes in which the others lacked a quorum because some of them were absent. */
  #probesWithAbsence = 0;
  #quarantineEndMs = Number.NEGATIVE_INFINITY;
  /** When each task may run next; infinite while it runs. */
  readonly #nextRunMs = { transfer: 0, alarm: 0 };
  #lastTransferee: bigint | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: MemberHealthOptions) {
    this.#options = options;
    this.diskSpace = options.diskSpace;
    this.#spaceAlarm = options.spaceAlarm;
    this.#detector = new StallDetector(Math.max(minStallMs, 3 * options.electionTimeoutMs) / checkIntervalMs);
    this.#stalledGauge = options.metrics.gauge("quorate_storage_stalled");
    this.#stalledGauge.set(0);
  }

  /** Describes how storage has stalled; undefined if it has not. */
  get stall(): string | undefined {
    return this.#stall === undefined ? undefined : `storage stalled: ${stallTexts[this.#stall]}`;
  }

  /** Whether requests that need apply are rejected, so that clients try another member instead of timing out. */
  get isStalledFollower(): boolean {
    return this.#stall !== undefined && !this.#isLeader;
  }

  /** Whether this member's disk is full while the others may be a quorum with free space, as of the last probe. */
  get canOthersWrite(): boolean {
    return this.diskSpace.isFull && this.#canOthersWrite;
  }

  /** Describes the full disk; undefined if it is not full. */
  get diskProblem(): string | undefined {
    return this.diskSpace.isFull ? "disk full: this member rejects requests that add data" : undefined;
  }

  /** The cluster's alarms, and NOSPACE for this member while its disk is full, replicated or not. */
  alarms(): readonly Alarm[] {
    const { alarms } = this.#options.machine;
    const { alarm } = this.#spaceAlarm;
    return this.diskSpace.isFull && !alarms.has(alarm) ? [...alarms.list(), alarm] : alarms.list();
  }

  /** The response to another member's health probe. */
  handleProbe(): PeerResponse {
    const { clock, isApplyPaused } = this.#options;
    const isStalled = this.#isUnavailable || isApplyPaused() || clock.nowMs() < this.#quarantineEndMs;
    const problems = [...(this.diskSpace.isFull ? ["no-space"] : []), ...(isStalled ? ["stalled"] : [])];
    if (this.#leavingCount > 0) problems.push("leaving");
    problems.push(...this.#lostVoters().map((id) => `${lostPrefix}${id}`));
    return problems.length === 0 ? { kind: "done" } : { kind: "failed", code: problems.join() };
  }

  #lostVoters(): readonly bigint[] {
    const { node, transport } = this.#options;
    const { id: ownId, role, confState } = node.status();
    if (role !== "leader") return [];
    return confState.voters.filter((id) => id !== ownId && transport.connectedMs(id) === undefined);
  }

  /** Reports a stall to probes while `work` runs, so that the others neither rely on this member nor make it leader. */
  async whileUnavailable(work: () => Promise<void>): Promise<void> {
    this.#isUnavailable = true;
    try {
      await work();
    } finally {
      this.#isUnavailable = false;
    }
  }

  /** Reports to probes that this process is stopping or asks to be replaced, until the returned function is called. */
  markLeaving(): () => void {
    this.#leavingCount++;
    return () => void this.#leavingCount--;
  }

  /** Whether a member, which may be this one, responds to a probe that is sent now, and is not leaving. */
  async isRunning(id: bigint): Promise<boolean> {
    if (id === this.#options.node.status().id) return this.#leavingCount === 0;
    return (await this.#probe([id])).some(({ isLeaving }) => !isLeaving);
  }

  /** Whether all of these members respond to a probe and report no problem. */
  async areHealthy(ids: readonly bigint[]): Promise<boolean> {
    const peers = await this.#probe(ids);
    return peers.length === ids.length && peers.every((peer) => severityOf(peer) === 0);
  }

  start(): void {
    this.#check();
  }

  #check(): void {
    const { clock, node, machine, isApplyPaused, isCorrupt } = this.#options;
    if (this.#isClosed) return;
    this.#timer = clock.setTimer(checkIntervalMs, () => this.#check());
    const status = node.status();
    this.#isLeader = status.role === "leader";
    this.diskSpace.check();
    this.#setStall(this.#detector.check({ ...status, applied: machine.appliedIndex, isApplyPaused: isApplyPaused() }));
    const { isFull } = this.diskSpace;
    if (this.#isLeader && (isFull || this.#stall !== undefined || isCorrupt()))
      this.#run("transfer", () => this.#transferLeadership(status));
    if (status.leader !== undefined && (isFull || this.#spaceAlarm.mayBeRaised))
      this.#run("alarm", () => this.#updateAlarm(status));
  }

  #setStall(stall: Stall | undefined): void {
    const { clock, logger } = this.#options;
    if (stall !== undefined) this.#quarantineEndMs = clock.nowMs() + quarantineMs;
    if (stall === this.#stall) return;
    this.#stall = stall;
    this.#stalledGauge.set(stall === undefined ? 0 : 1);
    if (stall === undefined) logger.log("info", "storage is making progress again");
    else logger.log("error", `${this.stall}; check the disk`);
  }

  /** Runs a task unless it is already running or ran recently. The next check retries it if it is still needed. */
  #run(task: "transfer" | "alarm", work: () => Promise<void>): void {
    const { clock, logger, electionTimeoutMs, onFailed } = this.#options;
    if (clock.nowMs() < this.#nextRunMs[task]) return;
    this.#nextRunMs[task] = Number.POSITIVE_INFINITY;
    const runAgainIn = (delayMs: number): void => {
      this.#nextRunMs[task] = clock.nowMs() + delayMs;
    };
    work().then(
      () => runAgainIn(probeIntervalMs),
      (error: unknown) => {
        if (this.#isClosed) return;
        if (!(error instanceof ReplicaError)) return onFailed(error);
        const action = task === "transfer" ? "transfer leadership" : "update the NOSPACE alarm";
        logger.log("warn", `failed to ${action}: ${error.message}; retrying`);
        runAgainIn(task === "transfer" ? transferRetryElections * electionTimeoutMs : probeIntervalMs);
      },
    );
  }

  async #transferLeadership(status: Status): Promise<void> {
    const { logger, node, isCorrupt, transferLeadership } = this.#options;
    const peers = await this.#probeVoters(status);
    const { role, progress } = node.status();
    if (this.#isClosed || role !== "leader") return;
    const own = { isFull: this.diskSpace.isFull, isStalled: this.#stall !== undefined || isCorrupt() };
    // A member that cannot write its WAL cannot vote. If its vote is needed, a transfer leaves the cluster without a leader.
    const canVote = !own.isFull && this.#stall !== "wal";
    if (!canVote && !isQuorum(peers, status)) return;
    const matchOf = (peer: Peer): number => progress.find(({ id }) => id === peer.id)?.match ?? 0;
    const wasTried = (peer: Peer): number => Number(peer.id === this.#lastTransferee);
    const [target] = peers
      .filter((peer) => severityOf(peer) < severityOf(own))
      .sort((a, b) => wasTried(a) - wasTried(b) || severityOf(a) - severityOf(b) || matchOf(b) - matchOf(a));
    if (target === undefined) return;
    logger.log("warn", "transferring leadership to a healthier member", {
      reason: this.stall ?? this.diskProblem ?? "the store is corrupt",
      transferee: target.id.toString(16),
    });
    this.#lastTransferee = target.id;
    await transferLeadership(target.id);
    this.#lastTransferee = undefined;
  }

  /**
   * The replicated alarm stops writes on all members, so it is raised only if the members with free space lack a quorum. A probe
   * also goes unanswered if this member is paused or cut off, so another counts as absent only if the leader has lost it too.
   */
  async #updateAlarm(before: Status): Promise<void> {
    const peers = this.diskSpace.isFull ? await this.#probeVoters(before) : [];
    if (this.#isClosed) return;
    const status = this.#options.node.status();
    const others = status.confState.voters.filter((id) => id !== status.id);
    const isQuorumWithout = (ids: readonly bigint[]): boolean =>
      isQuorum(
        others.filter((id) => !ids.includes(id)),
        status,
      );
    const full = peers.filter(({ isFull }) => isFull).map(({ id }) => id);
    const silent = others.filter((id) => !peers.some((peer) => peer.id === id));
    // A leader that cannot reach a quorum may be the one that is cut off.
    const isLeading = status.role === "leader" && isQuorum([status.id, ...peers], status);
    const lost = isLeading ? this.#lostVoters() : peers.find(({ id }) => id === status.leader)?.lost;
    const absent = silent.filter((id) => lost?.includes(id));
    const isNeeded = this.diskSpace.isFull && !isQuorumWithout([...full, ...absent]);
    this.#probesWithAbsence = isNeeded ? this.#probesWithAbsence + 1 : 0;
    this.#canOthersWrite = this.diskSpace.isFull && !isNeeded;
    if (isNeeded) {
      if (!isQuorumWithout(full) || this.#probesWithAbsence >= minProbesWithAbsence) await this.#spaceAlarm.raise();
    } else if (!this.diskSpace.isFull || lost !== undefined || isQuorumWithout([...full, ...silent]))
      await this.#spaceAlarm.clear();
  }

  #probeVoters({ id: ownId, confState }: Status): Promise<readonly Peer[]> {
    return this.#probe(confState.voters.filter((id) => id !== ownId));
  }

  /** Returns the health of the members that respond within an election timeout. */
  async #probe(ids: readonly bigint[]): Promise<readonly Peer[]> {
    const { clock, transport, electionTimeoutMs } = this.#options;
    const peers: Peer[] = [];
    const probe = async (id: bigint): Promise<void> => {
      try {
        const response = await transport.call(id, { kind: "health" });
        const problems = response.kind === "failed" ? response.code.split(",") : [];
        const isStalled = problems.some((problem) => problem !== "no-space" && !problem.startsWith(lostPrefix));
        const lost = this.#options.node
          .status()
          .confState.voters.filter((voter) => problems.includes(`${lostPrefix}${voter}`));
        peers.push({
          id,
          isFull: problems.includes("no-space"),
          isStalled,
          isLeaving: problems.includes("leaving"),
          lost,
        });
      } catch (error) {
        if (!(error instanceof ReplicaError)) throw error;
      }
    };
    await waitAtMost(clock, Promise.all(ids.map(probe)), electionTimeoutMs);
    return [...peers];
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.diskSpace.close();
  }
}

const isQuorum = (members: readonly unknown[], { confState }: Status): boolean =>
  members.length > confState.voters.length / 2;

// Detects that this member's WAL or apply has stalled.
//
// The WAL is compared with the other members rather than with a deadline: it has stalled if entries that a quorum
// committed without this member remain unsynced here. Equally slow disks therefore never count as stalled.
//
// Time is counted in checks, so that a process pause is not mistaken for a disk stall.

type Stall = "wal" | "apply";

interface StorageProgress {
  readonly commit: number;
  /** The last index that is synced to this member's WAL. */
  readonly durable: number;
  /** Whether committed entries wait because the store's flush is too far behind. A long command is not a stall. */
  readonly isApplyPaused: boolean;
  readonly applied: number;
}

class StallDetector {
  readonly #maxChecks: number;
  /** A commit index that the WAL has yet to reach, and the number of checks since it was recorded. */
  #awaitedIndex = 0;
  #walChecks = 0;
  #applied = 0;
  #applyChecks = 0;

  /** @param maxChecks Number of consecutive checks without progress that count as a stall. */
  constructor(maxChecks: number) {
    this.#maxChecks = maxChecks;
  }

  check({ commit, durable, applied, isApplyPaused }: StorageProgress): Stall | undefined {
    if (durable >= this.#awaitedIndex) {
      this.#awaitedIndex = commit;
      this.#walChecks = 0;
    } else this.#walChecks++;
    this.#applyChecks = isApplyPaused && applied === this.#applied ? this.#applyChecks + 1 : 0;
    this.#applied = applied;
    if (this.#walChecks >= this.#maxChecks) return "wal";
    return this.#applyChecks >= this.#maxChecks ? "apply" : undefined;
  }
}
