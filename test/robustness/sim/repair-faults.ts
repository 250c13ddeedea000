// The faults and checks of the repair scenario. It corrupts or deletes the store or the WAL of one, two or all members,
// and checks that no repair destroys data. An operator steps in only if the cluster cannot be expected to heal by itself.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { credentialSetting } from "../../../server/core/replica/membership/records.ts";
import { credentialDigest } from "../../../server/core/state/cluster/member-id.ts";
import { dataFiles } from "../../../server/lib/data-files.ts";
import { localRejoinFile, readRejoinFile } from "../../../server/lifecycle/bootstrap/rejoin-file.ts";
import { corruptWal } from "./corrupt-wal.ts";
import type { SimHost } from "./sim-host.ts";
import { memberDir, type SimMember } from "./sim-member.ts";
import { leaderOf, pick, running, type World } from "./world.ts";

/** A row with a wrong checksum that no client reads, so that the history stays checkable. */
const badKey = "\xff".repeat(15);
const hasBadRow = ({ image }: SimMember): boolean => image.leaseKeys.get(badKey) !== undefined;
/** More repairs than this would wait for the rate limit. */
const maxRepairs = 3;
const operatorDelayMs = 20_000;

/** Whether the member lacks entries or its store, which no operator can undo. */
const hasLostData = ({ damagedAfter, loss }: SimMember): boolean => damagedAfter !== undefined || loss !== undefined;

interface Copy {
  readonly host: SimHost;
  readonly member: SimMember;
  readonly lastIndex: number;
  readonly restore: () => void;
}

export class RepairFaults {
  readonly #world: World;
  readonly #random: SeededRandom;
  readonly #hosts: readonly SimHost[];
  readonly #fail: (what: string) => void;
  /** When each member was damaged. */
  readonly #damagedMs = new Map<SimMember, number>();
  /** The member of each host that is damaged or not promoted yet. */
  readonly #unhealed = new Map<SimHost, SimMember>();
  /** When each host first asked for its repair. */
  readonly #askedMs = new Map<SimHost, number>();
  /** The hosts that have set their data aside and are not promoted yet. */
  readonly #rejoining = new Set<SimHost>();
  /** An earlier state of a member, which is restored once the cluster has healed. */
  #copy: Copy | undefined;
  #needsOperator = false;
  #recoveryMs: number | undefined;

  constructor(world: World, random: SeededRandom, hosts: readonly SimHost[], fail: (what: string) => void) {
    this.#world = world;
    this.#random = random;
    this.#hosts = hosts;
    this.#fail = fail;
  }

  wasDamaged(member: SimMember): boolean {
    return this.#damagedMs.has(member);
  }

  #voters(): readonly bigint[] {
    return leaderOf(this.#world)?.core?.replica.raftStatus().confState.voters ?? [];
  }

  #hasCredential({ member, url }: SimHost): boolean {
    const record = member && readRejoinFile(localRejoinFile(member.disk, memberDir));
    const registered =
      member && leaderOf(this.#world)?.core?.replica.machine.settings.get(credentialSetting(member.id));
    return record !== undefined && registered === credentialDigest(record.credential, [url]);
  }

