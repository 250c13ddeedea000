// The recovery phase: all faults are removed, and the cluster must converge. Every member must be serving with the same
// applied index and state, every lease must expire, and reads and writes must succeed on each member.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import type { InitialPeer } from "../../../server/lifecycle/datadir/identity.ts";
import type { LeaseBounds } from "../linearizability/lease-check.ts";
import type { Request } from "../linearizability/operation.ts";
import { checkLiveness } from "./liveness.ts";
import { runScenario } from "./scenarios.ts";
import type { SimMember } from "./sim-member.ts";
import { allVersions, countRows, describeState, hashLines } from "./state-hash.ts";
import { leaderOf, running, type World } from "./world.ts";

/** The time limit for convergence. Generous, because some steps wait for timeouts. */
const recoveryMsMax = 120_000;
const pollMs = 250;
/** The time allowed for watches to catch up. */
const deliverMs = 4000;

/** Removes the faults of the network, the disks and the running processes. */
export function endFaults({ network, members }: World): void {
  network.calm();
  for (const member of members.values()) {
    member.life?.process.resume();
    member.diskDelayMs = 0;
    member.storeDelayMs = 0;
    member.isDiskFull = false;
    member.breaksNext = undefined;
    member.failpoint = undefined;
  }
}

export class Convergence {
  readonly #world: World;
  readonly #addMember: (id: bigint, peers: readonly InitialPeer[]) => SimMember;
  readonly #random: SeededRandom;
  #leader: bigint | undefined;
  #commit = 0;
  #stableSince: number | undefined;

  constructor(world: World, random: SeededRandom, addMember: (id: bigint, peers: readonly InitialPeer[]) => SimMember) {
    this.#random = random;
    this.#world = world;
    this.#addMember = addMember;
  }

