// A cluster of real replicas with in-memory disks, a shared fake clock and a partitionable in-memory network.

import { WireReader } from "../../../../lib/bytes/wire-reader.ts";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { PutRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import type { Message, SnapshotMessage } from "../../../../server/core/raft/message.ts";
import { ReplicaError } from "../../../../server/core/replica/errors.ts";
import { maintenanceIntervals } from "../../../../server/core/replica/maintenance/maintenance-intervals.ts";
import type { ReplicaConfig } from "../../../../server/core/replica/options.ts";
import type { Replica } from "../../../../server/core/replica/replica.ts";
import type { PeerAddress, PeerHandler, Transport } from "../../../../server/core/replica/transport.ts";
import type { ApplyOutcome } from "../../../../server/core/state/outcome.ts";
import { decodePut } from "../../../../server/core/state/request-codec.ts";
import type { StorageErrorCode } from "../../../../server/core/storage/backend.ts";
import { createMemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { toInitialMember } from "../../../../server/lifecycle/datadir/identity.ts";
import { type MemberCore, type MemberCoreOptions, openMemberCore } from "../../../../server/member/core.ts";
import type { PeerVerifier } from "../../../../server/peers/peer-verifier.ts";
import { type DiskFault, type DiskOperation, MemoryDisk } from "../../../../server/testing/memory-disk.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

const folder = "/data/member";
const hopMs = 1;

type Settings = Partial<ReplicaConfig & Pick<MemberCoreOptions, "wal" | "commandSteps">> & {
  readonly capacityBytes?: number;
};

const defaults: ReplicaConfig = {
  quotaBytes: 0,
  snapshotCatchUpEntries: 1000,
  strictReconfigCheck: false,
  maxRequestBytes: 1024 * 1024,
  preVote: true,
  authTokenTtlMs: 300_000,
  heartbeatIntervalMs: 100,
  electionTimeoutMs: 1000,
  slowApplyMs: 100,
  autoCompaction: undefined,
  autoDisarm: false,
  maintenanceIntervals,
};

const urlOf = (id: bigint): string => `http://10.0.0.${id}:2380`;

/** Performs the peer handshake in memory. */
async function greet(caller: PeerVerifier, listener: PeerVerifier): Promise<void> {
  const rejection = await listener.admit(caller.identity);
  if (rejection !== undefined) caller.onRejectedBy(listener.identity.memberId, rejection);
  else caller.onAdmittedBy(listener.identity.memberId);
}

/** A clock that stops for a member that crashed. */
class LifeClock implements Clock {
  readonly #clock: VirtualClock;
  isOver = false;

  constructor(clock: VirtualClock) {
    this.#clock = clock;
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    return this.#clock.setTimer(delayMs, () => {
      if (!this.isOver) callback();
    });
  }

  nextTurn(callback: () => void): void {
    this.#clock.nextTurn(() => {
      if (!this.isOver) callback();
    });
  }
}

export class World {
  readonly clock = new VirtualClock();
  readonly members: readonly WorldMember[];
  /** Snapshots that were sent, oldest first. */
  readonly snapshots: SnapshotMessage[] = [];
  /** Transfer time per 1,000 bytes of a snapshot. */
  snapshotChunkMs = 0;
  /** Called once for each Raft message. Returns how long it travels. */
  delayMs: (message: Message) => number = () => hopMs;
  readonly #cut = new Set<string>();

  private constructor(ids: readonly bigint[], settings: Settings) {
    const initial: readonly PeerAddress[] = ids.map((id) => ({ id, peerUrls: [urlOf(id)] }));
    this.members = ids.map((id) => new WorldMember(this, id, initial, settings));
  }

  /** Opens and starts members 1 to `size` of a new cluster. */
  static async start(size: number, settings: Settings = {}): Promise<World> {
    const world = new World(
      Array.from({ length: size }, (_, index) => BigInt(index + 1)),
      settings,
    );
    for (const member of world.members) await member.open();
    await world.until(() => world.leader !== undefined);
    return world;
  }