  /** @param mayLose Whether the cluster keeps its quorum and its writes without a host's data. */
  inject(mayLose: (host: SimHost) => boolean): void {
    const { note } = this.#world;
    const random = this.#random;
    const voters = this.#voters();
    const intact = this.#hosts.filter((host) => voters.includes(host.member?.id ?? 0n) && !this.#unhealed.has(host));
    const isOneLost = [...this.#unhealed.values()].some(hasLostData);
    if (intact.length < 2 || this.#needsOperator || isOneLost || this.#damagedMs.size >= maxRepairs) return;
    const host = pick(random, intact);
    const member = host.member as SimMember;
    const others = intact.filter((other) => other !== host);
    let corrupted = [host, ...others].slice(0, pick(random, [1, 1, 1, 2, intact.length]));
    if (random.below(2) === 0) {
      if (this.#unhealed.size > 0 || voters.length < 3 || !mayLose(host) || !this.#hasCredential(host)) return;
      this.#loseData(host, member);
      if (member.loss !== "WAL" || random.below(3) === 0) return;
      note("the last good store has no WAL");
      corrupted = others;
    }
    for (const each of corrupted) {
      each.member?.image.leaseKeys.set(badKey, Buffer.alloc(4));
      each.isDiskSmall = random.below(6) === 0;
      this.#needsOperator ||= !this.#hasCredential(each);
      this.#record(each, each.member as SimMember);
    }
    this.#needsOperator ||= 2 * this.#unhealed.size >= voters.length || this.#damagedMs.size > maxRepairs;
    if (voters.length === 2) note("one of two voters damaged");
    if (corrupted.length === voters.length) note("all members damaged");
    else if (this.#unhealed.size === 2) note("two members damaged");
  }

  #loseData(host: SimHost, member: SimMember): void {
    const kind = pick(this.#random, ["bit", "store", "WAL", "WAL", "copy"] as const);
    const lastIndex = member.core?.replica.raftStatus().lastIndex;
    host.crash();
    if (kind === "copy") {
      if (lastIndex !== undefined) this.#copy = { host, member, lastIndex, restore: member.copyData() };
    } else if (kind === "bit") {
      if (corruptWal(member, this.#random)) this.#record(host, member);
    } else {
      host.loseFiles(member, kind);
      this.#world.note(`member lost its ${kind}`);
      this.#record(host, member);
    }
    host.start();
  }

  /**
   * Restores the copy, if the leader remembers a later acknowledgement. A rollback that no leader witnesses is a stated
   * limit, so call this only once the faults are over. Returns whether it did.
   */
  #rollBack(): boolean {
    const copy = this.#copy;
    this.#copy = undefined;
    const leader = leaderOf(this.#world);
    if (copy === undefined || copy.host.member !== copy.member || copy.member === leader) return false;
    const { progress = [] } = leader?.core?.replica.raftStatus() ?? {};
    const acknowledged = progress.find(({ id }) => id === copy.member.id)?.match ?? 0;
    if (acknowledged <= copy.lastIndex || this.#damagedMs.size >= maxRepairs) return false;
    copy.restore();
    this.#world.note("member lost its latest entries");
    this.#record(copy.host, copy.member);
    copy.host.start();
    return true;
  }

  #record(host: SimHost, member: SimMember): void {
    this.#damagedMs.set(member, this.#world.scheduler.nowMs);
    this.#unhealed.set(host, member);
  }

  onLog(host: SimHost, message: string, reason: string): void {
    const { note, scheduler } = this.#world;
    if (reason.includes("free disk space")) note("repair waited for disk space");
    if (reason.includes("being repaired")) note("repair waited for another");
    if (message.includes("asking the cluster to repair") && !this.#askedMs.has(host))
      this.#askedMs.set(host, scheduler.nowMs);
    if (message.startsWith("granted the repair")) this.#checkGrant(host);
    if (message.startsWith("set the corrupt data aside")) this.#checkGoodCopyRemains(host);
  }

  #checkGoodCopyRemains(host: SimHost): void {
    const isGood = ({ member }: SimHost): boolean => member !== undefined && !hasBadRow(member);
    const discarded = this.#unhealed.get(host);
    if (discarded?.loss === "WAL" && !this.#hosts.some((other) => other !== host && isGood(other)))
      this.#fail(`${host.config.name} set aside the last good copy of the store`);
  }

  /** Damage that is older than every request must have been found by the scrubs that precede a grant. */
  #checkGrant(leader: SimHost): void {
    const askedMs = Math.min(...this.#askedMs.values());
    const isKnownBad = (member: SimMember | undefined): boolean =>
      member === undefined || member.isGone || (hasBadRow(member) && (this.#damagedMs.get(member) ?? 0) < askedMs);
    const voters = leader.member?.core?.replica.raftStatus().confState.voters ?? [];
    const good = voters.filter((id) => !isKnownBad(this.#world.members.get(id)));
    if (isKnownBad(leader.member) || 2 * good.length <= voters.length)
      this.#fail(`a repair was granted with ${good.length} intact voters of ${voters.length}`);
  }

  /** Call when a host begins to move its data. */
  onSetAside(host: SimHost): void {
    if (host.isDiskSmall) this.#fail(`${host.config.name} set its data aside without free space`);
    this.#dropPromoted();
    if ([...this.#rejoining].some((other) => other !== host)) this.#fail("two members are repaired at the same time");
    this.#rejoining.add(host);
    this.#askedMs.delete(host);
  }

  #isPromoted({ member }: SimHost): boolean {
    const hasApplied = ({ core }: SimMember) =>
      core?.replica.machine.members.get(member?.id ?? 0n)?.isLearner === false;
    return running(this.#world).some(hasApplied);
  }

  #dropPromoted(): void {
    for (const host of this.#rejoining) {
      if (host.member === this.#unhealed.get(host) || !this.#isPromoted(host)) continue;
      this.#world.note("member repaired");
      this.#rejoining.delete(host);
      this.#unhealed.delete(host);
    }
  }

  /** Checks the invariants, and plays the operator. */
  poll(): void {
    const { members, scheduler, isFaultPhase } = this.#world;
    this.#dropPromoted();
    for (const member of members.values())
      if (hasBadRow(member) && !this.wasDamaged(member)) this.#fail(`a corrupt row has spread to member ${member.id}`);
    for (const host of this.#rejoining) {
      if (host.member === undefined || host.member.disk.list(memberDir).includes(dataFiles.setAside.name)) continue;
      this.#fail(`${host.config.name} deleted its old data before its promotion`);
    }
    // A snapshot removes the row, and a flip in the WAL may be harmless.
    for (const [host, member] of this.#unhealed) {
      const isIntact = !hasBadRow(member) && !hasLostData(member);
      if (host.member === member && member.life?.isServing && isIntact) this.#unhealed.delete(host);
    }
    if (isFaultPhase()) return;
    this.#recoveryMs ??= scheduler.nowMs;
    for (const host of this.#hosts) host.isDiskSmall = false;
    if (this.#needsOperator && scheduler.nowMs > this.#recoveryMs + operatorDelayMs) this.#undoDamage();
  }

  /** Stands for an operator who mends the disks. That works only because the data is still in place. */
  #undoDamage(): void {
    for (const member of this.#damagedMs.keys()) member.image.leaseKeys.delete(badKey);
    for (const host of this.#hosts) if (host.liftQuarantine()) this.#world.note("operator lifted a quarantine");
    const replica = leaderOf(this.#world)?.core?.replica;
    for (const { memberId } of replica?.machine.alarms.list() ?? [])
      replica?.maintenance.disarmCorruptAlarm(memberId).catch(() => undefined);
  }

  /** Describes the first way in which the cluster has not healed yet. */
  missing(): string | undefined {
    const [host] = this.#unhealed.keys();
    if (host !== undefined) return `${host.config.name} has not been repaired`;
    if (running(this.#world).some(({ core }) => core?.replica.machine.alarms.isRaised("corrupt")))
      return "the CORRUPT alarm is raised";
    if (running(this.#world).some(({ core }) => core?.replica.maintenance.corruption.isCorrupt))
      return "a member knows that it is corrupt";
    const keeping = this.#hosts.find(({ member }) => member?.disk.list(memberDir).includes(dataFiles.setAside.name));
    if (keeping !== undefined) return `${keeping.config.name} has not deleted its old data`;
    return this.#rollBack() ? "a member has just been rolled back" : undefined;
  }
}
