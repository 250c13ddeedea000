// A seeded simulation of a cluster with message loss, duplication and reordering, slow disks, crashes, partitions,
// membership changes and compaction. After the fault phase, everything is healed and the members must converge.
import assert from "node:assert/strict";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { membersOf } from "../../../../server/core/raft/conf-change.ts";
import { bootstrapSnapshot, type RaftOptions } from "../../../../server/core/raft/config.ts";
import type { Message } from "../../../../server/core/raft/message.ts";
import { type MemberId, noBytes, type SnapshotMeta } from "../../../../server/core/raft/types.ts";
import { Host } from "./host.ts";
import { OfferChecker } from "./offer-checker.ts";
import { OfferScenes } from "./offer-scenes.ts";
import { draw, Oracle } from "./oracle.ts";
import { drawProfile, type FaultProfile, type Focus, one } from "./simulation-profile.ts";

type Flight = { readonly due: number; readonly message: Message; readonly order: number };
type OpenRead = { readonly id: number; readonly floor: number };

export type SimulationCounts = {
  applied: number;
  elections: number;
  crashes: number;
  confChanges: number;
  snapshots: number;
  readsConfirmed: number;
  forwarded: number;
  messages: number;
  transfers: number;
  offers: number;
};

const pattern = new TextEncoder();

export class Simulation {
  readonly counts: SimulationCounts = {
    applied: 0,
    elections: 0,
    crashes: 0,
    confChanges: 0,
    snapshots: 0,
    readsConfirmed: 0,
    forwarded: 0,
    messages: 0,
    transfers: 0,
    offers: 0,
  };
  readonly #seed: number;
  // Separate random streams, so that an extra draw in one does not affect the others.
  readonly #network: SeededRandom;
  readonly #disks: SeededRandom;
  readonly #faults: SeededRandom;
  readonly #workload: SeededRandom;
  readonly #hints: SeededRandom;
  readonly #faultProfile: FaultProfile;
  readonly #raft: Partial<RaftOptions>;
  readonly #hosts = new Map<MemberId, Host>();
  readonly #oracle: Oracle;
  readonly #offerChecker: OfferChecker;
  #scenes: OfferScenes | undefined;
  readonly #ticks = new Map<Host, number>();
  readonly #cut = new Set<string>();
  readonly #slow = new Set<MemberId>();
  readonly #retired = new Set<Host>();
  /** Paused processes, and the step at which each resumes. */
  readonly #paused = new Map<MemberId, number>();
  readonly #reads = new Map<Host, OpenRead[]>();
  readonly #forwarded = new Map<string, string>();
  #flights: Flight[] = [];
  #calm = false;
  #now = 0;
  #order = 0;
  #texts = 0;
  #idNext: number;
  #traceHash = 0x811c9dc5;
  readonly #traced: boolean;

