// A simulated member. Its disk and store persist across incarnations ("lives") of its process. It runs the production
// `openMemberCore` with a simulated clock, disk and transport.

import type { LogFields, LogLevel, StructuredLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Message } from "../../../server/core/raft/message.ts";
import type { RoleState } from "../../../server/core/raft/types.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import type { ReplicaConfig } from "../../../server/core/replica/options.ts";
import type { EventBatch } from "../../../server/core/state/mvcc/events.ts";
import { StorageError } from "../../../server/core/storage/backend.ts";
import { createMemoryImage, type MemoryImage } from "../../../server/core/storage/memory-store.ts";
import { tableNames } from "../../../server/core/storage/tables.ts";
import { WalError } from "../../../server/core/wal/wal-error.ts";
import { publish } from "../../../server/lifecycle/bootstrap/publish.ts";
import { recordDamage } from "../../../server/lifecycle/bootstrap/repair.ts";
import { type Identity, type InitialPeer, toInitialMember } from "../../../server/lifecycle/datadir/identity.ts";
import { type MemberCore, openMemberCore } from "../../../server/member/core.ts";
import { DataDirMismatchError } from "../../../server/peers/peer-verifier.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";
import type { FaultProfile } from "./fault-profile.ts";
import { weigh } from "./heavy-bytes.ts";
import type { Network } from "./network.ts";
import type { Scheduler } from "./scheduler.ts";
import { SimProcess } from "./sim-process.ts";
import { SimStore } from "./sim-store.ts";
import { type Endpoint, SimTransport } from "./sim-transport.ts";

/** Receives lifecycle events of members. */
export interface MemberObserver {
  /** Called after a member has recovered from disk and before it joins Raft. */
  onOpened(member: SimMember, core: MemberCore): void;
  onEvents(member: SimMember, batch: EventBatch): void;
  onRoleState(member: SimMember, state: RoleState): void;
  onSend(member: SimMember, message: Message): void;
  /** Called with 1 when a snapshot transfer starts and with -1 when it ends. */
  onSnapshotsInFlight(change: number): void;
  onLog(member: SimMember, level: LogLevel, message: string, fields: LogFields | undefined): void;
  note(probe: string): void;
  /** Called when a member violates an invariant. */
  onViolation(member: SimMember, what: string, cause: unknown): void;
}

/** Adds components to one incarnation of a member. `start` is called once it has caught up. */
export type Extension = (context: {
  readonly core: MemberCore;
  readonly process: SimProcess;
  readonly onFailed: (error: unknown) => void;
}) => { start(): Promise<void>; close(): Promise<void> };

export interface SimMemberOptions {
  readonly id: bigint;
  /** For a bootstrap member: the IDs of the initial cluster. */
  readonly initialIds: readonly bigint[];
  /** For a member that joins later: the existing members. */
  readonly peers: readonly InitialPeer[];
  /** For a member of the join scenario: its identity, which replaces the two lists, and the disk that stores it. */
  readonly installed?:
    | {
        readonly identity: Identity;
        readonly disk: MemoryDisk;
        readonly extend: Extension;
        /** Called with a fatal error. Returns true if it is explained by corruption, and the member was stopped. */
        readonly onFailed: (error: unknown) => boolean;
      }
    | undefined;
  /** The extension of a member that is not `installed`. */
  readonly extend?: Extension | undefined;
  readonly scheduler: Scheduler;
  readonly network: Network;
  readonly profile: FaultProfile;
  readonly random: SeededRandom;
  readonly observer: MemberObserver;
  readonly endpoint: (id: bigint) => Endpoint | undefined;
}

/** One incarnation of a member's process, from start to exit. */
export interface Life {
  readonly number: number;
  readonly process: SimProcess;
  core: MemberCore | undefined;
  endpoint: Endpoint | undefined;
  /** Whether it has caught up and serves clients. */
  isServing: boolean;
  /** A graceful shutdown has begun to close the member. Its last flush may be slow. */
  isClosing?: true;
  /** The number of client requests in flight. */
  underWay: number;
  /** Resolves when the process exits for any reason. */
  readonly ended: Promise<void>;
}

export type Loss = "store" | "WAL" | "latest entries";