  /** Creates a member that will join the cluster. The caller opens it. */
  createMember(id: bigint, settings: Settings = {}): WorldMember {
    const member = new WorldMember(this, id, [], settings);
    (this.members as WorldMember[]).push(member);
    return member;
  }

  /** The member that leads in the newest term and has applied an entry of it. */
  get leader(): WorldMember | undefined {
    const leaders = this.members.filter((member) => {
      if (!member.isUp) return false;
      const { roleState, machine } = member.replica;
      return roleState.role === "leader" && machine.appliedTerm === roleState.term;
    });
    return leaders.sort((a, b) => b.replica.roleState.term - a.replica.roleState.term)[0];
  }

  get followers(): readonly WorldMember[] {
    return this.members.filter((member) => member.isUp && member !== this.leader);
  }

  cut(a: WorldMember, ...others: readonly WorldMember[]): void {
    for (const b of others)
      for (const [from, to] of [
        [a, b],
        [b, a],
      ] as const)
        this.#cut.add(`${from.id}>${to.id}`);
  }

  healAll(): void {
    this.#cut.clear();
  }

  isCut(from: bigint, to: bigint): boolean {
    return this.#cut.has(`${from}>${to}`);
  }

  /** Advances the clock until `condition` holds. */
  async until(condition: () => boolean, withinMs = 30_000): Promise<void> {
    const endMs = this.clock.nowMs() + withinMs;
    await this.clock.settle();
    while (!condition()) {
      if (this.clock.nowMs() >= endMs) throw new Error(`not so within ${withinMs} ms: ${condition}`);
      await this.clock.advance(10);
    }
  }

  /** Advances the clock until the promise settles, and returns its result. */
  async settled<T>(promise: Promise<T>, withinMs = 30_000): Promise<PromiseSettledResult<T>> {
    let result: PromiseSettledResult<T> | undefined;
    void Promise.allSettled([promise]).then(([settled]) => {
      result = settled;
    });
    await this.until(() => result !== undefined, withinMs);
    return result as PromiseSettledResult<T>;
  }

  /** Like `settled`, but returns the value or throws. */
  async value<T>(promise: Promise<T>): Promise<T> {
    const result = await this.settled(promise);
    if (result.status === "rejected") throw result.reason;
    return result.value;
  }

  /** Returns the error code that the promise rejects with. */
  async failure(promise: Promise<unknown>): Promise<string> {
    const result = await this.settled(promise);
    if (result.status === "fulfilled") throw new Error(`it worked: ${JSON.stringify(result.value)}`);
    if (result.reason instanceof ReplicaError) return result.reason.code;
    throw result.reason;
  }

  async close(): Promise<void> {
    for (const member of this.members) if (member.isUp) await this.value(member.close());
  }
}

/** Runs an action in the first event loop turn in which `condition` holds, without advancing the clock. */
export async function inTurn<T>(world: World, condition: () => boolean, act: () => T): Promise<T> {
  let done: { readonly value: T } | undefined;
  let turns = 0;
  const look = (): void => {
    if (condition()) done = { value: act() };
    else if (turns++ < 100_000) world.clock.nextTurn(look);
  };
  world.clock.nextTurn(look);
  await world.until(() => done !== undefined);
  return (done as { readonly value: T }).value;
}

export class WorldMember {
  readonly id: bigint;
  readonly failures: unknown[] = [];
  /** Simulated time to deliver one revision to watchers. */
  tellingMs = 0;
  /** Revisions delivered to watchers and outcomes delivered to callers, in order. */
  readonly told: string[] = [];
  storeFault: StorageErrorCode | undefined;
  diskFault: ((operation: DiskOperation) => DiskFault | undefined) | undefined;
  /** Overrides the connection ages that the transport reports. */
  connectedMs: ((id: bigint) => number | undefined) | undefined;
  /** Peer requests to this member fail, while Raft messages still arrive. */
  rejectsRequests = false;
  /** Peer requests to this member get no response, as over a link that drops packets. */
  ignoresRequests = false;
  /** While set, disk operations wait here instead of completing. */
  #stalledDiskOperations: (() => void)[] | undefined;
  /** How long each disk operation takes. */
  diskLatencyMs = 0;
  isRemoved = false;
  readonly image = createMemoryImage();
  disk: MemoryDisk;
  readonly #world: World;
  readonly #settings: Settings;
  readonly #initial: readonly PeerAddress[];
  #closers: (() => Promise<void> | void)[] = [];
  #clock: LifeClock | undefined;
  #core: MemberCore | undefined;
  #lives = 0;

