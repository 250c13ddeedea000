// Injects faults: crashes, partitions, process pauses, disk failures and ill-timed operator actions. It never violates
// the durability assumption that a majority of disks keep their acknowledged data.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Message } from "../../../server/core/raft/message.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import { StateError } from "../../../server/core/state/errors.ts";
import type { InitialPeer } from "../../../server/lifecycle/datadir/identity.ts";
import { giveFalseHints, rejectConnections, resetConnections } from "./connection-faults.ts";
import { corruptWal } from "./corrupt-wal.ts";
import { emptyDisk } from "./empty-disk.ts";
import { type FaultKind, faultKinds } from "./fault-profile.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, pick, running, serving, type World } from "./world.ts";

export interface NemesisOptions {
  readonly world: World;
  readonly random: SeededRandom;
  /** Creates and starts a member with the given initial peers. */
  readonly addMember: (id: bigint, peers: readonly InitialPeer[]) => SimMember;
  readonly nextId: () => bigint;
}

const membersMax = 6;

export class Nemesis {
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #options: NemesisOptions;
  /** The number of faults actually injected, by kind. */
  readonly counts = new Map<FaultKind, number>();
  /** Members whose disk was wiped or corrupted, and which may have lost acknowledged data. Always a minority. */
  readonly #spoiled = new Set<bigint>();
  /** The number of membership changes in flight. */
  #operations = 0;

  constructor(options: NemesisOptions) {
    this.#options = options;
    this.#world = options.world;
    this.#random = options.random;
  }