export const memberDir = "/member";
const urlOf = (id: bigint): readonly string[] => [`sim://${id}`];
const peerOf = (id: bigint): InitialPeer => ({ id, name: "", peerUrls: urlOf(id), isLearner: false });

const replicaConfigOf = (profile: FaultProfile): ReplicaConfig => ({
  heartbeatIntervalMs: profile.heartbeatIntervalMs,
  electionTimeoutMs: profile.electionTimeoutMs,
  preVote: profile.preVote,
  authTokenTtlMs: 300_000,
  strictReconfigCheck: profile.strictReconfigCheck,
  // Members are removed while their NOSPACE alarm is raised, and there is no operator to disarm it.
  autoDisarm: true,
  autoCompaction: undefined,
  snapshotCatchUpEntries: profile.catchUpEntries,
  maxRequestBytes: 1 << 20,
  quotaBytes: 0,
  slowApplyMs: 100,
  maintenanceIntervals: profile.maintenanceIntervals ?? {
    corruptCheckIntervalMs: 3000,
    corruptCheckDelayMs: 1000,
    compactHashCheckIntervalMs: 1000,
    scrubPeriodMs: 5000,
  },
});

export class SimMember {
  readonly id: bigint;
  readonly #options: SimMemberOptions;
  readonly #disks: SeededRandom;
  #image: MemoryImage = createMemoryImage();
  #disk: MemoryDisk;
  #store: SimStore | undefined;
  #life: Life | undefined;
  #lives = 0;
  #ended = Promise.withResolvers<void>();
  readonly #clockRate: number;
  /** Disk faults, set by the nemesis. */
  diskDelayMs = 0;
  isDiskFull = false;
  /** Extra latency that affects only the store. */
  storeDelayMs = 0;
  /** Whether a flush to the store is in progress. */
  isFlushing = false;
  /** A failpoint: the operation during which to crash next, and the function that causes the crash. */
  failpoint: { readonly at: "log" | "flush" | "install"; readonly strike: () => void } | undefined;
  /** Makes the next WAL or store operation fail permanently. */
  breaksNext: "log" | "store" | undefined;
  /** The member was removed or its disk is unrecoverable, so it is never restarted. */
  isGone = false;
  /** While set, `start` does nothing. */
  isHeldDown = false;
  /** Whether its data directory is registered with the other members. */
  isRegistered = false;
  /** Whether its disk has been replaced with an empty one. */
  isEmptied = false;
  /** The last index before its WAL was corrupted. If set, the member may detect the corruption and fail to start. */
  damagedAfter: number | undefined;
  /** What it has lost, so that it must never serve again. */
  loss: Loss | undefined;

  constructor(options: SimMemberOptions) {
    this.id = options.id;
    this.#options = options;
    this.#disks = options.random.fork("disk");
    this.#disk = options.installed?.disk.copy(this.#diskOptions()) ?? this.#newDisk();
    // Clock rates vary within the drift that leases tolerate.
    this.#clockRate = 0.96 + options.random.next() * 0.085;
  }

  get life(): Life | undefined {
    return this.#life;
  }

  /** The core of the current incarnation, once it has opened. */
  get core(): MemberCore | undefined {
    return this.#life?.core;
  }

  get isUp(): boolean {
    return this.#life !== undefined;
  }

  get name(): string {
    return `${this.id}/${this.#lives}`;
  }

  #newDisk(): MemoryDisk {
    return new MemoryDisk(this.#diskOptions());
  }