  /** Resolves with the bounds for the lease check. Rejects with the condition that was not reached. */
  async run(): Promise<LeaseBounds> {
    const { scheduler } = this.#world;
    endFaults(this.#world);
    const deadlineMs = scheduler.nowMs + recoveryMsMax;
    let missing: string | undefined;
    do {
      await scheduler.sleep(pollMs);
      this.#mend();
      this.#lookAtLeader();
      missing = this.#world.joinScenario?.missing() ?? this.#missing();
      if (scheduler.nowMs > deadlineMs) throw new Error(`the cluster did not converge: ${missing}`);
    } while (missing !== undefined);
    await this.#world.joinScenario?.probe();
    await runScenario(this.#world, this.#random);
    // A scenario can end during an election. The members come from the leader, so the checks would then cover none.
    for (const endMs = scheduler.nowMs + recoveryMsMax; this.#belonging().length === 0; await scheduler.sleep(pollMs))
      if (scheduler.nowMs > endMs) throw new Error("no leader was elected after the scenario");
    const checked = this.#belonging();
    await this.#useEach(checked);
    await checkLiveness(this.#world, this.#random.fork("liveness"), checked);
    await scheduler.sleep(deliverMs);
    this.#compare();
    const { electionTimeoutMs } = this.#world.profile;
    return { now: scheduler.nowMs, stableSince: this.#stableSince, electionTimeoutMs };
  }

  /** Starts stopped members, and members whose MemberAdd response was lost. */
  #mend(): void {
    const { members, joinScenario } = this.#world;
    joinScenario?.supervise();
    for (const member of members.values()) if (!member.isUp && !member.isGone) member.start();
    const table = leaderOf(this.#world)?.core?.replica.machine.members;
    const known = table?.list().map(({ id }) => id) ?? [];
    // There may be no leader until the added member starts, so use any member that knows about it.
    for (const { core } of running(this.#world)) {
      const listed = core?.replica.machine.members.list() ?? [];
      for (const { id, peerUrls } of listed)
        if (!members.has(id) && peerUrls.join().startsWith("sim:")) this.#addMember(id, listed);
    }
    if (joinScenario !== undefined) return;
    for (const id of known) {
      if (members.get(id)?.isGone !== true) continue;
      // Replace permanently lost members, as an operator would.
      leaderOf(this.#world)
        ?.core?.replica.changeMembership({ kind: "member-remove", id }, rootName)
        .catch(() => undefined);
      return;
    }
  }

  #lookAtLeader(): void {
    const leader = leaderOf(this.#world);
    const { roleState, machine } = leader?.core?.replica ?? {};
    // A leader does not expire leases until it has applied an entry of its term.
    const id = machine !== undefined && machine.appliedTerm === roleState?.term ? leader?.id : undefined;
    const { commit = 0, lastIndex = 0 } = leader?.core?.replica.raftStatus() ?? {};
    // Nor can it while its commit index is stuck because followers are catching up or its store is blocking apply.
    const isStuck = (commit < lastIndex && commit === this.#commit) || (leader?.waitingToApply ?? 0) > 0;
    this.#commit = commit;
    // As in etcd, the CORRUPT alarm rejects expiries.
    const isBlocked = machine?.alarms.isRaised("corrupt") === true;
    if (id !== this.#leader || isStuck || isBlocked)
      this.#stableSince = id === undefined ? undefined : this.#world.scheduler.nowMs;
    this.#leader = id;
  }

  /** Returns the members of the current configuration. */
  #belonging(): readonly SimMember[] {
    const table = leaderOf(this.#world)?.core?.replica.machine.members;
    return (table?.list() ?? []).flatMap(({ id }) => this.#world.members.get(id) ?? []);
  }

  /** Describes the first unmet condition, if any. */
  #missing(): string | undefined {
    const leader = leaderOf(this.#world);
    if (leader?.core === undefined) return "there is no leader";
    const { machine } = leader.core.replica;
    if (machine.members.get(leader.id) === undefined) return `removed member ${leader.name} is still the leader`;
    if (machine.appliedIndex < this.#world.truth.appliedIndex) return "the leader has unapplied entries";
    // A member clears its own alarm, and the scenario that follows may partition that member.
    if (machine.alarms.isRaised("no-space")) return "a NOSPACE alarm has not been cleared";
    for (const member of this.#belonging()) {
      if (member.isGone) return `lost member ${member.id} has not been removed`;
      if (member.life?.isServing !== true || member.core === undefined) return `member ${member.name} does not serve`;
      // A flush that started on a slow disk stays slow, and the member applies little until it finishes.
      if (member.isFlushing) return `member ${member.name} is still flushing`;
      const { replica } = member.core;
      const { appliedIndex, mvcc, leases } = replica.machine;
      if (appliedIndex !== machine.appliedIndex)
        return `member ${member.name} has applied ${appliedIndex} of ${machine.appliedIndex}`;
      if (leases.size > 0) return `${leases.size} leases have not expired`;
      if (mvcc.position.sweptRevision < mvcc.compactRevision)
        return `member ${member.name} has not finished physical compaction`;
    }
    return undefined;
  }

  /** Writes and reads through each member. */
  async #useEach(members: readonly SimMember[]): Promise<void> {
    for (const member of members) {
      const key = `calm${member.id}`;
      const isLearner = member.core?.replica.isLearner === true;
      await this.#try(member, { kind: "put", key, value: "works", lease: 0n });
      if (!isLearner) await this.#try(member, { kind: "range", keys: { kind: "key", key } });
    }
  }

  /** Retries, because a member may still report a full disk shortly after space is freed. */
  async #try(member: SimMember, request: Request): Promise<void> {
    for (let left = 8; left > 0; left--) {
      if ((await this.#world.connection.execute("convergence", member, request, 10_000)) !== undefined) return;
      await this.#world.scheduler.sleep(1000);
    }
    throw new Error(`${request.kind} failed on member ${member.name} without faults`);
  }

  #compare(): void {
    const { truth } = this.#world;
    let first: { readonly name: string; readonly lines: readonly string[]; readonly rows: string } | undefined;
    for (const member of this.#belonging()) {
      if (member.core === undefined) throw new Error(`member ${member.name} stopped without faults`);
      const { machine } = member.core.replica;
      for (const { memberId, type } of machine.alarms.list())
        throw new Error(`unexpected ${type} alarm for member ${memberId}`);
      const lines = describeState(machine);
      const rows = countRows(member.core.backend);
      first ??= { name: member.name, lines, rows };
      if (hashLines(lines) !== hashLines(first.lines)) {
        const at = lines.findIndex((line, index) => line !== first?.lines[index]);
        throw new Error(
          `states differ: member ${member.name} has ${lines[at]}, member ${first.name} has ${first.lines[at]}`,
        );
      }
      if (rows !== first.rows)
        throw new Error(`tables differ: member ${member.name} has ${rows}, member ${first.name} has ${first.rows}`);
    }
    const machine = leaderOf(this.#world)?.core?.replica.machine;
    const versions = machine === undefined ? [] : allVersions(machine);
    const held = versions
      .map(({ key, modRevision, version }) => `${key.slice(0, 40)} ${modRevision} ${version}`)
      .join();
    const expected = truth
      .live()
      .map(({ key, modRevision, version }) => `${key.slice(0, 40)} ${modRevision} ${version}`)
      .join();
    if (held !== expected) throw new Error(`the store contains ${held}, expected ${expected}`);
  }
}