  constructor(seed: number, { traced = false, focus = "all" as Focus } = {}) {
    this.#seed = seed;
    this.#traced = traced;
    const random = createRandom(seed);
    this.#network = random.fork("network");
    this.#disks = random.fork("disks");
    this.#faults = random.fork("faults");
    this.#workload = random.fork("workload");
    this.#hints = random.fork("hints");
    const profile = drawProfile(random, focus);
    this.#faultProfile = profile.faults;
    this.#raft = profile.raft;
    this.#offerChecker = new OfferChecker(profile.raft.heartbeatTicks!, profile.raft.acceptsOffers!);
    if (focus === "offers")
      this.#scenes = new OfferScenes(random.fork("scenes"), {
        propose: (host, paddingBytes) => this.#propose(host, paddingBytes),
        crash: (host) => this.#crash(host),
      });
    const voters = Array.from({ length: profile.voters }, (_, i) => BigInt(i + 1));
    const learners = Array.from({ length: profile.learners }, (_, i) => BigInt(voters.length + i + 1));
    this.#idNext = voters.length + learners.length + 1;
    const bootstrap = bootstrapSnapshot(voters, learners);
    this.#oracle = new Oracle(bootstrap, () => this.#hosts.values());
    for (const id of [...voters, ...learners]) this.#join(id, bootstrap);
  }

  /** A hash of the trace, if tracing is enabled. Equal seeds give equal hashes. */
  get traceHash(): number {
    return this.#traceHash;
  }

  /** Runs both phases. Errors include the seed. */
  run(steps = 700): void {
    try {
      while (this.#now < steps) this.#step();
      this.#heal();
      this.#converge();
    } catch (error) {
      throw new Error(`seed ${this.#seed}, step ${this.#now}: ${error instanceof Error ? error.message : error}`, {
        cause: error,
      });
    }
  }

  #join(id: MemberId, bootstrap?: SnapshotMeta): void {
    const oracle = this.#oracle;
    const counts = this.counts;
    this.#hosts.set(
      id,
      new Host({
        id,
        bootstrap,
        seed: this.#seed,
        raft: this.#raft,
        observer: {
          onReady: (host, ready) => {
            if (ready.roleState?.role === "leader") counts.elections++;
            if (ready.save?.snapshot !== undefined) counts.snapshots++;
            oracle.onReady(host, ready);
            this.#offerChecker.onReady(host, ready);
          },
          onSend: (host, message) => {
            if (message.type === "commit-offer") counts.offers++;
            oracle.onSend(host, message);
            this.#offerChecker.onSend(host, message, this.#ticks.get(host) ?? 0);
          },
          onApply: (host, entry, after) => {
            counts.applied++;
            oracle.onApply(host, entry, after);
          },
        },
      }),
    );
  }

  #chance(random: SeededRandom, chance: number): boolean {
    return random.next() < chance;
  }

  #step(): void {
    this.#now++;
    for (const host of this.#hosts.values()) {
      if (!host.isUp || this.#isPaused(host.id)) continue;
      // A resumed process handles client reads before peer messages.
      if (this.#paused.delete(host.id)) this.#read(host);
      this.#turn(host);
    }
    this.#deliver();
    if (this.#calm) return;
    this.#disturb();
    this.#scenes?.step(this.#now, this.#running());
    this.#hint();
    this.#work();
  }

  #running(): Host[] {
    return [...this.#hosts.values()].filter((host) => host.isUp && !this.#isPaused(host.id));
  }

  #isPaused(id: MemberId): boolean {
    return (this.#paused.get(id) ?? 0) > this.#now;
  }

  /** Runs one step of a host: ticks, saves, applies and outgoing messages. */
  #turn(host: Host): void {
    const { saveChance, applyChance } = this.#faultProfile;
    if (this.#calm || this.#chance(this.#faults, 0.9)) {
      host.node.tick();
      this.#ticks.set(host, (this.#ticks.get(host) ?? 0) + 1);
    }
    host.collect();
    if (this.#chance(this.#disks, 0.05)) host.install();
    const saveNow = this.#calm || this.#chance(this.#disks, this.#slow.has(host.id) ? 0.05 : saveChance);
    if (saveNow && host.saves.length > 0 && !this.#scenes?.isStalled(host))
      host.completeSaves(1 + this.#disks.below(host.saves.length));
    if (this.#calm) host.settle();
    else if (host.toApply.length > 0 && this.#chance(this.#disks, applyChance))
      host.applyNext(1 + this.#disks.below(host.toApply.length));
    host.collect();
    this.#maybeAnnounceCommit(host);
    this.#checkLimits(host);
    this.#takeAnswers(host);
    this.#maybeRetire(host);
    const messages = host.outgoing;
    host.outgoing = [];
    for (const message of messages) this.#launch(host, message);
  }

  /** Shuts down a removed member once it is not leader and another voter knows of the removal. */
  #maybeRetire(host: Host): void {
    const { confState } = host.applied;
    if (confState.voters.length === 0 || membersOf(confState).includes(host.id)) return;
    const isTold = [...this.#hosts.values()].some(
      ({ id, applied }) => applied.confState.voters.includes(id) && !membersOf(applied.confState).includes(host.id),
    );
    if (isTold && host.node.status().role !== "leader" && this.#chance(this.#faults, 0.05)) this.#retired.add(host);
  }

  /** Simulates the commit announcement timer. After the fault phase, heartbeats alone must suffice. */
  #maybeAnnounceCommit({ node }: Host): void {
    const held = node.heldCommit;
    if (!this.#calm && node.status().commit % 4 === 0) node.requestCommit();
    if (held !== undefined && !this.#calm && this.#chance(this.#disks, 0.3)) node.announceCommit(held);
  }

  #checkLimits(host: Host): void {
    const { uncommittedBytes, progress } = host.node.status();
    const { maxInflightMessages = 256, maxUncommittedBytes = 1 << 26 } = this.#raft;
    for (const { id, inflightMessages } of progress)
      assert(inflightMessages <= maxInflightMessages, `${inflightMessages} appends are on the way to ${id}`);
    assert(uncommittedBytes <= maxUncommittedBytes + 1000, `${uncommittedBytes} bytes wait at leader ${host.id}`);
  }

  #takeAnswers(host: Host): void {
    for (const state of host.readStates.splice(0)) {
      const open = this.#reads.get(host) ?? [];
      const at = open.findIndex(({ id }) => id === state.id);
      const [read] = open.splice(at, 1);
      assert(at !== -1 && read !== undefined, `member ${host.id} completed unknown read ${state.id}`);
      if (state.kind === "dropped") continue;
      this.counts.readsConfirmed++;
      this.#oracle.onRead(host, read.floor, state.index);
    }
    for (const { sequence, count } of host.rejections.splice(0))
      for (let i = 0; i < count; i++) {
        const text = this.#forwarded.get(`${host.id}/${host.life}/${sequence + i}`);
        assert(text !== undefined, `proposal ${sequence + i} of member ${host.id} was rejected, but never forwarded`);
        this.#oracle.rejected(text);
      }
  }

  #launch(host: Host, message: Message): void {
    this.counts.messages++;
    if (this.#traced) this.#trace(message);
    const { dropChance, duplicateChance, delayMax, lateChance } = this.#faultProfile;
    let sent = message;
    // The application may send a newer snapshot than the one it offered.
    if (message.type === "snapshot" && host.applied.index >= message.snapshot.index)
      if (this.#calm || this.#chance(this.#network, 0.5)) sent = { ...message, snapshot: host.applied };
    const stagedDelay = this.#scenes === undefined ? 0 : this.#scenes.delayOf(sent);
    if (stagedDelay === undefined) return;
    if (!this.#calm && this.#chance(this.#network, dropChance)) {
      this.#lost(sent);
      return;
    }
    const copies = !this.#calm && this.#chance(this.#network, duplicateChance) ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      const late = !this.#calm && this.#chance(this.#network, lateChance) ? 60 : 0;
      const due = this.#now + 1 + stagedDelay + this.#network.below((this.#calm ? 1 : delayMax) + late);
      this.#flights.push({ due, message: sent, order: this.#order++ });
    }
  }

  #lost(message: Message): void {
    const sender = this.#hosts.get(message.from);
    if (sender?.isUp !== true) return;
    if (message.type === "snapshot") sender.node.reportSnapshot(message.to, "failed");
    else if (this.#chance(this.#network, 0.2)) sender.node.reportUnreachable(message.to);
  }

  #deliver(): void {
    // Messages to a paused process stay queued.
    const isDue = ({ due, message }: Flight): boolean => due <= this.#now && !this.#isPaused(message.to);
    const due = this.#flights.filter(isDue);
    this.#flights = this.#flights.filter((flight) => !isDue(flight));
    due.sort((a, b) => a.due - b.due || a.order - b.order);
    for (const { message } of due) {
      const receiver = this.#hosts.get(message.to);
      if (receiver?.isUp !== true || this.#cut.has(`${message.from}>${message.to}`)) {
        this.#lost(message);
        continue;
      }
      receiver.node.step(message);
      const sender = this.#hosts.get(message.from);
      if (message.type === "snapshot" && sender?.isUp === true) sender.node.reportSnapshot(message.to, "finished");
    }
  }

  #trace(message: Message): void {
    const text = draw(message);
    for (let i = 0; i < text.length; i++) this.#traceHash = Math.imul(this.#traceHash ^ text.charCodeAt(i), 0x01000193);
  }

  /** Injects faults. */
  #disturb(): void {
    const { crashChance, partitionChance, compactChance, pauseChance } = this.#faultProfile;
    const random = this.#faults;
    const hosts = [...this.#hosts.values()];
    for (const host of hosts) {
      if (!host.isUp) {
        if (this.#chance(random, 0.08) && !this.#retired.has(host)) host.start();
      } else if (this.#retired.has(host)) host.crash(host.saves.length);
      else if (this.#chance(random, crashChance)) this.#crash(host);
      else if (this.#chance(random, compactChance) && host.applied.index > host.disk.firstIndex())
        host.compact(host.applied.index - random.below(host.applied.index - host.disk.firstIndex() + 1));
      else if (this.#chance(random, 0.1)) host.flush();
    }
    if (this.#chance(random, partitionChance)) this.#partition(hosts);
    else if (this.#chance(random, 0.03)) this.#cut.clear();
    const host = one(random, hosts);
    if (this.#chance(random, 0.02)) this.#slow.add(host.id);
    else if (this.#chance(random, 0.05)) this.#slow.clear();
    if (host.isUp && this.#chance(random, 0.005)) host.node.campaign();
    if (this.#chance(random, pauseChance)) this.#pause(one(random, hosts));
  }

  #crash(host: Host): void {
    this.counts.crashes++;
    host.crash(this.#faults.below(host.saves.length + 1), this.#faults.below(4) - 1);
    this.#reads.delete(host);
  }

  /** Tells most members that one has exited, whether or not it has. */
  #hint(): void {
    if (!this.#chance(this.#hints, 0.03)) return;
    const hosts = [...this.#hosts.values()];
    const { id } = one(this.#hints, hosts);
    for (const host of hosts)
      if (host.isUp && !this.#isPaused(host.id) && this.#chance(this.#hints, 0.8)) host.node.reportExited(id);
  }

  /** Prefers pausing a leader, which then resumes without knowing that it was replaced. */
  #pause(host: Host): void {
    const leader = [...this.#hosts.values()].find((other) => other.isUp && other.node.status().role === "leader");
    this.#paused.set((leader ?? host).id, this.#now + 5 + this.#faults.below(60));
  }

  #partition(hosts: readonly Host[]): void {
    const random = this.#faults;
    const oneWay = this.#chance(random, 0.3);
    const apart = new Set(hosts.filter(() => random.below(2) === 0).map(({ id }) => id));
    for (const { id: a } of hosts)
      for (const { id: b } of hosts)
        if (apart.has(a) && !apart.has(b)) {
          this.#cut.add(`${a}>${b}`);
          if (!oneWay) this.#cut.add(`${b}>${a}`);
        }
  }

  /** Generates client and operator actions. */
  #work(): void {
    const random = this.#workload;
    const up = this.#running();
    if (up.length === 0) return;
    const { proposeChance, readChance, confChangeChance, transferChance } = this.#faultProfile;
    if (this.#chance(random, proposeChance))
      for (let i = random.below(4); i >= 0; i--) this.#propose(one(random, up), random.below(40));
    if (this.#chance(random, readChance)) this.#read(one(random, up));
    if (this.#chance(random, confChangeChance)) this.#changeMembers(one(random, up));
    if (this.#chance(random, transferChance)) {
      const leader = up.find((host) => host.node.status().role === "leader");
      const outcome = leader?.node.transferLeader(one(random, up).id);
      if (outcome?.kind === "accepted") this.counts.transfers++;
    }
  }

  #propose(host: Host, padding: number): string {
    const text = `p${++this.#texts}${"-".repeat(padding)}`;
    const outcome = host.node.propose(pattern.encode(text));
    if (outcome.kind === "rejected") this.#oracle.rejected(text);
    if (outcome.kind === "forwarded") {
      this.counts.forwarded++;
      this.#forwarded.set(`${host.id}/${host.life}/${outcome.sequence}`, text);
    }
    return text;
  }

  #read(host: Host): void {
    const outcome = host.node.readIndex();
    if (outcome.kind === "rejected") return;
    const open = this.#reads.get(host) ?? [];
    open.push({ id: outcome.id, floor: this.#oracle.committedIndex });
    this.#reads.set(host, open);
  }

  #changeMembers(host: Host): void {
    const random = this.#workload;
    const { voters, learners } = this.#oracle.confState;
    const known = [...voters, ...learners];
    // Member IDs are never reused.
    if (this.#wasMember(BigInt(this.#idNext))) this.#idNext++;
    const id =
      known.length < 6 && this.#idNext < 20 && random.below(2) === 0 ? BigInt(this.#idNext) : one(random, known);
    if (!this.#hosts.has(id)) this.#join(id);
    const kind = one(random, ["add-voter", "add-voter", "add-learner", "remove"] as const);
    const outcome = host.node.proposeConfChange({ kind, id, context: noBytes });
    if (outcome.kind !== "rejected") this.counts.confChanges++;
    if (outcome.kind === "forwarded")
      this.#forwarded.set(`${host.id}/${host.life}/${outcome.sequence}`, `change ${this.#now}`);
  }

  #wasMember(id: MemberId): boolean {
    return this.#oracle.confStates.some((confState) => membersOf(confState).includes(id));
  }

  #heal(): void {
    this.#calm = true;
    this.#scenes = undefined;
    this.#cut.clear();
    this.#slow.clear();
    this.#paused.clear();
    for (const host of this.#hosts.values()) if (!host.isUp && !this.#retired.has(host)) host.start();
  }

  /** Asserts that all members of the final configuration converge within bounded time. */
  #converge(): void {
    const end = this.#now + 4000;
    let marker: string | undefined;
    while (this.#now < end) {
      this.#step();
      const members = [...this.#hosts.values()].filter(({ id, isUp }) => isUp && this.#oracle.isMember(id));
      const leaders = members.filter((host) => host.node.status().role === "leader");
      const target = one(this.#workload, members);
      if (marker === undefined || this.#now % 40 === 0) marker = this.#propose(target, 0);
      const last = this.#oracle.committedIndex;
      const settled =
        leaders.length === 1 &&
        this.#oracle.wasApplied(marker) &&
        members.every((host) => host.applied.index >= last - 20);
      if (settled && this.#answersReads(members)) return;
    }
    const states = [...this.#hosts.values()].map((host) =>
      host.isUp ? draw(host.node.status()) : `${host.id} is down`,
    );
    assert.fail(`liveness: healed, but no agreement\n${draw(this.#oracle.confState)}\n${states.join("\n")}`);
  }

  /** Whether a read on every member is confirmed with an index that covers all earlier commits. */
  #answersReads(members: readonly Host[]): boolean {
    const before = this.counts.readsConfirmed;
    for (const host of members) this.#read(host);
    for (let i = 0; i < 30; i++) this.#step();
    return this.counts.readsConfirmed >= before + members.length;
  }
}