  #diskOptions(): ConstructorParameters<typeof MemoryDisk>[0] {
    return {
      random: this.#disks,
      schedule: (operation, complete) => {
        const { process } = this.#life ?? {};
        const delayMs = this.#diskDelayOf(operation.kind);
        if (operation.kind !== "write") this.#hitFailpoint("log", delayMs);
        // If the process is gone, the operation never completes.
        process?.input(delayMs, complete);
      },
      faultOf: (operation) => {
        if (this.isDiskFull && operation.kind.startsWith("write")) return "ENOSPC";
        if (this.breaksNext !== "log") return undefined;
        this.breaksNext = undefined;
        return "EIO";
      },
    };
  }

  /** Triggers the failpoint, if armed, during an operation that takes `delayMs`. */
  #hitFailpoint(at: "log" | "flush" | "install", delayMs: number): void {
    if (this.failpoint?.at !== at) return;
    const { strike } = this.failpoint;
    this.failpoint = undefined;
    this.#options.scheduler.after(this.#disks.next() * delayMs * 1.2, strike);
  }

  #diskDelayOf(kind: string): number {
    const { delayMinMs, delayMaxMs } = this.#options.profile.disk;
    const base = delayMinMs + this.#disks.next() ** 3 * delayMaxMs;
    // Buffered writes go to the page cache. Only durable operations are affected by a slow disk.
    return kind === "write" ? base / 10 : base + (this.diskDelayMs === 0 ? 0 : this.#disks.next() * this.diskDelayMs);
  }

  /** Starts the process from the current disk contents. */
  start(): void {
    if (this.#life !== undefined || this.isGone || this.isHeldDown) return;
    const { scheduler, random } = this.#options;
    this.#lives++;
    const process = new SimProcess({
      scheduler,
      rate: this.#clockRate,
      startMs: random.below(1_000_000),
      random,
      onUncaught: (error) => this.#onFailed(life, error),
    });
    this.#ended = Promise.withResolvers<void>();
    const life: Life = {
      number: this.#lives,
      process,
      core: undefined,
      endpoint: undefined,
      isServing: false,
      underWay: 0,
      ended: this.#ended.promise,
    };
    this.#life = life;
    this.#run(life).catch(async (error: unknown) => {
      this.#onFailed(
        life,
        this.#life === life ? await recordDamage({ disk: this.#disk, dir: memberDir }, error) : error,
      );
    });
  }

  readonly #closers: (() => Promise<void> | void)[] = [];

  #createStore(process: Life["process"]): SimStore {
    const { observer } = this.#options;
    const store = new SimStore({
      image: this.#image,
      schedule: (commit) => {
        const delayMs = this.#diskDelayOf("write-durably") * 2 + this.storeDelayMs;
        const isFlush = !store.isLoading;
        this.#hitFailpoint(isFlush ? "flush" : "install", delayMs);
        this.isFlushing = isFlush;
        process.input(delayMs, () => {
          if (isFlush) this.isFlushing = false;
          if (this.waitingToApply > 0) observer.note("applying waited for the store");
          commit();
        });
      },
      faults: () => {
        if (this.isDiskFull) return "no-space";
        if (this.breaksNext !== "store") return undefined;
        this.breaksNext = undefined;
        return "io";
      },
    });
    return store;
  }

  async #fetchMembers(process: Life["process"], asked: readonly { readonly id: bigint }[]) {
    const { id, network, endpoint } = this.#options;
    await new Promise<void>((resolve) => process.clock.setTimer(network.delayMs(), resolve));
    const isReached = (other: bigint): boolean => !network.isCut(id, other) && !network.isCut(other, id);
    const answering = asked.find((peer) => isReached(peer.id) && endpoint(peer.id) !== undefined);
    return answering && endpoint(answering.id)?.members();
  }

  #checkNoEntryLost(lastIndex: number): void {
    if (this.damagedAfter !== undefined && lastIndex < this.damagedAfter)
      this.#options.observer.onViolation(
        this,
        `had entries up to ${this.damagedAfter} on disk and starts with ${lastIndex}`,
        undefined,
      );
    this.damagedAfter = undefined;
  }

  async #run(life: Life): Promise<void> {
    const { id, scheduler, network, profile, random, observer, initialIds, peers } = this.#options;
    const { process } = life;
    const { segmentBytes, cacheBytes } = profile;
    const startedMs = scheduler.nowMs;
    this.#closers.length = 0;
    const disk = this.#disk;
    disk.makeDir(memberDir);
    await disk.syncDir("/");
    this.#store = this.#createStore(process);
    const lifeRandom = random.fork(`life ${life.number}`);
    const ready = Promise.withResolvers<void>();
    let transport: SimTransport | undefined;
    const core = await openMemberCore({
      // Use tiny thresholds, so that incremental execution is exercised with few keys.
      commandSteps: { incrementalDeleteThreshold: 1, stepRows: 4, turnSteps: 1, maxEventsKept: 2 },
      identity: this.#options.installed?.identity ?? {
        memberId: id,
        clusterId: 1n,
        initialMembers: initialIds.map(peerOf).map(toInitialMember),
        initialPeers: [...initialIds.map(peerOf), ...peers],
      },
      disk,
      dir: memberDir,
      store: this.#store,
      clock: process.clock,
      random: lifeRandom,
      logger: this.#logger(),
      metrics: noMetrics,
      config: replicaConfigOf(profile),
      wal: { segmentBytes, frameBytes: segmentBytes / 4, cacheBytes },
      watchLimits: profile.watchLimits,
      randomId: () => this.#randomId(),
      forceNewCluster: false,
      fetchMembers: (asked) => this.#fetchMembers(process, asked),
      createTransport: (handler, peerVerifier) => {
        transport = new SimTransport({
          ownId: id,
          process,
          startedMs,
          ended: life.ended,
          network,
          random: lifeRandom.fork("transport"),
          isEncoded: profile.network.isEncoded,
          nowMs: () => scheduler.nowMs,
          handler,
          peerVerifier,
          endpoint: this.#options.endpoint,
          onSend: (message) => observer.onSend(this, message),
          onSnapshotsInFlight: (change) => observer.onSnapshotsInFlight(change),
          note: (probe) => observer.note(probe),
        });
        return transport;
      },
      onEvents: (batch) => observer.onEvents(this, batch),
      onRoleState: (state) => {
        observer.onRoleState(this, state);
        if (state.leader !== undefined) ready.resolve();
      },
      onRemoved: () => this.#onRemoved(life),
      onFailed: (error) => this.#onFailed(life, error),
      onOpened: (close) => this.#closers.push(close),
    });
    if (process.isDead) return;
    weigh(core.backend, profile.storeWeight);
    const { replica } = core;
    life.core = core;
    life.endpoint = {
      process,
      startedMs,
      ended: life.ended,
      transport: transport as unknown as SimTransport,
      handler: core.peerHandler,
      peerVerifier: core.peerVerifier,
      members: () => replica.machine.members.list(),
    };
    observer.onOpened(this, core);
    const extension = (this.#options.installed ?? this.#options).extend?.({
      core,
      process,
      onFailed: (error) => this.#onFailed(life, error),
    });
    if (extension !== undefined) this.#closers.push(extension.close);
    this.#checkNoEntryLost(replica.raftStatus().lastIndex);
    await core.start();
    this.isRegistered = true;
    if (this.isEmptied) observer.onViolation(this, "takes part, and has forgotten what it acknowledged", undefined);
    await ready.promise;
    await this.#waitForFirstRead(core, life.process);
    life.isServing = true;
    if (this.loss !== undefined) observer.onViolation(this, `serves, but has lost its ${this.loss}`, undefined);
    if (extension !== undefined) await extension.start();
    const { directoryId } = core.peerVerifier.identity;
    const attributes = { id, name: `member ${id}`, clientUrls: [], directoryId };
    await publish(replica, attributes, {
      randomId: () => this.#randomId(),
      clock: process.clock,
      logger: this.#logger(),
    });
  }

  /** Waits until the member has caught up, as server.ts does before serving clients. */
  async #waitForFirstRead({ replica }: MemberCore, { clock }: SimProcess): Promise<void> {
    for (;;) {
      try {
        await replica.readBarrier();
        return;
      } catch (error) {
        if (!(error instanceof ReplicaError) || !["timed-out", "stalled"].includes(error.code)) throw error;
        if (error.code === "stalled") await new Promise<void>((resolve) => clock.setTimer(100, resolve));
      }
    }
  }

  #randomId(): bigint {
    return BigInt(this.#disks.below(2 ** 32)) + 1n;
  }

  #logger(): StructuredLogger {
    const logger: StructuredLogger = {
      log: (level, message, fields) => this.#options.observer.onLog(this, level, message, fields),
      child: () => logger,
    };
    return logger;
  }

  /** Handles a fatal error of the member. It is a violation unless the disk is failing or corrupt. */
  #onFailed(life: Life, error: unknown): void {
    if (this.#life !== life || life.process.isDead) return;
    const { observer } = this.#options;
    if (error instanceof DataDirMismatchError && this.isEmptied) {
      observer.note("emptied member refused");
      this.isGone = true;
      this.crash("kill");
      return;
    }
    if (error instanceof ReplicaError && error.code.startsWith("stopped")) return;
    if (this.#options.installed?.onFailed(error)) return;
    const isInjected =
      (error instanceof WalError &&
        (error.code === "io" || (error.code === "corrupt" && this.damagedAfter !== undefined))) ||
      (error instanceof StorageError && error.code === "io") ||
      String((error as Error).message).startsWith("EIO") ||
      // A member may fail to start on a full disk.
      (!life.isServing && String((error as Error).message).startsWith("ENOSPC"));
    if (!isInjected) {
      observer.onViolation(this, "stopped with", error);
      return;
    }
    if (error instanceof WalError && error.code === "corrupt") {
      observer.note("damaged log refused");
      this.isGone = true;
    } else observer.note("stopped by its disk");
    this.crash("kill");
  }

  #onRemoved(life: Life): void {
    if (this.#life !== life) return;
    this.#options.observer.note("removed member stopped");
    this.isGone = true;
    this.crash("kill");
  }

  /**
   * Crashes the process. After `power`, only fsynced data is guaranteed to survive; after `kill`, all written data
   * survives.
   */
  crash(how: "power" | "kill"): void {
    const life = this.#life;
    if (life === undefined) return;
    if (this.waitingToApply > 0) this.#options.observer.note("crash between commit and apply");
    this.#endLife(life);
    const before = this.#disk.waiting.length;
    if (how === "power" || this.#disks.below(2) === 0) this.#disk = this.#disk.crash(this.#diskOptions());
    else this.#disk = this.#disk.copy(this.#diskOptions());
    if (before > 0) this.#options.observer.note("crash in the middle of a write");
    if (this.#store?.isLoading === true) this.#options.observer.note("crash during snapshot installation");
    if (this.#store?.crash(this.#disks.below(2) === 0) === true)
      this.#options.observer.note("flush reached the disk unnoticed");
    this.#store = undefined;
  }

  /** Replaces the disk with an empty one. The member keeps its flags. */
  empty(): void {
    this.crash("power");
    this.#disk = this.#newDisk();
    this.#image = createMemoryImage();
    this.isEmptied = true;
    this.damagedAfter = undefined;
  }

  /** Copies the data of a stopped member. Returns a function that stops the member and restores the copy. */
  copyData(): () => void {
    const disk = this.#disk.copy(this.#diskOptions());
    const image = createMemoryImage();
    for (const table of tableNames)
      for (const [key, value] of this.#image[table].entries()) image[table].set(key, value);
    return () => {
      this.crash("power");
      this.#disk = disk;
      this.#image = image;
      this.loss = "latest entries";
    };
  }

  #endLife(life: Life): void {
    life.process.kill();
    this.#life = undefined;
    this.isFlushing = false;
    this.breaksNext = undefined;
    this.#ended.resolve();
  }

  /** Shuts down gracefully: transfers leadership, finishes pending requests and flushes the store. */
  async stop(): Promise<void> {
    const life = this.#life;
    if (life?.core === undefined) return;
    const { replica } = life.core;
    life.isServing = false;
    await replica.leaderTransfer.transferToBest();
    for (let left = 100; left > 0 && life.underWay > 0; left--)
      await new Promise<void>((resolve) => life.process.clock.setTimer(20, resolve));
    life.isClosing = true;
    for (const close of this.#closers.splice(0).reverse()) await close();
    if (this.#life !== life) return;
    this.#endLife(life);
    this.#store = undefined;
  }

  /** The number of entries that are committed and locally durable but not applied. */
  get waitingToApply(): number {
    const { replica } = this.core ?? {};
    if (replica === undefined) return 0;
    const { commit, durable } = replica.raftStatus();
    return Math.max(0, Math.min(commit, durable) - replica.machine.appliedIndex);
  }

  get disk(): MemoryDisk {
    return this.#disk;
  }

  /** Whether a prefix of its WAL has been released. */
  get hasReleasedLog(): boolean {
    const first = this.#disk.list(`${memberDir}/log`).find((name) => name.endsWith(".log"));
    return first !== undefined && first !== "000000000001.log";
  }

  get image(): MemoryImage {
    return this.#image;
  }
}