  constructor(world: World, id: bigint, initial: readonly PeerAddress[], settings: Settings) {
    this.id = id;
    this.#world = world;
    this.#initial = initial;
    this.#settings = settings;
    const disk = new MemoryDisk(this.#diskOptions());
    disk.makeDir(folder);
    this.disk = disk.copy();
  }

  #diskOptions() {
    const { capacityBytes } = this.#settings;
    return {
      random: createRandom(Number(this.id)),
      faultOf: (operation: DiskOperation) => this.diskFault?.(operation),
      schedule: (_: DiskOperation, complete: () => void) => {
        if (this.#stalledDiskOperations !== undefined) this.#stalledDiskOperations.push(complete);
        else if (this.diskLatencyMs > 0) this.#world.clock.setTimer(this.diskLatencyMs, complete);
        else queueMicrotask(complete);
      },
      ...(capacityBytes === undefined ? {} : { capacityBytes }),
    };
  }

  get isUp(): boolean {
    return this.#core !== undefined;
  }

  get core(): MemberCore {
    if (this.#core === undefined) throw new Error(`member ${this.id} is not up`);
    return this.#core;
  }

  get replica(): Replica {
    return this.core.replica;
  }

  /** Opens and starts the member. `others` are the peer addresses to use while the member list is empty. */
  async open(others: readonly PeerAddress[] = this.#initial): Promise<void> {
    const clock = new LifeClock(this.#world.clock);
    this.#clock = clock;
    const initialMembers = this.#initial.map(toInitialMember);
    const initialPeers = others.map((peer) => ({ ...peer, name: `m${peer.id}`, isLearner: false }));
    const core = await openMemberCore({
      fetchMembers: async () => undefined,
      config: { ...defaults, ...this.#settings },
      ...this.#settings,
      identity: { memberId: this.id, clusterId: 1n, initialMembers, initialPeers },
      disk: this.disk,
      dir: folder,
      store: new MemoryStore({ image: this.image, faults: () => this.storeFault }),
      clock,
      random: createRandom(Number(this.id) * 1000 + this.#lives++),
      logger: silentLogger,
      metrics: noMetrics,
      randomId: () => this.id,
      forceNewCluster: false,
      createTransport: (peerHandler) => this.#createTransport(clock, peerHandler),
      onEvents: ({ revision }) => {
        this.#world.clock.stall(this.tellingMs);
        this.told.push(`watch ${revision}`);
      },
      onRoleState: () => undefined,
      onRemoved: () => {
        this.isRemoved = true;
      },
      onFailed: (error) => this.failures.push(error),
      onOpened: (close) => this.#closers.push(close),
    });
    this.#core = core;
    core.start().catch((error: unknown) => this.failures.push(error));
    for (const other of this.#world.members) {
      if (other === this || !other.isUp) continue;
      await greet(core.peerVerifier, other.core.peerVerifier);
      await greet(other.core.peerVerifier, core.peerVerifier);
    }
  }

  #createTransport(clock: Clock, _ownHandler: () => PeerHandler): Transport {
    const handlerOf = (to: bigint): PeerHandler | undefined => {
      const member = this.#world.members.find(({ id }) => id === to);
      if (member?.isUp !== true || this.#world.isCut(this.id, to)) return undefined;
      return member.core.peerHandler;
    };
    const hop = (): Promise<void> => new Promise((resolve) => clock.setTimer(hopMs, resolve));
    const reach = async (to: bigint): Promise<PeerHandler> => {
      await hop();
      const handler = handlerOf(to);
      if (handler === undefined) throw new ReplicaError("no-leader");
      return handler;
    };
    return {
      send: (messages: readonly Message[]) => {
        for (const message of messages)
          clock.setTimer(this.#world.delayMs(message), () => handlerOf(message.to)?.onMessage(message));
      },
      setPeers: () => undefined,
      call: async (to, request) => {
        if (this.#world.members.some(({ id, ignoresRequests }) => id === to && ignoresRequests)) {
          await new Promise<void>((resolve) => clock.setTimer(8000, resolve));
          throw new ReplicaError("timed-out");
        }
        const handler = await reach(to);
        if (this.#world.members.some(({ id, rejectsRequests }) => id === to && rejectsRequests))
          throw new ReplicaError("timed-out");
        return handler.onRequest(request);
      },
      sendSnapshot: async (message, file) => {
        const handler = await reach(message.to);
        this.#world.snapshots.push(message);
        const writer = handler.openSnapshot(message);
        if (writer === undefined) throw new Error("busy");
        try {
          for await (const piece of file.raw(1000)) {
            await new Promise<void>((resolve) => clock.setTimer(this.#world.snapshotChunkMs, resolve));
            await writer.addRaw(piece);
          }
        } catch (error) {
          await writer.abort();
          throw error;
        }
        handler.onSnapshot(message, await writer.finishRaw());
      },
      decodes: () => true,
      connectedMs: (id) => {
        if (this.connectedMs !== undefined) return this.connectedMs(id);
        return handlerOf(id) === undefined ? undefined : 60_000;
      },
      close: async () => undefined,
    };
  }

  /** Makes every write and fsync of the WAL hang. */
  stallDisk(): void {
    this.#stalledDiskOperations ??= [];
  }

  resumeDisk(): void {
    const stalled = this.#stalledDiskOperations ?? [];
    this.#stalledDiskOperations = undefined;
    for (const complete of stalled) complete();
  }

  /** Pauses apply by simulating an overfull write buffer. */
  pauseApply(): void {
    Object.defineProperty(this.core.backend, "memoryBytes", { value: 2 ** 40, configurable: true });
  }

  /** Apply continues with the next flush or committed entry. */
  resumeApply(): void {
    Reflect.deleteProperty(this.core.backend, "memoryBytes");
  }

  put(key: string, value: string | Uint8Array, lease = 0n): Promise<ApplyOutcome> {
    const request = PutRequest.encode(
      PutRequest.fromPartial({ key: Buffer.from(key), value: Buffer.from(value), lease }),
    ).finish();
    return this.replica.propose(decodePut(new WireReader(request)), request).then((outcome) => {
      this.told.push(`answer ${this.replica.machine.mvcc.currentRevision}`);
      return outcome;
    });
  }

  delete(key: string): Promise<ApplyOutcome> {
    const request = Buffer.concat([Buffer.from([0x0a, key.length]), Buffer.from(key)]);
    const range = { kind: "key", key } as const;
    return this.replica.propose({ kind: "delete-range", range, wantsPrevious: false }, request);
  }

  /** Reads a key from the local state. */
  local(key: string): string | undefined {
    const { mvcc } = this.replica.machine;
    const version = mvcc.current(key);
    return version === undefined ? undefined : String(mvcc.valueOf(version));
  }

  /** A linearizable read. */
  async read(key: string): Promise<string | undefined> {
    await this.replica.readBarrier();
    return this.local(key);
  }

  /** Publishes the member's name, as a starting server does. */
  async publish(): Promise<void> {
    await this.replica.proposeInternal({
      kind: "member-publish",
      member: { id: this.id, name: `m${this.id}`, clientUrls: [], directoryId: this.id },
    });
  }

  async close(): Promise<void> {
    for (const close of this.#closers.splice(0).reverse()) await close();
    this.#core = undefined;
  }

  /** Simulates a machine crash, which may lose unsynced data. The member can be opened again. */
  crash(): void {
    if (this.#clock !== undefined) this.#clock.isOver = true;
    this.#core = undefined;
    this.#closers = [];
    this.disk = this.disk.crash(this.#diskOptions());
  }
}