  async run(): Promise<void> {
    const { scheduler, profile, isFaultPhase } = this.#world;
    for (;;) {
      await scheduler.sleep(profile.faultIntervalMs * (0.2 + this.#random.next() * 1.6));
      if (!isFaultPhase()) return;
      const kind = this.#draw();
      if (kind !== undefined && this.#faults[kind]()) this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    }
  }

  #draw(): FaultKind | undefined {
    const { faultWeights } = this.#world.profile;
    let at = this.#random.next() * faultKinds.reduce((sum, kind) => sum + faultWeights[kind], 0);
    return faultKinds.find((kind) => (at -= faultWeights[kind]) < 0);
  }

  /** Each function injects its fault if it is currently possible, and returns whether it did. */
  readonly #faults: { readonly [K in FaultKind]: () => boolean } = {
    crash: () => this.#crash(this.#victim(), "power"),
    kill: () => this.#crash(this.#victim(), "kill"),
    "crash-in-write": () => this.#failpoint(this.#victim(), "log"),
    "crash-in-flush": () => this.#failpoint(this.#victim(), "flush"),
    "stall-before-snapshot": () => {
      const members = running(this.#world).filter((member) => member !== leaderOf(this.#world));
      const member = pick(this.#random, members);
      if (member === undefined) return false;
      // Make the member fall behind while committed entries that it received are not yet durable.
      member.diskDelayMs = 9000;
      this.#later(200 + this.#random.next() * 500, () => this.#cutOff(member));
      this.#later(9000, () => (member.diskDelayMs = 0));
      return true;
    },
    "stall-in-flush": () => {
      const others = running(this.#world).filter((member) => member !== leaderOf(this.#world));
      const member = this.#random.below(4) === 0 ? this.#victim() : pick(this.#random, others);
      if (member === undefined || this.#world.profile.storeWeight === 1) return false;
      member.storeDelayMs = 15_000;
      this.#later(12_000, () => (member.storeDelayMs = 0));
      this.#inBackground(this.#overtake(member));
      return true;
    },
    "crash-in-install": () => {
      const laggard = this.#cutOff(undefined, 8000);
      if (laggard !== undefined) this.#inBackground(this.#healWhenBehind(laggard));
      return this.#failpoint(laggard, this.#random.below(3) === 0 ? "flush" : "install");
    },
    "crash-all": () => {
      const victims = running(this.#world);
      for (const member of victims) this.#crash(member, "power");
      return victims.length > 0;
    },
    restart: () => {
      const member = this.#victim();
      if (member?.life?.isServing !== true) return false;
      const { life } = member;
      this.#later(5000, () => {
        // The graceful shutdown timed out, so kill the process as a supervisor would.
        if (member.life === life) member.crash("kill");
      });
      this.#inBackground(member.stop().then(() => this.#startLater(member)));
      return true;
    },
    "partition-one": () => this.#partition((apart) => [apart]),
    "partition-halves": () => this.#partition(() => running(this.#world).filter(() => this.#random.below(2) === 0)),
    "partition-one-way": () => {
      const apart = this.#victim();
      if (apart === undefined) return false;
      const isDeaf = this.#random.below(2) === 0;
      for (const { id } of running(this.#world)) {
        if (id === apart.id) continue;
        if (isDeaf) this.#world.network.cut(id, apart.id);
        else this.#world.network.cut(apart.id, id);
      }
      this.#healLater();
      return true;
    },
    "partition-bridge": () => {
      const members = running(this.#world);
      if (members.length < 3) return false;
      const bridge = pick(this.#random, members);
      const left = new Set(members.filter(() => this.#random.below(2) === 0).map(({ id }) => id));
      for (const { id: a } of members)
        for (const { id: b } of members)
          if (a !== bridge.id && b !== bridge.id && left.has(a) !== left.has(b)) this.#world.network.cut(a, b);
      this.#healLater();
      return true;
    },
    pause: () => {
      const process = this.#victim()?.life?.process;
      if (process === undefined || process.isPaused) return false;
      process.pause();
      this.#later(pick(this.#random, [100, 700, 2500, 7000]) * (0.5 + this.#random.next()), () => process.resume());
      return true;
    },
    "wake-apart": () => {
      const leader = leaderOf(this.#world);
      const process = leader?.life?.process;
      const { electionTimeoutMs } = this.#world.profile;
      if (leader === undefined || process === undefined || process.isPaused) return false;
      // The leader is paused while another is elected, and resumes in a partition where it cannot learn of that.
      process.pause();
      this.#cutOff(leader, electionTimeoutMs * 8);
      this.#later(electionTimeoutMs * (1.5 + this.#random.next() * 2), () => {
        const { role } = leader.core?.replica.roleState ?? {};
        if (role === "leader" && leaderOf(this.#world) !== leader) this.#world.note("a replaced leader woke up apart");
        process.resume();
        this.#later(electionTimeoutMs * (0.5 + this.#random.next()), () => {
          if (this.#world.isFaultPhase()) this.#world.network.healAll();
        });
      });
      return true;
    },
    "slow-disk": () => this.#spoilDisk((member) => (member.diskDelayMs = pick(this.#random, [30, 200, 1000]))),
    "disk-full": () => this.#spoilDisk((member) => (member.isDiskFull = true)),
    "disk-error": () => {
      const member = this.#victim();
      if (member?.core === undefined) return false;
      member.breaksNext = this.#random.below(3) === 0 ? "store" : "log";
      this.#inBackground(this.#restartWhenDown(member));
      return true;
    },
    "slow-network": () => {
      const { network } = this.#world;
      network.extraDelayMs = pick(this.#random, [20, 100, 400]);
      this.#later(500 + this.#random.next() * 3000, () => (network.extraDelayMs = 0));
      return true;
    },
    transfer: () => {
      const leader = leaderOf(this.#world);
      const voters = leader?.core?.replica.raftStatus().confState.voters ?? [];
      const target = pick(
        this.#random,
        voters.filter((id) => id !== leader?.id),
      );
      if (leader?.core === undefined || target === undefined) return false;
      const { replica } = leader.core;
      // Sometimes crash the transferee during the transfer.
      if (this.#random.below(5) === 0) this.#crash(this.#world.members.get(target), "power");
      this.#operate(replica.leaderTransfer.moveTo(target));
      return true;
    },
    campaign: () => {
      const leader = leaderOf(this.#world);
      if (leader === undefined || running(this.#world).length < 2) return false;
      for (const { id } of running(this.#world)) if (id !== leader.id) this.#world.network.cut(leader.id, id);
      this.#healLater(1500);
      return true;
    },
    "add-learner": () => this.#addMember(true),
    "add-voter": () => this.#addMember(false),
    promote: () => {
      const member = this.#operator();
      const learners = member?.core?.replica.machine.members.list().filter(({ isLearner }) => isLearner) ?? [];
      // Do not promote a lost learner: without strict reconfiguration checks, that could cost the quorum.
      const whole = learners.filter(({ id }) => !this.#isLost(id));
      const learner = pick(this.#random, whole);
      if (member?.core === undefined || learner === undefined) return false;
      this.#operate(member.core.replica.leaderForwarder.promoteMember(learner.id));
      return true;
    },
    remove: () => {
      const member = this.#operator();
      if (member?.core === undefined) return false;
      const { members } = member.core.replica.machine;
      const gone = members.list().filter(({ id }) => this.#isLost(id));
      const victim = gone.length > 0 ? pick(this.#random, gone) : pick(this.#random, members.list());
      if (victim === undefined || members.list().length <= 2) return false;
      this.#operate(member.core.replica.changeMembership({ kind: "member-remove", id: victim.id }, rootName));
      return true;
    },
    "damage-log": () => this.#damage(),
    "lose-disk": () => {
      const member = this.#victim();
      if (member === undefined || !this.#maySpoil(member)) return false;
      this.#spoiled.add(member.id);
      member.isGone = true;
      member.crash("power");
      return true;
    },
    "empty-disk": () => {
      const followers = running(this.#world).filter((member) => member !== leaderOf(this.#world));
      const member = pick(this.#random, followers);
      if (member === undefined || !this.#maySpoil(member)) return false;
      this.#spoiled.add(member.id);
      emptyDisk(this.#world, this.#random, member);
      return true;
    },
    "churn-leaders": () => {
      this.#inBackground(this.#churn());
      return true;
    },
    "vote-storm": () => {
      const { network, hooks } = this.#world;
      const { id: own, core } = leaderOf(this.#world) ?? {};
      const others = core?.replica.raftStatus().confState.voters.filter((id) => id !== own) ?? [];
      const [first, second] = this.#random.below(2) === 0 ? others : [...others].reverse();
      if (core === undefined || first === undefined || second === undefined) return false;
      // Two followers are told to campaign at once and request votes in the same term. A member that votes for the
      // first crashes, losing the vote unless it was durable, and restarts in time for the second request.
      network.extraDelayMs = 15 + this.#random.next() * 60;
      let crashes = 1 + this.#random.below(3);
      hooks.onVote = (voter) => {
        if (crashes-- <= 0) return;
        this.#later(this.#random.below(2) * this.#random.next() * 5, () => {
          if (!this.#world.isFaultPhase() || !voter.isUp) return;
          voter.crash("power");
          this.#later(this.#random.next() * 5, () => voter.start());
        });
      };
      const { term } = core.replica.roleState;
      network.cut(first, second);
      network.cut(second, first);
      const secondMs = network.extraDelayMs + 5 + this.#random.next() * 40;
      for (const [to, delayMs] of [
        [first, 0],
        [second, secondMs],
      ] as const) {
        const call: Message = { type: "timeout-now", from: core.replica.memberId, to, term };
        const { life } = this.#world.members.get(to) ?? {};
        life?.process.input(delayMs, () => life.core?.replica.peerHandler.onMessage(call));
      }
      this.#later(1500, () => {
        network.extraDelayMs = 0;
        hooks.onVote = undefined;
        if (this.#world.isFaultPhase()) network.healAll();
      });
      return true;
    },
    "lag-behind-snapshot": () => this.#cutOff() !== undefined,
    "reset-connections": () => resetConnections(this.#world, this.#random),
    "reject-connections": () => {
      if (!rejectConnections(this.#world, this.#random)) return false;
      this.#healLater();
      return true;
    },
    "false-hints": () => giveFalseHints(this.#world, this.#random),
  };

  /** Picks a member, preferring the leader. */
  #victim(): SimMember | undefined {
    const leader = leaderOf(this.#world);
    return leader !== undefined && this.#random.below(2) === 0 ? leader : pick(this.#random, running(this.#world));
  }

  /** Picks the member that receives operator requests. */
  #operator(): SimMember | undefined {
    const leader = leaderOf(this.#world);
    return leader?.life?.isServing === true && this.#random.below(3) > 0
      ? leader
      : pick(this.#random, serving(this.#world));
  }

  #later(delayMs: number, run: () => void): void {
    this.#world.scheduler.after(delayMs, run);
  }

  #inBackground(work: Promise<unknown>): void {
    // The member reports its own failures. This code only waits for completion.
    work.catch(() => undefined);
  }

  /** Runs an operator request. Rejections are expected and ignored. */
  #operate(work: Promise<unknown>): void {
    this.#operations++;
    work
      .catch((error: unknown) => {
        if (!(error instanceof ReplicaError) && !(error instanceof StateError)) throw error;
      })
      .finally(() => this.#operations--);
  }

  #startLater(member: SimMember): void {
    const delayMs = pick(this.#random, [0, 50, 500, 3000]) * (0.5 + this.#random.next());
    this.#later(delayMs, () => member.start());
  }

  async #restartWhenDown(member: SimMember): Promise<void> {
    await member.life?.ended;
    this.#startLater(member);
  }

  #crash(member: SimMember | undefined, how: "power" | "kill"): boolean {
    if (member?.isUp !== true || !this.#world.isFaultPhase()) return false;
    member.crash(how);
    this.#noteOutage();
    this.#startLater(member);
    return true;
  }

  #noteOutage(): void {
    const { members, note } = this.#world;
    const all = [...members.values()].filter(({ isGone }) => !isGone);
    const up = running(this.#world).length;
    if (up === 0) note("all members down");
    if (up * 2 <= all.length) note("quorum lost");
  }

  #healLater(afterMs = pick(this.#random, [300, 1500, 4000])): void {
    this.#later(afterMs * (0.5 + this.#random.next()), () => {
      if (this.#world.isFaultPhase()) this.#world.network.healAll();
    });
  }

  #partition(choose: (victim: SimMember) => readonly SimMember[]): boolean {
    const victim = this.#victim();
    if (victim === undefined) return false;
    const apart = new Set(choose(victim).map(({ id }) => id));
    for (const { id: a } of running(this.#world)) {
      for (const { id: b } of running(this.#world)) {
        if (apart.has(a) === apart.has(b)) continue;
        this.#world.network.cut(a, b);
      }
    }
    this.#healLater();
    return true;
  }

  #spoilDisk(spoil: (member: SimMember) => void): boolean {
    const member = this.#victim();
    if (member === undefined) return false;
    spoil(member);
    this.#later(500 + this.#random.next() * 4000, () => {
      member.diskDelayMs = 0;
      member.isDiskFull = false;
    });
    return true;
  }

  /** Adds one of the run's initial learners. */
  addLearner(): void {
    this.#addMember(true);
  }

  #addMember(isLearner: boolean): boolean {
    const operator = this.#operator();
    if (operator?.core === undefined) return false;
    const { replica } = operator.core;
    const known = replica.machine.members.list();
    if (known.length >= membersMax) return false;
    const id = this.#options.nextId();
    const member = { id, peerUrls: [`sim://${id}`], isLearner };
    const adding = replica.changeMembership({ kind: "member-add", member, learnersMax: 2 }, rootName);
    this.#operate(
      adding.then(({ result }) => {
        // The recovery phase may already have started this member before the MemberAdd response arrived.
        if (result.kind !== "membership" || this.#world.members.has(id)) return;
        this.#options.addMember(id, known);
      }),
    );
    return true;
  }

  /** Partitions a follower long enough for the others to release the entries that it lacks. */
  #cutOff(chosen?: SimMember, forMs = 3000 + this.#random.next() * 3000): SimMember | undefined {
    const members = running(this.#world).filter((member) => member !== leaderOf(this.#world));
    const laggard = chosen ?? pick(this.#random, members);
    if (laggard === undefined || !this.#world.isFaultPhase()) return undefined;
    for (const { id } of running(this.#world)) {
      this.#world.network.cut(id, laggard.id);
      this.#world.network.cut(laggard.id, id);
    }
    this.#healLater(forMs);
    return laggard;
  }

  /**
   * Waits until a member's apply is blocked on its store while its WAL is current, then partitions it until it needs a
   * snapshot. The snapshot then arrives before the member has applied its own entries.
   */
  async #overtake(member: SimMember): Promise<void> {
    if (!(await this.#until(member, () => member.waitingToApply > 2))) return;
    this.#cutOff(member, 8000);
    await this.#healWhenBehind(member);
  }

  /** Heals a partition as soon as the others have released the entries that the member lacks. */
  async #healWhenBehind(member: SimMember): Promise<void> {
    const lastIndex = member.core?.replica.raftStatus().lastIndex ?? 0;
    const isBehind = await this.#until(member, () => {
      const leader = leaderOf(this.#world);
      return leader !== member && (leader?.core?.replica.raftStatus().firstIndex ?? 0) > lastIndex + 1;
    });
    if (isBehind) this.#world.network.healAll();
  }

  /** Waits for a condition while the member is running. Returns false if it is not reached. */
  async #until(member: SimMember, isDone: () => boolean): Promise<boolean> {
    const { scheduler, isFaultPhase } = this.#world;
    const { life } = member;
    for (let left = 200; left > 0 && isFaultPhase() && member.life === life; left--) {
      if (isDone()) return true;
      await scheduler.sleep(50);
    }
    return false;
  }

  #failpoint(member: SimMember | undefined, at: "log" | "flush" | "install"): boolean {
    if (member === undefined) return false;
    member.failpoint = { at, strike: () => this.#crash(member, "power") };
    return true;
  }

  /**
   * Whether a majority would keep intact disks if this member lost its own. A slow leader may not have applied a
   * removal that is already in effect, so this uses the current configuration.
   */
  #maySpoil(member: SimMember): boolean {
    if (this.#operations > 0 || leaderOf(this.#world) === undefined) return false;
    return running(this.#world).every(({ core }) => {
      if (core === undefined) return true;
      const { voters } = core.replica.raftStatus().confState;
      const spoiled = voters.filter((id) => id === member.id || this.#isSpoiled(id));
      return voters.length >= 3 && spoiled.length * 2 < voters.length;
    });
  }

  /** Whether the member's disk is wiped or corrupt, even if that has not been detected yet. */
  #isLost(id: bigint): boolean {
    return this.#spoiled.has(id) || this.#world.members.get(id)?.isGone !== false;
  }

  /** A new member does not count as intact either: it may depend on the member that is about to be lost. */
  #isSpoiled(id: bigint): boolean {
    return this.#isLost(id) || this.#world.members.get(id)?.isRegistered !== true;
  }

  /** Flips a bit in the WAL of a stopped member. */
  #damage(): boolean {
    const member = this.#victim();
    if (member === undefined || !this.#maySpoil(member)) return false;
    this.#spoiled.add(member.id);
    member.crash("kill");
    if (!corruptWal(member, this.#random)) return false;
    this.#startLater(member);
    return true;
  }

  /** Partitions successive leaders, so that few of them commit anything. */
  async #churn(): Promise<void> {
    const { scheduler, network } = this.#world;
    for (let count = 2 + this.#random.below(4); count > 0; count--) {
      const leader = leaderOf(this.#world);
      if (!this.#world.isFaultPhase()) return;
      if (leader !== undefined && this.#random.below(3) === 0) this.#crash(leader, "power");
      else if (leader !== undefined) {
        for (const { id } of running(this.#world)) if (id !== leader.id) network.cut(leader.id, id);
      }
      await scheduler.sleep(this.#world.profile.electionTimeoutMs * (0.6 + this.#random.next() * 2));
      if (this.#world.isFaultPhase()) network.healAll();
    }
  }
}
